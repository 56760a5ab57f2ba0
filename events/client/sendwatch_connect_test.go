package client

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events"
)

// serveConnections returns the address of a server that passes each connection to handle, and then closes it.
func serveConnections(t *testing.T, handle func(*net.TCPConn)) string {
	l := listenOnLoopback(t)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				handle(conn.(*net.TCPConn))
			}()
		}
	}()
	return l.Addr().String()
}

// newConnectSteps returns requests that fail while their connection is being established, and some that do not.
func newConnectSteps(t *testing.T) map[string]func(context.Context) error {
	service := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/lost" {
			panic(http.ErrAbortHandler)
		}
	}))
	t.Cleanup(service.Close)
	answering := func(answer string) string {
		return serveConnections(t, func(c *net.TCPConn) {
			c.Read(make([]byte, 8192))
			io.WriteString(c, answer)
		})
	}
	via := func(proxy string) *http.Client {
		transport := service.Client().Transport.(*http.Transport).Clone()
		transport.DisableKeepAlives = true
		if proxy != "" {
			transport.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: proxy})
		}
		return &http.Client{Transport: transport}
	}
	tunnelTo := func(target string) string {
		return serveConnections(t, func(c *net.TCPConn) {
			c.Read(make([]byte, 8192))
			far, err := net.Dial("tcp", target)
			if err != nil {
				return
			}
			defer far.Close()
			io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\n")
			go io.Copy(far, c)
			io.Copy(c, far)
		})
	}
	hangsUp, refuses := answering(""), answering("HTTP/1.1 503 Service Unavailable\r\n\r\n")
	resets := serveConnections(t, func(c *net.TCPConn) {
		c.Read(make([]byte, 1))
		c.SetLinger(0)
	})
	_, port, _ := net.SplitHostPort(refuses)
	silent := listenOnLoopback(t).Addr().String()
	withoutDialHooks := dialingWith(func(_ context.Context, network, address string) (net.Conn, error) { return net.Dial(network, address) })

	steps := newSendSteps(t)
	for name, step := range map[string]func(context.Context) error{
		"handshake_closed": posting(via(""), "https://"+hangsUp),
		"handshake_reset":  posting(via(""), "https://"+resets),
		"handshake_alert":  posting(via(""), "https://"+answering("\x15\x03\x03\x00\x02\x02\x50")),
		"handshake_http":   posting(via(""), "https://"+refuses),
		"handshake_own":    posting(withoutDialHooks, "https://"+hangsUp),
		"proxy_refuses":    posting(via(refuses), service.URL),
		"proxy_by_name":    posting(via("localhost:"+port), service.URL),
		"proxy_hangs_up":   posting(via(hangsUp), service.URL),
		"proxy_down":       posting(via(reserveClosedPort(t)), service.URL),
		"tunnel_closed":    posting(via(tunnelTo(hangsUp)), service.URL),
		"tunnel_lost":      posting(via(tunnelTo(service.Listener.Addr().String())), service.URL+"/lost"),
		"tls_lost":         posting(via(""), service.URL+"/lost"),
		"plain_closed":     posting(via(""), "http://"+hangsUp),
		"plain_unobserved": func(context.Context) error { return posting(via(""), "http://"+hangsUp)(t.Context()) },
		"tls_unobserved":   func(context.Context) error { return posting(via(""), service.URL+"/lost")(t.Context()) },
		"eof":              returning(io.EOF),
		"proxy_waiting": func(ctx context.Context) error {
			connected := make(chan error)
			ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{ConnectDone: func(_, _ string, _ error) { close(connected) }})
			go posting(via(silent), service.URL)(ctx)
			return <-connected
		},
	} {
		steps[name] = step
	}
	return steps
}

// Invariant C12.
func TestOnceFreesKeyForFailureBeforeTheRequest(t *testing.T) {
	steps := newConnectSteps(t)
	for want, cases := range map[events.Outcome][]string{
		"no_effect": {"handshake_closed", "handshake_reset", "handshake_alert", "handshake_http", "handshake_own", "proxy_refuses", "proxy_by_name",
			"proxy_hangs_up", "proxy_down", "tunnel_closed", "proxy_refuses proxy_refuses proxy_refuses", "proxy_refuses refused",
			"refused proxy_refuses", "handshake_closed handshake_reset"},
		"unknown": {"tunnel_lost", "tls_lost", "plain_closed", "tls_unobserved", "tls_lost handshake_closed", "answered handshake_reset",
			"answered proxy_refuses", "tunnel_lost proxy_refuses", "socket proxy_refuses", "socket handshake_own", "proxy_refuses socket proxy_refuses",
			"own_dialer socket handshake_own", "handshake_closed eof", "handshake_closed plain_unobserved", "proxy_refuses plain_unobserved",
			"proxy_refuses other", "refused tls_unobserved", "proxy_waiting proxy_refuses", "proxy_waiting refused", "proxy_waiting tls_unobserved"},
	} {
		for _, c := range cases {
			t.Run(c, func(t *testing.T) {
				run := func(ctx context.Context) (err error) {
					for step := range strings.FieldsSeq(c) {
						err = steps[step](ctx)
					}
					return err
				}
				l := newGrantingLedger(t)
				l.call(t.Context(), "listed", run, WithNotConnected())
				l.wantOutcome("listed", want)
				l.call(t.Context(), "unlisted", run)
				l.wantOutcome("unlisted", "unknown")
				if got := l.reports["unlisted"].Error; want == "no_effect" && strings.Contains(got, "+sent") {
					t.Errorf("reported error = %q, want no observed send", got)
				}
			})
		}
	}
}

// Invariant C12.
func TestOnceSeesConnectionOpenedWithoutItsContext(t *testing.T) {
	steps := newSendSteps(t)
	for _, protocol := range []string{"plain", "TLS", "HTTP2"} {
		t.Run(protocol, func(t *testing.T) {
			var payments atomic.Int64
			service := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { payments.Add(1) }))
			defer service.Close()
			service.EnableHTTP2 = protocol == "HTTP2"
			if protocol == "plain" {
				service.Start()
			} else {
				service.StartTLS()
			}
			l := newGrantingLedger(t)
			l.call(t.Context(), "pays", func(ctx context.Context) error {
				if err := posting(service.Client(), service.URL)(context.Background()); err != nil {
					t.Error(err)
				}
				return fmt.Errorf("notify: %w", steps["refused"](ctx))
			}, WithNotConnected())
			l.wantOutcome("pays", "unknown")
			if got := l.reports["pays"].Error; payments.Load() != 1 || !strings.HasPrefix(got, "ECONNREFUSED+sent: ") {
				t.Errorf("reported error = %q after %d payments, want an observed send after one", got, payments.Load())
			}
			// The connection is still open, but belongs to another call.
			l.call(t.Context(), "bystander", steps["refused"], WithNotConnected())
			l.wantOutcome("bystander", "no_effect")
		})
	}
}
