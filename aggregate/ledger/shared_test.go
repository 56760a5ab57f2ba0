package ledger

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// newMemoryLog returns an in-memory log that contains the entries of the simulated ledger w.
func newMemoryLog(t *testing.T, w *rehearsal.World) *eventlog.Memory {
	t.Helper()
	log := eventlog.NewMemory(rehearsal.LedgerID, rehearsal.Start.Time())
	for _, e := range w.Entries {
		if err := log.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	return log
}

// newWriterWithFrozenClock returns a writer whose wall clock is frozen at the given time. It does
// not start the writer.
func newWriterWithFrozenClock(wall events.Instant, log *eventlog.Memory, state *aggregate.State) *Ledger {
	return New(Config{Writer: "W", Read: func() Reading { return Reading{Wall: wall} }, Entropy: rand.Reader, Shared: true}, log, state.Branch())
}

// runWriter runs a writer until the test ends.
func runWriter(t *testing.T, l *Ledger) *Ledger {
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan error, 1)
	go func() { over <- l.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-over })
	return l
}

func newOpenTaskCommand(id events.TaskID) aggregate.OpenTask {
	return aggregate.OpenTask{Caller: rehearsal.Operator, ExpiresAt: rehearsal.Start.Add(time.Hour),
		Request: wire.TaskOpenRequest{TaskID: id, Budgets: events.Amounts{"calls": 1}}}
}

// The writer does not write to a log that has diverged from the writer's own state (invariants W3
// and W6).
func TestDivergedLogIsUntrusted(t *testing.T) {
	ours, theirs := rehearsal.New(), rehearsal.New()
	ours.Do(newOpenTaskCommand("ours"))
	theirs.Do(newOpenTaskCommand("theirs"))
	theirs.Do(newOpenTaskCommand("more"))
	log := newMemoryLog(t, theirs)
	l := runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), log, ours.State))
	_, err := l.Do(t.Context(), rehearsal.Operator.Actor(), newOpenTaskCommand("next"))
	var e *wire.Error
	if !errors.As(err, &e) || e.Code != wire.LedgerUntrusted || !strings.Contains(l.Distrusted(), "does not contain the hash") {
		t.Fatalf("%v %q", err, l.Distrusted())
	}
	if last, err := log.Last(t.Context()); err != nil || last != theirs.State.Seq() {
		t.Fatalf("the log ends at %d: %v", last, err)
	}
	if l.State().Seq() != ours.State.Seq() {
		t.Fatal("the diverged history was adopted")
	}
}

// Ledger time does not go backward, even if the previous entry was appended by another writer whose
// clock is ahead (invariant W5).
func TestTimeIsMonotonicAcrossWriters(t *testing.T) {
	w := rehearsal.New()
	log := newMemoryLog(t, w)
	now := rehearsal.Start.Add(time.Minute)
	behind := runWriter(t, newWriterWithFrozenClock(now, log, w.State))
	ahead := runWriter(t, newWriterWithFrozenClock(now.Add(4*time.Second), log, w.State))
	for i, l := range []*Ledger{behind, ahead, behind, ahead, behind} {
		if o, err := l.Do(t.Context(), rehearsal.Operator.Actor(), newOpenTaskCommand(events.TaskID(fmt.Sprint(i)))); err != nil || o.Refusal != nil {
			t.Fatal(err, o.Refusal)
		}
	}
	entries, err := log.Read(t.Context(), w.State.Seq(), 10)
	if err != nil || len(entries) != 6 {
		t.Fatal(len(entries), err)
	}
	for i := range entries[1:] {
		if entries[i+1].Time < entries[i].Time {
			t.Fatalf("entry %d has time %s, but the previous entry has %s", entries[i+1].Seq, entries[i+1].Time, entries[i].Time)
		}
	}
}

// notifyingContext is a context that signals when its Done method is called.
type notifyingContext struct {
	context.Context
	once    *sync.Once
	waiting *sync.WaitGroup
}

func (a notifyingContext) Done() <-chan struct{} {
	a.once.Do(a.waiting.Done)
	return a.Context.Done()
}

// An entry never exceeds its size limits, no matter how many commands are queued.
func TestEntriesStayWithinSizeLimits(t *testing.T) {
	w := rehearsal.New()
	log := newMemoryLog(t, w)
	l := newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), log, w.State)
	var waiting, answered sync.WaitGroup
	for i := range 400 {
		size := 50_000
		if i%8 != 0 {
			size = 50
		}
		c := rehearsal.Submit(rehearsal.Producer, "note", `{"account":"`+strings.Repeat("x", size)+`"}`, "run", events.CausalID(fmt.Sprint(i)))
		waiting.Add(1)
		ctx := notifyingContext{t.Context(), new(sync.Once), &waiting}
		answered.Go(func() {
			if o, err := l.Do(ctx, c.Actor(), c); err != nil || o.Refusal != nil {
				t.Error(err, o.Refusal)
			}
		})
	}
	waiting.Wait()
	runWriter(t, l)
	answered.Wait()
	var events int
	for seq := w.State.Seq() + 1; seq <= l.State().Seq(); seq++ {
		entries, err := log.Read(t.Context(), seq, 1)
		if err != nil {
			t.Fatal(err)
		}
		events += len(entries[0].Events)
		if n, size := len(entries[0].Events), len(entries[0].Body); n > l.cfg.MaxEvents || size > l.cfg.MaxBytes+1024 {
			t.Errorf("entry %d has %d events, %d bytes", seq, n, size)
		}
	}
	if events != 3*400 {
		t.Fatalf("%d events", events)
	}
}
