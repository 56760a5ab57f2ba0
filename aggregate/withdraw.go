package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// decide withdraws one of the caller's own effects, provided that it has not been claimed yet.
func (c Withdraw) decide(t *draft) *wire.Error {
	if _, refusal := t.requireUser(c.Caller, events.RoleProducer); refusal != nil {
		return refusal
	}
	e, refusal := t.findOwnEffect(c.Caller, c.EffectID)
	if refusal != nil {
		return refusal
	}
	return t.cancelUnclaimed(e, c.Actor(), events.ReasonWithdrawn, c.Reason)
}

// cancelUnclaimed cancels an effect that has not been claimed yet. Once an effect has been claimed,
// it is too late to cancel it, but a step that could be retried can still be ended.
func (t *draft) cancelUnclaimed(e *Effect, actor events.Actor, reason events.Reason, why string) *wire.Error {
	if refusal := checkReason(why); refusal != nil {
		return refusal
	}
	attempts := t.s.step(e.causalRecord())
	if latest := t.s.Effect(attempts.latest().EffectID); latest != nil && t.standsForItsStep(latest, attempts, actor, reason) {
		e, t.d.EffectID = latest, latest.ID
	}
	e = t.recordLapse(e)
	switch {
	case e.ReplacedBy != "":
		return wire.NewError(wire.TooLate, "the effect has been replaced, so nothing was stopped; the step's latest attempt is effect "+
			string(attempts.latest().EffectID))
	case e.isStopped():
		return t.withdrawCorrections(e, attempts, actor, why)
	case e.MayHaveBeenSent() && !e.State.Terminal() && t.s.keepsTrying(e):
		if e.StepEnded == nil {
			t.emitEffectEvent(e, actor, events.StepEnded{By: actor, Detail: why, Reason: reason})
		}
		return wire.NewError(wire.TooLate, "it is too late to stop this attempt, because it may have been sent; nothing was undone, but the step will not be retried")
	case e.State == wire.StateRefused && e.Refused.Reason == reason,
		e.State == wire.StateSettled && e.Settled.Reason == reason,
		e.StepEnded != nil && e.StepEnded.Reason == reason:
		t.d.Repeat = true
		return nil
	case e.isBeforeClaim():
		t.terminateEffectWithDetail(e, actor, reason, why)
		return nil
	}
	message := "it is too late to stop the effect, because it has already been claimed for sending or has ended; nothing was undone"
	switch latest := attempts.latest().EffectID; {
	case latest != e.ID:
		message += ", and the step's latest attempt is effect " + string(latest)
	case t.s.Format() >= 7 && !e.hasEnded() && !e.IsCall() && !t.s.isGuarded(e) && e.StepEnded == nil:
		message += "; if the attempt comes to nothing, an operator can request it again unless you withdraw it then"
	case t.s.isRevokedAfterExpiry(e, reason):
		t.emitEffectEvent(e, actor, events.StepEnded{By: actor, Detail: why, Reason: reason})
		return nil
	case t.s.isOnlyReissuable(e, attempts, t.in.At):
		t.emitEffectEvent(e, actor, events.StepEnded{By: actor, Detail: why, Reason: reason})
		message += ", but no operator can request it again"
	case !t.s.canHaveNextAttempt(attempts, e, t.in.At):
		if t.s.Format() < 5 && reason == events.ReasonRevoked && e.hasExpired() {
			message += ", and revoking a step that has expired requires log format 5, so run effectd ledger upgrade"
		}
	case t.s.Format() < 4:
		message += ", and the step can still be retried; ending the step requires log format 4, so run effectd ledger upgrade"
	default:
		t.emitEffectEvent(e, actor, events.StepEnded{By: actor, Detail: why, Reason: reason})
		return nil
	}
	return wire.NewError(wire.TooLate, message)
}

// isOnlyReissuable reports whether an operator could send the request of e again, although it is not retryable.
func (s *State) isOnlyReissuable(e *Effect, attempts step, at events.Instant) bool {
	switch {
	case e.IsCall(), s.canHaveNextAttempt(attempts, e, at):
		return false
	case e.wasDeniedOutright() && s.survivesPolicyDenial(e): // an obstacle may not last
		return e.StepEnded == nil
	}
	return s.reissueObstacle(e, at) == ""
}

// standsForItsStep reports whether cancelling any attempt of a step acts on the latest. A step is usually
// named by its first attempt, and its producer may not know of the others.
func (t *draft) standsForItsStep(latest *Effect, attempts step, by events.Actor, reason events.Reason) bool {
	isForeign := reason == events.ReasonWithdrawn && latest.Actor() != by // producers share the steps of calls
	if t.s.Format() < 4 || isForeign {
		return false
	}
	return latest.StepEnded != nil || latest.retriedBy() != "" || t.s.keepsTrying(latest) ||
		t.s.canHaveNextAttempt(attempts, latest, t.in.At) || t.s.isRevokedAfterExpiry(latest, reason)
}

// isRevokedAfterExpiry reports whether a cancellation for the given reason ends the step of the expired
// effect e, whether or not it could be retried. That is how an operator gives up a dropped step.
func (s *State) isRevokedAfterExpiry(e *Effect, reason events.Reason) bool {
	return s.Format() >= 5 && reason == events.ReasonRevoked && e.hasExpired() && e.StepEnded == nil
}

// hasExpired reports whether the log records that e expired before it was claimed.
func (e *Effect) hasExpired() bool {
	if e.Refused != nil {
		return e.Refused.Reason == events.ReasonExpired
	}
	return e.Settled != nil && e.Settled.Reason == events.ReasonExpired
}

// neverClaimed begins the evidence of an effect that ends between its admission and its claim.
const neverClaimed = "never claimed, so never sent"

// terminateEffect terminates an effect that has not been claimed. If the effect has not been
// admitted yet, it is refused. Otherwise, it is settled as `no_effect`, which releases its
// reservation.
func (t *draft) terminateEffect(e *Effect, actor events.Actor, reason events.Reason) *Effect {
	cause := ""
	if !t.isEvaluating(e) {
		cause = t.s.explainEnd(e, reason, t.in.At)
	}
	return t.terminateEffectWithDetail(e, actor, reason, cause)
}

// terminateEffectWithDetail is like [draft.terminateEffect], and also records the actor's
// explanation.
func (t *draft) terminateEffectWithDetail(e *Effect, actor events.Actor, reason events.Reason, why string) *Effect {
	if e.State != wire.StateAdmitted {
		refused := events.Refused{Reason: reason, Detail: why, By: nonSystemActor(actor)}
		if failed := t.denialErrors(e, reason); len(failed) > 0 {
			refused.Errors = &failed
		}
		if reason == events.ReasonPolicyDenied {
			refused.Refusal = t.policyRefusal(e)
		}
		if refused.Refusal != nil {
			refused.Detail = "" // the policies are the explanation, and both might not fit
		}
		return t.emitEffectEvent(e, actor, trimPolicyErrors(refused))
	}
	detail := neverClaimed
	if why != "" {
		detail += ": " + why
	}
	return t.emitEffectEvent(e, actor, events.Settled{Outcome: events.OutcomeNoEffect, Reason: reason,
		Evidence: events.Evidence{Source: "ledger", At: t.in.At, Detail: detail}, Cost: events.Amounts{}})
}

// nonSystemActor returns the given actor, or "" if the actor is the ledger itself.
func nonSystemActor(a events.Actor) events.Actor {
	if a == events.SystemActor {
		return ""
	}
	return a
}
