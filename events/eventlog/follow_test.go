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
					wantEntries(t, []events.Stored{got.Stored}, list[i:i+1])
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
