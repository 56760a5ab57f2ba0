package ledger

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A batch decided before the log became untrusted is not appended afterwards (W6).
func TestBatchIsNotAppendedAfterDistrust(t *testing.T) {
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
	if o := <-first.reply; o.Refusal != nil { // already in flight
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

// A stale batch is decided again, so that a late entry cannot admit an expired effect (W5).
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

// Append errors map to error codes. Only an entry that was provably not stored is reported as
// unavailable (W4).
func TestAppendErrorCodes(t *testing.T) {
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
			t.Errorf("%v: %+v", appendErr, o.Refusal)
		}
	}
}
