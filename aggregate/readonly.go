package aggregate

import "github.com/effectd/effectd/events"

// isReadOnly reports whether the effect's contract declares the operation read-only (specification
// section 13).
func (s *State) isReadOnly(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.ReadOnly
}

// settleReadOnly settles a claimed read-only effect whose send was inconclusive. The outcome is
// no_effect, because the contract states that the operation changes nothing. The reason records why
// the send was inconclusive.
func (t *draft) settleReadOnly(e *Effect, why events.Reason, evidence events.Evidence, auditIncomplete bool) {
	t.settleWithEvidence(e, events.SystemActor, Result{Outcome: events.OutcomeNoEffect, Reason: why, Evidence: evidence},
		settleOptions{auditIncomplete: auditIncomplete})
}
