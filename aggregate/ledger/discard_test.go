package ledger

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// An emptySnapshot has no records, and calls onEvict at the start of each eviction.
type emptySnapshot struct {
	of      *aggregate.State
	onEvict func()
}

func (s emptySnapshot) At() (uint64, events.Digest) {
	s.onEvict()
	return s.of.Seq(), s.of.Head().SHA256
}
func (emptySnapshot) Record(aggregate.Key) ([]byte, error)                      { return nil, nil }
func (emptySnapshot) Rows(aggregate.Kind, string, int) ([]aggregate.Row, error) { return nil, nil }

// delayEvictions makes every eviction take longer than a batch may be old.
func (w *writeLoop) delayEvictions() {
	var elapsed time.Duration
	read := func() Reading { return Reading{Wall: startTime.Add(elapsed), Mono: elapsed} }
	w.cfg.Read, w.clock.read = read, read
	stored := emptySnapshot{w.State(), func() { elapsed += 2 * maxBatchAge }}
	w.cfg.Snapshot = func() aggregate.Snapshot { return stored }
}

// A batch gets its time after the eviction (invariant W14).
func TestSlowEvictionDoesNotAgeTheBatch(t *testing.T) {
	w := newWriteLoop(t, "a")
	w.delayEvictions()
	p := w.enqueueTask(t, "a", "task")
	w.mustStartAppend(t)
	w.awaitAppend(t)
	now, _ := w.Now()
	if o := <-p.reply; o.Refusal != nil || o.At != now {
		t.Errorf("decided at %v with refusal %v, want %v and none", o.At, o.Refusal, now)
	}
}

// A slow eviction outlives its batch, whose caller may have stopped waiting by then (invariant W14).
func TestSlowEvictionSurvivesADiscardedBatch(t *testing.T) {
	for _, isInFlight := range []bool{false, true} {
		t.Run(fmt.Sprint("append in flight: ", isInFlight), func(t *testing.T) {
			w := newWriteLoop(t, "a")
			for i := range aggregate.Resident + 1 {
				w.enqueueTask(t, "a", fmt.Sprint(i))
			}
			for w.fill(w.cfg.MaxEvents); w.open != nil; w.fill(w.cfg.MaxEvents) {
				w.startAppend(t.Context())
				w.awaitAppend(t)
			}
			if isInFlight {
				w.enqueueTask(t, "a", "in-flight")
				w.mustStartAppend(t)
			}
			w.delayEvictions()
			p := w.enqueueTask(t, "a", "abandoned")
			w.fill(w.cfg.MaxEvents)
			w.queue.abandon(p)
			if isInFlight {
				if w.State().Seq() != w.inFlight.base.Seq() {
					t.Error("a state was published before its entry was acknowledged")
				}
				w.awaitAppend(t)
			}
			w.startAppend(t.Context())
			if s := w.State(); !s.Evicted() || s.Task("main", "abandoned") != nil {
				t.Errorf("evicted = %t, task = %v; want the eviction without the discarded task", s.Evicted(), s.Task("main", "abandoned"))
			}
		})
	}
}

// After a stall, the oldest caller times out while each batch is decided. The writer still makes
// progress, and writes nothing for a caller that was told so (invariants W4 and W14).
func TestCallersThatTimeOutDoNotDiscardEveryBatch(t *testing.T) {
	w := newWriteLoop(t, "a")
	var waiting []*pendingCommand
	for i := range 10 {
		waiting = append(waiting, w.enqueueTask(t, "a", fmt.Sprint(i)))
	}
	var isAbandoned []bool
	w.cfg.Entropy = readerFunc(func(b []byte) (int, error) {
		if len(w.open.commands) == 1 {
			isAbandoned = append(isAbandoned, w.queue.abandon(waiting[len(isAbandoned)]))
		}
		return rand.Read(b)
	})
	w.step(t.Context())
	w.mustStartAppend(t)
	w.awaitAppend(t)
	for i := range waiting {
		want := i >= len(isAbandoned) || !isAbandoned[i]
		if got := w.State().Task("main", events.TaskID(fmt.Sprint(i))) != nil; got != want {
			t.Errorf("task %d exists = %t, want %t", i, got, want)
		}
	}
}

// A claim can time out until it is sent to the log, even in a repeated batch (invariant W8).
func TestClaimInRepeatedBatchCanTimeOut(t *testing.T) {
	w := newWriteLoop(t, "a")
	claim, other := w.enqueueCommand(t, events.SystemActor, aggregate.ClaimEffect{}), w.enqueueTask(t, "a", "task")
	w.fill(w.cfg.MaxEvents)
	w.queue.abandon(other)
	w.startAppend(t.Context())
	w.fill(w.cfg.MaxEvents)
	if !w.queue.abandon(claim) {
		t.Error("the claim was taken before its append, want it to be abandoned")
	}
}
