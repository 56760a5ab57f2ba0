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
	// an executor may have received the request, and no valid reply arrived
	Lost     = sent.Lost
	NotSent  = sent.NotSent  // no executor received the request
	Answered = sent.Answered // an executor replied
)

// An Answer is the result of a call.
type Answer struct {
	Sent    Sent
	Status  int64             // status reported by the executor; only if Answered
	Headers map[string]string // reply headers, keyed by lower-case name; only if Answered
	Body    []byte            // the whole reply; only if Answered
	Reason  events.Reason     // not_sent, or the reason for Lost; empty if Answered
	Detail  string            // description of the error
}

// Options configure a call.
type Options struct {
	// Connect opens a connection that may publish to the subject and subscribe to inboxes under its
	// prefix. It must apply the given options.
	Connect func(context.Context, ...nats.Option) (*nats.Conn, error)
	// Deadline is when the call is aborted. It must be derived from Now, so that it has a monotonic
	// clock reading. The zero Deadline has already expired.
	Deadline time.Time
	// Now returns the current time. It is called immediately before the publish.
	Now func() time.Time
	// Shutdown is the error that signals a shutdown. If the context is canceled with this cause, a
	// lost call is reported as unknown(shutdown).
	Shutdown error
	// MaxBody limits the reply, in bytes. Zero means 1 MiB.
	MaxBody int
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

// newInbox returns an unguessable reply subject (N6), with 128 random bits under the connection's
// inbox prefix.
func newInbox(nc *nats.Conn) string { return nc.NewInbox() + "." + rand.Text() }
