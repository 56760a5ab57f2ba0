package wire

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
)

// OperatorEvidence is the evidence that an operator cites in a [SettleRequest] or a [CorrectRequest].
type OperatorEvidence struct {
	Who, Source, Reference string
	// Audit has the audit fields, and Cleanup the names of the verified cleanup steps. A contract can
	// require both for a success.
	Audit   map[string]string
	Cleanup []string
}

// Document returns the canonical evidence document.
func (e OperatorEvidence) Document() events.Raw {
	doc := map[string]any{"who": e.Who, "source": e.Source, "reference": e.Reference}
	if len(e.Audit) > 0 {
		doc["audit"] = e.Audit
	}
	if len(e.Cleanup) > 0 {
		verified := map[string]bool{}
		for _, name := range e.Cleanup {
			verified[name] = true
		}
		doc["cleanup"] = verified
	}
	return events.CanonicalOf(doc)
}

// IsSettleable reports whether a settlement can still decide the outcome of the effect or of its job.
func (x *Effect) IsSettleable() bool {
	isUnfinishedJob := x.IsCorrectable() && x.Means == events.MeansAccepted && x.Completion == nil
	return x.State == StateUnknown || isUnfinishedJob
}

// CheckOmittedCost returns the refusal of a job's settlement that omits a unit which was corrected to zero.
// Without that, a paid job would stay uncharged, and a failed one could be paid again, although the
// operator had stated neither.
func (x *Effect) CheckOmittedCost(outcome events.Outcome, stated events.Amounts) *Error {
	if outcome == events.OutcomeNoEffect || !x.IsSettleable() {
		return nil
	}
	charged := x.Charged
	for _, c := range x.Corrections {
		for _, unit := range slices.Sorted(maps.Keys(c.Cost)) {
			if _, isStated := stated[unit]; !isStated && charged[unit] == 0 && x.MaxCost[unit] > 0 {
				return FieldError(InvalidRequest, "cost."+string(unit), "state what the job has cost, even if it is zero, because a "+
					"correction has set its cost in "+string(unit)+" to zero")
			}
		}
	}
	return nil
}

// IsCorrectable reports whether the effect is settled, and has not been collected.
func (x *Effect) IsCorrectable() bool {
	if x.NotDone != nil && x.NotDone.Collected {
		return false
	}
	return x.State == StateSettled && x.Operation != ""
}
