package events

// PayloadShredded records that an operator has erased an effect's protected payload and kept responses. It
// omits the reason, which may name the person whose data was erased. Added in log format 7.
type PayloadShredded struct {
	By Actor `json:"by"`
	// ResponsesOnly is set if the payload is not protected, and therefore remains in the log.
	ResponsesOnly bool `json:"responses_only,omitzero"`
	// AlreadyDeleted is set if the payload had left an external server's stream without an erasure, as it does when it
	// expires. Its ciphertext may remain in that server's files. Added in log format 9.
	AlreadyDeleted bool `json:"already_deleted,omitzero"`
}

// Type implements [Data].
func (PayloadShredded) Type() Type { return TypePayloadShredded }

func (PayloadShredded) isData() {}
