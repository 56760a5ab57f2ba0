package httpcall

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/prooftest"
)

var discardLogger = log.New(io.Discard, "", 0)

func (s *fakeService) drainTCP(c *net.TCPConn) { s.drain(c) }

// If the deadline passes after the dial but before the first byte is written, nothing is sent
// (invariant H2).
func TestNothingIsSentIfDeadlinePassesAfterDial(t *testing.T) {
	ended := make(chan struct{})
	s := serve(t, func(s *fakeService, c *net.TCPConn) { s.drain(c); close(ended) })
	opts := defaultOptions()
	opts.Now = overrideSecondClockRead(func() time.Time { return opts.Deadline })
	wantResult(t, doCall(t, newPostCall(s.url()), opts), NotSent, "not_sent")
	<-ended
	if n := s.bytes.Load(); n != 0 {
		t.Fatalf("%d bytes were sent after the deadline", n)
	}
}

// If the deadline has already passed, no connection is opened (invariant H2).
func TestExpiredDeadlinePreventsDial(t *testing.T) {
	s := serve(t, (*fakeService).drainTCP)
	wantResult(t, doCall(t, newPostCall(s.url()), optionsWithTimeout(-time.Nanosecond)), NotSent, "not_sent")
	wantResult(t, doCall(t, newPostCall(s.url()), Options{Now: time.Now}), NotSent, "not_sent")
	if n := s.connectionCount(); n != 0 {
		t.Fatalf("%d connections after the deadline", n)
	}
}

// If the dial times out, the result is NotSent (invariant H3).
func TestDialTimeoutIsNotSent(t *testing.T) {
	address := listenWithFullAcceptQueue(t)
	wantResult(t, doCall(t, newPostCall("http://"+address+"/"), optionsWithTimeout(50*time.Millisecond)), NotSent, "not_sent")
}

// listenWithFullAcceptQueue returns the address of a listener whose accept queue is full.
func listenWithFullAcceptQueue(t *testing.T) string {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	if err := errors.Join(syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}), syscall.Listen(fd, 0)); err != nil {
		t.Fatal(err)
	}
	name, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	address := (&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: name.(*syscall.SockaddrInet4).Port}).String()
	// The first connection succeeds because the queue is still empty, so it gets a generous
	// timeout.
	for patience, n := time.Minute, 0; n < 16; patience, n = 20*time.Millisecond, n+1 {
		c, err := net.DialTimeout("tcp", address, patience)
		if err != nil {
			return address
		}
		t.Cleanup(func() { c.Close() })
	}
	t.Skip("cannot fill the accept queue on this system")
	return ""
}

// The call times out at the deadline even if the response body is still arriving (invariants H4 and
// H7).
func TestSlowBodyDoesNotExtendDeadline(t *testing.T) {
	t.Parallel()
	s := serve(t, func(s *fakeService, c *net.TCPConn) {
		s.readRequest(c)
		_, err := io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n")
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for err == nil {
			select {
			case <-tick.C:
				_, err = c.Write([]byte("x"))
			case <-s.done:
				return
			}
		}
	})
	// On a slow machine, a real deadline can pass before the request is sent.
	if got := doCall(t, newPostCall(s.url()), optionsWithTimeout(200*time.Millisecond)); got.Sent != NotSent {
		wantResult(t, got, Lost, "timeout")
	}
	var hasHeaders atomic.Bool
	opts := defaultOptions()
	opts.OnHeaders = func(int, map[string]string) { hasHeaders.Store(true) }
	got := doWithContext(t, prooftest.ExpireWhen(t, hasHeaders.Load), newPostCall(s.url()), opts)
	wantResult(t, got, Lost, "timeout")
	if got.Status != 200 {
		t.Fatalf("status is %d, want 200", got.Status)
	}
}

// If the service never responds, the call times out and the result is Lost (invariant H4).
func TestCallTimesOutIfServiceNeverResponds(t *testing.T) {
	t.Parallel()
	wantResult(t, doUntilTimeout(t, nil, (*fakeService).drainTCP), Lost, "timeout")
}

// If the service has not read the request by the deadline, the request is not delivered later,
// because resetting the connection discards the unsent bytes (invariant H5).
func TestUnreadRequestIsDiscarded(t *testing.T) {
	t.Parallel()
	const size = 16 << 20
	over := make(chan struct{})
	read := make(chan int64, 1)
	got := doUntilTimeout(t, make([]byte, size), func(_ *fakeService, c *net.TCPConn) {
		<-over
		n, err := io.Copy(io.Discard, c)
		if err == nil {
			n = size
		}
		read <- n
	})
	close(over)
	wantResult(t, got, Lost, "timeout")
	if n := <-read; n >= size {
		t.Fatalf("the connection closed cleanly after %d bytes", n)
	}
	if !strings.Contains(got.Detail, "only partly written") {
		t.Fatal(got.Detail)
	}
}

// If the call is canceled after the first byte is written, the result is Lost, and the cancellation
// cause determines which reason is reported (invariant H4).
func TestCancelAfterFirstByteIsReportedAsLost(t *testing.T) {
	stop := errors.New("stop")
	for name, c := range map[string]struct {
		cause  error
		reason string
	}{"shutdown": {stop, "shutdown"}, "other": {errors.New("other"), "adapter_error"}, "none": {nil, "adapter_error"}} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(context.Background())
			s := serve(t, func(s *fakeService, conn *net.TCPConn) {
				s.readRequest(conn)
				cancel(c.cause)
				s.drain(conn)
			})
			opts := defaultOptions()
			opts.Shutdown = stop
			wantResult(t, doWithContext(t, ctx, newPostCall(s.url()), opts), Lost, c.reason)
		})
	}
}

// If the call is canceled before the first byte is written, the result is NotSent (invariant H3).
func TestCancelBeforeFirstByteIsReportedAsNotSent(t *testing.T) {
	s := serve(t, (*fakeService).drainTCP)
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(errors.New("stop"))
	wantResult(t, doWithContext(t, ctx, newPostCall(s.url()), defaultOptions()), NotSent, "not_sent")
	ctx, late := context.WithCancel(context.Background())
	opts := defaultOptions()
	opts.Now = overrideSecondClockRead(func() time.Time { late(); return opts.Deadline })
	wantResult(t, doWithContext(t, ctx, newPostCall(s.url()), opts), NotSent, "not_sent")
}
