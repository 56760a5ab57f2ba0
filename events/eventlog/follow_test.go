package eventlog

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

// Invariant L8. A paused consumer goes on sending heartbeats.
func TestFollowReplacesItsConsumer(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"deleted", "paused", "paused on the only writer"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			ctx, isAlone := testContext(t), fault == "paused on the only writer"
			s, _, writer := newProxiedStream(t, Config{Alone: isAlone})
			if isAlone {
				writer = s
			}
			d := s.Follow("test", 1)
			defer d.Stop()
			var name string
			awaitNewConsumer := func() {
				await(t, "a new consumer", func() (found bool) {
					for c := range s.stream.ListConsumers(ctx).Info() {
						if c.Name != name && c.NumWaiting > 0 {
							name, found = c.Name, true
						}
					}
					return found
				})
			}
			wantDelivered := func(list []events.Stored) {
				appendAll(t, writer, list)
				for i := range list {
					got, err := d.Next(ctx)
					wantError(t, err, nil)
					wantEntries(t, []events.Stored{got}, list[i:i+1])
				}
			}
			list := newTestEntries(5, "a", 0)
			awaitNewConsumer()
			wantDelivered(list[:1])
			if fault == "deleted" {
				wantError(t, s.stream.DeleteConsumer(ctx, name), nil)
			} else {
				_, err := s.stream.PauseConsumer(ctx, name, time.Now().Add(time.Hour))
				wantError(t, err, nil)
			}
			wantDelivered(list[1:3])
			awaitNewConsumer()
			wantDelivered(list[3:])
			d.Stop()
			for left := range s.stream.ConsumerNames(ctx).Name() {
				t.Errorf("consumer %s is left, want none", left)
			}
		})
	}
}

// A follower that falls behind holds few large entries, and then gets the rest from the same consumer.
func TestFollowPrefetchesLimitedBytes(t *testing.T) {
	t.Parallel()
	const entries, entryBytes = 32, 512 << 10
	ctx := testContext(t)
	s := createLog(t, startServer(t, t.TempDir()).ClientURL(), Config{LedgerID: testLedgerID})
	d := s.Follow("test", 1)
	defer d.Stop()
	var name string
	var delivered uint64
	awaitConsumer := func(what string, isReady func(waiting int) bool) {
		await(t, what, func() (found bool) {
			for c := range s.stream.ListConsumers(ctx).Info() {
				name, delivered = c.Name, c.Delivered.Stream
				found = isReady(c.NumWaiting)
			}
			return found
		})
	}
	awaitConsumer("a request for entries", func(waiting int) bool { return waiting > 0 })
	first, list := name, newTestEntries(entries, "a", entryBytes)
	appendAll(t, s, list)
	awaitConsumer("the end of the prefetch", func(waiting int) bool { return waiting == 0 || delivered == entries })
	if want := uint64(prefetchBytes / entryBytes); delivered > want {
		t.Errorf("prefetched entries = %d, want at most %d", delivered, want)
	}
	for i := range list {
		got, err := d.Next(ctx)
		wantError(t, err, nil)
		wantEntries(t, []events.Stored{got}, list[i:i+1])
	}
	awaitConsumer("a consumer", func(int) bool { return true })
	if name != first {
		t.Errorf("consumer = %s, want %s", name, first)
	}
}
