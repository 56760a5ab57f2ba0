package aggregate

import "github.com/effectd/effectd/events"

// missingEvidence returns the name of a missing evidence field that the contract requires before an
// effect counts as successful. It returns "" if no field is missing or the outcome is not a
// success.
func (s *State) missingEvidence(e *Effect, o events.Outcome, m events.Means, named events.Raw) string {
	op := s.contract(&e.Prepared.Binding)
	if o != events.OutcomeSucceeded || op == nil {
		return ""
	}
	return op.Contract.Lacking(m, named)
}

// enforceRequiredEvidence turns a reported success into an inconclusive result if required evidence
// is missing, regardless of who reported it. Do not reword the detail text: a replayed result is
// recognized by comparing its evidence with the log.
func (t *draft) enforceRequiredEvidence(e *Effect, r Result) Result {
	lacks := t.s.missingEvidence(e, r.Outcome, r.Means, r.Evidence.Named)
	if lacks == "" {
		return r
	}
	r.Evidence.Detail = "said to have succeeded, without " + lacks + ", which the contract demands"
	return Result{Reason: events.ReasonUnclassified, Evidence: r.Evidence}
}
