package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// This file has the predicates that say whether an action happened. The fold stores results that depend on
// each of them, so they cannot be merged. Interfaces use [State.Verdict] instead.
//
//	                     reads the     reads         reads later   reads the step's
//	                     completion    corrections   evidence      other attempts
//	isHarmless           no            no            no            no
//	hasHarmlessOutcome   yes           no            no            no
//	failedWithoutCost    yes           yes           its cost      no
//	mayHaveHappened      yes           yes           yes           no
//	provablyDidNothing   yes           yes           yes           no
//	hasComeToNothing     yes           yes           yes           yes
//
// Only hasComeToNothing is true of an action that happened and was undone.

// isHarmless reports whether a settlement states that the action had no effect or failed at no cost.
func isHarmless(d *events.Settled) bool {
	isFreeFailure := d.Outcome == events.OutcomeFailed && !d.CostInvalid && isZeroCost(d.Cost)
	return d.Outcome == events.OutcomeNoEffect || isFreeFailure
}

// hasHarmlessOutcome reports whether the settled effect e finally had no effect, or failed at no cost.
func (e *Effect) hasHarmlessOutcome() bool {
	if c := e.Completion; c != nil {
		return c.Outcome == events.OutcomeNoEffect || c.ZeroCost
	}
	return isHarmless(e.Settled)
}

// failedWithoutCost reports whether the settled effect e failed, and nothing is charged for it.
func (e *Effect) failedWithoutCost() bool {
	return e.finalOutcome() == events.OutcomeFailed && isZeroCost(e.currentCost())
}

// isUnprovenAfterResubmission reports whether a late result of the original send settled e as
// no_effect, or as failed at no cost, after e had been resubmitted. That result proves nothing about
// the resubmission.
func (e *Effect) isUnprovenAfterResubmission() bool {
	d := e.Settled
	return d != nil && d.Late && d.AttemptID == "" && e.wasResubmitted() && isHarmless(d)
}

// mayHaveHappened reports whether something has come to light since an attempt was found not to stand.
func (e *Effect) mayHaveHappened() bool {
	if e.Settled == nil || e.isUndone() {
		return false
	}
	return e.isDisputed() || e.KeyState == keyKept || e.hasLateJob() || !isZeroCost(e.currentCost())
}

// provablyDidNothing reports whether the ended effect e was refused, had no effect or failed at no cost.
func (e *Effect) provablyDidNothing() bool {
	if e.Settled == nil {
		return true
	}
	isHarmless := e.finalOutcome() == events.OutcomeNoEffect || e.failedWithoutCost()
	return isHarmless && !e.mayHaveHappened() && !e.isUnprovenAfterResubmission()
}

// hasComeToNothing reports whether the log shows that the action of e, the latest attempt of its step, did
// not happen or was undone.
func (s *State) hasComeToNothing(e *Effect, attempts step) bool {
	if !e.hasEnded() {
		return false
	}
	if s.isStepUndone(e, attempts) {
		return !slices.ContainsFunc(attempts, s.mayStillStand)
	}
	return e.provablyDidNothing() && !s.isContradicted(attempts)
}

// hasCollectedComeToNothing is like [State.hasComeToNothing] for a latest attempt that has been collected.
func (s *State) hasCollectedComeToNothing(attempts step) bool {
	st := s.collectedStanding(attempts.latest(), attempts)
	return fateOfAdvice[st.advice()] == ""
}
