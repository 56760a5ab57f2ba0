// Package sent defines the delivery status that all transports report for a send.
package sent

// Sent records whether a request is known to have been sent. The zero value means that this is
// unknown.
type Sent int

// Values of [Sent]. Each adapter documents the evidence that it requires for each value.
const (
	Lost     Sent = iota // the request may have been sent, and no complete response arrived
	NotSent              // no receiver got any part of the request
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
