package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ErrNeedsNATS is returned when a client that is connected over HTTP tries to use the request queue
// or to run an executor. Both features require a NATS connection.
var ErrNeedsNATS = errors.New("this feature is not available over the HTTP API; connect with a NATS URL and a key instead")

const (
	connectTimeout = 5 * time.Second
	// idleTimeout is how long an idle connection is kept. It is shorter than the idle timeouts of
	// effectd and common proxies, because a request's outcome would be unknown if the server closed
	// the connection just as the request was sent. It is also shorter than replyGrace, so that a request that
	// has timed out is not resent on another connection that a firewall has forgotten.
	idleTimeout = 5 * time.Second
)

// An httpTransport sends requests to the HTTP API.
//
// Each request must reach a server at most once (invariant C2). Package net/http automatically
// retries a POST in only two cases: when none of the request has been written, or when the request
// has an Idempotency-Key header. This transport therefore never sets that header. It also does not
// follow redirects, and uses only HTTP/1.1.
type httpTransport struct {
	locate    func() (string, error) // returns the node's `api_url`
	subjects  string                 // prefix of this user's NATS API subjects
	token     string
	tokenFile string
	pool      *http.Transport
	closed    context.Context // canceled when the transport is closed
	cancel    context.CancelFunc
}

// newHTTPAPIClient returns an HTTP API client. It does not open a connection.
func newHTTPAPIClient(cfg Config) (*Client, error) {
	at, err := url.Parse(cfg.APIURL)
	switch {
	case err != nil || at.Scheme != "http" && at.Scheme != "https" || at.Host == "" || at.User != nil || strings.ContainsAny(cfg.APIURL, "?#"):
		return nil, errors.New("the URL of the HTTP API must have the form https://HOST[:PORT][/PATH]")
	case cfg.URL != "" || cfg.KeyFile != "" || cfg.Data != "":
		return nil, errors.New("APIURL cannot be combined with URL, KeyFile or Data")
	case (cfg.Token == "") == (cfg.TokenFile == ""):
		return nil, errors.New("exactly one of Token and TokenFile must be set when APIURL is set")
	}
	t := &httpTransport{token: strings.TrimSpace(cfg.Token), tokenFile: cfg.TokenFile}
	if t.tokenFile != "" {
		if t.token, err = readToken(t.tokenFile); err != nil {
			return nil, err
		}
	}
	tenant, name, ok := wire.UserOfToken(t.token)
	if !ok {
		return nil, tokenRejectedError{wire.NewError(wire.Unauthenticated, "the token does not have the form effectd.TENANT.NAME.SECRET")}
	}
	if user := events.ActorOf(tenant, name); cfg.User != "" && cfg.User != string(name) && cfg.User != string(user) {
		return nil, fmt.Errorf("the token belongs to user %s, but the configured user is %s", user, cfg.User)
	}
	t.locate = cfg.CurrentAPIURL
	if t.locate == nil {
		t.locate = func() (string, error) { return cfg.APIURL, nil }
	}
	t.subjects = wire.APISubject(tenant, name, "")
	dialer := &net.Dialer{Timeout: connectTimeout, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: pingInterval, Interval: pingInterval, Count: 3}}
	t.pool = &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext,
		TLSClientConfig: cfg.TLS.Clone(), TLSHandshakeTimeout: connectTimeout, Protocols: new(http.Protocols),
		MaxIdleConnsPerHost: 2 * maxInFlight, IdleConnTimeout: idleTimeout, DisableCompression: true}
	t.pool.Protocols.SetHTTP1(true)
	t.closed, t.cancel = context.WithCancel(context.Background())
	return &Client{link: t, tenant: tenant, principal: name, calls: map[*call]struct{}{}, inFlight: make(chan struct{}, maxInFlight)}, nil
}

// readToken reads a bearer token from a file. It ignores surrounding white space, and accepts the
// text encodings in which editors commonly save files.
func readToken(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err == nil {
		text, err = events.PlainText(text)
	}
	if err != nil {
		return "", fmt.Errorf("read token file: %w", err)
	}
	return string(bytes.TrimSpace(text)), nil
}

// currentToken rereads the token file, so that a running program picks up a replaced token. It
// returns the original token instead if the file's token belongs to a different user.
func (t *httpTransport) currentToken() string {
	if t.tokenFile == "" {
		return t.token
	}
	token, _ := readToken(t.tokenFile) // on error the token is empty, and fails the check below
	if tenant, name, ok := wire.UserOfToken(token); !ok || wire.APISubject(tenant, name, "") != t.subjects {
		return t.token
	}
	return token
}

// RequestMsgWithContext sends m as an HTTP request. Its errors already wrap the sentinel error that
// indicates whether the request may have been processed, so the caller does not need to classify
// them.
func (t *httpTransport) RequestMsgWithContext(ctx context.Context, m *nats.Msg) (*nats.Msg, error) {
	verb, isVerb := strings.CutPrefix(m.Subject, t.subjects)
	switch {
	case !isVerb:
		return nil, ErrNeedsNATS
	case t.IsClosed():
		return nil, errClosed
	case len(m.Data) > wire.MaxHTTPBody:
		return nil, newTooLargeError(wire.MaxHTTPBody)
	}
	base, err := t.locate()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	base = strings.TrimSuffix(strings.TrimRight(base, "/"), "/v1") + wire.HTTPPrefix
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.closed, cancel)()
	var connected atomic.Bool // until this is true, no part of the request can have been sent
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, base+verb, bytes.NewReader(m.Data))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	request.Header = http.Header{"Authorization": {"Bearer " + t.currentToken()}, "Content-Type": {"application/json"}}
	id := rand.Text()
	request.Header.Set(requestIDHeader, id)
	for name := range m.Header {
		request.Header.Set(name, m.Header.Get(name))
	}
	response, err := t.pool.RoundTrip(request)
	if err != nil && !connected.Load() {
		return nil, fmt.Errorf("%w: connect to %s: %w", ErrUnreachable, request.URL.Host, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%w from %s: %w", ErrNoAnswer, request.URL.Host, err)
	}
	defer func() { _ = response.Body.Close() }()
	if echoed := response.Header.Get(requestIDHeader); echoed != "" && echoed != id {
		return nil, errStrayReply
	}
	var body bytes.Buffer
	body.Grow(int(min(max(response.ContentLength, 0), wire.MaxHTTPBody)) + bytes.MinRead)
	if _, err := body.ReadFrom(io.LimitReader(response.Body, 2*wire.MaxHTTPBody)); err != nil {
		return nil, fmt.Errorf("%w: read the response from %s: %w", ErrNoAnswer, request.URL.Host, err)
	}
	return parseResponse(request.URL, response, body.Bytes())
}

// parseResponse converts the ledger's response to a NATS reply. A response from another source,
// such as a proxy's error page, leaves the outcome unknown, because the proxy may have forwarded
// the request.
func parseResponse(to *url.URL, r *http.Response, body []byte) (*nats.Msg, error) {
	isJSON := strings.HasPrefix(r.Header.Get("Content-Type"), "application/json")
	// Without a Content-Length header, the only way to tell that the body is complete is to check
	// that it is valid JSON.
	isFramed := r.ContentLength >= 0 || events.Raw(body).IsValid()
	if r.StatusCode == http.StatusOK && isJSON && isFramed && len(body) <= wire.MaxHTTPBody {
		return &nats.Msg{Data: body}, nil
	}
	var reply wire.ErrorReply
	if json.Unmarshal(body, &reply) == nil && reply.Error != nil {
		code := reply.Error.Code
		// Treat the response as a refusal from the ledger if it has a known error code and the
		// matching HTTP status, or if the code matches the error header. Both checks are needed: a
		// proxy may strip the header, but only the header can confirm a code that was added in a
		// newer version.
		if wire.Codes()[code] == r.StatusCode || code != "" && string(code) == r.Header.Get(wire.HTTPHeaderError) {
			if code == wire.Unauthenticated {
				return nil, tokenRejectedError{reply.Error}
			}
			return &nats.Msg{Data: body, Header: nats.Header{wire.HeaderErrorCode: {strconv.Itoa(r.StatusCode)}}}, nil
		}
	}
	return nil, fmt.Errorf("%w: the response from %s (status %d, %q) did not come from effectd; check the URL and any "+
		"proxy configuration",
		ErrNoAnswer, to, r.StatusCode, cmp.Or(r.Header.Get("Content-Type"), "no content type"))
}

// tokenRejectedError wraps the ledger's refusal of a token, so that the error also matches
// [ErrDenied].
type tokenRejectedError struct{ refusal *wire.Error }

func (e tokenRejectedError) Error() string   { return e.refusal.Error() }
func (e tokenRejectedError) Unwrap() []error { return []error{e.refusal, ErrDenied} }

func (t *httpTransport) IsClosed() bool    { return t.closed.Err() != nil }
func (t *httpTransport) IsConnected() bool { return !t.IsClosed() }
func (t *httpTransport) LastError() error  { return nil }

func (t *httpTransport) close() {
	t.cancel()
	t.pool.CloseIdleConnections()
}
