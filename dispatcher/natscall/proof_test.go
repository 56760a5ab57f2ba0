package natscall

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/dispatcher/prooftest"
	"github.com/effectd/effectd/events"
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

// Every row of the table in docs/reference/adapters.md is tested with real servers and executors.
func TestDocumentedOutcomes(t *testing.T) {
	rows := map[string]func(*testing.T) string{
		"a reply with effect ID and status": func(t *testing.T) string {
			s := startServer(t)
			startExecutor(t, s, replyWith(successReply))
			return documentedOutcome(Do(t.Context(), newTestCall(), newUserOptions(s, "asker")))
		},
		"a stream captures the subject, and acknowledges": checkStreamAckIsIgnored,
	}
	addNotSentCases(rows)
	addLostCases(rows)
	prooftest.Check(t, "nats", rows)
}

// addNotSentCases adds the test cases in which it is certain that no executor received the request
// (invariant N3).
func addNotSentCases(rows map[string]func(*testing.T) string) {
	for name, row := range map[string]struct {
		change  func(t *testing.T, s *server.Server, c *Call, o *Options)
		idle    bool // no executor is running
		stopped bool // the context is canceled before the call
		want    string
	}{
		"connection refused": {want: "connect", change: func(t *testing.T, _ *server.Server, _ *Call, o *Options) {
			url := fmt.Sprint("nats://127.0.0.1:", porttest.Free(t))
			o.Connect = func(_ context.Context, opts ...nats.Option) (*nats.Conn, error) {
				return nats.Connect(url, opts...)
			}
		}},
		"the server does not know the key": {want: "connect", change: func(_ *testing.T, s *server.Server, _ *Call, o *Options) {
			*o = newUserOptions(s, "nobody")
		}},
		"TLS handshake failed": {want: "certificate", change: func(t *testing.T, _ *server.Server, _ *Call, o *Options) {
			other := httptest.NewTLSServer(nil)
			defer other.Close()
			secured := startServerWithOptions(t, &server.Options{TLSConfig: &tls.Config{Certificates: other.TLS.Certificates}})
			o.Connect = func(_ context.Context, opts ...nats.Option) (*nats.Conn, error) {
				return nats.Connect(secured.ClientURL(), append(opts, nats.Secure())...)
			}
		}},
		"the server refuses the inbox": {want: "inbox", change: func(_ *testing.T, s *server.Server, _ *Call, o *Options) { *o = newUserOptions(s, "deaf") }},
		"the server refuses the request": {want: "insufficient permissions", change: func(_ *testing.T, s *server.Server, _ *Call, o *Options) {
			*o = newUserOptions(s, "mute")
		}},
		"no responders": {idle: true, want: "no executor", change: func(*testing.T, *server.Server, *Call, *Options) {}},
		"the request exceeds the server's size limit": {want: "payload", change: func(_ *testing.T, _ *server.Server, c *Call, _ *Options) {
			c.Body = bytes.Repeat([]byte("x"), 3<<20)
		}},
		"the deadline passes before the connection": {want: "deadline", change: func(_ *testing.T, _ *server.Server, _ *Call, o *Options) { o.Deadline = o.Now() }},
		"the deadline passes before the publish": {want: "deadline", change: func(_ *testing.T, _ *server.Server, _ *Call, o *Options) {
			overrideSecondClockRead(o, func() time.Time { return o.Deadline })
		}},
		"the node stops before the publish": {stopped: true, want: "connect", change: func(_ *testing.T, _ *server.Server, _ *Call, o *Options) {
			open := o.Connect
			o.Connect = func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
				if ctx.Err() != nil {
					return nil, context.Cause(ctx)
				}
				return open(ctx, opts...)
			}
		}},
		"the connection closes before the publish": {want: "", change: func(t *testing.T, s *server.Server, _ *Call, o *Options) {
			var nc *nats.Conn
			closed := make(chan struct{})
			open := o.Connect
			o.Connect = func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
				var err error
				nc, err = open(ctx, append(opts, nats.ClosedHandler(func(*nats.Conn) { close(closed) }))...)
				return nc, err
			}
			overrideSecondClockRead(o, func() time.Time {
				id, _ := nc.GetClientID()
				_ = s.DisconnectClientByID(id)
				<-closed
				return time.Now()
			})
		}},
	} {
		rows[name] = func(t *testing.T) string {
			s := startServer(t)
			c, o := newTestCall(), newUserOptions(s, "asker")
			row.change(t, s, &c, &o)
			asked := &atomic.Int64{}
			if !row.idle {
				asked = startExecutor(t, s, replyWith(successReply))
			}
			ctx, cancel := context.WithCancelCause(t.Context())
			if row.stopped {
				cancel(errStop)
			}
			defer cancel(nil)
			a := Do(ctx, c, o)
			wantResult(t, a, NotSent, events.ReasonNotSent, row.want)
			wantRequests(t, asked, 0)
			return documentedOutcome(a)
		}
	}
}

// addLostCases adds the cases in which an executor may have received the request but no valid reply
// arrives.
func addLostCases(rows map[string]func(*testing.T) string) {
	for name, row := range map[string]struct {
		serve  func(s *server.Server, m *nats.Msg, cancel context.CancelCauseFunc)
		reason events.Reason
		want   string
	}{
		"the connection closes after the publish": {reason: events.ReasonResponseLost, serve: func(s *server.Server, _ *nats.Msg, _ context.CancelCauseFunc) { go s.Shutdown() }},
		"no reply by the deadline":                {reason: events.ReasonTimeout, serve: func(*server.Server, *nats.Msg, context.CancelCauseFunc) {}},
		"the executor dies": {reason: events.ReasonTimeout, serve: func(_ *server.Server, m *nats.Msg, _ context.CancelCauseFunc) {
			_ = m.Sub.Unsubscribe()
		}},
		"the node stops after the publish": {reason: events.ReasonShutdown, serve: func(_ *server.Server, _ *nats.Msg, cancel context.CancelCauseFunc) { cancel(errStop) }},
		"the send is canceled after the publish for another reason": {reason: events.ReasonAdapterError, serve: func(_ *server.Server, _ *nats.Msg, cancel context.CancelCauseFunc) {
			cancel(errors.New("something else"))
		}},
		"the reply is for another effect": {reason: events.ReasonTimeout, want: "did not contain this effect's ID: 1", serve: func(_ *server.Server, m *nats.Msg, _ context.CancelCauseFunc) {
			_ = m.Respond([]byte(`{"effect_id":"E2","status":200}`))
		}},
		"the reply is not JSON, or has no effect ID": {reason: events.ReasonTimeout, want: "did not contain this effect's ID: 1", serve: func(_ *server.Server, m *nats.Msg, _ context.CancelCauseFunc) {
			_ = m.Respond([]byte(`done`))
		}},
		"the reply has no status": {reason: events.ReasonAdapterError, want: "does not include a status", serve: func(_ *server.Server, m *nats.Msg, _ context.CancelCauseFunc) { _ = m.Respond(m.Data) }},
		"the status is not an integer": {reason: events.ReasonAdapterError, want: "does not include a status", serve: func(_ *server.Server, m *nats.Msg, _ context.CancelCauseFunc) {
			_ = m.Respond([]byte(`{"effect_id":"E1","status":"200"}`))
		}},
		"the reply exceeds 1 MiB": {reason: events.ReasonAdapterError, want: "size limit", serve: func(_ *server.Server, m *nats.Msg, _ context.CancelCauseFunc) {
			_ = m.Respond(bytes.Repeat([]byte(" "), DefaultMaxBody+1))
		}},
	} {
		rows[name] = func(t *testing.T) string {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			s := startServer(t)
			asked := startExecutor(t, s, func(m *nats.Msg) { row.serve(s, m, cancel) })
			var a Answer
			switch o := newUserOptions(s, "asker"); {
			case row.reason != events.ReasonTimeout:
				a = Do(ctx, newTestCall(), o)
			case row.want != "":
				a = requestUntilFirstReply(t, o)
			default:
				a = Do(prooftest.ExpireWhen(t, func() bool { return asked.Load() > 0 }), newTestCall(), o)
			}
			wantResult(t, a, Lost, row.reason, row.want)
			wantRequests(t, asked, 1)
			return documentedOutcome(a)
		}
	}
}
