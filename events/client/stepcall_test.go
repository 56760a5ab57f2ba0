package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// newScriptedClient returns a client whose submit requests are handled sequentially by the given
// callback.
func newScriptedClient(t *testing.T, answer func(*nats.Msg)) *Client {
	t.Helper()
	url := startPlainNATSServer(t)
	ledger, err := nats.Connect(url, nats.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ledger.Close)
	if _, err = ledger.Subscribe("effects.api.main.agent.effect.submit", answer); err == nil {
		err = ledger.Flush()
	}
	c, openErr := Open(t.Context(), Config{URL: url, User: "agent"})
	if err := errors.Join(err, openErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func replySettled(m *nats.Msg) {
	_ = m.Respond([]byte(`{"effect_id":"E","state":"settled","outcome":"succeeded","position":"7.0"}`))
}

func testRequest(step string) Request {
	return Request{Task: "t", Run: "r", Step: step, Operation: "o", Payload: struct{}{}}
}

// fakeTransport is an in-memory transport for tests that use a fake clock.
type fakeTransport struct {
	servedFrom time.Time
	replies    func(*nats.Msg) []*nats.Msg
}

func (fakeTransport) IsClosed() bool    { return false }
func (fakeTransport) IsConnected() bool { return true }
func (fakeTransport) LastError() error  { return nil }

func (f fakeTransport) RequestMsgWithContext(ctx context.Context, m *nats.Msg) (*nats.Msg, error) {
	if time.Now().Before(f.servedFrom) {
		return nil, nats.ErrNoResponders
	}
	if replies := f.replies(m); len(replies) > 0 {
		return replies[0], nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// newFakeClient returns a client whose requests get a "no responders" error for the given duration,
// and are then handled by the callback.
func newFakeClient(noResponderFor time.Duration, replies func(*nats.Msg) []*nats.Msg) *Client {
	return &Client{tenant: "main", principal: "agent", calls: map[*call]struct{}{}, inFlight: make(chan struct{}, maxInFlight),
		link: fakeTransport{time.Now().Add(noResponderFor), replies}}
}

// newReplyMessages returns a reply message with the given body, or a refusal if the body describes
// an error.
func newReplyMessages(body string) []*nats.Msg {
	reply := &nats.Msg{Data: []byte(body), Header: nats.Header{}}
	if strings.HasPrefix(body, `{"error"`) {
		reply.Header.Set(wire.HeaderErrorCode, "500")
	}
	return []*nats.Msg{reply}
}

// The client does not resend a request if too little time remains for the reply to arrive before
// the deadline.
func TestNoResendNearDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const patience = 2 * time.Second
		requests := 0
		c := newFakeClient(0, func(*nats.Msg) []*nats.Msg {
			if requests++; requests == 1 {
				time.Sleep(patience - minResendTime)
			}
			return newReplyMessages(`{"error":{"code":"ledger_unavailable","message":"no node leads at present"}}`)
		})
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		if _, err := c.Do(ctx, testRequest("s")); !errors.Is(err, ErrUnreachable) || errors.Is(err, ErrNoAnswer) || requests != 1 {
			t.Errorf("%v, after %d requests", err, requests)
		}
	})
}

// The client keeps waiting until the caller's deadline. Its first request uses a short wait time,
// so that the caller finds out quickly if an approval is required.
func TestDoPollsUntilContextDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waits []int64
		c := newFakeClient(0, func(m *nats.Msg) []*nats.Msg {
			var r struct {
				TimeoutMS int64 `json:"timeout_ms"`
			}
			if err := json.Unmarshal(m.Data, &r); err != nil {
				t.Error(err)
			}
			if waits = append(waits, r.TimeoutMS); len(waits) == 6 {
				return newReplyMessages(`{"effect_id":"E","state":"settled","outcome":"succeeded","position":"7.0"}`)
			}
			return newReplyMessages(`{"error":{"code":"wait_timeout","message":"ask again","effect":{"effect_id":"E","state":"dispatched","position":"7.0"}}}`)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		if r, err := c.Do(ctx, testRequest("s")); err != nil {
			t.Fatal(r, err)
		}
		if waits[0] != 2000 || waits[1] != 4000 || waits[2] != 8000 || waits[5] <= 13_500 || waits[5] > 14_500 {
			t.Errorf("waits %v", waits)
		}
	})
}

// Once the concurrency limit is reached, additional calls wait until an earlier call has finished.
func TestConcurrentCallsAreLimited(t *testing.T) {
	const callers = 3 * maxInFlight
	var (
		mu       sync.Mutex // guards the variables below
		open     []*nats.Msg
		answered int
		c        *Client
	)
	mu.Lock()
	c = newScriptedClient(t, func(m *nats.Msg) {
		mu.Lock()
		defer mu.Unlock()
		if open = append(open, m); len(open) < maxInFlight {
			return
		}
		c.mu.Lock()
		if n := len(c.calls); n > maxInFlight {
			t.Errorf("%d concurrent requests", n)
		}
		c.mu.Unlock()
		// The concurrency limit has been reached, so reply to all pending requests.
		for _, m := range open {
			replySettled(m)
		}
		answered, open = answered+len(open), nil
	})
	mu.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var all errgroup.Group
	for i := range callers {
		all.Go(func() error {
			r, err := c.Do(ctx, testRequest(fmt.Sprint(i)))
			if _, ok := r.(Settled); !ok {
				return fmt.Errorf("%v, %w", r, err)
			}
			return nil
		})
	}
	err := all.Wait()
	mu.Lock()
	defer mu.Unlock()
	if err != nil || answered != callers {
		t.Errorf("%d answers, %v", answered, err)
	}
}

// If a client's key is revoked while the client is connected, its call fails with ErrDenied instead
// of waiting for the deadline.
func TestRevokedKeyFailsCallWithErrDenied(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	port, mine, other := porttest.Free(t), newKey(t), newKey(t)
	serve := func(known string) *server.Server {
		srv, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: port, NoLog: true, NoSigs: true, AuthTimeout: 60, Nkeys: []*server.NkeyUser{{Nkey: known}}})
		if err != nil {
			t.Fatal(err)
		}
		srv.Start()
		if !srv.ReadyForConnections(time.Minute) {
			t.Fatal("server not ready")
		}
		return srv
	}
	first, file := serve(publicKey(t, mine)), writeSeedFile(t, mine)
	c, err := Open(t.Context(), Config{URL: first.ClientURL(), User: "agent", KeyFile: file})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	first.Shutdown()
	first.WaitForShutdown()
	second := serve(publicKey(t, other))
	defer func() { second.Shutdown(); second.WaitForShutdown() }()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if r, err := c.Do(ctx, testRequest("s")); !errors.Is(err, ErrDenied) || !strings.Contains(err.Error(), "key") || ctx.Err() != nil {
		t.Errorf("%v, %v", r, err)
	}
	// A request sent before the revocation may still have been processed.
	q := stepCall{client: c, verb: wire.EffectSubmit}
	if _, err := q.interpretReply(nil, fmt.Errorf("%w: %w", ErrNoAnswer, errConnectionLost)); err != nil || !q.maybeProcessed {
		t.Errorf("served: %v, %v", q.maybeProcessed, err)
	}
	// The client reconnects once the key file contains the new key.
	if err := os.Rename(writeSeedFile(t, other), file); err != nil {
		t.Fatal(err)
	}
	if !wait.Until(ctx, time.Minute, 10*time.Millisecond, c.conn.IsConnected) {
		t.Error(c.conn.LastError())
	}
}
