package httpcall

import (
	"cmp"
	"crypto/x509"
	"errors"
	"time"

	"github.com/effectd/effectd/dispatcher/internal/sent"
	"github.com/effectd/effectd/events"
)

// A Call describes one HTTP request. URL must be an absolute http or https URL that does not
// contain a username or password.
type Call struct {
	Method string
	URL    string
	Header [][2]string // name and value pairs, in the order in which the contract lists them
	Body   []byte      // not retained after the call
}

// Sent indicates whether the request is known to have been sent. The zero value, [Lost], means that
// the outcome is unknown.
type Sent = sent.Sent

// Values of [Sent].
const (
	Lost     = sent.Lost     // the request may have been sent, and no complete response arrived
	NotSent  = sent.NotSent  // no byte of the request was sent
	Answered = sent.Answered // a complete response was read
)

// An Answer is the result of a call.
type Answer struct {
	Sent Sent
	// Status is the status code of the final response. If Sent is Lost, Status is the code of the
	// incomplete response, or 0 if none was received, and must not be used as proof of an outcome.
	Status int
	// Headers maps lowercase header names to their values. The values of a repeated header are
	// joined with ", ". It is set only if Sent is Answered.
	Headers map[string]string
	Body    []byte // not decompressed; set only if Sent is Answered
	// Unframed is true if only the end of the connection marked the end of Body. A connection that
	// broke in the middle of such a body looks the same.
	Unframed bool
	// Reason explains why Sent is NotSent or Lost. It is always `not_sent` for NotSent, and is
	// empty for Answered.
	Reason events.Reason
	Detail string // description of the error
	// Partial holds the beginning of an incomplete response, provided that its headers were
	// received. It must not be used as proof of an outcome.
	Partial *Partial
}

// Partial is the part of an incomplete response that was read.
type Partial struct {
	Headers map[string]string
	Body    []byte
}

// Options configure a call.
type Options struct {
	// Deadline is the time at which the call is aborted. It must be derived from Now, so that it
	// has a monotonic clock reading. A zero Deadline is treated as already expired.
	Deadline time.Time
	// Now returns the current time. It is called immediately before the first byte is written.
	Now func() time.Time
	// RootCAs is used to verify the service unless [Client.RootCAs] is set. If nil, the system
	// roots are used.
	RootCAs *x509.CertPool
	// Client is used to open the connection. If nil, the call connects directly, and does not share
	// connections or TLS sessions with other calls.
	Client *Client
	// Shutdown is the cancellation cause that indicates a shutdown. If a call is [Lost] because the
	// context was canceled with this cause, the reported reason is `shutdown`.
	Shutdown error
	// MaxHead limits the total size of all response headers, in bytes. Zero means 64 KiB.
	MaxHead int64
	// MaxBody limits the response body, in bytes. Zero means 1 MiB.
	MaxBody int64
	// Until, if not nil, detects the end of a response for protocols that frame their own messages
	// and may keep the body open. It is called with each chunk of the body, and reports whether the
	// response is complete.
	Until func(piece []byte) bool
	// OnHeaders, if not nil, is called with the final response's status and headers before its body
	// is read.
	OnHeaders func(status int, headers map[string]string)
}

// Default size limits of a response.
const (
	DefaultMaxHead = 64 << 10
	DefaultMaxBody = 1 << 20
)

// Validate returns an error that lists every invalid option.
func (o Options) Validate() error {
	var errs []error
	if o.Now == nil {
		errs = append(errs, errors.New("now: a clock is required"))
	}
	if o.MaxHead < 0 {
		errs = append(errs, errors.New("max_head: must not be negative"))
	}
	if o.MaxBody < 0 {
		errs = append(errs, errors.New("max_body: must not be negative"))
	}
	return errors.Join(errs...)
}

func (o Options) withDefaults() Options {
	o.MaxHead = cmp.Or(o.MaxHead, DefaultMaxHead)
	o.MaxBody = cmp.Or(o.MaxBody, DefaultMaxBody)
	if o.Client == nil {
		o.Client = new(Client)
	}
	return o
}
