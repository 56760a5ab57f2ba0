package events

// PayloadShredded records that an operator has erased an effect's protected payload and kept responses. It
// omits the reason, which may name the person whose data was erased. Added in log format 7.
type PayloadShredded struct {
	By Actor `json:"by"`
	// ResponsesOnly is set if the payload is not protected, and therefore remains in the log.
	ResponsesOnly bool `json:"responses_only,omitzero"`
}

// Type implements [Data].
func (PayloadShredded) Type() Type { return TypePayloadShredded }

func (PayloadShredded) isData() {}
