package aggregate

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A retryPlan is a retry that the ledger or an operator makes for the producer. It has passed every check
// before admission, and nothing has been emitted yet. It is built from the previous attempt's record,
// because a protected payload is not available.
type retryPlan struct {
	effect *Effect // its Permit is nil if it needs approval
	events []encodedEvent
}

// A destination is the version and the task of a step's next attempt. Only a reissue changes them.
type destination struct {
	contract *operation.Contract
	task     events.TaskID
	require  []events.Guarantee
	exposed  events.Raw // of a protected payload
	whyKept  string     // why the version is not the newest, or ""
}

func (s *State) destinationOf(e *Effect) destination {
	return destination{contract: s.contract(&e.Prepared.Binding).Contract, task: e.TaskID(), require: e.Prepared.Require, exposed: e.Prepared.Exposed}
}

func (to destination) isThatOf(e *Effect) bool {
	return to.contract.Digest == e.Prepared.Binding.OperationDigest && to.task == e.TaskID()
}

// describeNoChange explains why a waiting attempt that has this destination is not reissued.
func (to destination) describeNoChange() string {
	if to.whyKept != "" {
		return "it is waiting to be sent, and would keep its version: " + to.whyKept
	}
	return "it is waiting to be sent, and a new attempt would not differ"
}

// applyTo returns e's request as it would be at the destination.
func (to destination) applyTo(e *Effect) *Effect {
	p := *e.Prepared
	p.Require, p.Exposed = to.require, to.exposed
	b := &p.Binding
	b.OperationVersion, b.OperationDigest, b.Adapter, b.TaskID = to.contract.Version, to.contract.Digest, to.contract.Adapter(), to.task
	return &Effect{Tenant: e.Tenant, Principal: e.Principal, Prepared: &p}
}

// planRetry plans the attempt after `previous`, which must allow one. It expires no later than the given time.
func (t *draft) planRetry(previous *Effect, link *events.Retry, to destination, expires events.Instant, credential Credential) (*retryPlan, *wire.Error) {
	producer, _ := t.s.User(previous.Actor())
	contract, chain := to.contract, t.s.taskWithAncestors(previous.Tenant, to.task)
	if refusal := t.s.checkAttemptName(previous); refusal != nil {
		return nil, refusal
	}
	if refusal := t.checkRecognized(contract); refusal != nil {
		return nil, refusal
	}
	expires = min(limitExpiry(expires, producer, chain), t.s.Recognized(contract))
	if expires <= t.in.At {
		return nil, RefusalError(events.ReasonExpired)
	}
	e := t.copyAttempt(previous, link, to, expires)
	t.verdict = t.s.policyVerdict(producer, contract, t.s.policyContext(e, contract))
	defer func() { t.verdict = nil }()
	permit, approvalRequest, ends := t.authorizeNew(e, producer, chain, credential)
	if ends != "" {
		return nil, RefusalError(ends)
	}
	return t.encodeRetry(e, permit, approvalRequest)
}

// copyAttempt returns a new attempt with the request and the context of `previous`.
func (t *draft) copyAttempt(previous *Effect, link *events.Retry, to destination, expires events.Instant) *Effect {
	e := to.applyTo(previous)
	p := e.Prepared
	p.Context.CausalID = AttemptName(link.FirstCausalID, link.Number)
	p.OnPermit, p.Preview, p.Previewed, p.RequestedExpiry = events.OnPermitAdmit, nil, nil, t.s.requestedExpiry(previous)
	b := &p.Binding
	b.EffectID, b.Retry, b.ExpiresAt = events.EffectID(t.nextID()), link, expires
	b.PolicyRevision, b.ContextSHA256 = t.s.rules.revision, events.DigestOf(&p.Context)
	b.BusinessKey, _ = t.s.currentKey(e)
	if link.Reissues {
		t.s.changeSpentKey(b, previous)
	}
	e.ID, p.BindingDigest = b.EffectID, events.DigestOf(b)
	return e
}

func (t *draft) encodeRetry(e *Effect, permit *events.Permit, approvalRequest *policy.Request) (*retryPlan, *wire.Error) {
	prepared, permitted := t.encodeEvent(eventEnvelope{actor: e.retriedBy(), effect: e}, *e.Prepared), encodedEvent{}
	plan := &retryPlan{effect: e, events: []encodedEvent{prepared}}
	if permit != nil {
		permitted = t.encodeEvent(eventEnvelope{actor: events.SystemActor, effect: e}, events.Permitted{Permit: *permit})
		plan.events = append(plan.events, permitted)
		e.Permit, e.PermitSHA256 = permit, events.DigestOf(permit)
	}
	return plan, cmp.Or(t.checkCapacity(e, int64(len(prepared.encoded)), int64(len(permitted.encoded)), approvalRequest), t.checkQuota(e, permit))
}

// emitRetry emits a plan, and returns the record of the new attempt.
func (t *draft) emitRetry(plan *retryPlan) *Effect {
	for _, ev := range plan.events {
		t.push(ev)
	}
	return t.s.Effect(plan.effect.ID)
}

// requestedExpiry returns the expiry that e's producer set, or zero. Earlier log formats have only a digest
// of it, so the binding's expiry stands in unless that digest shows that there was none.
func (s *State) requestedExpiry(e *Effect) events.Instant {
	if !s.isFromBeforeFormat6(e) {
		return e.Prepared.RequestedExpiry
	}
	members, isKnown := Prepare{}.optionDifferences(e)
	if isKnown && !slices.Contains(members, "expires_at") && !slices.Contains(members, "expires_in_ms") {
		return 0
	}
	return e.Prepared.Binding.ExpiresAt
}
