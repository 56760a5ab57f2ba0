package audit

import (
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// prepared checks a binding against its own digests, its contract and who asked.
func (a *Audit) prepared(ev *events.Event, d events.Prepared, s *sums) {
	e := &life{ID: ev.EffectID, Tenant: ev.Tenant, Owner: a.rules.place(events.ActorOf(ev.Tenant, d.Context.Principal)), Stage: prepared, Prepared: d, Since: ev.Time,
		Format: a.head.Format, Gaps: a.head.Gaps}
	a.freshID(string(ev.EffectID), "effect_id")
	a.check(ruleUnique, a.lives.get(string(ev.EffectID)) == nil, DuplicateEffect, "the effect id is prepared already")
	a.check(ruleUnique, !a.before.names(ev.Tenant, d.Context.RunID, d.Context.CausalID), DuplicateCausalID, "run_id and causal_id name another effect")
	a.bindingDigests(ev, &d, s)
	a.asked(ev, e)
	a.retried(e)
	if d.Tracestate != "" {
		a.since3("a tracestate")
	}
	a.contracted(e)
	a.lives.set(string(ev.EffectID), e)
	r := a.runOf(e)
	if r == nil {
		r = &run{Principal: d.Context.Principal, Owner: e.Owner}
		a.runs.set(runKey(ev.Tenant, d.Context.RunID), r)
	}
	a.check(ruleAuthority, r.Principal == d.Context.Principal && a.rules.still(e.actor(), r.Owner) && !r.Cancelled && r.Outcome == "", Unauthorized, "the run is another principal's, or is over")
	r.begin(e.ID)
}

// bindingDigests holds every digest of a prepared event against the one that was made anew.
func (a *Audit) bindingDigests(ev *events.Event, d *events.Prepared, s *sums) {
	b, c := &d.Binding, &d.Context
	if d.PayloadRef == "" {
		a.check(ruleDigests, b.PayloadSHA256 == s.payload, DigestMismatch, "payload_sha256 is not that of the payload")
	} else { // salted: only who has the payload and the ledger's key can make it anew
		a.check(ruleDigests, d.PayloadRef == wire.PayloadSubject(ev.Tenant, b.PayloadSHA256), DigestMismatch, "payload_ref is not that of payload_sha256")
	}
	a.check(ruleDigests, b.ContextSHA256 == s.context, DigestMismatch, "context_sha256 is not that of the context")
	a.check(ruleDigests, d.BindingDigest == s.binding, DigestMismatch, "binding_digest is not that of the binding")
	a.check(ruleDigests, b.IdempotencyKey == a.idempotencyKey(b, c), DigestMismatch, "idempotency_key is not derived from the request")
	a.check(ruleDigests, events.ValidDigest(string(d.RequestSHA256)), DigestMismatch, "request_sha256 is not a digest")
	a.check(ruleDigests, b.V == events.Format && c.V == events.Format, UnknownVersion, "binding or context of an unknown version")
	a.check(rulePairs, b.EffectID == ev.EffectID && b.Operation == ev.Operation && b.TaskID == ev.TaskID && c.Tenant == ev.Tenant &&
		c.RunID == ev.RunID && c.CausalID == ev.CausalID && ev.IntentSHA256 == "", EnvelopeMismatch, "the common fields are not those of binding and context")
}

// idempotencyKey derives the key anew: from the ledger and the name of the request, or from
// the effect, as the first format does.
func (a *Audit) idempotencyKey(b *events.Binding, c *events.Context) events.IdempotencyKey {
	if a.head.Format < 2 {
		return a.keyOfEffect(b)
	}
	step := c.CausalID
	if b.Retry != nil {
		step = b.Retry.FirstCausalID
	}
	return events.IdempotencyKey("ek_" + events.DigestOf(&struct {
		V        int             `json:"v"`
		LedgerID events.LedgerID `json:"ledger_id"`
		Tenant   events.Tenant   `json:"tenant"`
		RunID    events.RunID    `json:"run_id"`
		CausalID events.CausalID `json:"causal_id"`
	}{2, a.head.Ledger, c.Tenant, c.RunID, step}))
}

func (a *Audit) keyOfEffect(b *events.Binding) events.IdempotencyKey {
	return events.IdempotencyKey("ek_" + events.DigestOf(map[string]any{"v": 1, "ledger_id": a.head.Ledger,
		"effect_id": b.EffectID, "payload_sha256": b.PayloadSHA256}))
}

// asked checks that the producer might ask for this, now.
func (a *Audit) asked(ev *events.Event, e *life) {
	b := &e.Prepared.Binding
	a.check(ruleAuthority, ev.Actor == e.actor(), Unauthorized, "another actor than the producer of the context")
	u, _ := a.role(ev.Actor, ev.Tenant, events.RoleProducer)
	a.check(ruleAuthority, e.Prepared.Context.Auth.UserID == a.rules.sealed(u), Unauthorized, "user_id is not that of the user who has the name")
	_, tasks := a.books.chain(ev.Tenant, b.TaskID)
	a.check(ruleAuthority, len(tasks) > 0 && a.mayUse(tasks[0], ev.Actor), Unauthorized, "the producer does not hold the task")
	a.check(ruleAuthority, alive(tasks, a.now) == "", Unauthorized, "the task, or an ancestor of it, is closed or expired")
	a.check(ruleAuthority, b.PolicyRevision == a.rules.revision, Unauthorized, "bound under another policy than the one in force")
	a.check(ruleContracts, b.ExpiresAt > a.now, ContractMismatch, "the binding is over when it is made")
	if u := a.rules.users[ev.Actor]; u.ExpiresAt != 0 {
		a.check(ruleAuthority, b.ExpiresAt <= u.ExpiresAt, Unauthorized, "the binding outlives its user")
	}
	for _, t := range tasks {
		a.check(ruleContracts, b.ExpiresAt <= t.Expires, ContractMismatch, "the binding outlives its task")
	}
}

// contracted evaluates the contract on the payload again.
func (a *Audit) contracted(e *life) {
	b := &e.Prepared.Binding
	c := a.rules.bound(b)
	if !a.check(ruleContracts, c != nil, OperationMismatch, "no contract with this digest is registered") {
		return
	}
	a.check(ruleAuthority, !c.retired, Unauthorized, "the operation version is retired")
	a.check(ruleContracts, b.ExpiresAt <= a.before.state.Recognized(c.Contract), ContractMismatch, "the service may do again what is missing in the history, and nobody has allowed that")
	a.check(ruleContracts, b.Adapter.Kind == c.Kind, ContractMismatch, "the adapter is not the contract's")
	a.check(ruleContracts, b.ExpiresAt <= a.now.Add(c.Lifetime(b.Precondition != nil)), ContractMismatch, "the binding outlives what the contract allows")
	a.check(ruleContracts, c.CheckPreconditionIn(a.head.Format, b.Precondition) == nil, ContractMismatch, "the contract does not support the precondition")
	a.guaranteed(e, c)
	a.previewed(e, c)
	protected, kept, other := c.Payload == operation.PayloadProtected, e.Prepared.Payload, e.Prepared.Exposed
	if protected {
		kept, other = other, kept
	}
	payload, err := operation.ParsePayload(kept)
	if err == nil && protected == (e.Prepared.PayloadRef != "") {
		e.fields = c.Exposed(payload)
	}
	a.references(e, c)
	if !a.check(ruleContracts, protected == (e.Prepared.PayloadRef != "") && other == nil,
		ContractMismatch, "the payload is not kept where the contract wants it") {
		return
	}
	if !a.check(ruleContracts, err == nil && (protected || c.ValidateLogged(payload) == nil), ContractMismatch, "the payload does not fit the schema") {
		return
	}
	if len(b.References) > 0 {
		payload = payload.WithReferences(b.References)
	}
	resource, err := c.Resource(payload) // of exposed fields alone
	a.check(ruleContracts, err == nil && resource == b.Resource, ContractMismatch, "the resource is not what the contract makes of the payload")
	if protected { // the rest is elsewhere, and may be shredded
		a.check(ruleContracts, string(events.CanonicalOf(c.Exposed(payload))) == string(kept), ContractMismatch, "the log shows more of the payload than the contract exposes")
		a.report.Protected++
		return
	}
	bound, err := c.Bound(payload)
	a.check(ruleContracts, err == nil && maps.Equal(bound, b.MaxCost), ContractMismatch, "max_cost is not the bound of the contract")
}

// guaranteed checks that the contract gives what the effect was asked for with, and that
// this has all that its task and the ancestors want.
func (a *Audit) guaranteed(e *life, c *contract) {
	wanted := e.Prepared.Require
	if len(wanted) > 0 {
		a.since2("what a request requires")
	}
	_, tasks := a.books.chain(e.Tenant, e.Prepared.Binding.TaskID)
	for _, t := range tasks {
		for _, g := range t.Require {
			a.check(ruleContracts, slices.Contains(wanted, g), ContractMismatch, "a task requires "+string(g)+" of the contract, and the effect was prepared without it")
		}
	}
	lacks := c.Withholds(wanted)
	a.checkLazy(ruleContracts, len(lacks) == 0, ContractMismatch,
		func() string { return fmt.Sprintf("the contract does not guarantee %s, which was required", lacks) })
}

// previewed checks that what is shown beside a binding is declared by the contract, and
// that the producer might have it read. What the service said cannot be checked.
func (a *Audit) previewed(e *life, c *contract) {
	shown, read := e.Prepared.Preview, e.Prepared.Previewed
	if read == nil {
		a.check(ruleContracts, shown == nil, ContractMismatch, "a preview that nobody has read")
		return
	}
	if !a.check(ruleContracts, c.Preview != nil, ContractMismatch, "the contract declares no preview") {
		return
	}
	a.check(ruleContracts, (shown == nil) == (read.Failed != ""), ContractMismatch, "a preview and a reason why there is none, or neither")
	if shown != nil {
		a.check(ruleContracts, read.Guarantees == c.Preview.Guarantees && read.CheckedAgain == c.Preview.CheckedAgain, ContractMismatch,
			"the preview promises something else than the contract")
		a.check(ruleAuthority, a.rules.allows(policy.ActionPreview, e.actor(), e), Unauthorized, "the logged policy does not allow preview")
	}
}
