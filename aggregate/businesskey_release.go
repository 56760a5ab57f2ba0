package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file decides what follows once a return or an operator has released a business key: whether the step
// counts as undone, and which advice it gets (invariant A19).

// isUndone reports whether the service or an operator has stated that e's action was undone,
// and nothing has made e take its business key back since.
func (e *Effect) isUndone() bool { return e.KeyState == keyUndone }

// isStepUndone reports whether e is undone, or came to nothing after an undone attempt with its key
// had put its step in doubt. A retry that somebody decided against keeps its own advice.
func (s *State) isStepUndone(e *Effect, attempts step) bool {
	if e.isUndone() {
		return true
	}
	var reason events.Reason
	switch {
	case e.Refused != nil:
		reason = e.Refused.Reason
	case e.Settled != nil && e.currentKeyState() == keyFree:
		reason = e.Settled.Reason
	default:
		return false
	}
	return !isDecision(reason) && slices.ContainsFunc(attempts, func(c *Causal) bool {
		attempt := s.Effect(c.EffectID)
		return attempt != nil && attempt.SentID() == e.SentID() && attempt.isUndone() && attempt.isDisputed()
	})
}

// undoneAdvice returns the advice for an undone step, given its latest attempt (invariant A19). It is
// a new step only while the ledger knows of nothing that has replaced the action. Unless the step was
// reopened, the ledger must also be able to notice when something does.
func (s *State) undoneAdvice(e *Effect, at events.Instant) wire.Advice {
	switch {
	case e.isRevoked(), e.StepEnded != nil && s.Format() < formatWithReopening, s.hasRival(e, forUndoneAdvice, at):
		return wire.AdviceStop
	case s.precedesGap(e), s.isAlreadySent(e): // the missing history may contain the replacement
		return wire.AdviceAskOperator
	case slices.ContainsFunc(s.step(e.causalRecord()), s.mayStillStand):
		return wire.AdviceAskOperator
	case !s.wouldNewStepHaveKey(e) && !slices.ContainsFunc(s.step(e.causalRecord()), s.isReopened):
		return wire.AdviceStop
	}
	return wire.AdviceNewStep
}

// foldRelease marks e as reopened when its key is released, since log format 7. Its step can then be
// replaced even if a new request would get no business key.
func (s *State) foldRelease(old, e *Effect) {
	e.WasUndone = s.Format() >= formatWithServiceReturns
	if old.currentKeyState() != keyFree && s.canBeReopened(old) {
		e.Reopened = true
	}
}

// canBeReopened excludes an effect whose cost was taken back while the only remedy was a new step.
func (s *State) canBeReopened(e *Effect) bool {
	if s.Format() < formatWithReopening || s.isGuarded(e) || s.isReadOnly(e) {
		return false
	}
	return !s.lacksBusinessKey(e) || !slices.ContainsFunc(e.Corrections, func(c Correction) bool {
		return c.At <= s.head.Format7At && isZeroCost(c.Cost)
	})
}

func (s *State) isReopened(c *Causal) bool {
	e := s.Effect(c.EffectID)
	return e != nil && e.Reopened && e.isUndone()
}

// mayStillStand reports whether there is evidence about an attempt that no release of its key covers.
func (s *State) mayStillStand(c *Causal) bool {
	if s.openWarning(c.EffectID) != nil {
		return true
	}
	attempt := s.Effect(c.EffectID)
	if attempt == nil {
		isUndone := c.Undone && s.Format() >= formatWithReopening // it may have had no key to release
		return c.Contradicted && c.ReleasedKey == "" && !isUndone
	}
	if attempt.OpenContradictions() > 0 {
		return true
	}
	if attempt.isReplaced() {
		return attempt.mayHaveHappened()
	}
	return attempt.isDisputed() && !attempt.releasesKey()
}

// wouldNewStepHaveKey reports whether a new request for e's action would get a business key.
func (s *State) wouldNewStepHaveKey(e *Effect) bool {
	newest := s.Operation(e.Operation(), 0)
	_, isComputed := s.currentKey(e)
	return newest != nil && newest.Contract.Unique != nil && isComputed
}

// isFreeFailure reports whether r, which proves the given cost, states that the action failed at no
// cost or had no effect.
func (r Result) isFreeFailure(proven events.Amounts) bool {
	isFailure := r.Outcome == events.OutcomeFailed || r.Outcome == events.OutcomeNoEffect
	return isFailure && !r.CostInvalid && isZeroCost(proven)
}
