package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxUncheckedLines is the largest number of lines for which a reservation skips the size check. A
// reservation with more lines is encoded to check that it fits in a log record. Typical task trees
// do not produce that many lines.
const maxUncheckedLines = 6

// decide consumes the permit of a prepared effect (specification section 7).
func (c Admit) decide(t *draft) *wire.Error {
	if _, refusal := t.requireUser(c.Caller, events.RoleProducer); refusal != nil {
		return refusal
	}
	e, refusal := t.findOwnEffect(c.Caller, c.Request.EffectID)
	if refusal != nil {
		return refusal
	}
	waiting := e.isBeforeAdmission()
	fields := differingContextFields(&e.Prepared.Context, c.Request.SealedContext)
	hasOtherSource := t.s.hasOtherAuthSource(e, c.TokenID)
	isMismatch := len(fields) > 0 || hasOtherSource
	if waiting && !hasOtherSource && c.Request.SealedContext == (wire.SealedContext{}) {
		return missingContextError(fields)
	}
	if waiting && isMismatch {
		t.terminateEffect(e, events.SystemActor, events.ReasonContextMismatch)
		return contextMismatchError(fields, hasOtherSource)
	}
	t.d.Repeat = true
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
		return t.admit(e)
	case !waiting:
		return nil
	}
	e = t.recordLapse(e)
	if e.State == wire.StateRefused {
		return RefusalError(e.Refused.Reason)
	}
	return wire.NewError(wire.PermitRequired, "the effect is waiting for approval")
}

// recordLapse ends an effect if it has expired or if its task, operation or run has been closed.
// Queries already report such an effect as ended, so the log must record the same reason rather
// than let a command end the effect for a different one.
func (t *draft) recordLapse(e *Effect) *Effect {
	if !e.isBeforeAdmission() {
		return e
	}
	if reason := t.s.lapseReason(e, t.in.At); reason != "" {
		return t.terminateEffect(e, events.SystemActor, reason)
	}
	return e
}

// admit checks a permitted effect at ledger time and emits the event that consumes the permit. If
// there is not enough budget or capacity, the effect stays permitted. An effect that is no longer
// authorized is refused.
func (t *draft) admit(e *Effect) *wire.Error { return t.admitAs(e, e.Actor()) }

func (t *draft) admitAs(e *Effect, actor events.Actor) *wire.Error {
	return t.admitUnlessPaused(e, actor, t.s.PauseOf(e))
}

func (t *draft) admitUnlessPaused(e *Effect, actor events.Actor, pause *wire.Pause) *wire.Error {
	if reason := t.s.endReason(e, t.in.At); reason != "" {
		t.terminateEffect(e, events.SystemActor, reason)
		return RefusalError(reason)
	}
	if refusal := pausedError(pause); refusal != nil {
		return refusal
	}
	return t.consumePermit(e, actor)
}

// consumePermit admits an authorized effect, provided that its run, budgets and limits allow it.
// Otherwise it records why admission was refused.
//
// If the effect is a duplicate that has not been approved, consumePermit ends it. An effect gets
// only one permit, and this effect's permit does not cover a duplicate.
func (t *draft) consumePermit(e *Effect, actor events.Actor) *wire.Error {
	if t.s.isUnapprovedDuplicate(e, t.in.At) {
		t.terminateEffect(e, events.SystemActor, events.ReasonDuplicate)
		return RefusalError(events.ReasonDuplicate)
	}
	admitted, refusal := t.buildAdmittedEvent(e)
	if refusal != nil {
		return t.refuseAdmission(e, refusal)
	}
	t.emitEffectEvent(e, actor, admitted)
	t.d.Repeat = false
	return nil
}

// buildAdmittedEvent builds the event that admits a permitted effect, without emitting it.
//
// Do not reword the errors that this method and [draft.reserve] return for log format 1. When a
// format 1 log is replayed, these errors are recomputed and stored in [Effect.AdmitError], so their
// text is part of the state digest.
func (t *draft) buildAdmittedEvent(e *Effect) (admitted events.Admitted, refusal *wire.Error) {
	if run := t.s.Run(e.Tenant, e.Prepared.Context.RunID); run != nil && run.Outcome != "" {
		return admitted, wire.FieldError(wire.RunFinished, "run_id", t.refusalText("the run has its outcome", "the run has already finished"))
	}
	chain := t.s.taskWithAncestors(e.Tenant, e.TaskID())
	lines, refusal := t.reserve(e, chain)
	if refusal != nil {
		return admitted, refusal
	}
	if refusal := t.checkLimits(e, chain); refusal != nil {
		return admitted, refusal
	}
	reservation := events.Reservation{ReservationID: events.ReservationID(t.nextID()), Lines: lines}
	admitted = events.Admitted{
		PermitID: e.Permit.ID,
		Intent: events.Intent{V: events.Format, BindingDigest: e.Prepared.BindingDigest, PermitSHA256: e.PermitSHA256,
			AuthorizationSHA256: events.DigestOf(&e.Permit.Authorization), ContextSHA256: e.Prepared.Binding.ContextSHA256,
			IdempotencyKey: e.Prepared.Binding.IdempotencyKey, Reservation: reservation},
		ReservationID: reservation.ReservationID, Reservation: lines,
	}
	if len(lines) > maxUncheckedLines && t.exceedsRecordLimit(t.maxEventSize(eventEnvelope{actor: e.Actor(), effect: e}, admitted)) {
		return admitted, wire.NewError(wire.RecordTooLarge, t.refusalText(
			"the reservation in task and ancestors exceeds the record limit of the ledger",
			t.recordTooLarge("", "the record that reserves budget in the task and its ancestors").Message))
	}
	return admitted, nil
}

// refusalText selects the text of an admission refusal according to the log format.
func (t *draft) refusalText(format1, current string) string {
	if t.s.Format() < formatWithAdmissionRefusals {
		return format1
	}
	return current
}
