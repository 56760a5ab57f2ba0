package events

// Paused records that no effect in a scope may be prepared, claimed or resubmitted until there is a
// [Resumed] event with the same scope. The scope is the event's tenant, optionally narrowed by one
// of the following: the event's operation, the event's task, or Principal. Added in log format 3.
type Paused struct {
	// AfterUnknown is the number of consecutive unknown outcomes that caused the ledger to pause an
	// operation. It is zero for a pause requested by an operator.
	AfterUnknown int64     `json:"after_unknown,omitzero"`
	Principal    Principal `json:"principal,omitzero"`
	Reason       string    `json:"reason"`
}

// Resumed lifts the pause that has exactly the same scope; see [Paused]. Since log format 3.
type Resumed struct {
	Principal Principal `json:"principal,omitzero"`
	Reason    string    `json:"reason,omitzero"`
}

// Type implements [Data].
func (Paused) Type() Type { return TypePaused }

// Type implements [Data].
func (Resumed) Type() Type { return TypeResumed }

func (Paused) isData()  {}
func (Resumed) isData() {}
