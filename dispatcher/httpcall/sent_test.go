package httpcall

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/porttest"
)

// The server receives exactly the expected bytes and nothing else (invariants H1 and H6).
func TestRequestHasExpectedBytes(t *testing.T) {
	const body = `{"amount":5}`
	got := make(chan string, 1)
	s := serve(t, func(_ *fakeService, c *net.TCPConn) {
		var text strings.Builder
		for b := make([]byte, 1); !strings.HasSuffix(text.String(), body); text.Write(b) {
			if _, err := c.Read(b); err != nil {
				return
			}
		}
		got <- text.String()
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
	})
	call := newPostCall(s.url() + "?a=b%20c")
	call.Header = append(call.Header, [2]string{"x-trace", "1"}, [2]string{"X-Trace", "2"})
	wantResult(t, doCall(t, call, defaultOptions()), Answered, "")
	expected := strings.Join([]string{
		"POST /charges?a=b%20c HTTP/1.1", "Host: " + s.listener.Addr().String(), "User-Agent: effectd",
		"Connection: close", "Content-Length: 12", "Accept-Encoding: identity", "Content-Type: application/json",
		"Idempotency-Key: ek_1", "X-Trace: 1", "X-Trace: 2", "", body}, "\r\n")
	if text := <-got; text != expected {
		t.Fatalf("got\n%s\nwant\n%s", text, expected)
	}
}

// A request is not resent when the server closes the connection without responding (invariant H1).
// net/http would resend it, because it considers any request with an idempotency key safe to retry.
func TestCloseWithoutResponseIsNotRetried(t *testing.T) {
	s := serve(t, func(s *fakeService, c *net.TCPConn) { s.readRequest(c) })
	for range 3 { // with connection pooling, the later calls would reuse a connection
		wantResult(t, doCall(t, newPostCall(s.url()), defaultOptions()), Lost, "response_lost")
	}
	if r, c := s.requests.Load(), s.connectionCount(); r != 3 || c != 3 {
		t.Fatalf("3 calls made %d requests on %d connections", r, c)
	}
}

// By default, connections are not reused even if the service keeps them open (invariant H1).
func TestKeepAliveIsNotUsed(t *testing.T) {
	s := serve(t, func(s *fakeService, c *net.TCPConn) {
		for s.readRequest(c) != nil {
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: 2\r\n\r\nok")
		}
	})
	for range 3 {
		wantResult(t, doCall(t, newPostCall(s.url()), defaultOptions()), Answered, "")
	}
	if r, c := s.requests.Load(), s.connectionCount(); r != 3 || c != 3 {
		t.Fatalf("3 calls made %d requests on %d connections", r, c)
	}
}

// A redirect is returned to the caller instead of being followed (invariant H6).
func TestRedirectIsNotFollowed(t *testing.T) {
	other := serve(t, respondAndClose("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"))
	s := serve(t, respondAndClose("HTTP/1.1 307 Temporary Redirect\r\nLocation: "+other.url()+"\r\nContent-Length: 0\r\n\r\n"))
	got := doCall(t, newPostCall(s.url()), defaultOptions())
	wantResult(t, got, Answered, "")
	if got.Status != 307 || got.Headers["location"] != other.url() || other.connectionCount() != 0 || s.requests.Load() != 1 {
		t.Fatalf("status %d, %d requests", got.Status, s.requests.Load())
	}
}

// Proxy environment variables are ignored (invariant H6). The test connects to its local service
// through 0.0.0.0, because net/http never uses a proxy for 127.0.0.1.
func TestProxyEnvironmentIsIgnored(t *testing.T) {
	proxy := serve(t, respondAndClose("HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n"))
	for _, name := range []string{"HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "ALL_PROXY"} {
		t.Setenv(name, "http://"+proxy.listener.Addr().String())
	}
	s := serve(t, respondAndClose("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"))
	got := doCall(t, newPostCall(strings.Replace(s.url(), "127.0.0.1", "0.0.0.0", 1)), defaultOptions())
	wantResult(t, got, Answered, "")
	if got.Status != 200 || proxy.connectionCount() != 0 {
		t.Fatalf("status %d; the request went through the proxy", got.Status)
	}
}

// If the connection is refused, the result is [NotSent] (invariant H3).
func TestRefusedConnectionIsNotSent(t *testing.T) {
	got := doCall(t, newPostCall(fmt.Sprint("http://127.0.0.1:", porttest.Free(t))), defaultOptions())
	wantResult(t, got, NotSent, "not_sent")
	if !strings.Contains(got.Detail, "refused") {
		t.Fatal(got.Detail)
	}
}

func startTLSService(t *testing.T) (*httptest.Server, *atomic.Int64) {
	var requests atomic.Int64
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, r.Proto)
	}))
	s.EnableHTTP2 = true
	s.Config.ErrorLog = discardLogger
	s.StartTLS()
	t.Cleanup(s.Close)
	return s, &requests
}

// If the server's certificate cannot be verified, the call fails before the request is sent
// (invariant H3).
func TestInvalidServerCertificateIsNotSent(t *testing.T) {
	s, requests := startTLSService(t)
	trusting := defaultOptions()
	trusting.RootCAs = s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	wantResult(t, doCall(t, newPostCall(s.URL), defaultOptions()), NotSent, "not_sent")
	wantResult(t, doCall(t, newPostCall(strings.Replace(s.URL, "127.0.0.1", "localhost", 1)), trusting), NotSent, "not_sent")
	if n := requests.Load(); n != 0 {
		t.Fatalf("%d requests despite the invalid certificate", n)
	}
	got := doCall(t, newPostCall(s.URL), trusting)
	wantResult(t, got, Answered, "")
	if string(got.Body) != "HTTP/1.1" || requests.Load() != 1 {
		t.Fatalf("%s, %d requests", got.Body, requests.Load())
	}
	if plain := doCall(t, newPostCall(strings.Replace(s.URL, "https", "http", 1)), defaultOptions()); plain.Sent == NotSent {
		t.Fatal("plain text that was written to a TLS port is reported as NotSent")
	}
}

// If the deadline passes right after the TLS handshake, the result is [NotSent], because the
// handshake is not part of the request (invariants H2 and H3).
func TestDeadlineAfterTheHandshake(t *testing.T) {
	s, requests := startTLSService(t)
	opts := defaultOptions()
	opts.RootCAs = s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	opts.Now = overrideSecondClockRead(func() time.Time { return opts.Deadline })
	wantResult(t, doCall(t, newPostCall(s.URL), opts), NotSent, "not_sent")
	if n := requests.Load(); n != 0 {
		t.Fatalf("%d requests after the deadline", n)
	}
}

// If the TLS handshake times out, the result is [NotSent] (invariant H3).
func TestHandshakeTimeoutIsNotSent(t *testing.T) {
	s := serve(t, (*fakeService).drainTCP)
	wantResult(t, doCall(t, newPostCall(strings.Replace(s.url(), "http", "https", 1)), optionsWithTimeout(50*time.Millisecond)), NotSent, "not_sent")
}

// If a call cannot be encoded, the result is [NotSent] (invariant H3), and the error message does
// not include any values from the call.
func TestInvalidCallsAreNotSent(t *testing.T) {
	header := func(name, value string) Call {
		return Call{Method: "POST", URL: "http://127.0.0.1:1/", Header: [][2]string{{name, value}}}
	}
	for name, call := range map[string]Call{
		"method":            {Method: "PO ST", URL: "http://127.0.0.1:1/"},
		"connect":           {Method: "CONNECT", URL: "http://127.0.0.1:1/"},
		"no method":         {URL: "http://127.0.0.1:1/"},
		"scheme":            {Method: "GET", URL: "ftp://127.0.0.1/hush"},
		"relative":          {Method: "GET", URL: "/hush"},
		"user":              {Method: "GET", URL: "http://hush:hush@127.0.0.1:1/"},
		"parse":             {Method: "GET", URL: "http://127.0.0.1:1/%zzhush"},
		"split":             {Method: "GET", URL: "http://127.0.0.1:1/?a=hush HTTP/1.1"},
		"line end":          {Method: "GET", URL: "http://127.0.0.1:1/?a=hush\r\nX: y"},
		"header name":       header("hush hush", "x"),
		"header value":      header("X-A", "hush\r\nX-B: y"),
		"framing":           header("content-length", "hush"),
		"chunked":           header("Transfer-Encoding", "hush"),
		"expect":            header("Expect", "100-continue"),
		"host":              header("Host", "hush"),
		"unicode host":      {Method: "GET", URL: "http://hush\u00e9.test/"},
		"empty":             {},
		"empty header name": {Method: "GET", URL: "http://127.0.0.1:1/", Header: [][2]string{{"", "hush"}}},
	} {
		t.Run(name, func(t *testing.T) {
			got := doCall(t, call, defaultOptions())
			wantResult(t, got, NotSent, "not_sent")
			if strings.Contains(got.Detail, "hush") || strings.Contains(got.Detail, "refused") || call.Validate() == nil {
				t.Fatal(got.Detail)
			}
		})
	}
	if err := newPostCall("https://service.test/charges").Validate(); err != nil {
		t.Fatal(err)
	}
}

func TestAllInvalidOptionsAreReported(t *testing.T) {
	got := doCall(t, newPostCall("http://127.0.0.1:1/"), Options{Deadline: time.Now().Add(time.Hour), MaxBody: -1})
	wantResult(t, got, NotSent, "not_sent")
	if !strings.Contains(got.Detail, "now:") || !strings.Contains(got.Detail, "max_body:") {
		t.Fatalf("not every invalid option is reported: %s", got.Detail)
	}
}
