package wire

import (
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

// CheckOmittedCost returns the refusal of a settlement that would record a job's failure as free only
// because of an earlier correction. The step could then be paid again, although no operator had stated that.
func (x *Effect) CheckOmittedCost(outcome events.Outcome, stated events.Amounts) *Error {
	wasCostCorrected := slices.ContainsFunc(x.Corrections, func(c Correction) bool { return len(c.Cost) > 0 })
	if outcome != events.OutcomeFailed || len(stated) > 0 || !x.IsSettleable() || !wasCostCorrected || x.HasCost() {
		return nil
	}
	return FieldError(InvalidRequest, "cost", "state the cost, even if it is zero; the job's cost was corrected to zero, "+
		"and a failure at no cost allows the action to be requested again")
}

// IsCorrectable reports whether the effect is settled, and has not been collected.
func (x *Effect) IsCorrectable() bool {
	if x.NotDone != nil && x.NotDone.Collected {
		return false
	}
	return x.State == StateSettled && x.Operation != ""
}
