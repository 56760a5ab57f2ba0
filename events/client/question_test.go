package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/wire"
)

// scripted is a client, and a ledger that answers its submits as answer does, one after the other.
func scripted(t *testing.T, answer func(*nats.Msg)) *Client {
	t.Helper()
	url := bareServer(t)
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

func settled(m *nats.Msg) {
	_ = m.Respond([]byte(`{"effect_id":"E","state":"settled","outcome":"succeeded","position":"7.0"}`))
}

func wish(step string) Request {
	return Request{Task: "t", Run: "r", Step: step, Operation: "o", Payload: struct{}{}}
}

// A request is not repeated when its answer could not come in time any more.
func TestNoRepetitionAtTheLastMoment(t *testing.T) {
	var asked atomic.Int64
	var late <-chan time.Time
	begun := make(chan struct{})
	c := scripted(t, func(m *nats.Msg) {
		if <-begun; asked.Add(1) == 1 {
			<-late
		}
		reply := nats.NewMsg(m.Reply)
		reply.Header.Set(wire.HeaderErrorCode, "503")
		reply.Data = []byte(`{"error":{"code":"ledger_unavailable","message":"no node leads at present"}}`)
		_ = m.RespondMsg(reply)
	})
	const patience = 2 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	late = time.After(patience - lastChance)
	close(begun)
	if _, err := c.Do(ctx, wish("s")); !errors.Is(err, ErrUnreachable) || asked.Load() > 1 {
		t.Errorf("%v, after %d requests", err, asked.Load())
	}
}

// The caller's time is what is waited for, not the four seconds that the ledger waits by itself. The
// first wait is short, so that a needed approval is told soon.
func TestWaitFromContext(t *testing.T) {
	var (
		mu    sync.Mutex
		waits []int64
	)
	c := scripted(t, func(m *nats.Msg) {
		var r struct {
			TimeoutMS int64 `json:"timeout_ms"`
		}
		if err := json.Unmarshal(m.Data, &r); err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		if waits = append(waits, r.TimeoutMS); len(waits) == 6 {
			settled(m)
			return
		}
		reply := nats.NewMsg(m.Reply)
		reply.Header.Set(wire.HeaderErrorCode, "504")
		reply.Data = []byte(`{"error":{"code":"wait_timeout","message":"ask again","effect":{"effect_id":"E","state":"dispatched","position":"7.0"}}}`)
		_ = m.RespondMsg(reply)
	})
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	if r, err := c.Do(ctx, wish("s")); err != nil {
		t.Fatal(r, err)
	}
	mu.Lock()
	defer mu.Unlock()
	if waits[0] != 2000 || waits[1] != 4000 || waits[2] != 8000 || waits[5] <= 8000 || waits[5] > 14_500 {
		t.Errorf("waits %v", waits)
	}
}

// More callers than the ledger serves at a time take their turn.
func TestManyAsk(t *testing.T) {
	const callers = 3 * maxInFlight
	var (
		mu       sync.Mutex // of all that follows
		open     []*nats.Msg
		answered int
		c        *Client
	)
	mu.Lock()
	c = scripted(t, func(m *nats.Msg) {
		mu.Lock()
		defer mu.Unlock()
		if open = append(open, m); len(open) < maxInFlight {
			return
		}
		c.mu.Lock()
		if n := len(c.calls); n > maxInFlight {
			t.Errorf("%d requests at a time", n)
		}
		c.mu.Unlock()
		for _, m := range open { // all that may be asked at a time
			settled(m)
		}
		answered, open = answered+len(open), nil
	})
	mu.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var all errgroup.Group
	for i := range callers {
		all.Go(func() error {
			r, err := c.Do(ctx, wish(fmt.Sprint(i)))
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

// A user whose key is taken away while its client is connected is told so, in time.
func TestKeyTakenAway(t *testing.T) {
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
	first := serve(publicKey(t, mine))
	c, err := Open(t.Context(), Config{URL: first.ClientURL(), User: "agent", KeyFile: seedFile(t, mine)})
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
	if r, err := c.Do(ctx, wish("s")); !errors.Is(err, ErrDenied) || !strings.Contains(err.Error(), "key") || ctx.Err() != nil {
		t.Errorf("%v, %v", r, err)
	}
	// A request that had left before may have been served all the same.
	q := question{client: c, verb: wire.EffectSubmit}
	if _, err := q.interpret(nil, fmt.Errorf("%w: %w", ErrNoAnswer, errConnectionLost)); err != nil || !q.served {
		t.Errorf("served: %v, %v", q.served, err)
	}
}
