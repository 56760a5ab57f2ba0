package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Patience is how long a call without a deadline waits, beyond the time that
// the request itself gives the ledger.
const Patience = 30 * time.Second

// Errors of a call that no ledger answered.
var (
	// ErrUnreachable: no ledger could be asked. Without [ErrNoAnswer] nothing happened.
	ErrUnreachable = errors.New("ledger unreachable")
	// ErrNoAnswer: the request was sent and may have been served.
	ErrNoAnswer = fmt.Errorf("%w: no answer", ErrUnreachable)
	// ErrDenied: the NATS server does not let this principal do that.
	ErrDenied = errors.New("denied by the NATS server")
)

// Client is a connection of one principal. It is safe for concurrent use.
type Client struct {
	conn      *nats.Conn
	link      link // conn, except in tests that run in fake time
	tenant    events.Tenant
	principal events.Principal

	inFlight chan struct{} // a token for each question that waits for its answer

	mu    sync.Mutex
	calls map[*call]struct{}
}

// link is the part of a connection that requests use.
type link interface {
	RequestMsgWithContext(context.Context, *nats.Msg) (*nats.Msg, error)
	IsClosed() bool
	IsConnected() bool
	LastError() error
}

// call is a request in flight.
type call struct {
	subject  string
	repeated bool // its answer is not waited for once the connection has ended: it is sent again
	cancel   context.CancelCauseFunc
}

// errConnectionLost ends a repeated call whose connection has ended.
var errConnectionLost = errors.New("the connection ended before the answer")

// Dial connects to a server, or to one of several with commas between, as a principal with the nkey seed in a file; an empty name
// connects without one.
func Dial(url, seedFile string, t events.Tenant, p events.Principal, opts ...nats.Option) (*Client, error) {
	c := &Client{tenant: t, principal: p, calls: map[*call]struct{}{}, inFlight: make(chan struct{}, maxInFlight)}
	all := []nats.Option{nats.Name("effectd client " + string(events.ActorOf(t, p))), nats.CustomInboxPrefix(wire.Inbox(t, p)), nats.ReconnectBufSize(-1)}
	var connected atomic.Pointer[nats.Conn]
	if seedFile != "" {
		key, err := signIn(seedFile, &connected)
		if err != nil {
			return nil, err
		}
		all = append(all, key)
	}
	o := nats.GetDefaultOptions()
	o.Servers = strings.Split(url, ",")
	for _, opt := range append(all, opts...) {
		if err := opt(&o); err != nil {
			return nil, fmt.Errorf("connection option: %w", err)
		}
	}
	next := o.AsyncErrorCB
	o.AsyncErrorCB = func(nc *nats.Conn, sub *nats.Subscription, err error) {
		c.denied(err)
		if next != nil {
			next(nc, sub, err)
		}
	}
	ended, endedOld := o.DisconnectedErrCB, o.DisconnectedCB //nolint:staticcheck // a caller may have set it
	o.DisconnectedErrCB = func(nc *nats.Conn, err error) {
		c.connectionLost()
		switch {
		case ended != nil:
			ended(nc, err)
		case endedOld != nil:
			endedOld(nc)
		}
	}
	var err error
	if c.conn, err = Connect(o.Connect); err != nil {
		if errors.Is(err, nats.ErrAuthorization) {
			return nil, fmt.Errorf("connect: %w: %w", ErrDenied, err)
		}
		return nil, fmt.Errorf("connect: %w: %w", ErrUnreachable, err)
	}
	c.link = c.conn
	connected.Store(c.conn)
	return c, nil
}

// Conn is the connection, for subscriptions to what the principal may read.
func (c *Client) Conn() *nats.Conn { return c.conn }

// Close ends the connection; calls in flight end with [ErrNoAnswer].
func (c *Client) Close() { c.conn.Close() }

// denied ends the calls that the server did not let through: for them a denied
// publish, or a denied inbox, is silence.
func (c *Client) denied(err error) {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for open := range c.calls {
		if text := err.Error(); strings.Contains(text, `"`+open.subject+`"`) || strings.Contains(text, `"`+wire.Inbox(c.tenant, c.principal)) {
			open.cancel(ErrDenied)
		}
	}
}

// connectionLost ends the repeated calls: an answer on its way when a connection ends is lost.
func (c *Client) connectionLost() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for open := range c.calls {
		if open.repeated {
			open.cancel(errConnectionLost)
		}
	}
}

// Call sends a request to a verb and decodes the reply. A refusal by the ledger
// is a [*wire.Error].
func Call[Req, Reply any](ctx context.Context, c *Client, verb wire.Verb, req Req) (Reply, error) {
	return callOn[Req, Reply](ctx, c, string(verb), wire.APISubject(c.tenant, c.principal, verb), req)
}

func callOn[Req, Reply any](ctx context.Context, c *Client, verb, subject string, req Req) (Reply, error) {
	var reply Reply
	body, err := json.Marshal(req)
	if err != nil {
		return reply, fmt.Errorf("%s: encode request: %w", verb, err)
	}
	m, err := c.roundTrip(ctx, subject, body, patienceFor(req))
	if err != nil {
		return reply, fmt.Errorf("%s: %w", verb, err)
	}
	return replyIn[Reply](verb, m)
}

// replyIn is what the ledger answered: a reply, or a refusal.
func replyIn[Reply any](verb string, m *nats.Msg) (Reply, error) {
	var reply Reply
	if m.Header.Get(wire.HeaderErrorCode) != "" {
		return reply, refusalIn(m)
	}
	if err := decode(m.Data, &reply); err != nil {
		return reply, fmt.Errorf("%s: decode reply: %w", verb, err)
	}
	return reply, nil
}

var effects = sync.OnceValue(events.NewCodec[wire.Effect])

// decode reads a reply. Most are effects.
func decode(body []byte, reply any) error {
	if e, is := reply.(*wire.Effect); is {
		return effects().Read(body, e)
	}
	return json.Unmarshal(body, reply)
}

func (c *Client) roundTrip(ctx context.Context, subject string, body []byte, patience time.Duration) (*nats.Msg, error) {
	if _, bounded := ctx.Deadline(); !bounded {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, patience)
		defer stop()
	}
	return c.exchange(ctx, &call{subject: subject}, body)
}

// exchange sends a request and waits for its answer until ctx ends.
func (c *Client) exchange(ctx context.Context, open *call, body []byte) (*nats.Msg, error) {
	ctx, open.cancel = context.WithCancelCause(ctx)
	defer open.cancel(nil)
	c.mu.Lock()
	c.calls[open] = struct{}{}
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.calls, open)
		c.mu.Unlock()
	}()
	m, err := c.link.RequestMsgWithContext(ctx, &nats.Msg{Subject: open.subject, Header: headersOf(ctx), Data: body})
	if err != nil && errors.Is(context.Cause(ctx), ErrDenied) {
		return nil, fmt.Errorf("%w: %s may not publish on %s", ErrDenied, events.ActorOf(c.tenant, c.principal), open.subject)
	}
	if errors.Is(err, context.Canceled) && errors.Is(context.Cause(ctx), errConnectionLost) {
		return nil, fmt.Errorf("%w: %w", ErrNoAnswer, errConnectionLost)
	}
	return m, classOf(err)
}

// patienceFor is how long a reply may take: what the request asks for, and some.
func patienceFor(req any) time.Duration {
	var ms int64
	switch r := req.(type) {
	case wire.SubmitRequest:
		ms = r.TimeoutMS
	case wire.GetRequest:
		ms = r.TimeoutMS
	case wire.ReconcileRequest:
		ms = r.DeadlineMS
	}
	if ms < 0 || ms > wire.MaxMS/2 {
		ms = wire.MaxMS / 2
	}
	return Patience + time.Duration(ms)*time.Millisecond
}

// notConnected replaces the words of the NATS client, which speaks of a buffer for later
// sends. This client has none.
type notConnected struct{ error }

func (notConnected) Error() string   { return "there is no connection to the NATS server at present" }
func (d notConnected) Unwrap() error { return d.error }

// classOf puts an error of the connection in the class that the caller decides by.
func classOf(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrReconnectBufExceeded):
		return fmt.Errorf("%w: %w", ErrUnreachable, notConnected{err})
	case errors.Is(err, nats.ErrNoResponders), errors.Is(err, nats.ErrNoServers):
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	case errors.Is(err, nats.ErrMaxPayload):
		return fmt.Errorf("request too large: %w", err)
	}
	return fmt.Errorf("%w: %w", ErrNoAnswer, err)
}

func refusalIn(m *nats.Msg) error {
	var body wire.ErrorReply
	if err := json.Unmarshal(m.Data, &body); err != nil || body.Error == nil {
		return wire.NewError(wire.Code(m.Header.Get(wire.HeaderError)), "the ledger refused without saying why")
	}
	return body.Error
}
