package wire

// A Quorum is the number of approvals that one policy requires for an effect.
type Quorum struct {
	Policy string `json:"policy"`         // the policy's @id
	Group  string `json:"group,omitzero"` // absent if every approver counts
	Needed int    `json:"needed"`
	Signed int    `json:"signed"` // the approvals that count so far
}
