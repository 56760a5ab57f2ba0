package aggregate

import (
	"slices"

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

// planRetry plans the attempt after `previous`, whose advice must be retry. It expires no later than
// the given time.
func (t *draft) planRetry(previous *Effect, link *events.Retry, expires events.Instant, credential Credential) (*retryPlan, *wire.Error) {
	producer, _ := t.s.User(previous.Actor())
	contract, chain := t.s.contract(&previous.Prepared.Binding).Contract, t.s.taskWithAncestors(previous.Tenant, previous.TaskID())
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
	e := t.copyAttempt(previous, link, expires)
	t.verdict = t.s.policyVerdict(producer, contract, t.s.policyContext(e, contract))
	defer func() { t.verdict = nil }()
	permit, approvalRequest, ends := t.authorizeNew(e, producer, chain, credential)
	if ends != "" {
		return nil, RefusalError(ends)
	}
	return t.encodeRetry(e, permit, approvalRequest)
}

// copyAttempt returns a new attempt with the request and the context of `previous`.
func (t *draft) copyAttempt(previous *Effect, link *events.Retry, expires events.Instant) *Effect {
	p := *previous.Prepared
	p.Context.CausalID = AttemptName(link.FirstCausalID, link.Number)
	p.OnPermit, p.Preview, p.Previewed, p.RequestedExpiry = events.OnPermitAdmit, nil, nil, t.s.requestedExpiry(previous)
	b := &p.Binding
	b.EffectID, b.Retry, b.ExpiresAt = events.EffectID(t.nextID()), link, expires
	b.Adapter, b.PolicyRevision, b.ContextSHA256 = t.s.contract(b).Contract.Adapter(), t.s.rules.revision, events.DigestOf(&p.Context)
	b.BusinessKey, _ = t.s.currentKey(previous)
	p.BindingDigest = events.DigestOf(b)
	return &Effect{ID: b.EffectID, Tenant: previous.Tenant, Principal: previous.Principal, Prepared: &p}
}

func (t *draft) encodeRetry(e *Effect, permit *events.Permit, approvalRequest *policy.Request) (*retryPlan, *wire.Error) {
	prepared, permitted := t.encodeEvent(eventEnvelope{actor: e.retriedBy(), effect: e}, *e.Prepared), encodedEvent{}
	plan := &retryPlan{effect: e, events: []encodedEvent{prepared}}
	if permit != nil {
		permitted = t.encodeEvent(eventEnvelope{actor: events.SystemActor, effect: e}, events.Permitted{Permit: *permit})
		plan.events = append(plan.events, permitted)
		e.Permit, e.PermitSHA256 = permit, events.DigestOf(permit)
	}
	return plan, t.checkCapacity(e, int64(len(prepared.encoded)), int64(len(permitted.encoded)), approvalRequest)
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
