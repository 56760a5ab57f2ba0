package audit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// checkPrepared checks that a new effect's binding matches the recorded digests and the contract,
// and that the producer was authorized.
func (a *Audit) checkPrepared(ev *events.Event, d events.Prepared, s *eventDigests) {
	e := &effectRecord{ID: ev.EffectID, Tenant: ev.Tenant, Owner: a.rules.currentGeneration(events.ActorOf(ev.Tenant, d.Context.Principal)), Stage: stagePrepared, Prepared: d, Since: ev.Time,
		Format: a.head.Format, Gaps: a.head.Gaps, At: a.at}
	if t := a.books[taskKey{ev.Tenant, d.Binding.TaskID}]; t != nil {
		e.TaskExpires = t.Expires
	}
	a.checkFreshID(string(ev.EffectID), "effect_id")
	a.check(ruleUnique, a.effects.get(string(ev.EffectID)) == nil, DuplicateEffect, "an effect with this ID has already been prepared")
	a.check(ruleUnique, !a.before.markCausalIDUsed(ev.Tenant, d.Context.RunID, d.Context.CausalID), DuplicateCausalID, "this combination of \"run_id\" and "+
		"\"causal_id\" has already been used by another effect")
	a.checkBindingDigests(ev, &d, s)
	a.checkProducer(ev, e)
	if !e.isLedgerRetry() && !a.replacesOpenAttempt(e) && !a.reissuesWaitingAttempt(e) {
		a.checkRequestNotPaused(e)
	}
	a.checkCallRequest(e)
	a.checkLaterAttempt(e)
	a.check(ruleAuthority, d.Binding.ExpiresAt <= a.tokenEnd(e), Unauthorized, "the binding expires after the token with which it was requested")
	if d.Tracestate != "" {
		a.requireFormat3("a tracestate")
	}
	a.checkContract(e)
	a.checkFromGap(e)
	a.noteWaiting(e)
	a.effects.set(string(ev.EffectID), e)
	r := a.lookupRun(e)
	if r == nil {
		r = &run{Principal: d.Context.Principal, Owner: e.Owner, IsShared: a.isRunOfCalls(e)}
		a.runs.set(runKey(ev.Tenant, d.Context.RunID), r)
	}
	if r.IsShared || e.isCall() {
		a.check(ruleAuthority, r.IsShared && e.isCall(), Unauthorized, "calls and other effects cannot share a run")
	} else {
		a.check(ruleAuthority, r.Principal == d.Context.Principal && a.rules.isCurrentGeneration(e.actor(), r.Owner) && !r.Cancelled && r.Outcome == "", Unauthorized, "the run belongs to another principal, or has ended")
	}
	r.addEffect(e.ID)
}

// checkBindingDigests compares every digest in a prepared event with its recomputed value.
func (a *Audit) checkBindingDigests(ev *events.Event, d *events.Prepared, s *eventDigests) {
	b, c := &d.Binding, &d.Context
	if d.PayloadRef == "" {
		a.check(ruleDigests, b.PayloadSHA256 == s.payload, DigestMismatch, "\"payload_sha256\" does not match the digest of the payload")
	} else {
		// The digest is salted, so it cannot be recomputed without the payload and the ledger's
		// key.
		a.check(ruleDigests, d.PayloadRef == wire.PayloadSubject(ev.Tenant, b.PayloadSHA256), DigestMismatch, "\"payload_ref\" does not correspond to the "+
			"digest in \"payload_sha256\"")
	}
	a.check(ruleDigests, b.ContextSHA256 == s.context, DigestMismatch, "\"context_sha256\" does not match the digest of the "+
		"effect's context")
	a.check(ruleDigests, d.BindingDigest == s.binding, DigestMismatch, "\"binding_digest\" does not match the digest of the "+
		"effect's binding")
	a.check(ruleDigests, b.IdempotencyKey == a.idempotencyKey(b, c), DigestMismatch, "\"idempotency_key\" does not match the key "+
		"derived from the request")
	a.check(ruleDigests, events.ValidDigest(string(d.RequestSHA256)), DigestMismatch, "\"request_sha256\" is not a valid digest")
	a.check(ruleDigests, b.V == events.Format && c.V == events.Format, UnknownVersion, "the binding or its context has an unknown version")
	a.check(rulePairs, b.EffectID == ev.EffectID && b.Operation == ev.Operation && b.TaskID == ev.TaskID && c.Tenant == ev.Tenant &&
		c.RunID == ev.RunID && c.CausalID == ev.CausalID && ev.IntentSHA256 == "", EnvelopeMismatch, "the identifying fields in the event's "+
		"envelope do not match the effect's binding and context")
}

// idempotencyKey recomputes an effect's idempotency key. The key is derived from the ledger ID,
// tenant, run ID and causal ID, except in log format 1, where it is derived from the effect itself.
func (a *Audit) idempotencyKey(b *events.Binding, c *events.Context) events.IdempotencyKey {
	if a.head.Format < 2 {
		return a.format1IdempotencyKey(b)
	}
	if b.Retry != nil {
		return a.stepKey(c, b.Retry.FirstCausalID, b.Retry.KeyChanges)
	}
	return a.stepKey(c, c.CausalID, cmp.Or(b.FromGap, &events.FromGap{}).KeyChanges)
}

// stepKey returns the idempotency key of a step in c's run after the given number of changes.
func (a *Audit) stepKey(c *events.Context, step events.CausalID, changes int) events.IdempotencyKey {
	return events.IdempotencyKey("ek_" + events.DigestOf(&struct {
		V          int             `json:"v"`
		LedgerID   events.LedgerID `json:"ledger_id"`
		Tenant     events.Tenant   `json:"tenant"`
		RunID      events.RunID    `json:"run_id"`
		CausalID   events.CausalID `json:"causal_id"`
		KeyChanges int             `json:"key_changes,omitzero"`
	}{2, a.head.Ledger, c.Tenant, c.RunID, step, changes}))
}

func (a *Audit) format1IdempotencyKey(b *events.Binding) events.IdempotencyKey {
	return events.IdempotencyKey("ek_" + events.DigestOf(map[string]any{"v": 1, "ledger_id": a.head.Ledger,
		"effect_id": b.EffectID, "payload_sha256": b.PayloadSHA256}))
}

// checkProducer checks that the producer was allowed to make the request at the time of the event.
func (a *Audit) checkProducer(ev *events.Event, e *effectRecord) {
	b := &e.Prepared.Binding
	a.check(ruleAuthority, ev.Actor == cmp.Or(e.link().By, e.actor()), Unauthorized, "the event's actor is not the producer or other requester recorded in the effect's binding")
	u, _ := a.checkRole(e.actor(), ev.Tenant, events.RoleProducer)
	a.check(ruleAuthority, e.Prepared.Context.Auth.UserID == a.rules.expectedUserID(u), Unauthorized, "\"user_id\" does not match the current user "+
		"with this principal name")
	if e.link().By == "" { // otherwise the context is that of the previous attempt
		a.checkAuth(ev.Actor, e.Prepared.Context.Auth)
	}
	_, tasks := a.books.taskWithAncestors(ev.Tenant, b.TaskID)
	a.check(ruleAuthority, len(tasks) > 0 && a.canUseTask(tasks[0], e.actor()), Unauthorized, "the producer is not a holder of the task")
	a.check(ruleAuthority, taskEndReason(tasks, a.now) == "", Unauthorized, "the task or one of its ancestors is closed or has expired")
	a.check(ruleAuthority, b.PolicyRevision == a.rules.revision, Unauthorized, "the binding's policy revision is not the active revision")
	mayHaveExpiredInQueue := a.keepsTrying(e) && e.link().By == ""
	a.check(ruleContracts, b.ExpiresAt > a.now || mayHaveExpiredInQueue, ContractMismatch, "the binding had already expired when it was created")
	if requested := e.Prepared.RequestedExpiry; requested != 0 {
		a.check(ruleContracts, b.ExpiresAt <= requested, ContractMismatch, "the binding expires later than its producer requested")
	}
	if u.ExpiresAt != 0 {
		a.check(ruleAuthority, b.ExpiresAt <= u.ExpiresAt, Unauthorized, "the binding expires after the requesting user's access does")
	}
	for _, t := range tasks {
		a.check(ruleContracts, b.ExpiresAt <= t.Expires, ContractMismatch, "the binding expires later than its task")
	}
}

// checkContract evaluates the operation's contract against the payload again, and checks that the
// effect's binding matches the result.
func (a *Audit) checkContract(e *effectRecord) {
	b := &e.Prepared.Binding
	c := a.rules.lookupContract(b)
	if !a.check(ruleContracts, c != nil, OperationMismatch, "no contract with this digest is registered") {
		return
	}
	a.check(ruleAuthority, !c.retired, Unauthorized, "the effect uses a version of the operation that has been retired")
	a.check(ruleContracts, b.ExpiresAt <= a.before.state.Recognized(c.Contract), ContractMismatch, "the effect could duplicate one that was "+
		"sent during a gap in the ledger's history, and the owner has not accepted that risk for this operation")
	a.check(ruleContracts, b.Adapter.Kind == c.Kind, ContractMismatch, "the binding's adapter differs from the adapter that "+
		"the contract specifies")
	a.check(ruleContracts, b.ExpiresAt <= a.now.Add(c.Lifetime(b.Precondition != nil)), ContractMismatch, "the binding expires later than the contract allows")
	a.check(ruleContracts, c.CheckPreconditionIn(a.head.Format, b.Precondition) == nil, ContractMismatch, "the contract does not support the precondition")
	a.checkGuarantees(e, c)
	a.checkPreview(e, c)
	protected, kept, other := c.Payload == operation.PayloadProtected, e.Prepared.Payload, e.Prepared.Exposed
	if protected {
		kept, other = other, kept
	}
	payload, err := operation.ParsePayload(kept)
	if err == nil && protected == (e.Prepared.PayloadRef != "") {
		e.fields = c.Exposed(payload)
	}
	a.checkReferences(e, c)
	a.check(ruleContracts, !a.reliesOnRevised(e), ContractMismatch, "the effect relies on an effect that was returned, replaced, contradicted or corrected")
	if !a.check(ruleContracts, protected == (e.Prepared.PayloadRef != "") && other == nil,
		ContractMismatch, "the payload is not stored as the contract specifies") {
		return
	}
	if !a.check(ruleContracts, err == nil && (protected || c.ValidateLogged(payload) == nil), ContractMismatch, "the payload does not match the schema") {
		return
	}
	if len(b.References) > 0 {
		payload = payload.WithReferences(b.References)
	}
	a.check(ruleContracts, c.CheckConditions(payload) == nil, ContractMismatch, "the effect does not meet the contract's conditions")
	a.checkBusinessKey(e, c, payload)
	// The resource depends only on exposed fields, so it can be checked even if the payload is
	// protected.
	resource, err := c.ResourceOfStep(payload, e.Prepared.Context.CausalID)
	a.check(ruleContracts, err == nil && resource == b.Resource, ContractMismatch, "the binding's resource does not match the "+
		"resource computed from the payload")
	// Only the exposed fields can be checked. The rest of the payload is stored outside the log,
	// and may have been shredded.
	if protected {
		a.check(ruleContracts, string(events.CanonicalOf(c.Exposed(payload))) == string(kept), ContractMismatch, "the log contains payload fields that the "+
			"contract does not expose")
		a.report.Protected++
		return
	}
	a.check(ruleContracts, a.head.Format < 9 || !c.Miscalculates(payload, b.Precondition), ContractMismatch, "the contract is from log format 1, and today's "+
		"arithmetic gives the payload another cost or request")
	bound, err := c.Bound(payload)
	a.check(ruleContracts, err == nil && maps.Equal(bound, b.MaxCost), ContractMismatch, "\"max_cost\" does not match the maximum "+
		"cost that the contract computes for the payload")
}

// checkGuarantees checks that the contract provides every guarantee that the effect requires. It
// also checks that the effect requires every guarantee that its task or an ancestor task demands.
func (a *Audit) checkGuarantees(e *effectRecord, c *contract) {
	wanted := e.Prepared.Require
	if len(wanted) > 0 {
		a.requireFormat2("a request with required guarantees")
	}
	_, tasks := a.books.taskWithAncestors(e.Tenant, e.Prepared.Binding.TaskID)
	for _, t := range tasks {
		for _, g := range t.Require {
			a.check(ruleContracts, slices.Contains(wanted, g), ContractMismatch, "a task requires the guarantee "+string(g)+", but the effect was prepared without it")
		}
	}
	lacks := c.Withholds(wanted)
	a.checkLazy(ruleContracts, len(lacks) == 0, ContractMismatch,
		func() string { return fmt.Sprintf("the contract does not provide the required guarantee %s", lacks) })
}

// checkPreview checks that the contract declares the recorded preview, and that the policy allowed
// the producer to fetch the preview. The service's response cannot be checked.
func (a *Audit) checkPreview(e *effectRecord, c *contract) {
	shown, read := e.Prepared.Preview, e.Prepared.Previewed
	if read == nil {
		a.check(ruleContracts, shown == nil, ContractMismatch, "the effect has a preview, but there is no record that the "+
			"preview was fetched")
		return
	}
	if !a.check(ruleContracts, c.Preview != nil, ContractMismatch, "the effect records a preview, but its contract does not declare one") {
		return
	}
	a.check(ruleContracts, (shown == nil) == (read.Failed != ""), ContractMismatch, "the effect must record either a preview or "+
		"the reason why the preview failed, but not both")
	if shown != nil {
		a.check(ruleContracts, read.Guarantees == c.Preview.Guarantees && read.CheckedAgain == c.Preview.CheckedAgain, ContractMismatch,
			"the preview's guarantees do not match the contract")
		a.check(ruleAuthority, a.rules.allows(policy.ActionPreview, e.actor(), e), Unauthorized, "the policy recorded in the log does not "+
			"allow the \"preview\" action")
	}
}
