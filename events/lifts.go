package events

import "slices"

// Lifts lists the controls that an approval overrides for one effect, such as soft limits. The list
// is part of the signed statement, so an approval can never override a control that the approver
// was not shown. It was added in log format 3.
type Lifts struct {
	// DuplicateOf is an earlier effect with the same business key. The approved effect may be
	// admitted even though it duplicates that effect.
	DuplicateOf EffectID `json:"duplicate_of,omitzero"`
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
// only the limit's maximum has changed.
func (l Lifts) HasLimit(task TaskID, limit TaskLimit) bool {
	return limit.IsSoft() && slices.ContainsFunc(l.Limits, func(x LiftedLimit) bool { return x.TaskID == task && x.SameCounter(limit) })
}

// IsZero reports whether l lifts nothing.
func (l Lifts) IsZero() bool { return l.DuplicateOf == "" && len(l.Limits) == 0 }

// Covers reports whether l overrides every control that is listed in `needed`.
func (l Lifts) Covers(needed Lifts) bool {
	if slices.ContainsFunc(needed.Limits, func(x LiftedLimit) bool { return !l.HasLimit(x.TaskID, x.TaskLimit) }) {
		return false
	}
	return needed.DuplicateOf == "" || l.DuplicateOf == needed.DuplicateOf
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
