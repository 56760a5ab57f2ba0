package aggregate

import (
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Permits and admission
//
// Being allowed and being affordable are separate questions, and an approval can put hours between
// a request and the answers. A permit records that the policy or the approvers allow one binding,
// until an expiry. Admission consumes the permit, and reserves the effect's maximum cost in the
// same event.
//
// For example, a permitted refund of USD 50 finds only USD 30 left in its task. The ledger records
// the refusal, and the effect stays permitted, so the producer can repeat the request after an
// operator has raised the budget. If the task has been closed instead, the effect ends as refused.
//
// Admission checks, in order, that the effect is still authorized (sending.go), is not paused
// (pause.go), is no unapproved duplicate (businesskey.go), has an unfinished run, and fits its
// budgets and limits (budget.go). The event records the intent: the digests of the binding, the
// permit and the context, with the idempotency key and the reservation.
//
// A permit is issued and consumed at most once (A2), and an effect is admitted at most once (A3).
// Admission respects the holders of a business key (A11) and every limit that no approval lifts
// (A12).
//
// admission_format1.go explains the refused admissions that log format 1 did not record. See
// specification section 7, and "Permits" in section 11.
//
// Replay: Apply reaches [Effect.applyAdmissionRefused], [State.policyContext] and
// admission_format1.go, which calls [draft.admissionWith]. The rest, including a
// permit's expiry, only decides new commands or builds views. aggregate/audit rechecks permits in
// its permit.go and admissions in its admit.go, which need the same change.

// issuePolicyPermit returns a permit for a new effect if the policy allows the effect to be
// committed. Otherwise it returns nil.
func (tx *draft) issuePolicyPermit(e *Effect, chain []*Task, secrets Credential) *events.Permit {
	decision := tx.verdict.commit
	if !decision.Allow {
		return nil
	}
	return tx.buildPermit(e, chain, secrets, events.Authorization{
		V: events.Format, Kind: events.AuthorizationPolicy, PolicyRevision: tx.s.rules.revision, PolicySHA256: tx.s.rules.digest,
		CedarRequest: tx.verdict.request, Determining: decision.Determining, Decision: "allow", Errors: tx.s.loggableErrors(decision.Failed),
	})
}

// buildPermit builds a single-use permit that is valid only for the given effect and its binding.
func (tx *draft) buildPermit(e *Effect, chain []*Task, secrets Credential, a events.Authorization) *events.Permit {
	bound := tx.boundCredential(secrets, tx.s.contract(&e.Prepared.Binding).Contract)
	return &events.Permit{V: events.Format, ID: events.PermitID(tx.nextID()), EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest,
		CredentialSHA256: bound.SHA256, QueryCredentialSHA256: bound.QuerySHA256, Authorization: a, MaxCost: e.Prepared.Binding.MaxCost,
		ExpiresAt: tx.s.permitExpiry(e, chain, a.Approver, tx.in.At)}
}

// PermitExpiry returns the time at which e expires if the approver completes its approval at the
// given time. The effect must be claimed before then.
func (s *State) PermitExpiry(e *Effect, approver events.Actor, at events.Instant) events.Instant {
	return s.permitExpiry(e, s.taskWithAncestors(e.Tenant, e.TaskID()), approver, at)
}

// permitExpiry returns the expiry of a permit that is issued at the given time. `approver` is empty
// if the policy issues the permit.
func (s *State) permitExpiry(e *Effect, chain []*Task, approver events.Actor, at events.Instant) events.Instant {
	expires := min(e.Prepared.Binding.ExpiresAt, s.tokenEnd(e))
	if ttl := s.head.Limits.PermitTTLMS; ttl > 0 {
		expires = min(expires, at.Add(time.Duration(ttl)*time.Millisecond))
	}
	// The producer's expiry may have changed since the effect was prepared.
	for _, name := range [...]events.Actor{e.Actor(), approver} {
		if user, _ := s.User(name); user.ExpiresAt != 0 {
			expires = min(expires, user.ExpiresAt)
		}
	}
	for _, task := range chain {
		expires = min(expires, task.ExpiresAt)
	}
	if i := s.contract(&e.Prepared.Binding).Contract.Idempotency; i != nil && i.Retention > 0 {
		expires = min(expires, at.Add(i.Retention))
	}
	return expires
}

// policyContext returns the policy's view of an effect, which includes only exposed payload fields.
func (s *State) policyContext(e *Effect, contract *operation.Contract) policy.Context {
	p := e.Prepared // e need not escape
	b, versions := &p.Binding, s.versions(contract.Name)
	return policy.Context{Target: b.Resource, Task: b.TaskID, Version: b.OperationVersion, MaxCost: b.MaxCost, Auth: e.Prepared.Context.Auth, Subject: e.Prepared.Context.Subject,
		Exposed: func() map[string]any { return contract.ExposedOf(p) }, Lacks: versions.Lack, Free: versions.Free, Supports: contract.GuaranteesIn(s.Format())}
}

// maxUncheckedLines is the largest number of lines for which a reservation skips the size check. A
// reservation with more lines is encoded to check that it fits in a log record. Typical task trees
// do not produce that many lines.
const maxUncheckedLines = 6

// decide consumes the permit of a prepared effect (specification section 7).
func (c Admit) decide(tx *draft) *wire.Error {
	if _, refusal := tx.requireUser(c.Caller, events.RoleProducer); refusal != nil {
		return refusal
	}
	e, refusal := tx.findOwnEffect(c.Caller, c.Request.EffectID)
	if refusal != nil {
		return refusal
	}
	waiting := e.isBeforeAdmission()
	fields := differingContextFields(&e.Prepared.Context, c.Request.SealedContext)
	hasOtherSource := tx.s.hasOtherAuthSource(e, c.TokenID)
	isMismatch := len(fields) > 0 || hasOtherSource
	if waiting && !hasOtherSource && c.Request.SealedContext == (wire.SealedContext{}) {
		return missingContextError(fields)
	}
	if waiting && isMismatch {
		tx.terminateEffect(e, events.SystemActor, events.ReasonContextMismatch)
		return contextMismatchError(fields, hasOtherSource)
	}
	tx.mayRepeat = true
	if e.State == wire.StateRefused {
		return RefusalError(e.Refused.Reason)
	}
	if isMismatch {
		return nil
	}
	if c.Request.BindingDigest != e.Prepared.BindingDigest {
		return wire.FieldError(wire.BindingMismatch, "binding_digest", "the digest does not match this effect's binding")
	}
	switch {
	case e.State == wire.StatePermitted:
		return tx.admit(e)
	case !waiting:
		return nil
	}
	e = tx.recordLapse(e)
	if e.State == wire.StateRefused {
		return RefusalError(e.Refused.Reason)
	}
	return wire.NewError(wire.PermitRequired, "the effect is waiting for approval")
}

// recordLapse ends an effect if it has expired or if its task, operation or run has been closed.
// Queries already report such an effect as ended, so the log must record the same reason rather
// than let a command end the effect for a different one.
func (tx *draft) recordLapse(e *Effect) *Effect {
	if !e.isBeforeAdmission() {
		return e
	}
	if reason := tx.s.lapseReason(e, tx.in.At); reason != "" {
		return tx.terminateEffect(e, events.SystemActor, reason)
	}
	return e
}

// admit checks a permitted effect at ledger time and emits the event that consumes the permit. If
// there is not enough budget or capacity, the effect stays permitted. An effect that is no longer
// authorized is refused.
func (tx *draft) admit(e *Effect) *wire.Error { return tx.admitAs(e, e.Actor()) }

func (tx *draft) admitAs(e *Effect, actor events.Actor) *wire.Error {
	return tx.admitUnlessPaused(e, actor, tx.s.PauseOf(e))
}

func (tx *draft) admitUnlessPaused(e *Effect, actor events.Actor, pause *wire.Pause) *wire.Error {
	if reason := tx.s.endReason(e, tx.in.At); reason != "" {
		tx.terminateEffect(e, events.SystemActor, reason)
		return RefusalError(reason)
	}
	if refusal := pausedError(pause); refusal != nil {
		return refusal
	}
	return tx.consumePermit(e, actor)
}

// consumePermit admits an authorized effect, provided that its run, budgets and limits allow it.
// Otherwise it records why admission was refused.
//
// If the effect is a duplicate that has not been approved, consumePermit ends it. An effect gets
// only one permit, and this effect's permit does not cover a duplicate.
func (tx *draft) consumePermit(e *Effect, actor events.Actor) *wire.Error {
	if tx.s.isUnapprovedDuplicate(e, tx.in.At) {
		tx.terminateEffect(e, events.SystemActor, events.ReasonDuplicate)
		return RefusalError(events.ReasonDuplicate)
	}
	admitted, refusal := tx.buildAdmittedEvent(e)
	if refusal != nil {
		return tx.refuseAdmission(e, refusal)
	}
	tx.emitEffectEvent(e, actor, admitted)
	tx.hasAdvanced = true
	return nil
}

// buildAdmittedEvent builds the event that admits a permitted effect, without emitting it.
func (tx *draft) buildAdmittedEvent(e *Effect) (admitted events.Admitted, refusal *wire.Error) {
	if run := tx.s.Run(e.Tenant, e.Prepared.Context.RunID); run != nil && run.Outcome != "" {
		return admitted, wire.FieldError(wire.RunFinished, "run_id", "the run has already finished")
	}
	chain := tx.s.taskWithAncestors(e.Tenant, e.TaskID())
	lines, refusal := tx.reserve(e, chain)
	if refusal != nil {
		return admitted, refusal
	}
	if refusal := tx.checkLimits(e, chain); refusal != nil {
		return admitted, refusal
	}
	admitted, fits := tx.admissionWith(e, lines)
	if !fits {
		return admitted, tx.recordTooLarge("", "the record that reserves budget in the task and its ancestors")
	}
	return admitted, nil
}

// admissionWith builds the event that admits e with a reservation, and reports whether it fits in a record.
func (tx *draft) admissionWith(e *Effect, lines []events.ReservationLine) (admitted events.Admitted, fits bool) {
	reservation := events.Reservation{ReservationID: events.ReservationID(tx.nextID()), Lines: lines}
	admitted = events.Admitted{
		PermitID: e.Permit.ID,
		Intent: events.Intent{V: events.Format, BindingDigest: e.Prepared.BindingDigest, PermitSHA256: e.PermitSHA256,
			AuthorizationSHA256: events.DigestOf(&e.Permit.Authorization), ContextSHA256: e.Prepared.Binding.ContextSHA256,
			IdempotencyKey: e.Prepared.Binding.IdempotencyKey, Reservation: reservation},
		ReservationID: reservation.ReservationID, Reservation: lines,
	}
	return admitted, len(lines) <= maxUncheckedLines || !tx.exceedsRecordLimit(tx.maxEventSize(eventEnvelope{actor: e.Actor(), effect: e}, admitted))
}

// NotAdmitted describes the most recent recorded refusal to admit an effect that has a permit.
type NotAdmitted struct {
	events.AdmissionRefused
	At    events.Instant `json:"at"`
	Times int            `json:"times"` // number of recorded refusals
}

// MaxAdmissionRefusals is the maximum number of refusals recorded for one effect, so that a
// retrying producer cannot fill the log. A refusal with the same reason as the previous one is not
// recorded.
const MaxAdmissionRefusals = 8

// refuseAdmission records why a permitted effect was not admitted, so that the reason is still
// visible after the effect expires. It returns the refusal.
func (tx *draft) refuseAdmission(e *Effect, why *wire.Error) *wire.Error {
	last := e.NotAdmitted
	if last != nil && (last.Times >= MaxAdmissionRefusals || last.Code == string(why.Code) && last.Field == why.Field) {
		return why
	}
	tx.emitEffectEvent(e, events.SystemActor, events.AdmissionRefused{Code: string(why.Code), Field: why.Field, Message: why.Message, Shortfall: why.Shortfall})
	tx.hasAdvanced = true
	return why
}

// applyAdmissionRefused applies an AdmissionRefused event to the effect.
func (e *Effect) applyAdmissionRefused(d events.AdmissionRefused, at events.Instant) {
	times := 1
	if e.NotAdmitted != nil {
		times += e.NotAdmitted.Times
	}
	e.NotAdmitted = &NotAdmitted{AdmissionRefused: d, At: at, Times: times}
}

// admitErrorView returns the reason why an effect was not admitted. It returns nil if the effect
// was admitted or its admission was never refused.
func (e *Effect) admitErrorView(shown wire.State) *wire.AdmitError {
	if shown != wire.StatePermitted && shown != wire.StateRefused {
		return nil
	}
	if n := e.NotAdmitted; n != nil {
		return &wire.AdmitError{Code: wire.Code(n.Code), Message: prefixField(n.Field, n.Message), At: n.At, Shortfall: n.Shortfall}
	}
	return e.AdmitError
}

// forecastRefusal returns the reason why an effect that is waiting for approval would not be
// admitted if it were approved now, or nil.
func (s *State) forecastRefusal(e *Effect, at events.Instant) *wire.AdmitError {
	view := func(refusal *wire.Error) *wire.AdmitError {
		return &wire.AdmitError{Code: refusal.Code, Message: prefixField(refusal.Field, refusal.Message), Shortfall: refusal.Shortfall}
	}
	if !s.allowsDuplicates(e) && s.hasRival(e, forAdmission, at) {
		return view(RefusalError(events.ReasonDuplicate))
	}
	if refusal := pausedError(s.PauseOf(e)); refusal != nil {
		return view(refusal)
	}
	chain := s.taskWithAncestors(e.Tenant, e.TaskID())
	if _, refusal := (&draft{s: s}).reserve(e, chain); refusal != nil {
		return view(refusal)
	}
	for _, x := range s.findLimitViolations(e, chain, at) {
		if !x.IsSoft() || !s.canRequestApproval(e) {
			return view(x.toError(at, s.head.Clock))
		}
	}
	return nil
}

// prefixField prefixes an error message with the name of the request field that caused the error.
func prefixField(field, message string) string {
	if field == "" {
		return message
	}
	return field + ": " + message
}

// RefuseForRoom refuses a command because the ledger is out of capacity. If the command would have
// admitted an effect, the refusal is recorded.
type RefuseForRoom struct {
	Of  Command
	Why *wire.Error
}

func (c RefuseForRoom) decide(tx *draft) *wire.Error {
	var e *Effect
	switch of := c.Of.(type) {
	case Admit:
		e = tx.s.Effect(of.Request.EffectID)
		if e == nil || e.Actor() != of.Actor() {
			return c.Why
		}
	case Prepare:
		c.Why = tx.s.ExplainUndecided(of, c.Why, tx.in.At)
		known := tx.s.Causal(of.Tenant, *of.Request.RunID, *of.Request.CausalID)
		if known != nil && known.Principal == of.Principal && known.Retry == nil {
			if attempts := tx.s.step(known); of.matches(tx.s, attempts) {
				e = tx.s.Effect(attempts.latest().EffectID)
			}
		}
	default: // no other command admits an effect
	}
	if e == nil || e.State != wire.StatePermitted {
		return c.Why
	}
	tx.d.EffectID, tx.mayRepeat = e.ID, true
	return tx.refuseAdmission(e, c.Why)
}
