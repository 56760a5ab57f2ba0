package aggregate

import "github.com/effectd/effectd/events"

// isRead reports whether the effect's contract states that it changes nothing (SPEC 13).
func (s *State) isRead(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.ReadOnly
}

// endRead settles a claimed read whose send proved nothing. The contract proves no_effect, and the
// reason records why there is no other outcome.
func (t *draft) endRead(e *Effect, why events.Reason, evidence events.Evidence, auditIncomplete bool) {
	t.prove(e, events.SystemActor, Result{Outcome: events.OutcomeNoEffect, Reason: why, Evidence: evidence},
		settleOptions{auditIncomplete: auditIncomplete})
}
