package aggregate

import (
	"cmp"

	"github.com/effectd/effectd/events"
)

// This file finds the effects that ended as denied or as duplicates, although nobody has said no to their
// work. They need attention (invariant A29).

// foldEnding examines an effect that the event has just ended.
func (s *State) foldEnding(e *Effect, at events.Instant) {
	switch reason := s.endingReason(e, at); {
	case s.Format() < 6:
	case reason == events.ReasonPolicyDenied && s.isEndedByLaterPolicy(e, at):
		e.IsUndecided = true
	case reason == events.ReasonPolicyDenied && e.Permit != nil:
		// Only the permit is void if the request now needs an approval, or another approver.
		e.IsUndecided = !s.isForbidden(e.asNewRequest(), at)
	case reason == events.ReasonDuplicate && e.Duplicate != nil:
		s.markEffect(e.Duplicate.Of, func(original *Effect) { original.LatestDuplicate = e.ID })
	}
}

// isEndedByLaterPolicy reports whether the policy has changed since e was accepted, while its producer has not.
func (s *State) isEndedByLaterPolicy(e *Effect, at events.Instant) bool {
	producer, _ := s.User(e.Actor())
	hasProducer := producer.Role == events.RoleProducer && !producer.Expired(at) && s.Owned(e)
	return s.Format() >= 7 && hasProducer && s.acceptingRevision(e) < s.rules.revision
}

// acceptingRevision returns the revision of the policy that has accepted e's request, if any has. A retry
// without a permit repeats the request that was accepted for the previous attempt.
func (s *State) acceptingRevision(e *Effect) int64 {
	b := &e.Prepared.Binding
	if b.Retry == nil || b.Retry.Replaces || e.Permit != nil {
		return b.PolicyRevision
	}
	return cmp.Or(s.Effect(b.Retry.Previous), e).Prepared.Binding.PolicyRevision
}

// reopenDuplicates marks the duplicates of a step that the given replacement moves to another business key.
func (s *State) reopenDuplicates(replacement *Effect) {
	for _, attempt := range s.step(replacement.causalRecord()) {
		original := s.Effect(attempt.EffectID)
		if original != nil && original.LatestDuplicate != "" && original.BusinessKey() != replacement.BusinessKey() {
			s.markEffect(original.LatestDuplicate, func(duplicate *Effect) { duplicate.IsUndecided = true })
		}
	}
}

// IsUndecided reports whether a live effect ended as denied or as a duplicate without a decision about its work.
func (s *State) IsUndecided(id events.EffectID) bool {
	e := s.Effect(id)
	return e != nil && e.IsUndecided
}
