package httpcall

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/effectd/effectd/dispatcher/prooftest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A fakeService is a raw TCP server that counts connections, requests and bytes.
type fakeService struct {
	t        *testing.T
	listener net.Listener
	requests atomic.Int64 // incremented by readRequest
	bytes    atomic.Int64 // incremented by the `drain` method
	done     chan struct{}

	mu    sync.Mutex
	peers []string      // remote addresses, in the order of arrival
	seen  chan struct{} // closed and replaced whenever a connection is accepted
	open  sync.WaitGroup
}

// serve starts a TCP server that calls handle for each connection. The server is stopped when the
// test ends.
func serve(t *testing.T, handle func(s *fakeService, c *net.TCPConn)) *fakeService {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &fakeService{t: t, listener: listener, done: make(chan struct{}), seen: make(chan struct{})}
	s.open.Add(1)
	go func() {
		defer s.open.Done()
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			s.recordConnection(c.RemoteAddr().String())
			s.open.Add(1)
			go func() {
				defer s.open.Done()
				defer c.Close()
				handle(s, c.(*net.TCPConn))
			}()
		}
	}()
	t.Cleanup(func() { close(s.done); listener.Close(); s.open.Wait() })
	return s
}

func (s *fakeService) recordConnection(peer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peers = append(s.peers, peer)
	close(s.seen)
	s.seen = make(chan struct{})
}

// connectionCount returns the number of connections that have been made to the service. To avoid
// missing any that are still queued, it dials one more connection and waits for the service to
// accept it. This works because connections are accepted in order.
func (s *fakeService) connectionCount() int {
	s.t.Helper()
	own, err := net.Dial("tcp", s.listener.Addr().String())
	if err != nil {
		s.t.Fatal(err)
	}
	defer own.Close()
	for {
		s.mu.Lock()
		i, seen := slices.Index(s.peers, own.LocalAddr().String()), s.seen
		s.mu.Unlock()
		if i >= 0 {
			return i
		}
		<-seen
	}
}

func (s *fakeService) url() string { return "http://" + s.listener.Addr().String() + "/charges" }

// readRequest reads one complete request. It returns nil if the connection closes.
func (s *fakeService) readRequest(c net.Conn) *http.Request {
	r, err := http.ReadRequest(bufio.NewReader(c))
	if err != nil {
		return nil
	}
	s.requests.Add(1)
	_, _ = io.Copy(io.Discard, r.Body)
	return r
}

// drain reads until the connection ends, counting bytes.
func (s *fakeService) drain(c net.Conn) {
	n, _ := io.Copy(io.Discard, c)
	s.bytes.Add(n)
}

// resetConn closes the connection with RST.
func resetConn(c *net.TCPConn) {
	_ = c.SetLinger(0)
	_ = c.Close()
}

// respondAndKeepOpen returns a handler that responds with text and keeps the connection open.
func respondAndKeepOpen(text string) func(*fakeService, *net.TCPConn) {
	return func(s *fakeService, c *net.TCPConn) {
		if s.readRequest(c) != nil {
			_, _ = io.WriteString(c, text)
			s.drain(c)
		}
	}
}

// respondAndClose returns a handler that responds with text and closes the connection cleanly.
func respondAndClose(text string) func(*fakeService, *net.TCPConn) {
	return func(s *fakeService, c *net.TCPConn) {
		if s.readRequest(c) != nil {
			_, _ = io.WriteString(c, text)
		}
	}
}

func optionsWithTimeout(d time.Duration) Options {
	return Options{Now: time.Now, Deadline: time.Now().Add(d)}
}

// doUntilTimeout makes a call to a service with the given handler. The call times out once the
// first byte of the request has arrived, which the handler can still read.
func doUntilTimeout(t *testing.T, body []byte, handle func(*fakeService, *net.TCPConn)) Answer {
	t.Helper()
	var arrived atomic.Bool
	s := serve(t, func(s *fakeService, c *net.TCPConn) {
		raw, _ := c.SyscallConn()
		_ = raw.Read(func(fd uintptr) bool {
			_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
			return !errors.Is(err, syscall.EAGAIN)
		})
		arrived.Store(true)
		handle(s, c)
	})
	call := newPostCall(s.url())
	call.Body = body
	return doWithContext(t, prooftest.ExpireWhen(t, arrived.Load), call, defaultOptions())
}

func defaultOptions() Options { return optionsWithTimeout(time.Minute) }

func newPostCall(url string) Call {
	return Call{Method: "POST", URL: url, Body: []byte(`{"amount":5}`),
		Header: [][2]string{{"Content-Type", "application/json"}, {"Idempotency-Key", "ek_1"}}}
}

func doCall(t *testing.T, call Call, opts Options) Answer {
	t.Helper()
	return doWithContext(t, context.Background(), call, opts)
}

// doWithContext calls [Do] and returns its result. If the deadline is more than 10 seconds away,
// the call is expected to return early, and the test fails if it blocks until the deadline.
func doWithContext(t *testing.T, ctx context.Context, call Call, opts Options) Answer {
	t.Helper()
	isDistant := time.Until(opts.Deadline) > 10*time.Second
	got := Do(ctx, call, opts)
	if isDistant && !time.Now().Before(opts.Deadline) {
		t.Fatalf("blocked until the deadline, then returned %v %q (%s)", got.Sent, got.Reason, got.Detail)
	}
	return got
}

func wantResult(t *testing.T, got Answer, sent Sent, reason string) {
	t.Helper()
	if got.Sent != sent || string(got.Reason) != reason {
		t.Fatalf("got %v %q (status %d: %s), want %v %q", got.Sent, got.Reason, got.Status, got.Detail, sent, reason)
	}
	if (sent == Answered) != (got.Detail == "") {
		t.Fatalf("%v with detail %q", sent, got.Detail)
	}
	if sent != Answered && (got.Body != nil || got.Headers != nil) {
		t.Fatalf("%v has a body or headers", sent)
	}
}

// overrideSecondClockRead returns a clock that reports the real time, except on its second call,
// when it returns the result of at(). The second call is the deadline check that [Do] makes just
// before it writes the request.
func overrideSecondClockRead(at func() time.Time) func() time.Time {
	var n atomic.Int64
	return func() time.Time {
		if n.Add(1) == 2 {
			return at()
		}
		return time.Now()
	}
}
