package remote

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/effectd/effectd/cmd/effectd/internal/guard/upstream"
)

const (
	sessionHeader = "Mcp-Session-Id"
	versionHeader = "Mcp-Protocol-Version"
)

// A session is the state that an initialize request creates. A nil session has no headers.
type session struct {
	params    jsontext.Value // of the initialize request
	headers   sync.Map
	isExpired atomic.Bool
}

func (in *session) header() http.Header {
	h := http.Header{}
	if in == nil {
		return h
	}
	for name, value := range in.headers.Range {
		if value != "" {
			h.Set(name.(string), value.(string))
		}
	}
	return h
}

func (in *session) hasID() bool { return in.header().Get(sessionHeader) != "" }

// request sends a request and waits for its response (invariant R1).
//
// It repeats only initialize, server/discover, ping and the listings, after the server has refused
// their token or session, or has redirected them with 307 or 308 within its origin.
func (s *Server) request(ctx context.Context, c *call) (*message, error) {
	const maxAttempts = 4 // the address, the token and the session may each be refused
	for attempt := 1; ; attempt++ {
		response, err := s.attempt(ctx, c)
		refusal, ok := errors.AsType[*statusError](err)
		if !ok || !refusal.isCurable || !c.isRepeatable() || attempt == maxAttempts {
			return response, err
		}
	}
}

// ask is like request for a request of this package.
func (s *Server) ask(ctx context.Context, method string, params jsontext.Value) (*message, error) {
	ctx, c := s.register(ctx, newRequest(method, params), true)
	defer s.release(c)
	return s.request(ctx, c)
}

func (s *Server) attempt(ctx context.Context, c *call) (*message, error) {
	in, err := s.prepare(ctx, c)
	if err != nil {
		return nil, notSent{err}
	}
	if c.Method == "initialize" {
		return s.initialize(ctx, c)
	}
	if c.isOwn {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, stepTimeout)
		defer cancel()
	}
	response, err := s.exchange(ctx, c, in)
	refusal, ok := errors.AsType[*statusError](err)
	if ok && in.hasID() && s.hasEnded(ctx, in, refusal.status) {
		in.isExpired.Store(true)
		refusal.isCurable, refusal.advice = true, "its session has ended, and the next call starts a new one"
	}
	return response, err
}

// hasEnded reports whether a status means that the session is gone. Many servers use 400 for that
// instead of 404, so a ping decides.
func (s *Server) hasEnded(ctx context.Context, in *session, status int) bool {
	if status != http.StatusBadRequest {
		return status == http.StatusNotFound
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	ctx, ping := s.register(ctx, newRequest("ping", jsontext.Value("{}")), true)
	defer s.release(ping)
	_, err := s.exchange(ctx, ping, in)
	refusal, ok := errors.AsType[*statusError](err)
	return ok && refusal.status == status
}

// prepare signs in and replaces an expired session, if necessary, and returns the request's session.
func (s *Server) prepare(ctx context.Context, c *call) (*session, error) {
	if !c.isRepeatable() { // a write must not be sent long after its claim
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, stepTimeout)
		defer cancel()
	}
	if _, err := s.account.token(ctx, withSignIn); err != nil || c.Method == "initialize" || c.revision() != "" {
		return nil, err
	}
	select {
	case s.renewing <- struct{}{}:
		defer func() { <-s.renewing }()
	case <-ctx.Done():
		return nil, errors.New("the server has not started a new session yet")
	}
	old := s.session.Load()
	if old == nil || !old.isExpired.Load() {
		return old, nil
	}
	if err := s.shakeHands(ctx, old.params); err != nil {
		s.session.Store(old)
		return nil, fmt.Errorf("start a new session: %w", err)
	}
	// The server may have been upgraded.
	s.emit(upstream.Message{Text: []byte(`{"jsonrpc":"2.0","method":"notifications/tools/list_changed"}`)})
	return s.session.Load(), nil
}

func (s *Server) initialize(ctx context.Context, c *call) (*message, error) {
	in := &session{params: c.Params}
	old := s.session.Swap(in)
	response, err := s.exchange(ctx, c, in)
	if err != nil || response.Result == nil {
		s.session.Store(old)
		return response, err
	}
	in.headers.Store(versionHeader, decode[string](decode[object](response.Result)["protocolVersion"]))
	s.startListening(in)
	return response, nil
}

// shakeHands starts a session without the client.
func (s *Server) shakeHands(ctx context.Context, params jsontext.Value) error {
	response, err := s.ask(ctx, "initialize", params)
	if err != nil {
		return err
	}
	if response.Result == nil {
		return errors.New("the server refused the initialize request")
	}
	return s.notify(ctx, &message{text: []byte(`{"jsonrpc":"2.0","method":"notifications/initialized"}`)}, s.session.Load())
}

// Ready implements [upstream.Server]. It sends a ping, so that a revoked token, an expired session
// or a dead connection is replaced before it can make the outcome of a write unknown.
func (s *Server) Ready(ctx context.Context) error {
	s.awaitBarrier(ctx)
	err := s.ping(ctx)
	if errors.Is(err, errLost) && ctx.Err() == nil {
		err = s.ping(ctx)
	}
	if refusal, ok := errors.AsType[*statusError](err); ok && refusal.appliesToAll() {
		return err
	}
	if isNotSent(err) {
		return err
	}
	return ctx.Err() // a server that mishandles a ping may still take calls
}

// ping abandons the open connections if it gets no response, because HTTP/2 keeps using a connection
// after a request has timed out on it. Requests that are in progress keep theirs.
func (s *Server) ping(ctx context.Context) (err error) {
	used := s.transport.Load()
	if last := s.stateless.Load(); last != nil && s.session.Load() == nil {
		_, err = s.discover(ctx, last.revision())
	} else {
		_, err = s.ask(ctx, "ping", jsontext.Value("{}"))
	}
	if errors.Is(err, errLost) && s.transport.CompareAndSwap(used, used.Clone()) {
		used.CloseIdleConnections()
	}
	return err
}

const clientInfo = `{"name":"effectd-guard","version":"1"}`

func (s *Server) discover(ctx context.Context, revision string) (*message, error) {
	params, err := json.Marshal(map[string]any{"_meta": map[string]any{metaPrefix + "protocolVersion": revision,
		metaPrefix + "clientInfo": jsontext.Value(clientInfo), metaPrefix + "clientCapabilities": object{}}})
	if err != nil {
		return nil, err
	}
	return s.ask(ctx, "server/discover", params)
}

// Check connects to a server, signs in if the server requires that, and disconnects.
func Check(ctx context.Context, o Options) error {
	s, err := New(o)
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }()
	s.transport.Load().ResponseHeaderTimeout = requestTimeout
	ctx, cancel := context.WithTimeout(ctx, signInTimeout+requestTimeout)
	defer cancel()
	go func() {
		for s.ctx.Err() == nil {
			_, _ = s.Receive()
		}
	}()
	err = s.shakeHands(ctx, jsontext.Value(`{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":`+clientInfo+`}`))
	if err == nil { // some servers ask for credentials only after the handshake
		_, err = s.ask(ctx, "tools/list", jsontext.Value("{}"))
		return err
	}
	if isNotSent(err) {
		return err
	}
	if response, _ := s.discover(ctx, "2026-07-28"); response != nil && response.Result != nil {
		return nil
	}
	return err
}
