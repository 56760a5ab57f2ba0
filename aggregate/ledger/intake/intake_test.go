package intake

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// recorder is a ledger that accepts every request, except that it blocks those of the tenant
// "stuck" until release is closed.
type recorder struct {
	release chan struct{}

	mu       sync.Mutex
	accepted map[aggregate.Caller][]events.CausalID
}

func (r *recorder) Protects(events.OperationName) bool { return false }

func (r *recorder) Accept(ctx context.Context, c aggregate.Caller, request wire.SubmitRequest, _ events.Instant) *wire.Error {
	if c.Tenant == "stuck" {
		select {
		case <-r.release:
		case <-ctx.Done():
			return wire.NewError(wire.LedgerUnavailable, "stopped")
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.accepted[c] = append(r.accepted[c], *request.CausalID)
	return nil
}

func enqueue(t *testing.T, js jetstream.JetStream, c aggregate.Caller, step events.CausalID) {
	t.Helper()
	body := fmt.Sprintf(`{"task_id":"t","operation":"charge","payload":{},"run_id":"r","causal_id":%q}`, step)
	if _, err := js.Publish(t.Context(), wire.RequestsSubject(c.Tenant, c.Principal), []byte(body)); err != nil {
		t.Fatal(err)
	}
}

// More producers have waiting requests than a server allows consumers. They do not delay another
// producer, and each producer's requests are decided in order (I2, I3, I9).
func TestManyProducersDoNotDelayAnother(t *testing.T) {
	const stuck = 1100
	js := startServer(t, Config{})
	r := &recorder{release: make(chan struct{}), accepted: map[aggregate.Caller][]events.CausalID{}}
	denials := NewDenials(t.Context(), js, Config{}, func() events.Instant { return 1 }, quiet)
	intake := New(t.Context(), js, Config{}, r, denials, quiet)
	for i := range stuck {
		enqueue(t, js, aggregate.Caller{Tenant: "stuck", Principal: events.Principal(fmt.Sprint("p", i))}, "a")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { intake.Run(ctx) })
	awaitWaiting := func(want uint64) {
		t.Helper()
		for n, err := intake.Waiting(ctx); err != nil || n != want; n, err = intake.Waiting(ctx) {
			if !wait.For(ctx, 10*time.Millisecond) {
				t.Fatalf("%d requests are waiting, want %d: %v", n, want, err)
			}
		}
	}

	last, steps := aggregate.Caller{Tenant: "main", Principal: "last"}, []events.CausalID{"a", "b", "c", "d"}
	for _, burst := range [][]events.CausalID{steps[:3], steps[3:]} {
		for _, step := range burst {
			enqueue(t, js, last, step)
		}
		awaitWaiting(stuck)
	}
	close(r.release)
	awaitWaiting(0)
	r.mu.Lock()
	defer r.mu.Unlock()
	if got := slices.Compact(r.accepted[last]); !slices.Equal(got, steps) || len(r.accepted) != stuck+1 {
		t.Errorf("%d producers were served, the last one in the order %v", len(r.accepted), got)
	}
}

// stopper is a ledger that accepts a request and stops the intake at the same time.
type stopper struct {
	recorder
	stop context.CancelFunc
}

func (s *stopper) Accept(context.Context, aggregate.Caller, wire.SubmitRequest, events.Instant) *wire.Error {
	s.stop()
	return nil
}

// A decided request is removed even if the node is stopping, so that it is not decided again.
func TestDecidedRequestIsRemovedDuringStop(t *testing.T) {
	js := startServer(t, Config{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	denials := NewDenials(ctx, js, Config{}, func() events.Instant { return 1 }, quiet)
	l := &worker{Intake: New(ctx, js, Config{}, &stopper{stop: cancel}, denials, quiet), caller: aggregate.Caller{Tenant: "main", Principal: "p"}}
	enqueue(t, js, l.caller, "a")
	var err error
	if l.requests, err = js.Stream(ctx, wire.RequestStream); err != nil {
		t.Fatal(err)
	}
	l.drain(ctx, t.Context())
	if n, err := l.Waiting(t.Context()); n != 0 || err != nil {
		t.Errorf("%d requests are waiting: %v", n, err)
	}
}
