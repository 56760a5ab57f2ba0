package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// EndedByPolicy returns the unclaimed effects of all tenants that are authorized at the given time, and that a
// change to the given policy would end. It does not change s.
func (s *State) EndedByPolicy(text string, at events.Instant) (ended []*Effect) {
	trial := s.Branch()
	trial.rules = s.rules.withPolicy(events.PolicyChanged{Revision: s.rules.revision + 1, Policy: text}, s.Format() >= 3)
	for _, state := range []wire.State{wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted} {
		s.Longest(state, func(e *Effect, _ events.Instant) bool {
			if trial.endReason(e, at) == events.ReasonPolicyDenied && s.endReason(e, at) == "" {
				ended = append(ended, e)
			}
			return true
		})
	}
	return ended
}
