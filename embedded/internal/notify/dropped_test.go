package notify

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// dropWatch polls a total of dropped steps, and records the count of each summary that is posted.
type dropWatch struct {
	total    aggregate.DroppedSteps
	history  notificationHistory
	reporter *dropReporter
	failure  error
	posted   []int
}

func newDropWatch() *dropWatch {
	w := &dropWatch{total: aggregate.DroppedSteps{Tenant: "main"}, history: notificationHistory{}}
	w.restart()
	return w
}

func (w *dropWatch) restart() {
	w.reporter = &dropReporter{bursts: map[events.Tenant]*dropBurst{},
		notice: func(d aggregate.DroppedSteps) *Notice { return &Notice{Count: int(d.Count)} },
		post: func(_ context.Context, n *Notice) error {
			if w.failure == nil {
				w.posted = append(w.posted, n.Count)
			}
			return w.failure
		}}
}

// run polls for a while, and drops the given number of steps before each poll.
func (w *dropWatch) run(d time.Duration, drops int) {
	for range d / pollInterval {
		for range drops {
			now := events.InstantOf(time.Now())
			w.total.Add(&aggregate.NotDone{DroppedAt: now, Since: now})
		}
		w.reporter.poll(context.Background(), []aggregate.DroppedSteps{w.total}, w.history)
		time.Sleep(pollInterval)
	}
}

func TestBurstOfDroppedStepsIsOneSummary(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		w := newDropWatch()
		w.run(30*time.Second, 500)
		w.run(time.Minute, 0)
		w.restart()
		w.run(time.Minute, 0)
		w.failure = errors.New("unavailable")
		w.run(pollInterval, 1)
		w.run(time.Minute, 0)
		w.failure = nil
		w.run(time.Minute, 0)
		if want := []int{3000, 3001}; !slices.Equal(w.posted, want) {
			t.Errorf("summaries = %v, want %v", w.posted, want)
		}
	})
}

func TestEndlessDropsAreSummarizedLessAndLessOften(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		w := newDropWatch()
		if w.run(maxDropBurstAge+pollInterval, 1); len(w.posted) != 1 {
			t.Fatalf("summaries after a minute = %v, want one", w.posted)
		}
		w.run(3*time.Hour, 1)
		w.posted = nil
		if w.run(5*time.Hour, 1); len(w.posted) != 5 {
			t.Errorf("summaries in five later hours = %v, want five", w.posted)
		}
	})
}
