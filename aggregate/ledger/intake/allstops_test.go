package intake

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

const queuedCorrection = `{"task_id":"t","operation":"charge","payload":{},"run_id":"r","causal_id":"a","replaces":"01JZ8M6B7C8D9E0F1G2H3J4K5M"}`

// A stopCounter refuses its first stops, and counts the others.
type stopCounter struct {
	pausingLedger
	code            wire.Code
	refusals, stops atomic.Int64
}

func (l *stopCounter) Supersede(context.Context, aggregate.Caller, ledger.QueuedRequest) *wire.Error {
	if l.refusals.Add(-1) >= 0 {
		return wire.NewError(l.code, "refused")
	}
	l.stops.Add(1)
	return nil
}

func newIntakeWithCorrection(t *testing.T, l *stopCounter) (*Intake, jetstream.JetStream) {
	t.Helper()
	js := startServer(t, Config{})
	if _, err := js.Publish(t.Context(), wire.RequestsSubject("main", "p"), []byte(queuedCorrection)); err != nil {
		t.Fatal(err)
	}
	denials := NewDenials(t.Context(), js, Config{}, func() events.Instant { return 1 }, discardLogger)
	return New(t.Context(), js, Config{}, l, denials, discardLogger), js
}

// Invariant I14.
func TestAllStopsCoverEveryTenantAndRestoredRequests(t *testing.T) {
	l := &stopCounter{}
	i, js := newIntakeWithCorrection(t, l)
	for n := range 2 * concurrentQueues {
		c := aggregate.Caller{Tenant: events.Tenant(fmt.Sprint("t", n)), Principal: "p"}
		enqueue(t, js, c, "other")
		if _, err := js.Publish(t.Context(), wire.RequestsSubject(c.Tenant, c.Principal), []byte(queuedCorrection)); err != nil {
			t.Fatal(err)
		}
	}
	restored := []archive.Message{{Seq: 1, Time: 1, Subject: wire.RequestsSubject("main", "q"), Data: []byte(queuedCorrection)}}
	err := i.TryAllStops(t.Context(), restored, 3).Err
	if got, want := l.stops.Load(), int64(2*concurrentQueues+2); err != nil || got < want {
		t.Errorf("stops = %d, error = %v, want %d and no error", got, err, want)
	}
}

func TestAllStopsNameTheQueuesThatAreUnread(t *testing.T) {
	for name, c := range map[string]struct {
		code                wire.Code
		refusals, stops     int64
		isMissing, isUnread bool
	}{
		"no failure":            {stops: 1},
		"an unavailable ledger": {code: wire.LedgerUnavailable, refusals: 1, isUnread: true},
		"a clock jump":          {code: wire.ClockUntrusted, refusals: 1, isUnread: true},
		"a missing queue":       {isMissing: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := &stopCounter{code: c.code}
			l.refusals.Store(c.refusals)
			i, js := newIntakeWithCorrection(t, l)
			if c.isMissing {
				if err := js.DeleteStream(t.Context(), wire.RequestStream); err != nil {
					t.Fatal(err)
				}
			}
			unread := i.TryAllStops(t.Context(), nil, 3)
			if got := l.stops.Load(); got != c.stops || unread.Has(aggregate.Caller{Tenant: "main", Principal: "p"}) != c.isUnread {
				t.Errorf("stops = %d, unread = %+v; want %d stops, and the queue unread: %t", got, unread, c.stops, c.isUnread)
			}
			if !c.isUnread {
				return
			}
			if err := i.TryAllStops(t.Context(), nil, 3).Err; err != nil || l.stops.Load() != 1 {
				t.Errorf("the next try: stops = %d, error = %v; want 1 and no error", l.stops.Load(), err)
			}
		})
	}
}
