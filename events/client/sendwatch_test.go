package client

import (
	"context"
	_ "embed"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

//go:embed testdata/cases/once_sends.json
var onceSendCases []byte

// reserveClosedPort returns an address that refuses connections. It is the local end of a connection, so
// no other test is given its port.
func reserveClosedPort(t *testing.T) string {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	conn, err := dialer.Dial("tcp", listenOnLoopback(t).Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn.LocalAddr().String()
}

// posting returns a function that makes a request, which net/http may resend because of its header.
func posting(c *http.Client, url string) func(context.Context) error {
	return func(ctx context.Context) error {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
		request.Header.Set("Idempotency-Key", "k")
		response, err := c.Do(request)
		if err != nil {
			return err
		}
		return response.Body.Close()
	}
}

func dialingWith(dial func(context.Context, string, string) (net.Conn, error)) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}

// newSendSteps returns the steps of once_sends.json that need no earlier error, and some for Go alone.
func newSendSteps(t *testing.T) map[string]func(context.Context) error {
	closed := reserveClosedPort(t)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/lost":
			panic(http.ErrAbortHandler)
		case "/redirected":
			http.Redirect(w, r, "http://"+closed, http.StatusSeeOther)
		}
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, `{"state":"settled","advice":"done"}`)
	}))
	t.Cleanup(service.Close)
	untrusted := httptest.NewTLSServer(nil)
	t.Cleanup(untrusted.Close)
	node, err := newHTTPAPIClient(Config{APIURL: service.URL, Token: "effectd.main.producer." + strings.Repeat("A", 43)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(node.Close)
	fail := func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Err: syscall.EHOSTUNREACH}
	}
	dialer := net.Dialer{Resolver: &net.Resolver{PreferGo: true, Dial: fail}}
	c := dialingWith(dialer.DialContext)
	dialing := func(address string) func(context.Context) error {
		return func(ctx context.Context) error {
			conn, err := dialer.DialContext(ctx, "tcp", address)
			if err != nil {
				return err
			}
			return conn.Close()
		}
	}
	silent := "https://" + listenOnLoopback(t).Addr().String()
	return map[string]func(context.Context) error{
		"refused":         posting(c, "http://"+closed),
		"no_host":         posting(c, "http://service.invalid"),
		"bad_certificate": posting(c, untrusted.URL),
		"answered":        posting(c, service.URL),
		"lost":            posting(c, service.URL+"/lost"),
		"redirected":      posting(c, service.URL+"/redirected"),
		"unobserved":      func(context.Context) error { return posting(c, "http://"+closed)(t.Context()) },
		"other":           returning(errors.New("boom")),
		"own_dialer":      posting(dialingWith(fail), "http://service.invalid"),
		"socket":          dialing(service.Listener.Addr().String()),
		"refused_socket":  dialing(closed),
		"nested_repeat":   func(ctx context.Context) error { return newGrantingLedger(t).call(ctx, "inner", nil, WithClient(node)) },
		"nested":          func(ctx context.Context) error { return newGrantingLedger(t).call(ctx, "inner", returning(nil)) },
		"nested_refused": func(ctx context.Context) error {
			return newGrantingLedger(t).call(ctx, "inner", posting(c, "http://"+closed), WithNotConnected())
		},
		"dialing": func(ctx context.Context) error {
			started := make(chan error)
			go posting(dialingWith(func(context.Context, string, string) (net.Conn, error) {
				close(started)
				<-t.Context().Done()
				return nil, net.ErrClosed
			}), silent)(ctx)
			return <-started
		},
		"connecting": func(ctx context.Context) error {
			started := make(chan error)
			ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeStart: func() { close(started) }})
			go posting(c, silent)(ctx)
			return <-started
		},
	}
}

// Invariant C12.
//
// In each case of once_sends.json, the function takes the `steps` with an HTTP client that the
// library observes. It discards every error but the last step's, which it throws. `listed` is
// `not_connected`, `none`, or the option that lists that error. The library must report `outcome`,
// with a text that begins with "TYPE+sent: " if `sent` is true, and with "TYPE: " if it is false.
// The call throws `NotConnected` if that is listed and the outcome is `no_effect`. The steps are:
//
//   - `refused`, `no_host`, `bad_certificate`: fail to connect, because of a closed port, a failed
//     name lookup or an untrusted certificate.
//   - `answered`, `lost`: send a request, which the server answers with 200, or reads before it
//     closes the connection.
//   - `redirected`: send a request, and follow a redirect to a closed port.
//   - `unobserved`: be refused at another closed port, through a transport that the library cannot
//     observe.
//   - `nested`: make a nested `once` call that succeeds, and send nothing else.
//   - `wrap`, `other`: fail with an error of its own, with or without the previous error as its
//     cause.
func TestOnceSharedSendCases(t *testing.T) {
	type sendCase struct {
		Name, Listed string
		Steps        []string
		Outcome      events.Outcome
		Sent         *bool
	}
	var table struct{ Cases []sendCase }
	if err := json.Unmarshal(onceSendCases, &table, json.MatchCaseInsensitiveNames(true)); err != nil {
		t.Fatal(err)
	}
	for steps, want := range map[string]events.Outcome{
		"own_dialer": "no_effect", "nested_repeat refused": "no_effect", "no_host refused": "no_effect", "refused mark": "no_effect",
		"refused join": "unknown", "refused_socket": "unknown", "socket refused": "unknown", "socket bad_certificate": "unknown",
		"connecting refused": "unknown", "dialing refused": "unknown", "nested_refused": "unknown", "own_dialer unobserved": "unknown",
	} {
		table.Cases = append(table.Cases, sendCase{steps, "not_connected", strings.Fields(steps), want, nil})
	}
	steps := newSendSteps(t)
	for _, c := range table.Cases {
		t.Run(c.Name, func(t *testing.T) {
			var options []OnceOption
			if c.Listed == "not_connected" {
				options = append(options, WithNotConnected())
			}
			var own error
			l := newGrantingLedger(t)
			err := l.call(t.Context(), "k", func(ctx context.Context) error {
				for _, step := range c.Steps {
					switch step {
					case "wrap":
						own = fmt.Errorf("pay: %w", own)
					case "mark":
						own = fmt.Errorf("%w: %w", errors.New("pay"), own)
					case "join":
						own = errors.Join(own, errors.New("another action"))
					default:
						own = steps[step](ctx)
					}
				}
				if claim := listedErrors[c.Listed]; claim != nil {
					own = fmt.Errorf("%w: %w", claim, own)
				}
				return own
			}, options...)
			l.wantOutcome("k", c.Outcome)
			want := options != nil && c.Outcome == "no_effect" || errors.Is(own, ErrNotConnected)
			if !errors.Is(err, own) || errors.Is(err, ErrNotConnected) != want || errors.Is(err, ErrTryLater) != want {
				t.Errorf("error = %v, want the function's own, with ErrNotConnected and ErrTryLater = %v", err, want)
			}
			if group, _, _ := strings.Cut(l.reports["k"].Error, ": "); c.Sent != nil && strings.HasSuffix(group, "+sent") != *c.Sent {
				t.Errorf("group = %q, want sent = %v", group, *c.Sent)
			}
		})
	}
}

// Invariant C12.
func TestRefusalAfterServiceActsAndDiesProvesNothing(t *testing.T) {
	for _, protocol := range []string{"plain", "TLS", "HTTP2"} {
		for _, way := range []string{"WithNotConnected", "ErrNothingDone", "Serve"} {
			t.Run(protocol+"/"+way, func(t *testing.T) {
				var payments atomic.Int64
				service, closed := httptest.NewUnstartedServer(nil), reserveClosedPort(t)
				defer service.Close()
				service.Config.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/pay" && (r.ProtoMajor == 2) == service.EnableHTTP2 {
						payments.Add(1)
						service.CloseClientConnections()
					}
				})
				service.EnableHTTP2 = protocol == "HTTP2"
				if protocol == "plain" {
					service.Start()
				} else {
					service.StartTLS()
				}
				c := service.Client()
				c.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
					if payments.Load() > 0 {
						address = closed
					}
					return new(net.Dialer).DialContext(ctx, network, address)
				}
				if err := posting(c, service.URL)(t.Context()); err != nil {
					t.Fatal(err)
				}
				pay := func(ctx context.Context) error {
					err := posting(c, service.URL+"/pay")(ctx)
					if service.EnableHTTP2 { // net/http resends by itself only with HTTP/1
						err = posting(c, service.URL+"/pay")(ctx)
					}
					if !errors.Is(err, syscall.ECONNREFUSED) || payments.Load() != 1 {
						t.Errorf("error = %v after %d payments, want a refusal after one", err, payments.Load())
					}
					return err
				}
				claim := func(ctx context.Context) error { return fmt.Errorf("%w: %w", ErrNothingDone, pay(ctx)) }
				l := newGrantingLedger(t)
				// The second call finds the service down, and gets the same error.
				for _, want := range []struct {
					outcome events.Outcome
					prefix  string
				}{{"unknown", "ECONNREFUSED+sent: "}, {"no_effect", "ECONNREFUSED: "}} {
					switch way {
					case "Serve":
						reply := runJob(t.Context(), Job{}, func(ctx context.Context, _ Job) (any, error) { return nil, claim(ctx) })
						if (reply.Status == nil) != (want.outcome == "unknown") {
							t.Errorf("reply = %+v, want %s", reply, want.outcome)
						}
						continue
					case "ErrNothingDone":
						l.call(t.Context(), "k", claim)
					default:
						l.call(t.Context(), "k", pay, WithNotConnected())
					}
					if r := l.reports["k"]; r.Outcome != want.outcome || !strings.HasPrefix(r.Error, want.prefix) {
						t.Errorf("report = %s, %q, want %v", r.Outcome, r.Error, want)
					}
				}
			})
		}
	}
}

// Invariant C12.
func TestOnceFreesKeyOnlyForTimeoutWhileConnecting(t *testing.T) {
	for name, c := range map[string]struct {
		url  string
		dial time.Duration
		want events.Outcome
	}{
		"dial":      {"http://service.invalid", time.Minute, "no_effect"},
		"handshake": {"https://service.invalid", 0, "no_effect"},
		"response":  {"http://service.invalid", 0, "unknown"},
	} {
		withGrantingLedger(t, name, func(t *testing.T, l *grantingLedger) {
			near, far := net.Pipe()
			go io.Copy(io.Discard, far)
			slow := dialingWith(func(context.Context, string, string) (net.Conn, error) { time.Sleep(c.dial); return near, nil })
			slow.Timeout = time.Second
			l.call(t.Context(), "k", posting(slow, c.url), WithNotConnected())
			l.wantOutcome("k", c.want)
			far.Close()
			time.Sleep(time.Hour)
		})
	}
}

func TestRejectedRetryOfALostRequestProvesNothing(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/lost" {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(map[string]int{"/ok": 200, "/broken": 500, "/throttled": 429}[r.URL.Path])
	}))
	defer service.Close()
	for requests, want := range map[string]events.Outcome{
		"POST/throttled": "no_effect", "DELETE/throttled": "no_effect", "GET/ok GET/ok POST/throttled": "no_effect",
		"POST/lost POST/throttled": "unknown", "POST/broken POST/throttled": "unknown",
		"DELETE/broken DELETE/throttled": "unknown", "POST/ok GET/throttled": "unknown",
	} {
		t.Run(requests, func(t *testing.T) {
			wantOutcomeOfCallAndJob(t, want, func(ctx context.Context) error {
				for line := range strings.FieldsSeq(requests) {
					method, path, _ := strings.Cut(line, "/")
					request, _ := http.NewRequestWithContext(ctx, method, service.URL+"/"+path, nil)
					if response, err := service.Client().Do(request); err == nil {
						response.Body.Close()
					}
				}
				return ErrNothingDone
			})
		})
	}
}

func wantOutcomeOfCallAndJob(t *testing.T, want events.Outcome, do func(context.Context) error) {
	t.Helper()
	l := newGrantingLedger(t)
	l.call(t.Context(), "k", do)
	l.wantOutcome("k", want)
	reply := runJob(t.Context(), Job{}, func(ctx context.Context, _ Job) (any, error) { return nil, do(ctx) })
	if (reply.Status == nil) != (want == "unknown") {
		t.Errorf("the job's reply = %+v, want %s", reply, want)
	}
}

type statusError struct {
	error
	StatusCode int
}

func TestServeDoubtsTheSameErrorsAsOnce(t *testing.T) {
	boom := errors.New("boom")
	for err, want := range map[error]events.Outcome{
		fmt.Errorf("%w: %w", ErrNothingDone, context.DeadlineExceeded):    "unknown",
		fmt.Errorf("%w: %w", ErrNothingDone, syscall.ECONNREFUSED):        "unknown",
		fmt.Errorf("%w: %w", ErrNothingDone, statusError{boom, 503}):      "unknown",
		fmt.Errorf("%w: %w", ErrNothingDone, statusError{boom, 429}):      "no_effect",
		fmt.Errorf("%w: %w", ErrNothingDone, authorityError{ErrNoAnswer}): "no_effect",
		fmt.Errorf("%w: %w", ErrDeclined, statusError{boom, 429}):         "unknown",
		fmt.Errorf("%w: %w", ErrDeclined, statusError{boom, 402}):         "failed",
		errors.Join(ErrNothingDone, boom):                                 "unknown",
	} {
		wantOutcomeOfCallAndJob(t, want, returning(err))
	}
	wantOutcomeOfCallAndJob(t, "unknown", func(ctx context.Context) error {
		newGrantingLedger(t).call(ctx, "inner", returning(nil))
		return ErrNothingDone
	})
}

func TestOnceReportsTypeOfRootCause(t *testing.T) {
	for want, err := range map[string]error{
		"^errors.errorString: pay: boom": fmt.Errorf("pay: %w", errors.New("boom")),
		"^net.DNSError: dial":            &net.OpError{Op: "dial", Err: &net.DNSError{}},
		"^EPIPE: ":                       fmt.Errorf("%w: %w", syscall.EPIPE, ErrNothingDone),
		"^EOF: read":                     &net.OpError{Op: "read", Err: io.EOF},
		"^struct: ":                      struct{ error }{io.EOF},
		"was not observed":               syscall.ECONNREFUSED,

		`^client.statusError: HTTP 502: pay: boom`: fmt.Errorf("pay: %w", statusError{errors.New("boom"), 502}),
		`^client.statusError: HTTP 429$`:           statusError{errors.New("HTTP 429"), 429},
		`^textproto.Error: SMTP 421: 421`:          &textproto.Error{Code: 421, Msg: "busy"},
	} {
		l := newGrantingLedger(t)
		l.call(t.Context(), "k", returning(err), WithNotConnected())
		if got := l.reports["k"].Error; !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("reported error = %q, want a match of %q", got, want)
		}
	}
}
