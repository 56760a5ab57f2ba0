package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// A keyState is the relation between an admitted effect and its business key (specification
// section 7). The first two states follow from the effect's outcome. The others override the outcome,
// and are stored in [Effect.KeyState] since log format 4.
type keyState string

const (
	keyHeld     keyState = "held"     // the action has happened, or may have
	keyFree     keyState = "free"     // the outcome proves that nothing happened
	keyKept     keyState = "kept"     // the action may have happened in spite of the outcome
	keyReleased keyState = "released" // an operator released the key before log format 5
	keyUndone   keyState = "undone"   // an operator released the key since then; see [State.undoneAdvice]
)

// A keyNews is what an event means for the business key of its effect.
type keyNews int

const (
	newsNone     keyNews = iota
	newsOutcome          // the effect was settled, or its job was completed
	newsUnproven         // a harmless outcome arrived that does not cover a resubmission
	newsDoubt            // evidence put the step in doubt
	newsAction           // something suggests that the action was performed, or still can be
	newsRelease          // an operator released the key before log format 5
	newsUndoing          // an operator released the key in log format 5 or later
)

// A keyTransition is one row of [keyTransitions].
type keyTransition struct {
	news keyNews
	from []keyState // nil matches every state
	to   keyState   // "" leaves the stored state as it is
	// retakes is set if the effect takes the key back from the unclaimed effects that have it too.
	retakes bool
}

// keyTransitions lists every change of a key's state. The first row that fits applies. News without
// a row changes nothing.
var keyTransitions = []keyTransition{
	{news: newsOutcome},
	{news: newsUnproven, to: keyKept},
	{news: newsDoubt, to: keyKept, retakes: true},
	{news: newsAction, from: []keyState{keyFree, keyReleased, keyUndone}, to: keyKept, retakes: true},
	{news: newsRelease, to: keyReleased},
	{news: newsUndoing, from: []keyState{keyFree}}, // there is nothing to release
	{news: newsUndoing, to: keyUndone},
}

// currentKeyState returns the state of e's business key.
func (e *Effect) currentKeyState() keyState {
	switch {
	case e.KeyState != "":
		return e.KeyState
	case e.Settled == nil, e.isDisputed():
		return keyHeld
	case e.hasHarmlessOutcome():
		return keyFree
	}
	return keyHeld
}

// releasesKey reports whether e no longer holds its business key.
func (e *Effect) releasesKey() bool {
	state := e.currentKeyState()
	return state != keyHeld && state != keyKept
}

// foldBusinessKey updates the record of e's business key in response to an event about e. `old`
// and `e` are the effect's records before and after the event.
func (s *State) foldBusinessKey(old, e *Effect, ev *events.Event, pos events.Position) {
	if endsAsDuplicate(ev.Data) {
		e.AlreadySent = s.isAlreadySent(e)
	}
	if e.BusinessKey() == "" {
		s.foldWithoutKey(old, e, ev.Data)
		return
	}
	s.foldDuplicate(e, ev)
	// An effect that is unknown without an admission may have been admitted by another copy of the ledger.
	if old.isBeforeAdmission() && e.holdsReservation() {
		s.takeKey(e, ev.Time, pos)
		return
	}
	row, isFound := findKeyTransition(old.currentKeyState(), s.keyNewsOf(old, e, ev.Data))
	if row.to != "" && s.Format() >= 4 {
		e.KeyState = row.to
	}
	switch {
	case row.retakes:
		s.updateHolder(e, ev.Time, pos)
		s.head.Retractions++ // triggers a sweep that ends the unclaimed duplicates
	case isFound, old.hasLateJob() != e.hasLateJob(): // `within` does not run while there is a late job
		s.updateHolder(e, ev.Time, events.Position{})
	}
}

// foldWithoutKey lets a reopened effect without a business key be undone, and stand again, like one with a key.
func (s *State) foldWithoutKey(old, e *Effect, data events.Data) {
	if !e.Reopened {
		return
	}
	if row, _ := findKeyTransition(old.currentKeyState(), s.keyNewsOf(old, e, data)); row.to != "" {
		e.KeyState = row.to
	}
}

func findKeyTransition(from keyState, news keyNews) (row keyTransition, isFound bool) {
	for _, row := range keyTransitions {
		fits := row.from == nil || slices.Contains(row.from, from)
		if row.news == news && fits {
			return row, true
		}
	}
	return keyTransition{}, false
}

// keyNewsOf classifies the event that turned the record `old` into e.
func (s *State) keyNewsOf(old, e *Effect, data events.Data) keyNews {
	switch d := data.(type) {
	case events.Settled:
		if e.isUnprovenAfterResubmission() {
			return newsUnproven
		}
		return newsOutcome
	case events.Completed:
		return newsOutcome
	case events.Contradicted:
		becameDisputed := e.isDisputed() && !old.isDisputed()
		if d.PutsInDoubt() || becameDisputed {
			return newsDoubt
		}
		if d.Outcome == events.OutcomeSucceeded {
			return newsAction
		}
	case events.Corroborated:
		if e.corroboratedJob() == jobRunning || e.isSuccessOfFinishedJob(d) {
			return newsAction
		}
	case events.EvidenceUnapplied:
		return newsAction
	case events.Corrected:
		switch {
		case d.ReleaseKey && s.Format() >= 5:
			return newsUndoing
		case d.ReleaseKey:
			return newsRelease
		case !isZeroCost(d.Cost):
			return newsAction
		}
	default: // other events do not affect the key
	}
	return newsNone
}
