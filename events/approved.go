package events

// Approved records a signed approval of an effect that still needs further approvals. The final
// approval is recorded in the [Permit] instead. The event's actor is the approver, and the
// signature fields are the same as in a permit. Added in log format 3.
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
