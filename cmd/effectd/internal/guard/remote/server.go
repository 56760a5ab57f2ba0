// Package remote connects a guard to an MCP server over streamable HTTP.
//
// The package maintains the following invariants:
//
//	R1  A message is posted once. Only a handshake, a ping or a listing is repeated, after the server
//	    has refused its token, session or address.
//	R2  A request gets a response or a failure, unless it is canceled. The failure is NotSent only if
//	    the request never had a connection, or got 403 with the challenge insufficient_scope. An HTTP
//	    status alone proves nothing.
//	R3  No error contains a token, a header's value, or the path or query of the server's URL.
//	R4  Tokens are renewed under a file lock, and stored before they are used.
//	R5  The kernel does not go on sending a call after it has failed, or the guard has died.
package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/effectd/effectd/cmd/effectd/internal/guard/upstream"
)

const (
	// stepTimeout bounds a ping, a notification, and a tool call's wait for a token and a session.
	stepTimeout  = 10 * time.Second
	closeTimeout = time.Second
)

// Options describe a remote server.
type Options struct {
	Name   string // servers of different names do not share a sign-in
	URL    string
	Header http.Header // an Authorization header turns OAuth off
	Data   string      // the data directory, which need not exist
	Client Client
	// ShowSignIn shows a person the link at which to sign in. It must not block.
	ShowSignIn func(link string)
}

// A Server implements [upstream.Server].
type Server struct {
	header   http.Header
	account  *account // nil without OAuth
	ctx      context.Context
	stop     context.CancelFunc
	incoming chan upstream.Message
	renewing chan struct{} // a lock for replacing an expired session

	sockets   busySockets
	transport atomic.Pointer[http.Transport]
	url       atomic.Pointer[url.URL]
	session   atomic.Pointer[session] // nil before initialize
	stateless atomic.Pointer[message] // the latest request that stated its own revision
	schemas   sync.Map                // a tool's name to its input schema
	pending   sync.Map                // a request's key to its *call
	asked     sync.Map                // the key of a request from the server to its *session

	mu sync.Mutex
	// barrier is closed when the server has taken every initialize request and notification so far.
	barrier chan struct{}
}

// A call is a request that awaits its response.
type call struct {
	*message
	cancel   context.CancelFunc
	isOwn    bool          // the response is not for the client
	response chan *message // has room for the response
}

// New checks the options. It does not contact the server.
func New(o Options) (*Server, error) {
	u, err := url.Parse(o.URL)
	if err != nil || !isWeb(u) {
		return nil, errors.New("the server's URL must be a valid URL that begins with https:// or http://")
	}
	if u.User != nil {
		return nil, errors.New("the server's URL contains a user name; pass the credentials in an Authorization header")
	}
	for name, values := range o.Header {
		if !httpguts.ValidHeaderFieldName(name) {
			return nil, errors.New("a header's name is empty, or contains a space or another invalid character")
		}
		if !httpguts.ValidHeaderFieldValue(fmt.Sprint(values)) {
			return nil, fmt.Errorf("the header %s contains a line break or another control character", name)
		}
	}
	s := &Server{header: o.Header, incoming: make(chan upstream.Message, 16), renewing: make(chan struct{}, 1), barrier: make(chan struct{})}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.transport.Store(http.DefaultTransport.(*http.Transport).Clone())
	s.sockets.calls = map[net.Conn]int{}
	s.url.Store(u)
	close(s.barrier)
	if o.Header["Authorization"] == nil {
		s.account = newAccount(s.ctx, o, u)
	}
	return s, nil
}

// Origin returns the scheme and host of the server's URL.
func (s *Server) Origin() string { return s.url.Load().Scheme + "://" + s.url.Load().Host }

func isWeb(u *url.URL) bool {
	hasScheme := u.Scheme == "https" || u.Scheme == "http"
	return hasScheme && u.Host != ""
}

// Send implements [upstream.Server]. It sends the members of a batch separately.
func (s *Server) Send(text []byte) error {
	if s.ctx.Err() != nil {
		return io.ErrClosedPipe
	}
	for _, m := range parseMessages(text) {
		s.start(m)
	}
	return nil
}

func (s *Server) start(m *message) {
	if m.Method == "" { // the server may need this response to finish initialize
		if in, ok := s.asked.LoadAndDelete(keyOf(m.ID)); ok {
			go func() { _ = s.notify(s.ctx, m, in.(*session)) }()
		}
		return
	}
	if m.Method == methodCancel {
		c, ok := s.pending.LoadAndDelete(keyOf(m.param("requestId")))
		if !ok {
			return
		}
		c.(*call).cancel()
		if c.(*call).revision() != "" { // closing the stream is the cancellation
			return
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	turn, done := s.barrier, make(chan struct{})
	if m.ID == nil || m.Method == "initialize" {
		s.barrier = done
	}
	if m.ID == nil {
		go func() {
			defer close(done)
			<-turn
			_ = s.notify(s.ctx, m, s.session.Load()) // JSON-RPC cannot report a lost notification
		}()
		return
	}
	if m.revision() != "" {
		s.stateless.Store(m)
	}
	ctx, c := s.register(s.ctx, m, false)
	go func() {
		defer close(done)
		<-turn
		_, err := s.request(ctx, c)
		if s.release(c) {
			s.emit(upstream.Message{Failure: &upstream.Failure{ID: m.ID, NotSent: isNotPerformed(err), Cause: err}})
		}
	}()
}

func (s *Server) register(ctx context.Context, m *message, isOwn bool) (context.Context, *call) {
	c := &call{message: m, isOwn: isOwn, response: make(chan *message, 1)}
	ctx, c.cancel = context.WithCancel(ctx)
	s.pending.Store(keyOf(m.ID), c)
	return ctx, c
}

// release ends a call, and reports whether it was neither answered nor canceled.
func (s *Server) release(c *call) bool {
	c.cancel()
	return s.pending.CompareAndDelete(keyOf(c.ID), c)
}

// deliver passes on the messages in a body or an event. It drops a response that nobody awaits.
func (s *Server) deliver(text []byte, in *session) {
	for _, m := range parseMessages(text) {
		if m.Method != "" {
			s.deliverRequest(m, in)
			continue
		}
		found, ok := s.pending.LoadAndDelete(keyOf(m.ID))
		if !ok {
			continue
		}
		c := found.(*call)
		if c.Method == "tools/list" {
			s.keepSchemas(m)
		}
		c.response <- m
		if !c.isOwn {
			s.emit(upstream.Message{Text: m.text})
		}
	}
}

// deliverRequest passes on a request or notification. Each session restarts the request IDs, so it
// refuses a request that could get the client's response to an earlier session.
func (s *Server) deliverRequest(m *message, in *session) {
	if m.Method == methodCancel {
		s.asked.CompareAndDelete(keyOf(m.param("requestId")), in)
	}
	if m.ID != nil {
		if earlier, _ := s.asked.LoadOrStore(keyOf(m.ID), in); earlier != in {
			const refusal = `{"jsonrpc":"2.0","id":%s,"error":{"code":-32600,"message":"a request of an earlier session still has this ID"}}`
			_ = s.notify(s.ctx, &message{text: fmt.Appendf(nil, refusal, m.ID)}, in)
			return
		}
	}
	s.emit(upstream.Message{Text: m.text})
}

func (s *Server) emit(m upstream.Message) {
	select {
	case s.incoming <- m:
	case <-s.ctx.Done():
	}
}

// Receive implements [upstream.Server].
func (s *Server) Receive() (upstream.Message, error) {
	select {
	case m := <-s.incoming:
		return m, nil
	case <-s.ctx.Done():
		return upstream.Message{}, io.EOF
	}
}

// awaitBarrier waits until the server has taken the handshake and the notifications so far.
func (s *Server) awaitBarrier(ctx context.Context) {
	s.mu.Lock()
	turn := s.barrier
	s.mu.Unlock()
	select {
	case <-turn:
	case <-ctx.Done():
	}
}

// Close implements [upstream.Server]. A session that cannot be deleted is left to expire.
func (s *Server) Close() error {
	ctx, cancel := context.WithTimeout(s.ctx, closeTimeout)
	defer cancel()
	s.awaitBarrier(ctx)
	if in := s.session.Load(); in.hasID() {
		if resp, err := s.do(ctx, http.MethodDelete, in.header(), nil); err == nil {
			_ = resp.Body.Close()
		}
	}
	s.stop()
	s.account.close()
	s.transport.Load().CloseIdleConnections()
	return nil
}
