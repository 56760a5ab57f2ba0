package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
)

// maxMessageBytes stops a response that never ends.
const maxMessageBytes = 1 << 30

// errLost omits the transport's error, which can quote the response (invariant R3).
var errLost = errors.New("the connection to the server ended without a response")

// A notSent error proves that no byte of the request was sent (invariant R2).
type notSent struct{ error }

func isNotSent(err error) bool { return errors.As(err, new(notSent)) }

// A statusError is an HTTP response that has no JSON-RPC response.
type statusError struct {
	status     int
	advice     string
	isCurable  bool // the next request will have another token, session or address
	lacksScope bool
}

// isNotPerformed reports whether an error proves that the server did not perform a request (invariant R2).
func isNotPerformed(err error) bool {
	if refusal, ok := errors.AsType[*statusError](err); ok && refusal.lacksScope {
		return true
	}
	return isNotSent(err)
}

func (e *statusError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("the server responded with HTTP status %d; %s", e.status, e.advice), "; ")
}

// appliesToAll reports whether any other request would probably be refused too.
func (e *statusError) appliesToAll() bool {
	switch e.status {
	case http.StatusUnauthorized, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return e.isCurable
}

// do sends one HTTP request. It uses no [http.Client], which would follow redirects.
func (s *Server) do(ctx context.Context, method string, header http.Header, body []byte) (*http.Response, error) {
	token, err := s.account.token(ctx, withoutSignIn)
	if err != nil {
		return nil, notSent{err}
	}
	var isConnected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { isConnected.Store(true) }})
	u := s.url.Load()
	req := (&http.Request{Method: method, URL: u, Host: s.header.Get("Host"), Header: http.Header{"User-Agent": {"effectd-guard"}}}).WithContext(ctx)
	maps.Copy(req.Header, s.header)
	maps.Copy(req.Header, header)
	req.Header.Set("Accept", "text/event-stream")
	if body != nil {
		// Without GetBody, the transport cannot repeat the request, whatever its headers (invariant R1).
		req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Accept", "application/json, text/event-stream")
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := s.transport.Load().RoundTrip(req)
	switch {
	case err == nil:
		return resp, nil
	case isConnected.Load():
		return nil, errLost
	}
	return nil, notSent{fmt.Errorf("cannot connect to %s: %w", u.Host, err)}
}

// notify posts a notification or a response.
func (s *Server) notify(ctx context.Context, m *message, in *session) error {
	if m.ID == nil { // later messages wait for a notification
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, stepTimeout)
		defer cancel()
	}
	resp, err := s.do(ctx, http.MethodPost, s.headerFor(m, in), m.text)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// post posts a request. It leaves no bytes of a lost call in the kernel (invariant R5).
func (s *Server) post(ctx context.Context, c *call, in *session) (resp *http.Response, err error) {
	if !c.isRepeatable() {
		var end func(isAnswered bool)
		ctx, end = s.sockets.track(ctx)
		defer func() { end(err == nil) }()
	}
	return s.do(ctx, http.MethodPost, s.headerFor(c.message, in), c.text)
}

// exchange posts a request once, and delivers the server's messages up to the response.
func (s *Server) exchange(ctx context.Context, c *call, in *session) (*message, error) {
	resp, err := s.post(ctx, c, in)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if c.Method == "initialize" {
		in.headers.Store(sessionHeader, resp.Header.Get(sessionHeader))
	}
	if isEventStream(resp) {
		return s.follow(ctx, c, in, resp.Body)
	}
	if canCarryResponse(resp.StatusCode, in) {
		body, err := io.ReadAll(io.LimitReader(resp.Body, maxMessageBytes))
		if err != nil {
			return nil, errLost
		}
		if s.deliver(body, in); len(c.response) > 0 {
			return <-c.response, nil
		}
	}
	return nil, s.handleRefusal(c, resp)
}

// canCarryResponse reports whether a body with this status is read. Revision 2026-07-28 sends JSON-RPC
// errors with 400 and 404. Other bodies may come from a proxy, or quote a token.
func canCarryResponse(status int, in *session) bool {
	if status == http.StatusBadRequest || status == http.StatusNotFound {
		return !in.hasID()
	}
	return status/100 == 2
}

// handleRefusal describes a status, and arranges for the next request to avoid it where possible.
func (s *Server) handleRefusal(c *call, resp *http.Response) error {
	e := &statusError{status: resp.StatusCode}
	switch {
	case e.status == http.StatusForbidden && asksForScope(resp):
		return s.handleMissingScope(c, resp)
	case s.account.noteRejection(resp):
		e.advice, e.isCurable = s.account.advise()
	case e.status == http.StatusUnauthorized, e.status == http.StatusForbidden:
		e.advice = "check the credentials in the server's entry, and their permissions"
	case e.status/100 == 3:
		e.advice = "guard does not follow this redirect; put the new URL in the server's entry"
		if to, err := resp.Location(); err == nil && c.isRepeatable() && keepsMethod(e.status) {
			if from := resp.Request.URL; to.Scheme == from.Scheme && to.Host == from.Host {
				s.url.Store(to)
				e.isCurable = true
			}
		}
	case e.status/100 == 2:
		e.advice = "the body is not a response to this request"
	case c.Method == "initialize" && e.status < 500:
		e.advice = "check that the URL is for streamable HTTP, and not for the older SSE transport"
	}
	return e
}

func keepsMethod(status int) bool {
	return status == http.StatusTemporaryRedirect || status == http.StatusPermanentRedirect
}
