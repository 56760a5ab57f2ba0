// Package sent defines a status, shared by all transports, that indicates whether a request was
// sent and whether it received a response. It also formats the text that they report with it.
package sent

import "strings"

// Sent records whether a request is known to have been sent. The zero value means that this is
// unknown.
type Sent int

// Values of [Sent]. Each adapter documents the evidence that it requires for each value.
const (
	Lost     Sent = iota // the request may have been sent, but no complete response arrived
	NotSent              // no part of the request was delivered
	Answered             // a complete response was read
)

func (s Sent) String() string {
	switch s {
	case NotSent:
		return "not sent"
	case Answered:
		return "answered"
	default:
		return "lost"
	}
}

// Detail limits the length of an error message. The message can include arbitrarily long text from
// the peer, such as the names in its certificate.
func Detail(s string) string {
	const limit = 300
	if len(s) > limit {
		s = s[:limit] + "…"
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}

// Headers returns a response's headers with names in lower case and one value for each name.
func Headers(h map[string][]string) map[string]string {
	out := make(map[string]string, len(h))
	for name, values := range h {
		out[strings.ToLower(name)] = strings.ToValidUTF8(strings.Join(values, ", "), "\uFFFD")
	}
	return out
}
