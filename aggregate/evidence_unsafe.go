package aggregate

// DistrustsUnsafeRules returns the [operation.Input.IsClosed] with which a node classifies evidence about e. Evidence
// that can settle nothing still counts, because it may contradict the outcome.
func (s *State) DistrustsUnsafeRules(e *Effect) bool {
	if o := s.contract(&e.Prepared.Binding); o == nil || o.TakesNewSteps() {
		return false
	}
	return e.Settled == nil || e.Accepted() || s.KeyOwner(e.causalRecord()) != e.ID
}
