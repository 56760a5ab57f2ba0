package events

import "unicode/utf8"

// An Attribution names who changed the rules, the users or a token, and why. Whoever ran the command
// stated both, and nothing authenticates them. It was added in log format 7.
type Attribution struct {
	By     string `json:"by,omitzero"` // by default the system's user and host, as in "ana@web-1"
	Reason string `json:"reason,omitzero"`
}

// Size limits in bytes.
const (
	maxByBytes     = 256
	maxReasonBytes = 1024
)

// IsValid reports whether the log can store a: By has 1 to 256 bytes, and Reason at most 1,024.
func (a Attribution) IsValid() bool {
	fits := len(a.By) <= maxByBytes && len(a.Reason) <= maxReasonBytes
	return fits && a.By != "" && utf8.ValidString(a.By) && utf8.ValidString(a.Reason)
}

func (a Attribution) attribution() Attribution { return a }

// AttributionOf returns the attribution in an event's data. It is zero if the event has none.
func AttributionOf(d Data) Attribution {
	if stated, ok := d.(interface{ attribution() Attribution }); ok {
		return stated.attribution()
	}
	return Attribution{}
}
