package events

import "slices"

// Lifts lists the controls that an approval overrides for one effect, such as soft limits. The list
// is part of the signed statement, so an approval can never override a control that the approver
// was not shown. It was added in log format 3.
type Lifts struct {
	// DuplicateOf is an earlier effect with the same business key. The approved effect may be
	// admitted even though it duplicates that effect.
	DuplicateOf EffectID `json:"duplicate_of,omitzero"`
	// Holders lists every other effect that holds the business key, starting with DuplicateOf. It
	// was added in log format 4.
	Holders []EffectID `json:"holders,omitempty"`
	// Limits are the soft limits that the effect may exceed.
	Limits []LiftedLimit `json:"limits,omitempty"`
}

// A LiftedLimit is a task's soft limit, as it was shown to the approver.
type LiftedLimit struct {
	TaskLimit
	TaskID TaskID `json:"task_id"`
}

// HasLimit reports whether l overrides the given limit of the given task. Hard limits can never be
// overridden. The override of a soft limit still applies after the task is amended, provided that
// only the limit's maximum or approvers have changed.
func (l Lifts) HasLimit(task TaskID, limit TaskLimit) bool {
	return limit.IsSoft() && slices.ContainsFunc(l.Limits, func(x LiftedLimit) bool { return x.TaskID == task && x.SameCounter(limit) })
}

// IsZero reports whether l lifts nothing.
func (l Lifts) IsZero() bool { return l.DuplicateOf == "" && len(l.Holders) == 0 && len(l.Limits) == 0 }

// Names reports whether l names the given effect as a holder of the business key.
func (l Lifts) Names(holder EffectID) bool {
	return holder == l.DuplicateOf || slices.Contains(l.Holders, holder)
}

// Covers reports whether l overrides every control that is listed in `needed`.
func (l Lifts) Covers(needed Lifts) bool {
	if slices.ContainsFunc(needed.Limits, func(x LiftedLimit) bool { return !l.HasLimit(x.TaskID, x.TaskLimit) }) {
		return false
	}
	if slices.ContainsFunc(needed.Holders, func(h EffectID) bool { return !l.Names(h) }) {
		return false
	}
	return needed.DuplicateOf == "" || l.Names(needed.DuplicateOf)
}

// OrNil returns a pointer to l, or nil if l lifts nothing.
func (l Lifts) OrNil() *Lifts {
	if l.IsZero() {
		return nil
	}
	return &l
}

// OrZero returns *l, or the zero Lifts if l is nil.
func (l *Lifts) OrZero() Lifts {
	if l == nil {
		return Lifts{}
	}
	return *l
}
