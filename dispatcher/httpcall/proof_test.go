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
	"github.com/effectd/effectd/events/testkit/porttest"
)

// documentedOutcome returns the text that docs/reference/adapters.md uses for a result.
func documentedOutcome(a Answer) string {
	switch a.Sent {
	case NotSent:
		return prooftest.NoEffect
	case Answered:
		return prooftest.Answer
	}
	return prooftest.Unknown(a.Reason)
}

// Every row of the table in docs/reference/adapters.md is tested with a real service.
func TestDocumentedOutcomes(t *testing.T) {
	at := func(handle func(*fakeService, *net.TCPConn)) func(*testing.T) string {
		return func(t *testing.T) string {
			return documentedOutcome(doCall(t, newPostCall(serve(t, handle).url()), defaultOptions()))
		}
	}
	late := func(handle func(*fakeService, *net.TCPConn)) func(*testing.T) string {
		return func(t *testing.T) string {
			return documentedOutcome(doUntilTimeout(t, nil, handle))
		}
	}
	prooftest.Check(t, "http", map[string]func(*testing.T) string{
		"the request cannot be built": func(t *testing.T) string {
			return documentedOutcome(doCall(t, Call{Method: "POST", URL: "http://127.0.0.1:1/a b"}, defaultOptions()))
		},
		"DNS resolution fails": func(t *testing.T) string {
			// The host name is malformed, so the lookup fails without sending a DNS query.
			return documentedOutcome(doCall(t, newPostCall("http://nowhere..invalid/"), defaultOptions()))
		},
		"connection refused": func(t *testing.T) string {
			return documentedOutcome(doCall(t, newPostCall(fmt.Sprint("http://127.0.0.1:", porttest.Free(t))), defaultOptions()))
		},
		"no connection by the deadline": func(t *testing.T) string {
			return documentedOutcome(doCall(t, newPostCall("http://"+listenWithFullAcceptQueue(t)+"/"), optionsWithTimeout(50*time.Millisecond)))
		},
		"TLS handshake failed": func(t *testing.T) string {
			s := serve(t, func(_ *fakeService, c *net.TCPConn) {
				_, _ = io.ReadFull(c, make([]byte, 1))
				_, _ = io.WriteString(c, okResponse)
			})
			return documentedOutcome(doCall(t, newPostCall(strings.Replace(s.url(), "http", "https", 1)), defaultOptions()))
		},
		"the certificate is untrusted, or is for another name": func(t *testing.T) string {
			s, requests := startTLSService(t)
			trusting := defaultOptions()
			trusting.RootCAs = s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
			other := documentedOutcome(doCall(t, newPostCall(strings.Replace(s.URL, "127.0.0.1", "localhost", 1)), trusting))
			if untrusted := documentedOutcome(doCall(t, newPostCall(s.URL), defaultOptions())); untrusted != other || requests.Load() != 0 {
				t.Fatalf("%s, %s, %d requests", untrusted, other, requests.Load())
			}
			return other
		},
		"the client certificate has expired": simulateCertificateExpiryOnOpenConnection,
		"the server aborts the handshake because of the client certificate": func(t *testing.T) string {
			s, trusting, _ := newClientAuthServer(t, tls.VersionTLS13, tls.RequireAnyClientCert)
			return documentedOutcome(doCall(t, newPostCall(s.URL), trusting))
		},
		"the server completes the handshake, and rejects the client certificate with a status": func(t *testing.T) string {
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) }))
			s.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
			s.StartTLS()
			defer s.Close()
			return documentedOutcome(doCall(t, newPostCall(s.URL), optionsWithClient(&Client{RootCAs: s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs})))
		},
		"the proxy refuses CONNECT":                     simulateProxyRefusal,
		"a reused connection closes without a response": simulateCloseOnReusedConnection,
		"the handshake does not finish by the deadline": func(t *testing.T) string {
			s := serve(t, (*fakeService).drainTCP)
			return documentedOutcome(doCall(t, newPostCall(strings.Replace(s.url(), "http", "https", 1)), optionsWithTimeout(50*time.Millisecond)))
		},
		"the deadline passes before the first byte": func(t *testing.T) string {
			opts := defaultOptions()
			opts.Now = overrideSecondClockRead(func() time.Time { return opts.Deadline })
			return documentedOutcome(doCall(t, newPostCall(serve(t, (*fakeService).drainTCP).url()), opts))
		},
		"the node stops before the first byte": func(t *testing.T) string {
			ctx, stop := context.WithCancel(t.Context())
			stop()
			return documentedOutcome(doWithContext(t, ctx, newPostCall(serve(t, (*fakeService).drainTCP).url()), defaultOptions()))
		},
		"reset before the first byte": func(t *testing.T) string {
			gone := make(chan struct{})
			s := serve(t, func(_ *fakeService, c *net.TCPConn) { resetConn(c); close(gone) })
			opts := defaultOptions()
			opts.Now = overrideSecondClockRead(func() time.Time { <-gone; return time.Now() })
			return documentedOutcome(doCall(t, newPostCall(s.url()), opts))
		},
		"reset during the request": func(t *testing.T) string {
			s := serve(t, func(_ *fakeService, c *net.TCPConn) {
				_, _ = io.ReadFull(c, make([]byte, 1))
				resetConn(c)
			})
			call := newPostCall(s.url())
			call.Body = make([]byte, 16<<20)
			return documentedOutcome(doCall(t, call, defaultOptions()))
		},
		"reset after the request": at(func(s *fakeService, c *net.TCPConn) { s.readRequest(c); resetConn(c) }),
		"reset after the first byte of the response": at(func(s *fakeService, c *net.TCPConn) {
			s.readRequest(c)
			_, _ = io.WriteString(c, "H")
			resetConn(c)
		}),
		"closed without a response":                                    at(respondAndClose("")),
		"`100 Continue` without a final response":                      at(respondAndClose("HTTP/1.1 100 Continue\r\n\r\n")),
		"`100 Continue`, then a final response":                        at(respondAndKeepOpen("HTTP/1.1 100 Continue\r\n\r\n" + okResponse)),
		"the response is shorter than its declared length":             at(respondAndClose("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok")),
		"no response by the deadline":                                  late((*fakeService).drainTCP),
		"the response is incomplete at the deadline":                   late(respondAndKeepOpen("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok")),
		"the response is malformed or not HTTP/1.x":                    at(respondAndKeepOpen("HTTP/2.0 200 OK\r\nContent-Length: 0\r\n\r\n")),
		"`101 Switching Protocols`":                                    at(respondAndKeepOpen("HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\n\r\n")),
		"the response exceeds 1 MiB":                                   at(respondAndKeepOpen(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", DefaultMaxBody+1, make([]byte, DefaultMaxBody+1)))),
		"extra bytes follow the response":                              at(respondAndKeepOpen(okResponse + okResponse)),
		"a redirect":                                                   at(respondAndKeepOpen("HTTP/1.1 307 Temporary Redirect\r\nLocation: /other\r\nContent-Length: 0\r\n\r\n")),
		"any other status, including 5xx":                              at(respondAndKeepOpen("HTTP/1.1 504 Gateway Timeout\r\nContent-Length: 0\r\n\r\n")),
		"a response arrives before the request is complete":            checkEarlyResponse,
		"the node stops after the first byte":                          newCancelAfterRequestCase(errors.New("stop"), true),
		"the send is canceled after the first byte for another reason": newCancelAfterRequestCase(errors.New("other"), false),
	})
}

// checkEarlyResponse tests a service that responds before it has read the request.
func checkEarlyResponse(t *testing.T) string {
	s := serve(t, func(s *fakeService, c *net.TCPConn) {
		_, _ = io.ReadFull(c, make([]byte, 1))
		_, _ = io.WriteString(c, "HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n")
		<-s.done
	})
	call := newPostCall(s.url())
	call.Body = make([]byte, 16<<20)
	return documentedOutcome(doCall(t, call, defaultOptions()))
}

func newCancelAfterRequestCase(cause error, shutdown bool) func(*testing.T) string {
	return func(t *testing.T) string {
		ctx, cancel := context.WithCancelCause(t.Context())
		s := serve(t, func(s *fakeService, c *net.TCPConn) { s.readRequest(c); cancel(cause); s.drain(c) })
		opts := defaultOptions()
		if shutdown {
			opts.Shutdown = cause
		}
		return documentedOutcome(doWithContext(t, ctx, newPostCall(s.url()), opts))
	}
}
