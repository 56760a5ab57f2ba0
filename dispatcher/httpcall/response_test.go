package httpcall

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

const okResponse = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// Every complete response is reported as [Answered], regardless of its status code or how its body
// is framed (invariant H4).
func TestCompleteResponsesAreAnswered(t *testing.T) {
	for name, c := range map[string]struct {
		text   string
		status int
		body   string
	}{
		"length":           {okResponse, 200, "ok"},
		"chunked":          {"HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\n\r\n", 201, "ok"},
		"trailer":          {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X\r\n\r\n2\r\nok\r\n0\r\nX: y\r\n\r\n", 200, "ok"},
		"no content":       {"HTTP/1.1 204 No Content\r\n\r\n", 204, ""},
		"unauthorized":     {"HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Basic\r\nContent-Length: 0\r\n\r\n", 401, ""},
		"server error":     {"HTTP/1.1 500 No\r\nContent-Length: 4\r\n\r\noops", 500, "oops"},
		"informational":    {"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" + okResponse, 200, "ok"},
		"not decompressed": {"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: 2\r\n\r\n\x1f\x8b", 200, "\x1f\x8b"},
		"old":              {"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok", 200, "ok"},
		"no reason given":  {"HTTP/1.1 200\r\nContent-Length: 2\r\n\r\nok", 200, "ok"},
	} {
		t.Run(name, func(t *testing.T) {
			s := serve(t, respondAndKeepOpen(c.text))
			got := doCall(t, newPostCall(s.url()), defaultOptions())
			wantResult(t, got, Answered, "")
			if got.Status != c.status || string(got.Body) != c.body || s.requests.Load() != 1 {
				t.Fatalf("status %d, body %q, %d requests", got.Status, got.Body, s.requests.Load())
			}
		})
	}
}

// If a response does not specify its length, the body is complete when the connection closes
// cleanly, but not when the connection is reset (invariant H4).
func TestBodyDelimitedByClose(t *testing.T) {
	const text = "HTTP/1.1 200 OK\r\nX-A: 1\r\nx-a: 2\r\n\r\nok"
	s := serve(t, respondAndClose(text))
	got := doCall(t, newPostCall(s.url()), defaultOptions())
	wantResult(t, got, Answered, "")
	if string(got.Body) != "ok" || got.Headers["x-a"] != "1, 2" {
		t.Fatalf("%+v", got)
	}
	s = serve(t, func(s *fakeService, c *net.TCPConn) {
		s.readRequest(c)
		_, _ = io.WriteString(c, text)
		resetConn(c)
	})
	wantResult(t, doCall(t, newPostCall(s.url()), defaultOptions()), Lost, "response_lost")
}

// A malformed or oversized response is reported as [Lost] (invariant H4).
func TestInvalidResponsesAreLost(t *testing.T) {
	for name, c := range map[string]struct{ text, reason string }{
		"garbage":          {"hush hush\r\n\r\n", "adapter_error"},
		"other protocol":   {"SSH-2.0-OpenSSH_9.9 hush\r\n", "adapter_error"},
		"version 2":        {"HTTP/2.0 200 OK\r\nContent-Length: 0\r\n\r\n", "adapter_error"},
		"status":           {"HTTP/1.1 2000 OK\r\n\r\n", "adapter_error"},
		"status 000":       {"HTTP/1.1 000 OK\r\n\r\n", "adapter_error"},
		"upgrade":          {"HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\n\r\n" + okResponse, "adapter_error"},
		"two lengths":      {"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nhush", "adapter_error"},
		"bad length":       {"HTTP/1.1 200 OK\r\nContent-Length: -2\r\n\r\nhush", "adapter_error"},
		"bad coding":       {"HTTP/1.1 200 OK\r\nTransfer-Encoding: hush\r\n\r\nhush", "adapter_error"},
		"bad chunk":        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nhush\r\n", "adapter_error"},
		"bad header":       {"HTTP/1.1 200 OK\r\nhush\r\n\r\n", "adapter_error"},
		"trailing garbage": {okResponse + "hush", "adapter_error"},
		"second response":  {okResponse + okResponse, "adapter_error"},
		"huge head":        {"HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", DefaultMaxHead) + "\r\n\r\n", "adapter_error"},
		"endless 1xx":      {strings.Repeat("HTTP/1.1 103 Early Hints\r\n\r\n", DefaultMaxHead/28+1), "adapter_error"},
		"huge body":        {fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", DefaultMaxBody+1, make([]byte, DefaultMaxBody+1)), "adapter_error"},
		"huge chunks":      {fmt.Sprintf("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", DefaultMaxBody+1, make([]byte, DefaultMaxBody+1)), "adapter_error"},
	} {
		t.Run(name, func(t *testing.T) {
			// The connection stays open, so the client must detect each error without waiting for
			// EOF.
			s := serve(t, respondAndKeepOpen(c.text))
			got := doCall(t, newPostCall(s.url()), defaultOptions())
			wantResult(t, got, Lost, c.reason)
			if strings.Contains(got.Detail, "hush") {
				t.Fatalf("the detail quotes the response: %s", got.Detail)
			}
			if s.requests.Load() != 1 {
				t.Fatalf("%d requests", s.requests.Load())
			}
		})
	}
}

func TestBodyAtSizeLimit(t *testing.T) {
	large := serve(t, respondAndKeepOpen(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", DefaultMaxBody, make([]byte, DefaultMaxBody))))
	if got := doCall(t, newPostCall(large.url()), defaultOptions()); len(got.Body) != DefaultMaxBody {
		t.Fatalf("%v, %d bytes: %s", got.Sent, len(got.Body), got.Detail)
	}
	s := serve(t, respondAndKeepOpen(okResponse))
	opts := defaultOptions()
	opts.MaxBody = 2
	wantResult(t, doCall(t, newPostCall(s.url()), opts), Answered, "")
	opts.MaxBody = 1
	wantResult(t, doCall(t, newPostCall(s.url()), opts), Lost, "adapter_error")
}

// A response that is cut off at any byte is never treated as complete, regardless of how the data
// is split across reads (invariant H4).
func TestResponseCutAtAnyByteIsLost(t *testing.T) {
	for _, text := range []string{
		okResponse,
		"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 402 No\r\nContent-Length: 3\r\nContent-Type: a/b\r\n\r\n{}\n",
		"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3;x=y\r\nabc\r\n2\r\nde\r\n0\r\n\r\n",
	} {
		for n := range len(text) + 1 {
			for _, in := range []io.Reader{strings.NewReader(text[:n]), iotest.OneByteReader(strings.NewReader(text[:n])), iotest.DataErrReader(strings.NewReader(text[:n]))} {
				got, _, err := receive(in, "POST", Options{}.withDefaults())
				if complete := n == len(text); (got.Sent == Answered) != complete || (err == nil) != complete {
					t.Fatalf("%d of %d bytes of %q: %v, %v", n, len(text), text, got.Sent, err)
				}
			}
		}
	}
}

// A response that is truncated on a real TCP connection is reported as [Lost] (invariant H4).
func TestTruncatedResponsesAreLost(t *testing.T) {
	for name, text := range map[string]string{
		"nothing":       "",
		"status":        "HTTP/1.1 20",
		"head":          "HTTP/1.1 200 OK\r\nContent-Le",
		"complete head": "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n",
		"body":          "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\no",
		"chunk":         "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\no",
		"last chunk":    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n",
		"only 1xx":      "HTTP/1.1 100 Continue\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			s := serve(t, respondAndClose(text))
			wantResult(t, doCall(t, newPostCall(s.url()), defaultOptions()), Lost, "response_lost")
		})
	}
}

// If the peer resets the connection before the request is written, the kernel does not accept any
// data, so the result is [NotSent] (invariant H3).
func TestResetBeforeFirstByteIsNotSent(t *testing.T) {
	gone := make(chan struct{})
	s := serve(t, func(_ *fakeService, c *net.TCPConn) { resetConn(c); close(gone) })
	opts := defaultOptions()
	opts.Now = overrideSecondClockRead(func() time.Time { <-gone; return time.Now() })
	wantResult(t, doCall(t, newPostCall(s.url()), opts), NotSent, "not_sent")
}

// In this test, the peer closes the connection cleanly before the request is written. The result is
// [NotSent] if the client notices the close first, and [Lost] if the kernel accepts the request
// (invariants H3 and H4).
func TestPeerClosesBeforeRequestIsWritten(t *testing.T) {
	gone := make(chan struct{})
	s := serve(t, func(_ *fakeService, c *net.TCPConn) { c.Close(); close(gone) })
	opts := defaultOptions()
	opts.Now = overrideSecondClockRead(func() time.Time { <-gone; return time.Now() })
	if got := doCall(t, newPostCall(s.url()), opts); got.Sent == NotSent {
		wantResult(t, got, NotSent, "not_sent")
		if got.Detail != errClosedEarly.Error() {
			t.Fatal(got.Detail)
		}
	} else {
		wantResult(t, got, Lost, "response_lost")
	}
}

// A response that the server sends without having received a request does not prove that the
// request was sent (invariant H3).
func TestUnsolicitedResponseIsIgnored(t *testing.T) {
	gone := make(chan struct{})
	s := serve(t, func(_ *fakeService, c *net.TCPConn) { _, _ = io.WriteString(c, okResponse); c.Close(); close(gone) })
	opts := defaultOptions()
	opts.Now = overrideSecondClockRead(func() time.Time { <-gone; return opts.Deadline })
	wantResult(t, doCall(t, newPostCall(s.url()), opts), NotSent, "not_sent")
}

// If the connection is reset after the request has been sent, the result is [Lost] (invariant H4).
func TestResetAfterRequestIsLost(t *testing.T) {
	s := serve(t, func(s *fakeService, c *net.TCPConn) { s.readRequest(c); resetConn(c) })
	wantResult(t, doCall(t, newPostCall(s.url()), defaultOptions()), Lost, "response_lost")
}

// If the connection is reset while the request is being written, the result is [Lost] (invariant
// H4).
func TestResetDuringRequestIsLost(t *testing.T) {
	s := serve(t, func(_ *fakeService, c *net.TCPConn) {
		_, _ = io.ReadFull(c, make([]byte, 1))
		resetConn(c)
	})
	call := newPostCall(s.url())
	call.Body = make([]byte, 16<<20)
	wantResult(t, doCall(t, call, defaultOptions()), Lost, "response_lost")
}

// A response is accepted even if it arrives before the whole request has been written (invariant
// H4).
func TestEarlyResponseIsAccepted(t *testing.T) {
	s := serve(t, func(s *fakeService, c *net.TCPConn) {
		_, _ = io.ReadFull(c, make([]byte, 1))
		_, _ = io.WriteString(c, "HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n")
		<-s.done // keep the connection open without reading the rest of the request
	})
	call := newPostCall(s.url())
	call.Body = make([]byte, 16<<20)
	got := doCall(t, call, defaultOptions())
	wantResult(t, got, Answered, "")
	if got.Status != 413 {
		t.Fatalf("status %d", got.Status)
	}
}

// FuzzReceive checks that the parser never panics and accepts only responses that are within the
// size limits (invariant H4).
func FuzzReceive(f *testing.F) {
	f.Add([]byte(okResponse))
	f.Add([]byte("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n"))
	f.Add([]byte("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 200 OK\r\n\r\nok"))
	f.Fuzz(func(t *testing.T, text []byte) {
		got, _, err := receive(bytes.NewReader(text), "POST", Options{MaxHead: 256, MaxBody: 64})
		if (got.Sent == Answered) != (err == nil) || len(got.Body) > 64 {
			t.Fatalf("%+v, %v", got, err)
		}
		if got.Sent == Answered && (got.Status < 200 || got.Status > 999) {
			t.Fatalf("status %d", got.Status)
		}
	})
}
