package embedded_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// tryWrite submits a command that appends one entry, and returns its error.
func tryWrite(t testing.TB, l *ledger.Ledger, log eventlog.Log) error {
	t.Helper()
	before, err := log.Last(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	at, _ := l.Now()
	_, refused := l.Do(t.Context(), operator.Actor(), aggregate.OpenTask{Caller: operator, ExpiresAt: at.Add(time.Hour),
		Request: wire.TaskOpenRequest{TaskID: events.TaskID(newIncarnation()), Budgets: events.Amounts{}}})
	after, err := log.Last(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if (refused == nil) != (after == before+1) {
		t.Fatalf("%v, and the log went from entry %d to %d", refused, before, after)
	}
	return refused
}

// When the wall clock jumps, writes are blocked until the clock is corrected or an operator
// confirms the new time. Ledger time never goes backward (specification section 4).
func TestWallClockJumpBlocksWrites(t *testing.T) {
	t.Parallel()
	h := newFakeClock()
	log := eventlog.NewMemory("", time.Now())
	l := startWriter(t, ledger.Config{Read: h.read}, log)
	bootstrap(t, l, "producer")
	write := func(want wire.Code) {
		t.Helper()
		if err := tryWrite(t, l, log); refusalCode(err) != want {
			t.Fatalf("%v, want %q", err, want)
		}
	}
	for range 100 { // gradual drift does not count as a clock jump
		h.move(10*time.Second, 10*time.Second+40*time.Millisecond)
		write("")
	}
	h.stepWallClock(5 * time.Second)
	write("")
	h.stepWallClock(-5 * time.Second)
	write("")
	for _, step := range []time.Duration{5001 * time.Millisecond, -5001 * time.Millisecond, 24 * time.Hour, -24 * time.Hour} {
		h.stepWallClock(step)
		write(wire.ClockUntrusted)
		h.advance(time.Minute) // the clock stays untrusted even after time passes
		write(wire.ClockUntrusted)
		h.stepWallClock(-step) // correcting the clock restores trust
		write("")
		h.stepWallClock(step)
		write(wire.ClockUntrusted)
		l.ConfirmClock()
		write("")
		h.advance(time.Second)
		write("")
	}
	var last events.Instant
	for _, entry := range readAll(t, log) {
		if entry.Time < last {
			t.Fatalf("entry %d has time %s, and the previous entry has %s", entry.Seq, entry.Time, last)
		}
		last = entry.Time
	}
}

// If the log's last entry has a timestamp in the future at startup, writes are blocked until the
// wall clock catches up or an operator confirms the clock.
func TestFutureLastEntryBlocksWrites(t *testing.T) {
	t.Parallel()
	h := newFakeClock()
	log := eventlog.NewMemory("", time.Now())
	h.stepWallClock(time.Minute)
	l, stop := startStoppableWriter(t, ledger.Config{Read: h.read}, log)
	bootstrap(t, l, "producer")
	stop()
	h.stepWallClock(-time.Minute)
	for _, confirmed := range []bool{true, false} {
		l, stop := startStoppableWriter(t, ledger.Config{Read: h.read}, log)
		if err := tryWrite(t, l, log); refusalCode(err) != wire.ClockUntrusted {
			t.Fatal(err)
		}
		if confirmed {
			l.ConfirmClock()
		} else {
			h.advance(54 * time.Second)
			if err := tryWrite(t, l, log); refusalCode(err) != wire.ClockUntrusted {
				t.Fatal(err)
			}
			h.advance(2 * time.Second)
		}
		if err := tryWrite(t, l, log); err != nil {
			t.Fatal(err)
		}
		stop()
	}
	foldAndCheck(t, readAll(t, log))
}

// If the log's last entry has a timestamp in the future, the node serves reads but does not write
// anything until an operator confirms the clock. It does not even write the entry that records its
// own startup.
func TestNodeWithUntrustedClock(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	e := r.submit("r", "c")
	r.stop()
	r.withStore(func(js jetstream.JetStream) {
		log, err := eventlog.Attach(t.Context(), js, eventlog.Config{LedgerID: r.openHome().LedgerID()})
		if err != nil {
			t.Fatal(err)
		}
		h := newFakeClock()
		h.stepWallClock(time.Hour)
		l, stop := startStoppableWriter(t, ledger.Config{Read: h.read}, log)
		defer stop()
		if err := tryWrite(t, l, log); err != nil {
			t.Fatal(err)
		}
	})
	r.start()
	before := r.lastSeq()
	if status := r.status(); !status.Trusted || status.ClockTrusted || status.Dispatching {
		t.Fatalf("status = %+v, want a trusted ledger with an untrusted clock that does not dispatch", status)
	}
	wantSettled(t, r.getEffect(e.EffectID), events.OutcomeSucceeded)
	_, err := r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "later", 5)})
	wantRefusal(t, err, wire.ClockUntrusted)
	wantRefusal(t, r.node.Reload(t.Context()), wire.ClockUntrusted)
	if last := r.lastSeq(); last != before {
		t.Fatalf("the log went from entry %d to %d", before, last)
	}
	confirm := func(who string) (wire.ClockReply, error) {
		return client.Call[wire.EmptyRequest, wire.ClockReply](t.Context(), r.userClient(who), wire.LedgerConfirm, wire.EmptyRequest{})
	}
	if _, err := confirm("producer"); err == nil {
		t.Fatal("a producer was allowed to confirm the clock")
	}
	if reply, err := confirm("operator"); err != nil || !reply.ClockTrusted {
		t.Fatalf("confirmation = %+v, %v; want a trusted clock", reply, err)
	}
	// Even a request that is sent right away is not processed until the node has taken over as the
	// leader.
	after, err := r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "later", 5), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	wantSettled(t, after, events.OutcomeSucceeded)
	offset := time.Duration(r.status().ClockOffsetMS) * time.Millisecond
	if got := after.Receipt.CommittedAt.Sub(after.CreatedAt); got != offset || offset < 50*time.Minute || after.CreatedAt.Time().After(time.Now().Add(time.Second)) {
		t.Fatalf("created at %s, %v before its receipt, with an offset of %v; want the wall clock and about an hour", after.CreatedAt, got, offset)
	}
	s.checkSends(t, 2)
	entries := readAll(t, r.attachLog())
	if opened := entries[before].Events[0].Type; opened != events.TypeLedgerOpened {
		t.Fatalf("the first new event is %s", opened)
	}
	r.stop()
	r.start()
	if status := r.status(); !status.ClockTrusted || status.ClockOffsetMS != offset.Milliseconds() {
		t.Fatalf("status after a restart = %+v, want a trusted clock with an offset of %v", status, offset)
	}
	last := r.submit("r", "last")
	list, err := r.userClient("operator").List(t.Context(), wire.ListRequest{Since: after.CreatedAt.String(), Until: last.CreatedAt.String()})
	if err != nil || len(list.Items) != 1 || list.Items[0].EffectID != after.EffectID {
		t.Errorf("list by wall-clock times = %+v, %v; want only %s", list.Items, err, after.EffectID)
	}
}
