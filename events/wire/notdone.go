package wire

import "github.com/effectd/effectd/events"

// NotDone describes a step whose action provably did not happen, although nobody decided that
// (specification section 6).
type NotDone struct {
	// Reason is "failed" if the action failed at no cost, "key_released" if an operator released the
	// effect's business key, and otherwise the reason why the attempt ended.
	Reason events.Reason  `json:"reason"`
	Since  events.Instant `json:"since"` // the time of the attempt's last change
	// Dropped is set for seven days if the step expired, or could be retried and was not.
	Dropped bool `json:"dropped,omitzero"`
	// Collected is set if the effect has been garbage-collected, so it cannot be retried.
	Collected bool `json:"collected,omitzero"`
	// BeforeGap is set if the step is older than a gap in the history, in which another attempt or step
	// may have performed the action.
	BeforeGap bool `json:"before_gap,omitzero"`
}

// The values of [NotDone.Reason] that no event records.
const (
	NotDoneFailed      events.Reason = "failed"
	NotDoneKeyReleased events.Reason = "key_released"
)
