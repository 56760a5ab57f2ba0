package wire

import (
	"slices"
	"strings"
)

// A Quorum is the number of approvals that one policy requires for an effect.
type Quorum struct {
	Policy string `json:"policy"`         // the policy's @id
	Group  string `json:"group,omitzero"` // absent if every approver counts
	Needed int    `json:"needed"`
	Signed int    `json:"signed"` // the approvals that count so far
}

// NotEligible returns the error for an approver who is in none of the groups of an effect's
// quorums.
func NotEligible(quorums []Quorum) *Error {
	var groups []string
	for _, q := range quorums {
		if !slices.Contains(groups, q.Group) {
			groups = append(groups, q.Group)
		}
	}
	return NewError(Forbidden, "only a member of the group "+strings.Join(groups, " or ")+" can approve or deny this effect")
}
