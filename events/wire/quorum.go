package wire

import (
	"slices"
	"strings"
)

// A Quorum is the number of approvals that one policy, soft limit or business key requires for an
// effect.
type Quorum struct {
	Policy string `json:"policy"`         // the policy's @id, or a description of the limit or key
	Group  string `json:"group,omitzero"` // absent if any approver is eligible
	Needed int    `json:"needed"`
	Signed int    `json:"signed"` // number of eligible approvals so far
}

// NotEligible returns the error for an approver who does not belong to any group that the effect's
// quorums require.
func NotEligible(quorums []Quorum) *Error {
	var groups []string
	for _, q := range quorums {
		if !slices.Contains(groups, q.Group) {
			groups = append(groups, q.Group)
		}
	}
	return NewError(Forbidden, "only a member of the group "+strings.Join(groups, " or ")+" can approve or deny this effect")
}
