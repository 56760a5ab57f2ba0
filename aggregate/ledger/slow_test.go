package ledger

import (
	"crypto/rand"
	"io"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// delayDecisions makes the next decisions take the given durations, in order. Later decisions are
// not delayed. The delay is injected through the entropy source, which the writer reads once per
// decision.
func (w *writeLoop) delayDecisions(durations ...time.Duration) {
	var elapsed time.Duration
	read := func() Reading { return Reading{Wall: startTime.Add(elapsed), Mono: elapsed} }
	w.cfg.Read, w.clock.read = read, read
	w.cfg.Entropy = readerFunc(func(b []byte) (int, error) {
		if len(durations) > 0 {
			elapsed, durations = elapsed+durations[0], durations[1:]
		}
		return io.ReadFull(rand.Reader, b)
	})
}

// A command is eventually committed even if deciding it always takes longer than maxBatchAge. The
// commands that were queued before it are committed first (invariant W12).
func TestSlowCommandIsEventuallyCommitted(t *testing.T) {
	w := newWriteLoop(t, "a", "b", "c")
	w.delayDecisions(0, 2*maxBatchAge, 0, 2*maxBatchAge, 2*maxBatchAge, 2*maxBatchAge)
	before, slow, after := w.enqueueTask(t, "a", "before"), w.enqueueTask(t, "b", "slow"), w.enqueueTask(t, "c", "after")
	// After this step, the batch that contains the first two commands is too old to append.
	w.step(t.Context())
	for _, p := range []*pendingCommand{before, slow} {
		w.mustStartAppend(t)
		if len(w.inFlight.commands) != 1 || w.inFlight.commands[0] != p {
			t.Fatalf("the entry has %d commands, want only %+v", len(w.inFlight.commands), p.command)
		}
		w.finishAppend(t.Context(), <-w.inFlight.result)
		if o := <-p.reply; o.Refusal != nil {
			t.Fatal(o.Refusal)
		}
	}
	if len(after.reply) > 0 {
		t.Error("the last command overtook the slow one")
	}
}

// When many fast commands are queued, the writer closes the batch before their combined decision
// time can exceed the maximum batch age.
func TestBatchClosesAtDecisionTimeLimit(t *testing.T) {
	w := newWriteLoop(t, "a")
	var durations []time.Duration
	for i := range 100 {
		durations = append(durations, 10*time.Millisecond)
		w.enqueueTask(t, "a", "task-"+string(rune('a'+i/10))+string(rune('a'+i%10)))
	}
	w.delayDecisions(durations...)
	w.mustStartAppend(t)
	if n := len(w.inFlight.commands); n != 3 {
		t.Errorf("the entry has %d commands", n)
	}
	w.awaitAppend(t)
}

// Evaluating one principal's payload blocks other requests from the same principal, but not
// requests from other principals (invariant W11).
func TestEvaluationBlocksOnlyItsPrincipal(t *testing.T) {
	var e evaluationLimiter
	const busy, other = events.Actor("main/busy"), events.Actor("main/other")
	second := make(chan bool, 1)
	running := false
	e.run(busy, time.Hour, func() {
		running = true
		go func() {
			second <- e.run(busy, time.Hour, func() {
				if running {
					t.Error("two evaluations of one principal ran at once")
				}
			})
		}()
		if !e.run(other, time.Hour, func() { time.Sleep(10 * time.Millisecond) }) {
			t.Error("another principal had to wait")
		}
		running = false
	})
	if !<-second {
		t.Error("the second evaluation did not run")
	}
}
