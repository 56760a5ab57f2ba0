package intake

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

// A pausingLedger refuses the first request of the tenant "paused" until it is resumed.
type pausingLedger struct {
	acceptor
	isResumed atomic.Bool

	mu      sync.Mutex
	history map[string][]string // by subject
}

func (l *pausingLedger) record(subject, event string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history[subject] = append(l.history[subject], event)
}

func (*pausingLedger) Protects(events.OperationName) bool { return false }

func (l *pausingLedger) Supersede(_ context.Context, c aggregate.Caller, _ ledger.QueuedRequest) *wire.Error {
	l.record(wire.RequestsSubject(c.Tenant, c.Principal), "stop")
	return nil
}

func (l *pausingLedger) AcceptInOrder(_ context.Context, c aggregate.Caller, requests []ledger.QueuedRequest) (int, *wire.Error) {
	r := requests[0].Request
	if c.Tenant == "paused" && *r.CausalID == "first" && !l.isResumed.Load() {
		return 0, wire.NewError(wire.Paused, "paused")
	}
	l.record(wire.RequestsSubject(c.Tenant, c.Principal), string(*r.CausalID))
	return 1, nil
}

// Invariants I2, I3 and I14.
func TestWaitingRestoredRequestStopsOnlyItsProducer(t *testing.T) {
	js, l := startServer(t, Config{}), &pausingLedger{history: map[string][]string{}}
	i := New(t.Context(), js, Config{}, l, NewDenials(t.Context(), js, Config{}, func() events.Instant { return 1 }, discardLogger), discardLogger)
	var restored []archive.Message
	for _, tenant := range []events.Tenant{"paused", "main"} {
		for _, step := range []string{`"first"`, `"correction","replaces":"01JZ8M6B7C8D9E0F1G2H3J4K5M"`} {
			restored = append(restored, archive.Message{Seq: uint64(len(restored) + 1), Time: 1, Subject: wire.RequestsSubject(tenant, "p"),
				Data: fmt.Appendf(nil, `{"task_id":"t","operation":"charge","payload":{},"run_id":"r","causal_id":%s}`, step)})
		}
		enqueue(t, js, aggregate.Caller{Tenant: tenant, Principal: "p"}, "queued")
	}
	runUntilCleanup(t, func(ctx context.Context) {
		i.RunWithRestored(ctx, restored, func(subject string) { l.record(subject, "forget") })
	})
	await := func(tenant events.Tenant, want ...string) {
		t.Helper()
		var got []string
		awaitCondition(t, fmt.Sprint(want, " in ", tenant), func() bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			got = l.history[wire.RequestsSubject(tenant, "p")]
			return len(got) >= len(want)
		})
		if !slices.Equal(got, want) {
			t.Fatalf("history in %s = %v, want %v", tenant, got, want)
		}
	}
	await("main", "first", "stop", "correction", "forget", "queued")
	await("paused", "stop")
	l.isResumed.Store(true)
	await("paused", "stop", "first", "correction", "forget", "queued")
}

// Invariant I14.
func TestCorrectionsOfOneStepAreReadBeforeTheFirstIsDecided(t *testing.T) {
	js, l := startServer(t, Config{}), &pausingLedger{history: map[string][]string{}}
	subject := wire.RequestsSubject("main", "p")
	for _, step := range []string{"a", "a", "b"} {
		body := fmt.Appendf(nil, `{"task_id":"t","operation":"charge","payload":{},"run_id":"r","causal_id":%q,"replaces":"01JZ8M6B7C8D9E0F1G2H3J4K5M"}`, step)
		if _, err := js.Publish(t.Context(), subject, body); err != nil {
			t.Fatal(err)
		}
	}
	denials := NewDenials(t.Context(), js, Config{}, func() events.Instant { return 1 }, discardLogger)
	runUntilCleanup(t, New(t.Context(), js, Config{}, l, denials, discardLogger).Run)
	var got []string
	awaitCondition(t, "the last decision", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		got = l.history[subject]
		return slices.Contains(got, "b")
	})
	if want := []string{"stop", "stop", "a", "a", "b"}; !slices.Equal(got, want) {
		t.Errorf("history = %v, want %v", got, want)
	}
}
