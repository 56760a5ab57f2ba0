package audit

import (
	"github.com/effectd/effectd/events"
)

// A keyPhase states whether an admitted effect holds its business key.
type keyPhase int

const (
	keyHeld     keyPhase = iota
	keyReleased          // by its outcome, a return or an operator
)

// A keyOverride states why something other than its outcome has decided an effect's phase.
type keyOverride int

const (
	overrideNone     keyOverride = iota
	overrideKept                 // the effect has taken its key back
	overrideReleased             // by a correction before log format 5
	overrideUndone               // by a later correction, or a return
)

// A keyCause is a kind of event that can move a business key.
type keyCause int

const (
	causeNone         keyCause = iota
	causeOutcomeHolds          // the effect was admitted, or has an outcome that keeps the key
	causeOutcomeFrees          // the effect provably had no effect, or failed at no cost
	causeDoubt                 // evidence put the step in doubt
	causeAction                // the action may have been performed after all, or still can be
	causeRelease               // a correction or a return released the key
)

// A keyMove is the phase after a cause. If `retakes` is set, the effect takes the key back from the
// effects that were prepared before the event.
type keyMove struct {
	to      keyPhase
	retakes bool
}

// keyMoves has the move for each cause and phase. A combination that is missing moves nothing.
var keyMoves = map[keyCause]map[keyPhase]keyMove{
	causeOutcomeHolds: {keyHeld: {to: keyHeld}, keyReleased: {to: keyHeld}},
	causeOutcomeFrees: {keyHeld: {to: keyReleased}, keyReleased: {to: keyReleased}},
	causeDoubt:        {keyHeld: {to: keyHeld, retakes: true}, keyReleased: {to: keyHeld, retakes: true}},
	causeAction:       {keyReleased: {to: keyHeld, retakes: true}},
	causeRelease:      {keyHeld: {to: keyReleased}, keyReleased: {to: keyReleased}},
}

// classifyForKey returns what an event, which has been applied to e, means for e's business key.
func (a *Audit) classifyForKey(ev *events.Event, e *effectRecord, isNewDoubt bool) keyCause {
	switch d := ev.Data.(type) {
	case events.Admitted, events.Unknown, events.Settled, events.Completed:
		if a.releasesKey(e) {
			return causeOutcomeFrees
		}
		return causeOutcomeHolds
	case events.Contradicted:
		if d.PutsInDoubt() || isNewDoubt {
			return causeDoubt
		}
		if d.Outcome == events.OutcomeSucceeded {
			return causeAction
		}
	case events.Corroborated:
		isPaidAfterAll := e.LateJobFinished && d.Means != events.MeansAccepted && e.Settled.Outcome == events.OutcomeSucceeded
		if e.hasRunningJob() || isPaidAfterAll {
			return causeAction
		}
	case events.EvidenceUnapplied:
		if d.Cause != events.UnappliedNoReturnRule || e.KeyOverride != overrideUndone {
			return causeAction
		}
	case events.Returned:
		return causeRelease
	case events.Corrected:
		if d.ReleaseKey {
			return causeRelease
		}
		if !isFree(d.Cost) {
			return causeAction
		}
	default: // other events do not affect the key
	}
	return causeNone
}

// moveKey applies a cause to e's phase and hold. The hold also changes when a late job begins or ends,
// because `within` does not run until then.
func (a *Audit) moveKey(e *effectRecord, cause keyCause) {
	hasJobChanged := e.HoldsForJob != e.hasRunningJob()
	e.HoldsForJob = e.hasRunningJob()
	if move, isMoved := a.movePhase(e, cause); isMoved || hasJobChanged {
		a.updateBusinessKeyHold(e, move.retakes)
	}
}

// movePhase applies a cause to e's phase. An effect without a business key has one once it is reopened.
func (a *Audit) movePhase(e *effectRecord, cause keyCause) (move keyMove, isMoved bool) {
	move, isMoved = keyMoves[cause][e.Key]
	isFreedByOutcome := e.Key == keyReleased && e.KeyOverride == overrideNone
	switch {
	case move.retakes:
		e.KeyOverride = overrideKept
	case cause == causeRelease && a.head.Format < 5:
		e.KeyOverride = overrideReleased
	case cause == causeRelease && !isFreedByOutcome:
		e.KeyOverride = overrideUndone
	}
	if isMoved {
		e.Key = move.to
	}
	return move, isMoved
}

// noteRelease records whether a release, which has not been applied yet, makes e's step replaceable even
// without `unique`.
func (a *Audit) noteRelease(e *effectRecord) {
	hadDoneNothing := e.KeyOverride == overrideNone && a.releasesKey(e)
	mayHaveOtherName := e.ZeroedEarlier && a.lacksBusinessKey(e)
	if a.head.Format >= 7 && !hadDoneNothing && !mayHaveOtherName && !a.isGuarded(e) && !a.isReadOnly(e) {
		e.Reopened = true
	}
}

// releasesKey reports whether e's outcome releases its business key: e provably had no effect, or
// failed at no cost.
func (a *Audit) releasesKey(e *effectRecord) bool {
	// The response to the original send proves nothing about a resubmission.
	isUnproven := a.head.Format >= 4 && e.isSettledLateAfterResubmission()
	if e.InDoubt || isUnproven {
		return false
	}
	outcome, isFreeOfCharge := e.finalOutcome()
	if outcome == events.OutcomeFailed {
		return isFreeOfCharge
	}
	return outcome == events.OutcomeNoEffect
}
