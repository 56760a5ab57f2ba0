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
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// recordingLedger is a fake ledger that accepts every request. Requests from the tenant "stuck"
// block until `release` is closed.
type recordingLedger struct {
	acceptor
	release chan struct{}

	mu       sync.Mutex
	accepted map[aggregate.Caller][]events.CausalID
}

func (r *recordingLedger) Protects(events.OperationName) bool { return false }

func (r *recordingLedger) AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []ledger.QueuedRequest) (int, *wire.Error) {
	if c.Tenant == "stuck" {
		select {
		case <-r.release:
		case <-ctx.Done():
			return 0, wire.NewError(wire.LedgerUnavailable, "stopped")
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.accepted[c] = append(r.accepted[c], *requests[0].Request.CausalID)
	return 1, nil
}

func enqueue(t *testing.T, js jetstream.JetStream, c aggregate.Caller, step events.CausalID) {
	t.Helper()
	body := fmt.Sprintf(`{"task_id":"t","operation":"charge","payload":{},"run_id":"r","causal_id":%q}`, step)
	if _, err := js.Publish(t.Context(), wire.RequestsSubject(c.Tenant, c.Principal), []byte(body)); err != nil {
		t.Fatal(err)
	}
}

// Blocked producers do not delay other producers, even if there are more of them than the NATS
// server's consumer limit. Each producer's requests are still decided in order (invariants I2, I3
// and I9).
func TestBlockedProducersDoNotDelayOthers(t *testing.T) {
	const stuck = 1100
	js := startServer(t, Config{})
	r := &recordingLedger{release: make(chan struct{}), accepted: map[aggregate.Caller][]events.CausalID{}}
	denials := NewDenials(t.Context(), js, Config{}, func() events.Instant { return 1 }, discardLogger)
	intake := New(t.Context(), js, Config{}, r, denials, discardLogger)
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

// stoppingLedger is a fake ledger that stops the intake while accepting a request.
type stoppingLedger struct {
	recordingLedger
	stop context.CancelFunc
}

func (s *stoppingLedger) AcceptInOrder(context.Context, aggregate.Caller, []ledger.QueuedRequest) (int, *wire.Error) {
	s.stop()
	return 1, nil
}

// A decided request is removed even if the node is stopping, so that the request is not decided
// again.
func TestDecidedRequestIsRemovedDuringShutdown(t *testing.T) {
	js := startServer(t, Config{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	denials := NewDenials(ctx, js, Config{}, func() events.Instant { return 1 }, discardLogger)
	l := &worker{Intake: New(ctx, js, Config{}, &stoppingLedger{stop: cancel}, denials, discardLogger), caller: aggregate.Caller{Tenant: "main", Principal: "p"}}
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
