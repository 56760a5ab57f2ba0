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
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

const overflowTime events.Instant = 1_800_000_000e9

var flooder = aggregate.Caller{Tenant: "main", Principal: "flooder"}

// newIntakeAt returns an intake whose clock stands still.
func newIntakeAt(t *testing.T, js jetstream.JetStream, c Config, now events.Instant) *Intake {
	l := &recordingLedger{accepted: map[aggregate.Caller][]events.CausalID{}}
	return New(t.Context(), js, c, l, NewDenials(t.Context(), js, c, func() events.Instant { return now }, discardLogger), discardLogger)
}

func awaitCondition(t *testing.T, what string, isTrue func() bool) {
	t.Helper()
	if !wait.Until(t.Context(), time.Minute, 5*time.Millisecond, isTrue) {
		t.Fatalf("timed out waiting for %s", what)
	}
}

func runUntilCleanup(t *testing.T, run func(context.Context)) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { run(t.Context()) })
}

// readOverflows returns what a node finds that starts at the given time.
func readOverflows(t *testing.T, js jetstream.JetStream, c Config, now events.Instant) []Overflow {
	t.Helper()
	next := newIntakeAt(t, js, c, now)
	if _, err := next.OpenDenials(t.Context()); err != nil {
		t.Fatal(err)
	}
	return next.Overflows()
}

type purgerFunc func() error

func (f purgerFunc) PurgeThrough(string, string, uint64) error { return f() }

// However briefly the queue is full, another node knows it for a day (invariant I15).
func TestOverflowIsRecordedAtARemoval(t *testing.T) {
	share := []Overflow{{Tenant: "main", Principal: "flooder", At: overflowTime}}
	for name, tc := range map[string]struct {
		before, during, large int
		want                  []Overflow
	}{
		"never full":              {before: 10, during: 19},
		"full before the removal": {before: 30, want: share},
		"full during the removal": {before: 10, during: 20, want: share},
		"another's large requests": {before: 25, large: 16,
			want: []Overflow{{Tenant: "main", Principal: "large", IsWholeQueue: true, At: overflowTime}}},
	} {
		t.Run(name, func(t *testing.T) {
			c := Config{QueuedPerPrincipal: 30, RequestBytes: mib}
			js := startServer(t, c)
			c.Purger = purgerFunc(func() error {
				for range tc.during {
					enqueue(t, js, flooder, "late")
				}
				return jetstream.ErrBadRequest // the worker deletes them instead
			})
			w := &worker{Intake: newIntakeAt(t, js, c, overflowTime), caller: flooder}
			w.requests, _ = js.Stream(t.Context(), wire.RequestStream)
			var group []decidedRequest
			for n := range tc.before {
				enqueue(t, js, flooder, "early")
				group = append(group, decidedRequest{seq: uint64(n + 1)})
			}
			for range tc.large {
				if _, err := js.Publish(t.Context(), wire.RequestsSubject("main", "large"), make([]byte, 60<<10)); err != nil {
					t.Fatal(err)
				}
			}
			w.newRemover(t.Context(), t.Context()).remove(group)
			if err := js.DeleteStream(t.Context(), wire.RequestStream); err != nil { // only the record remains
				t.Fatal(err)
			}
			if got := readOverflows(t, js, c, overflowTime.Add(24*time.Hour)); !slices.Equal(got, tc.want) {
				t.Errorf("overflows after a day = %+v, want %+v", got, tc.want)
			}
			if got := readOverflows(t, js, c, overflowTime.Add(25*time.Hour)); got != nil {
				t.Errorf("overflows after 25 hours = %+v, want none", got)
			}
		})
	}
}

// Neither a higher limit nor a flood of denials erases an overflow.
func TestOverflowOutlastsItsEvidence(t *testing.T) {
	c := Config{QueuedPerPrincipal: 1, DenialBytes: mib}
	js := startServer(t, c)
	enqueue(t, js, flooder, "a")
	c.QueuedPerPrincipal = 100
	runUntilCleanup(t, newIntakeAt(t, js, c, overflowTime).Run)
	isRecorded := func() bool { return len(readOverflows(t, js, c, overflowTime)) == 1 }
	awaitCondition(t, "the record", isRecorded)
	for range 3 {
		if _, err := js.Publish(t.Context(), wire.DeniedSubject("main", wire.Forbidden), make([]byte, mib/2)); err != nil {
			t.Fatal(err)
		}
	}
	awaitCondition(t, "the displaced record to return", isRecorded)
}

func TestIndexReadsOnlyNewRequests(t *testing.T) {
	js := startServer(t, Config{})
	i, total := newIntakeAt(t, js, Config{}, overflowTime), 0
	for _, round := range []struct{ added, maxCalls int }{{500, 500 + 2*maxBatchRequests + 1}, {0, 2}, {3, 5}} {
		for range round.added {
			total++
			enqueue(t, js, flooder, events.CausalID(fmt.Sprint(total)))
		}
		before := js.Conn().Stats().OutMsgs
		all, err := i.QueueOf(t.Context(), flooder)
		if calls := int(js.Conn().Stats().OutMsgs - before); err != nil || len(all) != total || calls > round.maxCalls {
			t.Errorf("read %d requests (%v) in %d calls, want %d in at most %d", len(all), err, calls, total, round.maxCalls)
		}
	}
}
