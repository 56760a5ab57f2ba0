package httpcall

import (
	"bufio"
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/prooftest"
	"github.com/effectd/effectd/dispatcher/socket/sockettest"
)

// newLargeCall returns a call whose packets a lossy link drops.
func newLargeCall(url string) Call {
	call := newPostCall(url)
	call.Body = make([]byte, sockettest.RequestSize)
	return call
}

// startLossyService starts a service behind a link that drops large packets.
func startLossyService(t *testing.T, handle func(*fakeService, *net.TCPConn)) *sockettest.Link {
	link := sockettest.StartLink(t, serve(t, handle).listener.Addr().String())
	link.Lose()
	return link
}

// acceptTunnel grants a CONNECT request, and passes any other request to next.
func acceptTunnel(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect {
			next.ServeHTTP(w, r)
			return
		}
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
		io.Copy(io.Discard, conn)
	}
}

// The kernel does not deliver a request after its process has been killed (invariant H5).
func TestUnsentRequestDiesWithTheProcess(t *testing.T) {
	for name, c := range map[string]struct{ isTLS, isReused, isPreopened, hasProxy bool }{
		"plain": {}, "tls": {isTLS: true}, "reused": {isReused: true}, "reused tls": {isTLS: true, isReused: true},
		"preopened": {isPreopened: true}, "proxy": {hasProxy: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := httptest.NewUnstartedServer(acceptTunnel(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) })))
			s.Config.ErrorLog = discardLogger
			client, scheme := &Client{RootCAs: x509.NewCertPool()}, "http://"
			if c.isTLS {
				s.StartTLS()
				client.RootCAs.AddCert(s.Certificate())
				scheme = "https://"
			} else {
				s.Start()
			}
			t.Cleanup(s.Close)
			address := sockettest.ChildArgument()
			if address == "" {
				link := sockettest.StartLink(t, s.Listener.Addr().String())
				link.Lose()
				link.WantDiscarded(sockettest.StartChild(t, link.Address))
				return
			}
			var conn *Conn
			switch {
			case c.hasProxy:
				client.Proxy = &url.URL{Scheme: "http", Host: address}
			case c.isReused:
				client.KeepAlive = testKeepAlive
				Do(t.Context(), newPostCall(scheme+address), optionsWithClient(client))
			case c.isPreopened:
				conn, _ = Connect(t.Context(), scheme+address, optionsWithClient(client))
			}
			conn.Do(t.Context(), newLargeCall(scheme+address), optionsWithClient(client))
		})
	}
}

// The kernel gives up on a request soon after its deadline, even if the process does not act. The
// clock stands for a frozen process: the deadline is near, but its timers fire a minute later.
func TestKernelGivesUpAfterTheDeadline(t *testing.T) {
	t.Parallel()
	link := startLossyService(t, (*fakeService).drainTCP)
	opts := defaultOptions()
	opts.Now = func() time.Time { return opts.Deadline.Add(-time.Millisecond) }
	wantResult(t, doCall(t, newLargeCall("http://"+link.Address), opts), Lost, "response_lost")
}

// After an early answer, the rest of the request is either delivered or discarded when the call
// returns. A success that is cut off in this way proves nothing (invariants H4 and H5).
func TestEarlyAnswerLeavesNothingToSend(t *testing.T) {
	for _, c := range []struct {
		status    int
		keepAlive time.Duration
		sent      Sent
		reason    string
	}{{503, 0, Answered, ""}, {503, testKeepAlive, Answered, ""}, {202, 0, Lost, "timeout"}} {
		t.Run(fmt.Sprint(c.status, "/", c.keepAlive), func(t *testing.T) {
			t.Parallel()
			isStuck := make(chan struct{})
			link := startLossyService(t, func(s *fakeService, conn *net.TCPConn) {
				<-isStuck
				fmt.Fprintf(conn, "HTTP/1.1 %d Early\r\nContent-Length: 0\r\n\r\n", c.status)
				s.drain(conn)
			})
			var hasAnswer atomic.Bool
			client := newKeepAliveClient(t)
			client.KeepAlive = c.keepAlive
			opts := optionsWithClient(client)
			opts.OnHeaders = func(int, map[string]string) {
				time.AfterFunc(100*time.Millisecond, func() { hasAnswer.Store(true) })
			}
			ctx, result := prooftest.ExpireWhen(t, hasAnswer.Load), make(chan Answer)
			go func() { result <- Do(ctx, newLargeCall("http://"+link.Address), opts) }()
			link.WantDiscarded(func() {
				close(isStuck)
				wantResult(t, <-result, c.sent, c.reason)
				for _, state := range client.origins {
					if len(state.idle) > 0 {
						t.Fatal("a connection with unsent bytes is kept for reuse")
					}
				}
			})
		})
	}
}

// A service that answers first and reads later gets the whole request, and then a normal close.
func TestEarlyAnswerDoesNotCutTheRequest(t *testing.T) {
	// The sockets' buffers hold the smaller bodies, but not the largest.
	for _, c := range []struct{ status, size int }{{202, 100}, {202, 512 << 10}, {503, 256 << 10}, {202, 16 << 20}} {
		t.Run(fmt.Sprint(c.status, "/", c.size), func(t *testing.T) {
			t.Parallel()
			read := make(chan string, 1)
			s := serve(t, func(_ *fakeService, conn *net.TCPConn) {
				in := bufio.NewReader(conn)
				http.ReadRequest(in)
				time.Sleep(100 * time.Millisecond)
				fmt.Fprintf(conn, "HTTP/1.1 %d Early\r\nContent-Length: 0\r\n\r\n", c.status)
				time.Sleep(100 * time.Millisecond)
				read <- fmt.Sprint(io.Copy(io.Discard, in))
			})
			call := newPostCall(s.url())
			call.Body = make([]byte, c.size)
			wantResult(t, doCall(t, call, defaultOptions()), Answered, "")
			if got, want := <-read, fmt.Sprint(c.size, nil); got != want {
				t.Errorf("the service read %s, want %s", got, want)
			}
		})
	}
}

// The call does not wait for its deadline if the service refuses the rest of the request.
func TestEarlyAnswerStandsIfTheServiceDisconnects(t *testing.T) {
	t.Parallel()
	hasAnswer := make(chan struct{})
	s := serve(t, func(_ *fakeService, conn *net.TCPConn) {
		conn.Read(make([]byte, 1))
		io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		<-hasAnswer
		time.Sleep(50 * time.Millisecond)
	})
	call, opts := newPostCall(s.url()), defaultOptions()
	call.Body, opts.OnHeaders = make([]byte, 512<<10), func(int, map[string]string) { close(hasAnswer) }
	wantResult(t, doCall(t, call, opts), Answered, "")
}

// An idle connection has nothing to discard, so it closes normally when its process ends.
func TestIdleConnectionIsNotReset(t *testing.T) {
	t.Parallel()
	if url := sockettest.ChildArgument(); url != "" {
		opts := optionsWithClient(&Client{KeepAlive: testKeepAlive})
		Do(context.Background(), newPostCall(url), opts)
		Connect(context.Background(), strings.Replace(url, "127.0.0.1", "localhost", 1), opts)
		time.Sleep(time.Minute)
	}
	var connections atomic.Int32
	isIdle, closed := make(chan struct{}), make(chan error, 2)
	s := serve(t, func(s *fakeService, conn *net.TCPConn) {
		if connections.Add(1) == 1 {
			s.readRequest(conn)
			io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		} else {
			close(isIdle)
		}
		_, err := io.Copy(io.Discard, conn)
		closed <- err
	})
	kill := sockettest.StartChild(t, s.url())
	<-isIdle
	kill()
	for range 2 {
		if err := <-closed; err != nil {
			t.Errorf("the service read %v, want the end of the connection", err)
		}
	}
}
