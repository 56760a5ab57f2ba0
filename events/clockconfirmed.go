package events

// ClockConfirmed records that the wall clock is trusted again after it disagreed with ledger time.
// The times of earlier entries may come from a wrong clock.
type ClockConfirmed struct {
	// OffsetMS is how far ledger time is ahead of the wall clock from now on.
	OffsetMS int64 `json:"offset_ms"`
}

// Type implements [Data].
func (ClockConfirmed) Type() Type { return TypeClockConfirmed }

func (ClockConfirmed) isData() {}
