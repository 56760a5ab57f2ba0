package events

// KeyReserved records that the revocation of a step has taken its business key, because the work may have been
// done by hand. The event names the step's latest attempt, which may have been collected. Added in log format 9.
type KeyReserved struct {
	By Actor `json:"by"`
	// Keys begins with the key that a new request would get. The others are those of earlier versions.
	Keys []string `json:"keys"`
}

// KeyReleased records that an operator has revoked a step without its business key, or has ended a [KeyReserved].
// Added in log format 9.
type KeyReleased struct {
	By     Actor    `json:"by"`
	Detail string   `json:"detail,omitzero"`
	Keys   []string `json:"keys"`
}

func (KeyReserved) Type() Type { return TypeKeyReserved }
func (KeyReleased) Type() Type { return TypeKeyReleased }

func (KeyReserved) isData() {}
func (KeyReleased) isData() {}
