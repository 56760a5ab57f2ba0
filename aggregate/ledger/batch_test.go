package ledger

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// Once the log becomes untrusted, the writer does not append a batch, even if that batch has
// already been decided (invariant W6).
func TestBatchIsNotAppendedToUntrustedLog(t *testing.T) {
	w := newWriteLoop(t, "o")
	release := w.blockAppend()
	first := w.enqueueTask(t, "o", "first")
	w.mustStartAppend(t)
	second := w.enqueueTask(t, "o", "second")
	w.step(t.Context())
	if w.open == nil {
		t.Fatal("the second command was not decided")
	}
	w.Distrust("found unfit")
	release(nil)
	w.awaitAppend(t)
	// the first append was already in flight, so it succeeds
	if o := <-first.reply; o.Refusal != nil {
		t.Fatal(o.Refusal)
	}
	last := w.State().Seq()
	w.step(t.Context())
	if w.inFlight != nil {
		t.Fatal("the batch was appended")
	}
	if o := <-second.reply; o.Refusal == nil || o.Refusal.Code != wire.LedgerUntrusted {
		t.Fatalf("%+v", o.Decision)
	}
	if end, err := w.log.Last(t.Context()); err != nil || end != last {
		t.Fatalf("entry %d was written after the log became untrusted: %v", end, err)
	}
}

// The writer decides the commands of a stale batch again, so that a delayed entry cannot admit an
// effect that has expired in the meantime (invariant W5).
func TestStaleBatchIsDecidedAgain(t *testing.T) {
	w := newWriteLoop(t, "o")
	release := w.blockAppend()
	w.enqueueTask(t, "o", "first")
	w.mustStartAppend(t)
	w.enqueueTask(t, "o", "second")
	w.step(t.Context())
	later := startTime.Add(time.Minute)
	w.clock.read = func() Reading { return Reading{Wall: later, Mono: time.Minute} }
	release(nil)
	w.awaitAppend(t)
	for w.inFlight == nil { // the stale batch is requeued and decided again
		w.step(t.Context())
	}
	if w.inFlight.at != later || len(w.inFlight.commands) != 1 {
		t.Fatalf("an entry with time %s was appended at %s", w.inFlight.at, later)
	}
	w.awaitAppend(t)
}

// Each append error is reported with the appropriate error code. In particular,
// `ledger_unavailable` is used only if the entry was definitely not stored (invariant W4).
func TestAppendErrorsMapToErrorCodes(t *testing.T) {
	for appendErr, code := range map[error]wire.Code{
		eventlog.ErrAppendUnknown: wire.CommitUnknown, eventlog.ErrUnavailable: wire.LedgerUnavailable, eventlog.ErrClosed: wire.LedgerUnavailable,
		eventlog.ErrFull: wire.CapacityExhausted, &eventlog.Distrust{Reason: "test"}: wire.LedgerUntrusted,
	} {
		w := newWriteLoop(t, "o")
		release := w.blockAppend()
		p := w.enqueueTask(t, "o", "task")
		before := w.State()
		w.mustStartAppend(t)
		release(appendErr)
		w.awaitAppend(t)
		if o := <-p.reply; o.Refusal == nil || o.Refusal.Code != code || w.State() != before {
			t.Errorf("append failed with %v: refusal = %+v, want %s and an unchanged state", appendErr, o.Refusal, code)
		}
	}
}
