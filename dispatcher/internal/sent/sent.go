// Package sent defines a status, shared by all transports, that indicates whether a request was
// sent and whether it received a response.
package sent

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
