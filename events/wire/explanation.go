package wire

import "github.com/effectd/effectd/events"

// A Ruling is the policy's decision about an effect that it did not simply allow. The node recomputes it
// from the log.
type Ruling struct {
	Revision int64  `json:"revision"`
	Decision string `json:"decision"` // "request_approval" or "deny"
	// ApprovalRequiredBy lists the `forbid` policies that demanded an approval. It is empty if the
	// effect needed one because no policy permitted the commit.
	ApprovalRequiredBy []ApprovalRule `json:"approval_required_by,omitempty"`
}

// An ApprovalRule is a policy that demands approvals.
type ApprovalRule struct {
	Policy    string `json:"policy"` // the policy's @id
	Approvals int    `json:"approvals"`
	Group     string `json:"group,omitzero"` // absent if any approver is eligible
}

// WaitCause is the cause of a [Wait].
type WaitCause string

// Values of [WaitCause].
const (
	WaitPause   WaitCause = "pause"
	WaitDelay   WaitCause = "delay"   // the delay of a retry
	WaitRestart WaitCause = "restart" // a node started or took over, at the time Since
	// WaitOther means that none of the other causes applied. Only the node's own log has the cause.
	WaitOther WaitCause = "other"
)

// A Wait is something that the log recorded between an effect's admission and its claim.
type Wait struct {
	Cause  WaitCause      `json:"cause"`
	Since  events.Instant `json:"since"`
	Until  events.Instant `json:"until,omitzero"` // absent if the pause outlasted the wait, or still lasts
	Scope  PauseScope     `json:"scope,omitzero"` // the remaining members describe a pause
	Reason string         `json:"reason,omitzero"`
	By     events.Actor   `json:"by,omitzero"` // absent for a producer
}
