package dispatcher

import (
	"context"
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
)

// HTTP is the adapter that sends exactly one HTTP request (see package httpcall), using the
// authentication, certificates and proxy that the contract specifies.
//
// Use [NewHTTP] to create one. A struct literal also works, but it does not cache anything, so each
// request fetches an OAuth token and opens a new connection with a full handshake.
type HTTP struct {
	Now func() time.Time
	// RootCAs is used to verify a service whose contract does not set `tls.ca`. If nil, the system
	// roots are used.
	RootCAs *x509.CertPool

	endpoints *endpointCache
}

// NewHTTP returns a new HTTP adapter. Copies of the returned value share the same cache of OAuth
// tokens, TLS sessions and idle connections.
func NewHTTP(now func() time.Time) HTTP { return HTTP{Now: now, endpoints: &endpointCache{}} }

// Render implements [Adapter].
func (h HTTP) Render(s Send) (Shot, error) {
	call, err := s.Contract.HTTPSend(s.input())
	if err != nil {
		return nil, err
	}
	r, err := h.newRequest(call)
	if err != nil {
		return nil, err
	}
	r.connectsAhead = s.connectsAhead()
	return exchangeShot{send: s, roundTrip: r.send, prepare: r.prepare, close: r.close}, nil
}

// Ask sends one request that does not require a claim, such as a query or a preview. It returns an
// error if no complete response arrives. The error is an [aggregate.NotSent] if the request is
// known not to have been sent.
func (h HTTP) Ask(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error) {
	r, err := h.newRequest(call)
	if err != nil {
		return h.newNotSentExchange(err).response()
	}
	return r.send(ctx, deadline).response()
}

func (h HTTP) newRequest(call operation.Call) (*httpRequest, error) {
	r := &httpRequest{adapter: h, secrets: call.Secrets, call: httpcall.Call{Method: call.Method, URL: call.URL, Header: call.Header, Body: call.Body}}
	err := r.call.Validate()
	if err == nil {
		r.endpoint, err = h.endpoints.get(call, h.RootCAs)
	}
	if err == nil && r.endpoint.bundle.chain != nil {
		err = r.endpoint.bundle.check(call.Transport.TLS.Cert, h.Now())
	}
	return r, err
}

func (h HTTP) newNotSentExchange(err error) Exchange {
	return Exchange{Result: notSentResult(h.Now(), err.Error())}
}

// An httpRequest is an HTTP request that has been rendered from a contract. It is sent at most
// once.
type httpRequest struct {
	adapter       HTTP
	endpoint      *endpoint
	call          httpcall.Call
	secrets       operation.Held
	connectsAhead bool

	conn     *httpcall.Conn // opened by prepare; may be nil
	prepared bool
	grant    grant
	failure  error // the error from prepare
}

func (r *httpRequest) callOptions(deadline time.Time) httpcall.Options {
	return httpcall.Options{Deadline: deadline, Now: r.adapter.Now, RootCAs: r.adapter.RootCAs, Client: r.endpoint.client, Shutdown: ErrShutdown}
}

// prepare fetches the OAuth token or the role's credentials. On a standby, or if the contract
// sets `on_unreachable: wait`, it also opens the connection.
func (r *httpRequest) prepare(ctx context.Context, deadline time.Time) error {
	r.prepared = true
	r.grant, r.failure = r.endpoint.obtainGrant(ctx, r.secrets, r.callOptions(deadline))
	if r.failure == nil && r.connectsAhead {
		r.conn, r.failure = httpcall.Connect(ctx, r.call.URL, r.callOptions(deadline))
	}
	return r.failure
}

func (r *httpRequest) close() { r.conn.Close() }

// do adds credentials to the request and sends it. Along with the response, it returns any derived
// credentials, such as OAuth tokens, so that they can be scrubbed if the service echoes them. A 401
// response evicts the cached token, but is otherwise treated like any other response.
func (r *httpRequest) do(ctx context.Context, opts httpcall.Options) (a httpcall.Answer, tokens []string) {
	defer r.close()
	if !r.prepared {
		// any error is stored in r.failure, which is checked below
		_ = r.prepare(ctx, opts.Deadline)
	}
	if r.failure != nil {
		return httpcall.Answer{Sent: httpcall.NotSent, Detail: r.failure.Error()}, nil
	}
	call, derived, err := r.endpoint.authorize(ctx, r.call, r.grant, r.adapter.Now())
	if err != nil {
		return httpcall.Answer{Sent: httpcall.NotSent, Detail: err.Error()}, nil
	}
	a = r.conn.Do(ctx, withTraceParent(ctx, call), opts)
	r.endpoint.dropIfRejected(r.grant, a)
	return a, r.endpoint.derivedSecrets(derived)
}

// send sends the request and returns an [Exchange] that contains the response and the evidence of
// what happened.
func (r *httpRequest) send(ctx context.Context, deadline time.Time) Exchange {
	a, tokens := r.do(ctx, r.callOptions(deadline))
	evidence := events.Evidence{Source: "adapter", At: events.InstantOf(r.adapter.Now()), Status: int64(a.Status), Detail: a.Detail}
	switch a.Sent {
	case httpcall.NotSent:
		return unsentExchange(evidence)
	case httpcall.Answered:
		x := completedExchange(evidence, int64(a.Status), a.Headers, a.Body)
		x.Answer.Tokens, x.Answer.Unframed = tokens, a.Unframed
		return x
	}
	x := unknownExchange(a.Reason, evidence)
	if p := a.Partial; p != nil {
		x.Partial = &operation.Response{Status: int64(a.Status), Headers: p.Headers, Body: p.Body, Tokens: tokens}
	}
	return x
}

// withTraceParent adds trace headers from ctx to the call, unless the contract sets `traceparent`.
// If the contract sets `tracestate`, that value overrides the one from ctx.
func withTraceParent(ctx context.Context, call httpcall.Call) httpcall.Call {
	isDeclared := func(name string) bool {
		return slices.ContainsFunc(call.Header, func(h [2]string) bool { return strings.EqualFold(h[0], name) })
	}
	parent := tracecontext.Of(ctx)
	if parent == "" || isDeclared(tracecontext.Header) {
		return call
	}
	call = withHeader(call, tracecontext.Header, parent)
	if state := tracecontext.StateOf(ctx); state != "" && !isDeclared(tracecontext.StateHeader) {
		call = withHeader(call, tracecontext.StateHeader, state)
	}
	return call
}

func withHeader(call httpcall.Call, name, value string) httpcall.Call {
	call.Header = append(slices.Clip(call.Header), [2]string{name, value})
	return call
}
