package aggregate

import "github.com/effectd/effectd/events"

// isRead reports whether the effect's contract declares the operation read-only (SPEC 13).
func (s *State) isRead(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.ReadOnly
}

// endRead settles a claimed read-only effect whose send was inconclusive. The outcome is no_effect,
// because the contract states that the operation changes nothing. The reason records why the send
// was inconclusive.
func (t *draft) endRead(e *Effect, why events.Reason, evidence events.Evidence, auditIncomplete bool) {
	t.prove(e, events.SystemActor, Result{Outcome: events.OutcomeNoEffect, Reason: why, Evidence: evidence},
		settleOptions{auditIncomplete: auditIncomplete})
}
