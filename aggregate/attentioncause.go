package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// causeHistoryMissing replaces the cause of a step that is not done, but is older than a gap.
const causeHistoryMissing = wire.AttentionCause(events.ReasonHistoryMissing)

// causeSuperseded is the cause of an attempt that a correction has stopped.
const causeSuperseded = wire.AttentionCause(events.ReasonSuperseded)

// attentionCause names the trouble of an effect that needs attention.
func (s *State) attentionCause(e *Effect, wait Wait, at events.Instant) wire.AttentionCause {
	switch {
	case e.isUnacknowledged():
		return wire.AttentionUnknown
	case s.hasAlarm(e):
		return wire.AttentionContradicted
	case e.awaitsCorrection():
		return causeSuperseded
	case e.State.Terminal(), s.HasLapsed(e, at):
		return s.endedCause(e, at)
	case e.State == wire.StatePrepared:
		return wire.AttentionExpiring
	case e.State == wire.StatePermitted && e.NotAdmitted != nil:
		return wire.AttentionCause(e.NotAdmitted.Code)
	case e.State == wire.StatePermitted:
		return wire.AttentionNotAdmitted
	}
	return s.waitCause(e, wait, at)
}

// waitCause names the trouble of an admitted or dispatched effect.
func (s *State) waitCause(e *Effect, wait Wait, at events.Instant) wire.AttentionCause {
	isMoving := wait.HeldBy == wire.HeldByRate || wait.HeldBy == wire.HeldByConcurrency
	switch {
	case e.State == wire.StateAdmitted && s.isHeldWithNewerVersion(e):
		return wire.AttentionCause(wire.HeldByFailing)
	case e.State == wire.StateAdmitted && s.isPausedAutomatically(e) && at < e.nearExpiryAt():
		return wire.AttentionCause(wire.HeldByPause)
	case e.State == wire.StateAdmitted && s.PauseOf(e) != nil:
		return wire.AttentionExpiring
	case wait.HeldBy != "" && !isMoving:
		return wire.AttentionCause(wait.HeldBy)
	case e.retriedTooLongAt() <= at:
		return wire.AttentionRetrying
	case wait.WillExpire, e.State == wire.StateAdmitted && e.nearExpiryAt() <= at:
		return wire.AttentionExpiring
	}
	return wire.AttentionStalled
}

func (s *State) endedCause(e *Effect, at events.Instant) wire.AttentionCause {
	isReleased, reason := e.isKeyReleasedByOperator(), s.endingReason(e, at)
	switch {
	case !isReleased && !e.provablyDidNothing():
		return e.causeOfDoubt()
	case s.mayBeReplacedInGap(e):
		return causeHistoryMissing
	case isReleased:
		return wire.AttentionCause(wire.NotDoneKeyReleased)
	case e.finalOutcome() == events.OutcomeFailed:
		return wire.AttentionCause(wire.NotDoneFailed)
	case reason == events.ReasonContradicted: // the attempt that stopped it has been taken back
		return wire.AttentionReturned
	case !e.MayHaveBeenSent():
		return wire.AttentionCause(reason)
	case e.TokenRemoved:
		return wire.AttentionCause(events.ReasonTokenRemoved)
	case e.isSettledAsRetryable():
		return wire.AttentionNotRetried
	}
	return wire.AttentionRejected
}

// causeOfDoubt names the trouble of a settled effect whose action happened in part, or may have.
func (e *Effect) causeOfDoubt() wire.AttentionCause {
	switch outcome := e.finalOutcome(); {
	case e.isCorrectedToZero():
		return wire.AttentionReturned
	case e.Accepted(), e.hasLateJob():
		return wire.AttentionUnfinished
	case outcome == events.OutcomePartial:
		return wire.AttentionPartial
	case outcome == events.OutcomeFailed && !e.failedWithoutCost():
		return wire.AttentionCharged
	}
	return wire.AttentionInDoubt
}

// ConcernView returns the API representation of a concern. `credential` is as in [State.RetryObstacle].
func (s *State) ConcernView(c *Concern, credential events.Digest, at events.Instant) *wire.Concern {
	id := c.Step.EffectID
	return &wire.Concern{Cause: c.Cause, Since: c.Step.Since, Absent: s.IsProvenAbsent(c.Step, c.Cause),
		NoRetry: s.RetryObstacle(s.Effect(id), credential, at), NoDismissal: s.dismissalObstacle(id, at)}
}
