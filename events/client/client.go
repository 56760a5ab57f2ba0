package client

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/internal/jsreply"
	"github.com/effectd/effectd/events/wire"
)

// Patience is the timeout for a call whose context has no deadline. If the request specifies a wait
// time, the timeout is extended by that amount.
const Patience = 30 * time.Second

// Errors returned when a call gets no reply from the ledger.
var (
	// ErrUnreachable is returned when the ledger cannot be reached. Unless the error also matches
	// [ErrNoAnswer], the call had no effect.
	ErrUnreachable = errors.New("ledger unreachable")
	// ErrNoAnswer is returned when the request was sent but no reply arrived. The ledger may have
	// processed the request.
	ErrNoAnswer = fmt.Errorf("%w: no answer", ErrUnreachable)
	// ErrDenied is returned when the NATS server rejects the principal's key or denies permission
	// for the request, or when the HTTP API rejects the token.
	ErrDenied = errors.New("denied by the NATS server")
)

// A Client is one principal's connection to a ledger. It is safe for concurrent use.
type Client struct {
	conn      *nats.Conn // nil if the client uses the HTTP API
	link      transport  // sends requests: the NATS connection, an *httpTransport, or a test fake
	tenant    events.Tenant
	principal events.Principal

	inFlight chan struct{} // semaphore that limits concurrent requests from Do, Step and Wait

	mu    sync.Mutex
	calls map[*call]struct{}
}

// A transport sends requests to the ledger. Its methods are the subset of [nats.Conn] that the
// client needs for that purpose.
type transport interface {
	RequestMsgWithContext(context.Context, *nats.Msg) (*nats.Msg, error)
	IsClosed() bool
	IsConnected() bool
	LastError() error
}

// A call is a request in flight.
type call struct {
	subject    string
	process    string // the value of [wire.HeaderProcess], or ""
	resendable bool   // if true, a disconnect cancels the call so that the caller can resend it
	cancel     context.CancelCauseFunc
}

// errConnectionLost is the cause with which a call's context is canceled when the
// connection drops.
var errConnectionLost = errors.New("connection lost before the reply arrived")

// Dial connects to NATS as principal p of tenant t. The URL may be a comma-separated list of
// servers. seedFile contains the principal's nkey seed. If seedFile is empty, Dial connects without
// a key.
func Dial(url, seedFile string, t events.Tenant, p events.Principal, opts ...nats.Option) (*Client, error) {
	return DialCreds(url, "", seedFile, t, p, opts...)
}

// DialCreds is like [Dial], but also presents the JWT in credsFile to a server in operator mode. If
// seedFile is empty, the seed is read from credsFile too. If credsFile is empty, DialCreds is
// equivalent to Dial.
func DialCreds(url, credsFile, seedFile string, t events.Tenant, p events.Principal, opts ...nats.Option) (*Client, error) {
	c := &Client{tenant: t, principal: p, calls: map[*call]struct{}{}, inFlight: make(chan struct{}, maxInFlight)}
	all := []nats.Option{nats.Name("effectd client " + string(events.ActorOf(t, p))), nats.CustomInboxPrefix(wire.Inbox(t, p)), nats.ReconnectBufSize(-1),
		nats.PingInterval(pingInterval), nats.FlusherTimeout(writeTimeout)}
	var connected atomic.Pointer[nats.Conn]
	if credsFile != "" {
		all = append(all, credsOption(credsFile, cmp.Or(seedFile, credsFile)))
	} else if seedFile != "" {
		key, err := nkeyOption(seedFile, &connected)
		if err != nil {
			return nil, err
		}
		all = append(all, key)
	}
	o := nats.GetDefaultOptions()
	o.Servers = strings.FieldsFunc(url, func(r rune) bool { return r == ',' || r == ' ' })
	for _, opt := range append(all, opts...) {
		if err := opt(&o); err != nil {
			return nil, fmt.Errorf("connection option: %w", err)
		}
	}
	closeOnWriteTimeout(&o)
	next := o.AsyncErrorCB
	o.AsyncErrorCB = func(nc *nats.Conn, sub *nats.Subscription, err error) {
		c.cancelDeniedCalls(err)
		if next != nil {
			next(nc, sub, err)
		}
	}
	onDisconnect, onDisconnectLegacy := o.DisconnectedErrCB, o.DisconnectedCB //nolint:staticcheck // a caller may have set it
	o.DisconnectedErrCB = func(nc *nats.Conn, err error) {
		c.handleDisconnect(err)
		switch {
		case onDisconnect != nil:
			onDisconnect(nc, err)
		case onDisconnectLegacy != nil:
			onDisconnectLegacy(nc)
		}
	}
	var err error
	if c.conn, err = Connect(o.Connect); err != nil {
		if errors.Is(err, nats.ErrAuthorization) {
			return nil, fmt.Errorf("connect: %w: %w", ErrDenied, err)
		}
		if errors.Is(err, ErrUnreachable) {
			return nil, fmt.Errorf("connect: %w", err)
		}
		return nil, fmt.Errorf("connect: %w: %w", ErrUnreachable, err)
	}
	c.link = c.conn
	connected.Store(c.conn)
	return c, nil
}

// Conn returns the underlying NATS connection, for example to subscribe to the feed. It returns nil
// for a client of the HTTP API.
func (c *Client) Conn() *nats.Conn { return c.conn }

// Close closes the connection. Calls in flight fail with [ErrNoAnswer].
func (c *Client) Close() {
	if t, isHTTP := c.link.(*httpTransport); isHTTP {
		t.close()
		return
	}
	c.conn.Close()
}

// User returns the user that the client acts as.
func (c *Client) User() events.Actor { return events.ActorOf(c.tenant, c.principal) }

// cancelDeniedCalls cancels the calls that are affected by a NATS permission violation. When the
// server denies a publish or an inbox subscription, it reports the error asynchronously rather than
// as a reply, so those calls would otherwise wait until they time out.
func (c *Client) cancelDeniedCalls(err error) {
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

// handleDisconnect is called when the connection drops. It cancels every call that can be resent,
// because any replies that were in flight have been lost. If the connection had gone silent, it cancels
// the other calls too, because their requests may never have arrived.
func (c *Client) handleDisconnect(cause error) {
	wasSilent := errors.Is(cause, nats.ErrStaleConnection) || errors.Is(cause, os.ErrDeadlineExceeded) || errors.Is(cause, net.ErrClosed)
	c.mu.Lock()
	defer c.mu.Unlock()
	for open := range c.calls {
		if open.resendable || wasSilent {
			open.cancel(errConnectionLost)
		}
	}
}

// Call sends a single request to the API endpoint named by `verb`, and decodes the reply. If the
// ledger refuses the request, the error is a [*wire.Error].
func Call[Req, Reply any](ctx context.Context, c *Client, verb wire.Verb, req Req) (Reply, error) {
	return callSubject[Req, Reply](ctx, c, string(verb), wire.APISubject(c.tenant, c.principal, verb), req)
}

func callSubject[Req, Reply any](ctx context.Context, c *Client, verb, subject string, req Req) (Reply, error) {
	var reply Reply
	body, err := json.Marshal(req)
	if err != nil {
		return reply, fmt.Errorf("%s: encode request: %w", verb, err)
	}
	m, err := c.roundTrip(ctx, subject, body, defaultTimeout(req))
	if err != nil {
		return reply, fmt.Errorf("%s: %w", verb, err)
	}
	return parseReplyTo[Reply](wire.Verb(verb), namesIn(req, body), m)
}

// parseReplyTo is like parseReply, but treats a reply about another request as lost.
func parseReplyTo[Reply any](verb wire.Verb, asked requestNames, m *nats.Msg) (Reply, error) {
	reply, err := parseReply[Reply](string(verb), m)
	if isStray(verb, asked, effectIn(&reply, err)) {
		var none Reply
		return none, errStrayReply
	}
	return reply, err
}

// parseReply decodes m as a reply, or returns the ledger's refusal as an error.
func parseReply[Reply any](verb string, m *nats.Msg) (Reply, error) {
	var reply Reply
	if m.Header.Get(wire.HeaderErrorCode) != "" {
		return reply, parseRefusal(m)
	}
	if len(m.Data) == 0 || jsreply.Is(m) {
		return reply, errJetStreamReply
	}
	if err := decodeReply(m.Data, &reply); err != nil {
		return reply, fmt.Errorf("%s: decode reply: %w", verb, err)
	}
	return reply, nil
}

var (
	effectCodec  = sync.OnceValue(events.NewCodec[wire.Effect])
	changesCodec = sync.OnceValue(events.NewCodec[wire.Changes])
)

// decodeReply unmarshals a reply. Effects, the most common replies, use a faster codec.
func decodeReply(body []byte, reply any) error {
	if e, is := reply.(*wire.Effect); is {
		return effectCodec().Read(body, e)
	}
	if page, is := reply.(*wire.Changes); is {
		return changesCodec().Read(body, page)
	}
	return json.Unmarshal(body, reply)
}

func (c *Client) roundTrip(ctx context.Context, subject string, body []byte, patience time.Duration) (*nats.Msg, error) {
	if _, bounded := ctx.Deadline(); !bounded {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, patience)
		defer stop()
	}
	return c.sendAndWait(ctx, &call{subject: subject}, body)
}

// sendAndWait sends a request and waits for the reply until ctx is done.
func (c *Client) sendAndWait(ctx context.Context, open *call, body []byte) (*nats.Msg, error) {
	request := &nats.Msg{Subject: open.subject, Header: traceHeaders(ctx), Data: body}
	if open.process != "" {
		if request.Header == nil {
			request.Header = nats.Header{}
		}
		request.Header.Set(wire.HeaderProcess, open.process)
	}
	if t, isHTTP := c.link.(*httpTransport); isHTTP {
		return t.RequestMsgWithContext(ctx, request)
	}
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
	m, err := c.link.RequestMsgWithContext(ctx, request)
	if err != nil && errors.Is(context.Cause(ctx), ErrDenied) {
		return nil, fmt.Errorf("%w: %s is not allowed to publish to %s", ErrDenied, events.ActorOf(c.tenant, c.principal), open.subject)
	}
	if errors.Is(err, context.Canceled) && errors.Is(context.Cause(ctx), errConnectionLost) {
		return nil, fmt.Errorf("%w: %w", ErrNoAnswer, errConnectionLost)
	}
	if errors.Is(err, nats.ErrMaxPayload) {
		return nil, newTooLargeError(c.conn.MaxPayload())
	}
	return m, classifyNATSError(err)
}

// A tooLargeError reports a request that was not sent because it does not fit in one message. It
// wraps the refusal that the ledger would give, and [nats.ErrMaxPayload].
type tooLargeError struct{ refusal *wire.Error }

func newTooLargeError(limit int64) error {
	return tooLargeError{wire.NewError(wire.RecordTooLarge, fmt.Sprintf("the request exceeds the limit of %d bytes; a payload "+
		"must also fit in the ledger's record size limit, which is 65536 bytes by default", limit))}
}

func (e tooLargeError) Error() string   { return e.refusal.Error() }
func (e tooLargeError) Unwrap() []error { return []error{e.refusal, nats.ErrMaxPayload} }

// defaultTimeout returns the default timeout for req, which is the request's wait time plus
// [Patience].
func defaultTimeout(req any) time.Duration {
	var ms int64
	switch r := req.(type) {
	case wire.SubmitRequest:
		ms = r.TimeoutMS
	case wire.GetRequest:
		ms = r.TimeoutMS
	case wire.ChangesRequest:
		ms = r.TimeoutMS
	case wire.ReconcileRequest:
		ms = r.DeadlineMS
	}
	if ms < 0 || ms > wire.MaxMS/2 {
		ms = wire.MaxMS / 2
	}
	return Patience + time.Duration(ms)*time.Millisecond
}

// notConnectedError wraps the error that nats.go returns for a request made while disconnected. The
// original message refers to a reconnect buffer, which would be confusing because this client
// disables that buffer.
type notConnectedError struct{ error }

func (notConnectedError) Error() string   { return "not connected to the NATS server" }
func (e notConnectedError) Unwrap() error { return e.error }

// classifyNATSError wraps a NATS error in the sentinel error that indicates whether the request may
// have been processed.
func classifyNATSError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrReconnectBufExceeded):
		return fmt.Errorf("%w: %w", ErrUnreachable, notConnectedError{err})
	case errors.Is(err, nats.ErrNoResponders), errors.Is(err, nats.ErrNoServers):
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return fmt.Errorf("%w: %w", ErrNoAnswer, err)
}

func parseRefusal(m *nats.Msg) error {
	var body wire.ErrorReply
	if err := json.Unmarshal(m.Data, &body); err != nil || body.Error == nil {
		return wire.NewError(wire.Code(m.Header.Get(wire.HeaderError)), "the ledger refused the request without giving a reason")
	}
	return body.Error
}
