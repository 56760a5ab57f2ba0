package aggregate

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// decide records the result of a claimed send. A proven outcome settles the effect, and any other
// result makes it unknown (invariant A7).
func (c Report) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	if e == nil || e.Claim == nil || e.IntentSHA256() != c.IntentSHA256 {
		return wire.NoSuchEffect()
	}
	if DigestNonce(c.Nonce) != e.Claim.NonceSHA256 {
		return wire.NewError(wire.Forbidden, "the result was reported by a dispatcher other than the one that claimed the effect")
	}
	t.d.EffectID, t.d.Repeat = e.ID, true
	over := c.Result.isQuiescent()
	if t.s.Format() < formatWithCleanup {
		c.Result.Evidence.Cleanup = nil
	}
	c.Result = t.enforceRequiredEvidence(e, t.s.sanitizeResult(e, c.Result))
	passing := t.s.trimInconclusive(c.Result).Evidence
	known := e.hasEvidence(c.Result.Evidence) || e.hasEvidence(passing)
	switch {
	case c.Result.Outcome != events.OutcomeUnknown:
		t.settleWithEvidence(e, events.SystemActor, c.Result, settleOptions{late: e.State == wire.StateUnknown, auditIncomplete: c.AuditIncomplete})
	case e.State == wire.StateDispatched && t.s.isReadOnly(e):
		t.settleReadOnly(e, c.Result.Reason, passing, c.AuditIncomplete)
	case e.State == wire.StateDispatched:
		t.markUnknown(e, events.Unknown{Reason: c.Result.Reason, Evidence: &passing, SendEnded: over,
			AuditIncomplete: c.AuditIncomplete})
		t.d.Repeat = false
	}
	if !c.AuditIncomplete {
		return nil
	}
	if !known || t.wasStoredLate(e, c.Result) {
		t.markSpooled(t.s.Effect(e.ID), c.Result.Outcome, passing)
	}
	return nil
}

// settleOptions describes how the evidence for a settlement arrived.
type settleOptions struct {
	late            bool
	auditIncomplete bool
	attempt         events.AttemptID
	signed          *events.Settled // the operator's statement, signature and public key
}

// settleWithEvidence settles an effect with typed evidence. The first settlement wins. Later
// evidence is ignored if it agrees with the settlement, and is otherwise recorded as a
// contradiction.
func (t *draft) settleWithEvidence(e *Effect, actor events.Actor, r Result, as settleOptions) {
	if e.State == wire.StateSettled {
		t.recordContradiction(e, actor, r)
		return
	}
	if a := e.Running(); a != nil && a.AttemptID != as.attempt {
		e = t.emitEffectEvent(e, actor, events.ReconcileEnded{AttemptID: a.AttemptID, Result: events.AttemptSuperseded})
	}
	cost, overrun, invalid := chargedCost(e, r)
	if r.Outcome == events.OutcomeNoEffect && e.Claim != nil && t.s.isReadOnly(e) {
		// Charge for a read even if it failed, so that the budget limits the number of reads.
		cost[UnitEffects] = 1
	}
	settled := events.Settled{Outcome: r.Outcome, Means: r.Means, Reason: r.Reason, Evidence: r.Evidence, Cost: cost,
		CostInvalid: invalid, Overrun: overrun, ProviderRef: r.ProviderRef, Late: as.late, AuditIncomplete: as.auditIncomplete, AttemptID: as.attempt}
	settled.StatedCost = t.s.statedCost(r)
	if t.s.allowsRetry(e, r) {
		settled.Retry, settled.RetryAfterMS = true, min(max(r.RetryAfterMS, 0), wire.MaxMS)
	}
	if as.signed != nil {
		settled.Statement, settled.Signature, settled.PublicKey = as.signed.Statement, as.signed.Signature, as.signed.PublicKey
		settled.WebAuthn = as.signed.WebAuthn
	}
	t.keepTrying(t.emitEffectEvent(e, actor, settled))
	t.d.Repeat = false
}

// decide settles an effect that was found to be unsendable before it was claimed.
func (c Abandon) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	if e == nil || e.Admission == nil || e.IntentSHA256() != c.IntentSHA256 {
		return wire.NoSuchEffect()
	}
	t.d.EffectID, t.d.Repeat = e.ID, true
	if e.State != wire.StateAdmitted {
		return nil
	}
	t.emitEffectEvent(e, events.SystemActor, events.Settled{Outcome: events.OutcomeNoEffect, Reason: events.ReasonUnsendable,
		Evidence: events.Evidence{Source: "ledger", At: t.in.At, Detail: c.Detail}, Cost: events.Amounts{}})
	t.d.Repeat = false
	return nil
}

// maxConfirmDelay is how long a dispatcher may wait for the log to acknowledge a result. After
// that, the result is marked as spooled.
const maxConfirmDelay = 5 * time.Second

// wasStoredLate reports whether a spooled result that is already in the log was stored late.
//
// The entry's timestamp does not reveal the delay, because it records when the entry was decided.
// An entry can be decided just before an outage and stored only afterward.
//
// Instead, the method relies on the dispatcher. If the dispatcher that reports the spooled result
// is still running, it must have been waiting for the log's acknowledgement all this time. The same
// does not follow if the dispatcher has restarted, because it may simply have failed to delete the
// spooled copy.
func (t *draft) wasStoredLate(e *Effect, r Result) bool {
	return t.s.Format() >= formatWithLateStorage && !t.s.hasIncarnationEnded(e.Claim.Dispatcher) && t.s.wallNow(t.in.At).Sub(r.Evidence.At) >= maxConfirmDelay
}

// markSpooled records that an effect's result had to be stored in the local spool before it reached
// the log. It does nothing if this has already been recorded for the effect.
func (t *draft) markSpooled(e *Effect, o events.Outcome, evidence events.Evidence) {
	if t.s.Format() < formatWithSpooled || e.AuditIncomplete() {
		return
	}
	t.emitEffectEvent(e, events.SystemActor, events.Spooled{Outcome: o, Evidence: evidence})
	t.d.Repeat = false
}

// hasEvidence reports whether the log already contains the evidence, in which case a spooled result
// is only a duplicate.
func (e *Effect) hasEvidence(evidence events.Evidence) bool {
	switch {
	case e.Unknown != nil && e.Unknown.Evidence != nil && isSameEvidence(*e.Unknown.Evidence, evidence),
		e.Settled != nil && isSameEvidence(e.Settled.Evidence, evidence),
		e.Corroborated != nil && isSameEvidence(e.Corroborated.Evidence, evidence):
		return true
	}
	return slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool { return isSameEvidence(c.Evidence, evidence) })
}

// isSameEvidence reports whether a and b are equal. The timestamp of operator evidence is ignored,
// because it is only the submission time.
func isSameEvidence(a, b events.Evidence) bool {
	if a.Source == sourceOperator && b.Source == sourceOperator {
		a.At, b.At = 0, 0
	}
	return events.DigestOf(a) == events.DigestOf(b)
}
