package intake

import (
	"context"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// slowPolls is a number of idle polls at which the delay has reached maxPollInterval.
const slowPolls = 8

// A timer that is about to sleep restarts its fast polls after a request or a lost connection, each
// time. It leaves no subscription behind.
func TestPollTimerWakes(t *testing.T) {
	js := startServer(t, Config{})
	nc := js.Conn()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	before := nc.NumSubscriptions()
	timer := newPollTimer(nc)
	publish := func() { enqueue(t, js, aggregate.Caller{Tenant: "main", Principal: "p"}, "a") }
	reconnect := func() {
		if err := nc.ForceReconnect(); err != nil {
			t.Fatal(err)
		}
	}
	for i, wake := range []func(){publish, publish, reconnect, publish} {
		timer.awaitPoll(ctx, slowPolls, 0)
		wake()
		for idle := idlePollsPerListing; idle != 0; {
			idle = timer.awaitPoll(ctx, idle, 0)
			if ctx.Err() != nil || idle%idlePollsPerListing != 0 {
				t.Fatalf("wake-up %d: idle polls = %d, %v; want a listing, and then 0", i, idle, ctx.Err())
			}
		}
	}
	timer.awaitPoll(ctx, slowPolls, 0)
	if timer.stop(); timer.subscription.IsValid() || nc.NumSubscriptions() > before+1 {
		t.Errorf("subscriptions = %d, want %d, and at most one that is just ending", nc.NumSubscriptions(), before)
	}
}

func TestPollTimerWithoutListenerNeverSleeps(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		timer := newPollTimer(nil)
		defer timer.stop()
		for idle := slowPolls; idle < 2*idlePollsPerListing; idle++ {
			began := time.Now()
			if next := timer.awaitPoll(t.Context(), idle, 0); next != idle+1 || time.Since(began) != maxPollInterval {
				t.Fatalf("idle polls = %d after %s, want %d after %s", next, time.Since(began), idle+1, maxPollInterval)
			}
		}
		timer.awaitPoll(t.Context(), 2*idlePollsPerListing, 0)
		began := time.Now()
		if timer.awaitPoll(t.Context(), 1000, 0); time.Since(began) != time.Second/2 {
			t.Errorf("a long idle timer polls after %s, want half a second", time.Since(began))
		}
	})
}
