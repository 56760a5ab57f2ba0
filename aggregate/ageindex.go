package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// updateAgeIndex updates the index that records when each open effect entered its current state.
// The before argument is nil if the effect is new, and after is nil if the effect has been
// collected.
func (s *State) updateAgeIndex(before, after *Effect) {
	if before != nil && after != nil && before.State == after.State {
		return
	}
	if at := before.stateEnteredAt(); at != 0 {
		s.since.Delete(ageIndexKey(before.State, at, before.ID))
	}
	if at := after.stateEnteredAt(); at != 0 {
		s.since.Set(ageIndexKey(after.State, at, after.ID), after.ID)
	}
}

// stateEnteredAt returns the time at which an open effect entered its state. For a permitted
// effect, it returns the time at which the effect was prepared.
func (e *Effect) stateEnteredAt() events.Instant {
	if e == nil {
		return 0
	}
	switch e.State {
	case wire.StatePrepared, wire.StatePermitted:
		return e.CreatedAt
	case wire.StateAdmitted:
		return e.Admission.Receipt.CommittedAt
	case wire.StateDispatched:
		return e.Claim.At
	case wire.StateUnknown:
		return e.Unknown.Since
	}
	return 0
}

// Longest calls f for each effect that is in the given non-terminal state, starting with the effect
// that has been in that state the longest. It stops when f returns false. For admitted effects, it reads
// the records of an evicted backlog, which [State.EachCohort] avoids.
func (s *State) Longest(in wire.State, f func(e *Effect, since events.Instant) bool) {
	s.EnteredSince(in, 0, f)
}

// EnteredSince is like [State.Longest], but skips the effects that entered the state before `from`.
func (s *State) EnteredSince(in wire.State, from events.Instant, f func(e *Effect, since events.Instant) bool) {
	if in != wire.StateAdmitted || s.EvictedBacklog() == 0 {
		s.longestInMemory(in, from, f)
		return
	}
	for _, id := range s.mergeIndex(s.since, waitingByAge, ageIndexKey(in, from, ""), ageIndexKey(in, Never, "")) {
		if e := s.Effect(id); e == nil || !f(e, e.stateEnteredAt()) {
			return
		}
	}
}

// AdmittedInMemorySince is like [State.EnteredSince] for the admitted effects that are not evicted.
func (s *State) AdmittedInMemorySince(from events.Instant, f func(e *Effect, since events.Instant) bool) {
	s.longestInMemory(wire.StateAdmitted, from, f)
}

func (s *State) longestInMemory(in wire.State, from events.Instant, f func(e *Effect, since events.Instant) bool) {
	s.since.Ascend(ageIndexKey(in, from, ""), func(key string, id events.EffectID) bool {
		state, since, _ := decodeAgeIndexKey(key)
		if state != in {
			return false
		}
		e := s.Effect(id)
		if e == nil || e.State != in { // only a damaged log leaves such an entry, and `verify` folds that too
			return true
		}
		return f(e, since)
	})
}
