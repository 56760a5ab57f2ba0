package events

// Approved records a signed approval after which the effect still needs other approvers. The
// approval that completes the number is recorded in the [Permit] instead. The event's actor is the
// approver, and the signature's members are those of a permit. Since log format 3.
type Approved struct {
	Batch     string    `json:"batch,omitzero"`
	PublicKey string    `json:"public_key"`
	Signature string    `json:"signature,omitzero"`
	Statement string    `json:"statement"`
	UserID    string    `json:"user_id"` // the approver's [User.Identity]
	WebAuthn  *WebAuthn `json:"webauthn,omitzero"`
}

// Type implements [Data].
func (Approved) Type() Type { return TypeApproved }

func (Approved) isData() {}
