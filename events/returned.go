package events

// This file defines the events about an action that the service has undone. They were added in log format 9.

// OutcomeReturned is the outcome that a return reports. An effect never has it: the return is recorded as
// [Returned], or as evidence in [Contradicted] or [EvidenceDeferred].
const OutcomeReturned Outcome = "returned"

// Returned records that the service has undone the whole of a successful action, and will never perform that
// request again. It releases the effect's business key. For an effect that is already undone, it only sets the cost.
type Returned struct {
	About   *About  `json:"about,omitzero"`
	Charged Amounts `json:"charged,omitempty"` // amount by which the cost rises, if the effect was already undone
	// Cost is what the service has kept, in each unit in which the effect was charged.
	Cost        Amounts  `json:"cost"`
	Evidence    Evidence `json:"evidence"`
	ProviderRef string   `json:"provider_ref"`
	Released    Amounts  `json:"released,omitempty"` // amount by which the cost falls
}

// EvidenceDeferred records evidence that cannot settle an unknown effect: an unclear return, evidence about an
// effect with [FromGap] that is not a clear success, or any that follows these. Only an operator can then settle
// the effect, and the evidence is applied in the same entry.
type EvidenceDeferred struct {
	CostInvalid bool     `json:"cost_invalid,omitzero"`
	Evidence    Evidence `json:"evidence"`
	Means       Means    `json:"means,omitzero"`
	Outcome     Outcome  `json:"outcome"`
	ProviderRef string   `json:"provider_ref,omitzero"`
	StatedCost  Amounts  `json:"stated_cost,omitempty"` // see [Settled.StatedCost]
	// Why is a clause that explains why the evidence has settled nothing.
	Why string `json:"why"`
}

func (Returned) Type() Type         { return TypeReturned }
func (EvidenceDeferred) Type() Type { return TypeEvidenceDeferred }

func (Returned) isData()         {}
func (EvidenceDeferred) isData() {}

// IsReturn reports whether the evidence is a return.
func (d EvidenceDeferred) IsReturn() bool { return d.Outcome == OutcomeReturned }
