package natscall

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/dispatcher/internal/sent"
	"github.com/effectd/effectd/events"
)

// A Call is one request to an operation's executors.
type Call struct {
	Subject  string
	EffectID events.EffectID // the reply must contain this ID
	Header   nats.Header
	Body     []byte
}

// Sent records whether the request is known to have been delivered. The zero value means that this
// is unknown.
type Sent = sent.Sent

// Values of [Sent].
const (
	// Lost means that an executor may have received the request, but no valid reply arrived.
	Lost     = sent.Lost
	NotSent  = sent.NotSent  // no executor received the request
	Answered = sent.Answered // an executor replied
)

// An Answer is the result of a call.
type Answer struct {
	Sent    Sent
	Status  int64             // status reported by the executor; set only if Sent is Answered
	Headers map[string]string // reply headers by lower-case name; nil if there was no reply
	Body    []byte            // the entire reply, which proves nothing unless Sent is Answered
	Reason  events.Reason     // `not_sent`, or why the call is Lost; empty if Answered
	Detail  string            // description of the error
	// Late is set if the executor may still reply, and the call has an [Options.Listener].
	Late *Late
}

// Options configure a call.
type Options struct {
	// Connect opens a NATS connection, and must apply the options that it is given. The connection
	// needs permission to publish to the call's subject and to subscribe to subjects under the
	// connection's inbox prefix.
	Connect func(context.Context, ...nats.Option) (*nats.Conn, error)
	// Deadline is when the call is aborted. It must be derived from Now, so that it has a monotonic
	// clock reading. The zero Deadline has already expired.
	Deadline time.Time
	// Now returns the current time. It is used to check the deadline immediately before the request
	// is published.
	Now func() time.Time
	// Shutdown is the cancellation cause that indicates that the node is shutting down. If a call
	// is interrupted because its context was canceled with this cause, the call is reported as
	// `unknown` with the reason `shutdown`.
	Shutdown error
	// MaxBody is the maximum size of a reply, in bytes. If it is zero, the limit is 1 MiB.
	MaxBody int
	// Listener receives a reply that arrives after the call has ended. It is optional.
	Listener *Listener
}

// DefaultMaxBody is the default size limit of a reply, in bytes.
const DefaultMaxBody = 1 << 20

// Validate returns an error that lists every invalid option.
func (o Options) Validate() error {
	var errs []error
	if o.Connect == nil {
		errs = append(errs, errors.New("connect: a connection is required"))
	}
	if o.Now == nil {
		errs = append(errs, errors.New("now: a clock is required"))
	}
	if o.MaxBody < 0 {
		errs = append(errs, errors.New("max_body: must not be negative"))
	}
	return errors.Join(errs...)
}

// newInbox returns a reply subject that cannot be guessed (invariant N6). The subject starts with
// the connection's inbox prefix and includes 128 random bits.
func newInbox(nc *nats.Conn) string { return nc.NewInbox() + "." + rand.Text() }
