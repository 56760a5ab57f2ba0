package httpcall

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/prooftest"
)

// proven is what the page calls an end.
func proven(a Answer) string {
	switch a.Sent {
	case NotSent:
		return prooftest.NoEffect
	case Answered:
		return prooftest.Answer
	}
	return prooftest.Unknown(a.Reason)
}

// Every end that the page names, with a real service.
func TestProofs(t *testing.T) {
	at := func(handle func(*service, *net.TCPConn)) func(*testing.T) string {
		return func(t *testing.T) string { return proven(do(t, post(serve(t, handle).url()), ample())) }
	}
	late := func(handle func(*service, *net.TCPConn)) func(*testing.T) string {
		return func(t *testing.T) string { return proven(soon(t, post(serve(t, handle).url()))) }
	}
	prooftest.Check(t, "http", map[string]func(*testing.T) string{
		"the request cannot be built": func(t *testing.T) string {
			return proven(do(t, Call{Method: "POST", URL: "http://127.0.0.1:1/a b"}, ample()))
		},
		"the name is not resolved": func(t *testing.T) string {
			return proven(do(t, post("http://nowhere..invalid/"), ample())) // fails without a DNS query
		},
		"connection refused": func(t *testing.T) string {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			l.Close()
			return proven(do(t, post("http://"+l.Addr().String()), ample()))
		},
		"no connection by the deadline": func(t *testing.T) string {
			return proven(do(t, post("http://"+deafPort(t)+"/"), within(50*time.Millisecond)))
		},
		"TLS handshake failed": func(t *testing.T) string {
			s := serve(t, func(_ *service, c *net.TCPConn) {
				_, _ = io.ReadFull(c, make([]byte, 1))
				_, _ = io.WriteString(c, ok)
			})
			return proven(do(t, post(strings.Replace(s.url(), "http", "https", 1)), ample()))
		},
		"the certificate is not trusted, or of another name": func(t *testing.T) string {
			s, requests := tlsService(t)
			trusting := ample()
			trusting.RootCAs = s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
			other := proven(do(t, post(strings.Replace(s.URL, "127.0.0.1", "localhost", 1)), trusting))
			if untrusted := proven(do(t, post(s.URL), ample())); untrusted != other || requests.Load() != 0 {
				t.Fatalf("%s, %s, %d requests", untrusted, other, requests.Load())
			}
			return other
		},
		"the server aborts the handshake because of the client certificate": func(t *testing.T) string {
			s, trusting, _ := strict(t, tls.VersionTLS13, tls.RequireAnyClientCert)
			return proven(do(t, post(s.URL), trusting))
		},
		"the server completes the handshake, and rejects the client certificate with a status": func(t *testing.T) string {
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) }))
			s.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
			s.StartTLS()
			defer s.Close()
			return proven(do(t, post(s.URL), withClient(&Client{RootCAs: s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs})))
		},
		"the proxy refuses CONNECT":                    refusedByProxy,
		"a reused connection closes without an answer": lostOnReuse,
		"the handshake does not end by the deadline": func(t *testing.T) string {
			s := serve(t, (*service).drainTCP)
			return proven(do(t, post(strings.Replace(s.url(), "http", "https", 1)), within(50*time.Millisecond)))
		},
		"the deadline passes before the first byte": func(t *testing.T) string {
			opts := ample()
			opts.Now = secondReading(func() time.Time { return opts.Deadline })
			return proven(do(t, post(serve(t, (*service).drainTCP).url()), opts))
		},
		"the node stops before the first byte": func(t *testing.T) string {
			ctx, stop := context.WithCancel(t.Context())
			stop()
			return proven(doUnder(t, ctx, post(serve(t, (*service).drainTCP).url()), ample()))
		},
		"reset before the first byte": func(t *testing.T) string {
			gone := make(chan struct{})
			s := serve(t, func(_ *service, c *net.TCPConn) { reset(c); close(gone) })
			opts := ample()
			opts.Now = secondReading(func() time.Time { <-gone; return time.Now() })
			return proven(do(t, post(s.url()), opts))
		},
		"reset in the request": func(t *testing.T) string {
			s := serve(t, func(_ *service, c *net.TCPConn) {
				_, _ = io.ReadFull(c, make([]byte, 1))
				reset(c)
			})
			call := post(s.url())
			call.Body = make([]byte, 16<<20)
			return proven(do(t, call, ample()))
		},
		"reset after the request": at(func(s *service, c *net.TCPConn) { s.request(c); reset(c) }),
		"reset after the first byte of the answer": at(func(s *service, c *net.TCPConn) {
			s.request(c)
			_, _ = io.WriteString(c, "H")
			reset(c)
		}),
		"closed without an answer":                                     at(closing("")),
		"`100 Continue`, and no more":                                  at(closing("HTTP/1.1 100 Continue\r\n\r\n")),
		"`100 Continue`, then an answer":                               at(answering("HTTP/1.1 100 Continue\r\n\r\n" + ok)),
		"the answer is shorter than it says":                           at(closing("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok")),
		"no answer by the deadline":                                    late((*service).drainTCP),
		"the answer is not complete by the deadline":                   late(answering("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok")),
		"the answer is not HTTP/1.x, or malformed":                     at(answering("HTTP/2.0 200 OK\r\nContent-Length: 0\r\n\r\n")),
		"`101 Switching Protocols`":                                    at(answering("HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\n\r\n")),
		"the answer is above 1 MiB":                                    at(answering(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", DefaultMaxBody+1, make([]byte, DefaultMaxBody+1)))),
		"bytes follow the answer":                                      at(answering(ok + ok)),
		"a redirect":                                                   at(answering("HTTP/1.1 307 Temporary Redirect\r\nLocation: /other\r\nContent-Length: 0\r\n\r\n")),
		"any other status, 5xx included":                               at(answering("HTTP/1.1 504 Gateway Timeout\r\nContent-Length: 0\r\n\r\n")),
		"an answer comes before the request is complete":               early,
		"the node stops after the first byte":                          stopped(errors.New("stop"), true),
		"the send is cancelled after the first byte, by anything else": stopped(errors.New("other"), false),
	})
}

// early answers before it has read the request.
func early(t *testing.T) string {
	s := serve(t, func(s *service, c *net.TCPConn) {
		_, _ = io.ReadFull(c, make([]byte, 1))
		_, _ = io.WriteString(c, "HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n")
		<-s.done
	})
	call := post(s.url())
	call.Body = make([]byte, 16<<20)
	return proven(do(t, call, ample()))
}

func stopped(cause error, shutdown bool) func(*testing.T) string {
	return func(t *testing.T) string {
		ctx, cancel := context.WithCancelCause(t.Context())
		s := serve(t, func(s *service, c *net.TCPConn) { s.request(c); cancel(cause); s.drain(c) })
		opts := ample()
		if shutdown {
			opts.Shutdown = cause
		}
		return proven(doUnder(t, ctx, post(s.url()), opts))
	}
}
