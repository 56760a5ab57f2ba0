package ledger

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// The sweeper ends exactly the evicted effects that have been stopped or have expired, wherever they are in their group.
func TestSweeperEndsEvictedEffects(t *testing.T) {
	const size = 300
	for name, c := range map[string]struct {
		isCanceled func(i int) bool
		after      time.Duration
		want       int
	}{
		"the oldest":       {func(i int) bool { return i < 100 }, 0, size - 100},
		"a few":            {func(i int) bool { return i%100 == 99 }, 0, size - 3},
		"a run in between": {func(i int) bool { return i >= 100 && i < 200 }, 0, size - 100},
		"all expire":       {func(i int) bool { return i == 1 }, time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := rehearsal.New()
			for i := range size {
				run := events.RunID("kept")
				if c.isCanceled(i) {
					run = "canceled"
				}
				w.Do(rehearsal.Submit(rehearsal.Producer, "note", "{}", run, events.CausalID(strconv.Itoa(i))))
			}
			w.Do(aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "canceled", Reason: "a mistake"})
			evicted, err := aggregate.Restore(rehearsal.NewSnapshot(w.State), 0)
			if err != nil || evicted.EvictedBacklog() != size {
				t.Fatalf("%d effects are evicted (%v), want %d", evicted.EvictedBacklog(), err, size)
			}
			l := runWriter(t, newWriterWithFrozenClock(w.At.Add(c.after), newMemoryLog(t, w), evicted))
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := l.Sweep(ctx, time.Second/4); err != nil {
				t.Fatal(err)
			}
			if got := l.State().AdmittedCount(); got != c.want {
				t.Errorf("%s: %d effects still wait, want %d", name, got, c.want)
			}
		})
	}
}
