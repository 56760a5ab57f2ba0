package operation

import (
	"slices"
	"strings"
)

// MayOverwrite reports whether the contract can send a PUT or PATCH without a condition. A retry of such
// a request may arrive after a newer write to the same resource, and undo it.
func (c *Contract) MayOverwrite() bool {
	switch s := c.send; {
	case s == nil, c.ReadOnly:
		return false
	case s.method != "PUT" && s.method != "PATCH":
		return false
	case c.Precondition != nil && c.Precondition.Required:
		return false
	case s.url.readsPath("idempotency_key"), s.url.readsPath("effect_id"): // no other step writes to that URL
		return false
	}
	return !slices.ContainsFunc(c.send.headers, header.isWriteCondition)
}

// isWriteCondition reports whether the header makes the service refuse a write that comes too late.
func (h header) isWriteCondition() bool {
	switch strings.ToLower(h.name) {
	case "if-none-match":
		return true
	case "if-match", "if-unmodified-since": // a literal, such as "*", does not name the state that was read
		return h.value != nil && slices.ContainsFunc(h.value.parts, func(p templatePart) bool { return p.program != nil })
	}
	return false
}

func (x *examiner) checkOverwrite() {
	if x.KeepTrying && x.MayOverwrite() {
		x.addHazard(retryOverwrites, "keep_trying", "the node's retry of this unconditional "+x.send.method+" may arrive after a newer write to the same resource, and overwrite it",
			`remove "keep_trying", or add a "precondition" with "required: true"`)
	}
}
