package httpcall

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

func optionsWithClient(c *Client) Options {
	opts := defaultOptions()
	opts.Client = c
	return opts
}

const testKeepAlive = maxConnectionAge - time.Second

// newKeepAliveClient returns a client that reuses connections, and closes them when the test ends.
func newKeepAliveClient(t *testing.T) *Client {
	c := &Client{KeepAlive: testKeepAlive}
	t.Cleanup(func() {
		for _, state := range c.origins {
			for _, conn := range slices.Clone(state.idle) {
				state.evict(conn)
			}
		}
	})
	return c
}

// newTLSStateServer starts a service that responds with the state of its TLS connection. It also
// returns a client that trusts the service.
func newTLSStateServer(t *testing.T, config *tls.Config) (*httptest.Server, *Client) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		state := map[bool]string{false: "full", true: "resumed"}[r.TLS.DidResume]
		if len(r.TLS.PeerCertificates) > 0 {
			state += " with certificate"
		}
		_, _ = io.WriteString(w, state+r.Header.Get("Proxy-Authorization"))
	}))
	s.TLS, s.Config.ErrorLog = config, discardLogger
	s.StartTLS()
	t.Cleanup(s.Close)
	return s, &Client{RootCAs: s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
}

func assertResponseBody(t *testing.T, got Answer, body string) {
	t.Helper()
	wantResult(t, got, Answered, "")
	if string(got.Body) != body {
		t.Fatalf("got %q, want %q", got.Body, body)
	}
}

// A TLS session is resumed only by the client that established it (invariant H10).
func TestTLSSessionsAreNotSharedBetweenClients(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		s, client := newTLSStateServer(t, &tls.Config{ClientAuth: tls.RequestClientCert, MaxVersion: version})
		client.Certificate = &s.TLS.Certificates[0]
		assertResponseBody(t, doCall(t, newPostCall(s.URL), optionsWithClient(client)), "full with certificate")
		assertResponseBody(t, doCall(t, newPostCall(s.URL), optionsWithClient(client)), "resumed with certificate")
		assertResponseBody(t, doCall(t, newPostCall(s.URL), optionsWithClient(&Client{RootCAs: client.RootCAs})), "full")
		wantResult(t, doCall(t, newPostCall(s.URL), optionsWithClient(&Client{RootCAs: x509.NewCertPool()})), NotSent, "not_sent")
	}
}

func TestRejectedCertificate(t *testing.T) {
	s, client := newTLSStateServer(t, &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()})
	client.Certificate = &s.TLS.Certificates[0]
	got := doCall(t, newPostCall(s.URL), optionsWithClient(client))
	if wantResult(t, got, NotSent, "not_sent"); !strings.Contains(got.Detail, "rejected the client certificate") {
		t.Error(got.Detail)
	}
	opts := optionsWithClient(client).withDefaults()
	_, to, _ := parseTarget(s.URL)
	conn, err := dial(t.Context(), to, opts)
	if err != nil {
		t.Fatal(err)
	}
	if err := conn.awaitCertificateAlert(t.Context(), time.Minute, opts); err == nil || err.Error() != got.Detail {
		t.Errorf("ahead of the call: %v", err)
	}
}

// A connection that was opened in advance is used for the request, even if the server has sent TLS
// session tickets that have not been read yet.
func TestPreopenedConnectionIsUsed(t *testing.T) {
	s, client := newTLSStateServer(t, &tls.Config{ClientAuth: tls.RequireAnyClientCert})
	client.Certificate = &s.TLS.Certificates[0]
	conn, err := Connect(t.Context(), s.URL, optionsWithClient(client))
	if err != nil {
		t.Fatal(err)
	}
	s.Listener.Close()
	assertResponseBody(t, conn.Do(t.Context(), newPostCall(s.URL), defaultOptions()), "full with certificate")
}

// awaitReadable waits until the connection has data or EOF ready to read.
func awaitReadable(t *testing.T, c *connection) {
	t.Helper()
	raw, err := c.tcp.Conn.(*net.TCPConn).SyscallConn()
	if err == nil {
		err = c.tcp.SetDeadline(time.Now().Add(time.Minute))
	}
	if err == nil {
		err = raw.Read(isReadable)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestClosedPreopenedConnectionIsReplaced(t *testing.T) {
	var accepted atomic.Int64
	s := serve(t, func(s *fakeService, c *net.TCPConn) {
		if accepted.Add(1) > 1 {
			respondAndClose(okResponse)(s, c)
		}
	})
	conn, err := Connect(t.Context(), s.url(), defaultOptions())
	if err != nil {
		t.Fatal(err)
	}
	awaitReadable(t, conn.conn)
	wantResult(t, conn.Do(t.Context(), newPostCall(s.url()), defaultOptions()), Answered, "")
	if n := s.requests.Load(); n != 1 {
		t.Errorf("%d requests", n)
	}
}

// A connection is reused for a second request only if it meets the conditions in the package
// documentation (invariant H9).
func TestConnectionIsReusedOnlyWhenSafe(t *testing.T) {
	for name, tc := range map[string]struct {
		response    string
		idle        time.Duration
		whileIdle   func(*net.TCPConn)
		connections int
	}{
		"clean exchange":    {response: okResponse, idle: testKeepAlive - 1, connections: 1},
		"idle too long":     {response: okResponse, idle: testKeepAlive, connections: 2},
		"Connection: close": {response: "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n", connections: 2},
		"HTTP/1.0":          {response: "HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n", connections: 2},
		"trailing bytes":    {response: okResponse + "x", connections: 2},
		"closed while idle": {response: okResponse, whileIdle: func(c *net.TCPConn) { _ = c.CloseWrite() }, connections: 2},
		"pending response":  {response: okResponse, whileIdle: func(c *net.TCPConn) { _, _ = io.WriteString(c, okResponse) }, connections: 2},
	} {
		t.Run(name, func(t *testing.T) {
			accepted := make(chan *net.TCPConn, 3)
			s := serve(t, func(s *fakeService, c *net.TCPConn) {
				accepted <- c
				for s.readRequest(c) != nil {
					_, _ = io.WriteString(c, tc.response)
				}
			})
			client, now := newKeepAliveClient(t), time.Now()
			opts := Options{Client: client, Now: func() time.Time { return now }, Deadline: now.Add(2 * time.Hour)}
			first := doCall(t, newPostCall(s.url()), opts)
			if tc.whileIdle != nil {
				tc.whileIdle(<-accepted)
				_, to, _ := parseTarget(s.url())
				awaitReadable(t, client.getOriginState(to).idle[0])
			}
			now = now.Add(tc.idle)
			wantResult(t, doCall(t, newPostCall(s.url()), opts), first.Sent, string(first.Reason))
			if connections, requests := s.connectionCount(), s.requests.Load(); connections != tc.connections || requests != 2 {
				t.Errorf("%d requests on %d connections", requests, connections)
			}
		})
	}
}

// A busy connection is replaced after a minute, but its last exchange may take longer (invariant H9).
func TestConnectionIsRetiredAfterAMinute(t *testing.T) {
	began := time.Now()
	var elapsed, duringExchange atomic.Int64
	s := serve(t, func(s *fakeService, c *net.TCPConn) {
		for s.readRequest(c) != nil {
			elapsed.Add(duringExchange.Load())
			_, _ = io.WriteString(c, okResponse)
		}
	})
	opts := Options{Client: newKeepAliveClient(t), Now: func() time.Time { return began.Add(time.Duration(elapsed.Load())) }, Deadline: began.Add(time.Hour)}
	for probes, step := range []struct {
		at, takes   time.Duration
		connections int
	}{
		{0, 0, 1}, {30 * time.Second, 0, 1}, {50 * time.Second, 0, 1}, {time.Minute, 0, 2}, {90 * time.Second, time.Minute, 2}, {150 * time.Second, 0, 3},
	} {
		elapsed.Store(int64(step.at))
		duringExchange.Store(int64(step.takes))
		wantResult(t, doCall(t, newPostCall(s.url()), opts), Answered, "")
		if got := s.connectionCount() - probes; got != step.connections {
			t.Fatalf("connections after %v = %d, want %d", step.at, got, step.connections)
		}
	}
}

// The server does not check the certificate again on a connection that it has accepted (invariant H11).
func simulateCertificateExpiryOnOpenConnection(t *testing.T) string {
	s, trusting := newTLSStateServer(t, &tls.Config{ClientAuth: tls.RequireAnyClientCert})
	client, now, cert := newKeepAliveClient(t), time.Now(), s.TLS.Certificates[0]
	cert.Leaf = &x509.Certificate{NotAfter: now.Add(time.Second), PublicKey: s.Certificate().PublicKey}
	client.RootCAs, client.Certificate = trusting.RootCAs, &cert
	opts := Options{Client: client, Now: func() time.Time { return now }, Deadline: now.Add(time.Hour)}
	assertResponseBody(t, doCall(t, newPostCall(s.URL), opts), "full with certificate")
	now = now.Add(time.Second)
	got := doCall(t, newPostCall(s.URL), opts)
	if want := "the client certificate in tls.cert expired at"; !strings.Contains(got.Detail, want) {
		t.Errorf("detail = %q, want %q", got.Detail, want)
	}
	return documentedOutcome(got)
}

// simulateCloseOnReusedConnection sends a request on a reused connection, which the service then
// closes without responding. An [http.Transport] would resend the request in this situation, but
// this package must not (invariant H1).
func simulateCloseOnReusedConnection(t *testing.T) string {
	s := serve(t, func(s *fakeService, c *net.TCPConn) {
		if s.readRequest(c) != nil {
			_, _ = io.WriteString(c, okResponse)
			s.readRequest(c)
		}
	})
	opts := optionsWithClient(newKeepAliveClient(t))
	wantResult(t, doCall(t, newPostCall(s.url()), opts), Answered, "")
	got := doCall(t, newPostCall(s.url()), opts)
	if connections, requests := s.connectionCount(), s.requests.Load(); connections != 1 || requests != 2 {
		t.Errorf("%d requests on %d connections", requests, connections)
	}
	return documentedOutcome(got)
}

// newProxy starts a CONNECT proxy that requires the username "me" and the password "open".
func newProxy(t *testing.T) (*fakeService, *url.URL) {
	s := serve(t, func(s *fakeService, c *net.TCPConn) {
		r, err := http.ReadRequest(bufio.NewReader(c))
		if err != nil {
			return
		}
		s.requests.Add(1)
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != "Basic bWU6b3Blbg==" {
			_, _ = io.WriteString(c, "HTTP/1.1 407 Who\r\nContent-Length: 0\r\n\r\n")
			return
		}
		upstream, err := net.Dial("tcp", r.Host)
		if err != nil {
			return
		}
		defer upstream.Close()
		_, _ = io.WriteString(c, "HTTP/1.0 200 Connection established\r\n\r\n")
		s.open.Go(func() { _, _ = io.Copy(upstream, c); upstream.Close() })
		_, _ = io.Copy(c, upstream)
	})
	return s, &url.URL{Scheme: "http", Host: s.listener.Addr().String()}
}

func TestRequestsAreTunneledThroughProxy(t *testing.T) {
	p, address := newProxy(t)
	secure, client := newTLSStateServer(t, nil)
	client.Proxy, client.ProxyAuth = address, "me:open"
	assertResponseBody(t, doCall(t, newPostCall(secure.URL), optionsWithClient(client)), "full")
	wantResult(t, doCall(t, newPostCall(serve(t, respondAndClose(okResponse)).url()), optionsWithClient(client)), Answered, "")
	wantResult(t, doCall(t, newPostCall(serve(t, respondAndClose("")).url()), optionsWithClient(client)), Lost, "response_lost")
	if n := p.requests.Load(); n != 3 {
		t.Errorf("%d tunnels", n)
	}
}

func simulateProxyRefusal(t *testing.T) string {
	_, address := newProxy(t)
	s := serve(t, respondAndClose(okResponse))
	got := doCall(t, newPostCall(s.url()), optionsWithClient(&Client{Proxy: address, ProxyAuth: "me:wrong"}))
	if n := s.connectionCount(); n != 0 || !strings.Contains(got.Detail, "407") {
		t.Errorf("%d connections: %s", n, got.Detail)
	}
	return documentedOutcome(got)
}

func TestPartialResponse(t *testing.T) {
	opts := defaultOptions()
	opts.MaxBody = 4
	got := doCall(t, newPostCall(serve(t, respondAndKeepOpen("HTTP/1.1 200 OK\r\nX-Id: 7\r\nContent-Length: 9\r\n\r\n123456789")).url()), opts)
	if wantResult(t, got, Lost, "adapter_error"); string(got.Partial.Body) != "12345" || got.Partial.Headers["x-id"] != "7" {
		t.Errorf("got %+v", got.Partial)
	}
}

func TestHEADResponseIgnoresBodySizeLimit(t *testing.T) {
	s := serve(t, respondAndKeepOpen("HTTP/1.1 200 OK\r\nContent-Length: 5000000000\r\n\r\n"))
	got := doCall(t, Call{Method: "HEAD", URL: s.url()}, defaultOptions())
	if assertResponseBody(t, got, ""); got.Headers["content-length"] != "5000000000" {
		t.Errorf("got %v", got.Headers)
	}
}

func isReadable(fd uintptr) bool {
	_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
	return !errors.Is(err, syscall.EAGAIN)
}
