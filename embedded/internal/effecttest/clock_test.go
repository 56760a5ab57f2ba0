package effecttest

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/testnode"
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
	_, refused := l.Do(t.Context(), testnode.Operator.Actor(), aggregate.OpenTask{Caller: testnode.Operator, ExpiresAt: at.Add(time.Hour),
		Request: wire.TaskOpenRequest{TaskID: events.TaskID(testnode.NewIncarnation()), Budgets: events.Amounts{}}})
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
	l := testnode.StartWriter(t, ledger.Config{Read: h.read}, log)
	bootstrap(t, l, "producer")
	write := func(want wire.Code) {
		t.Helper()
		if err := tryWrite(t, l, log); testnode.RefusalCode(err) != want {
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
	for _, entry := range testnode.ReadAll(t, log) {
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
	l, stop := testnode.StartStoppableWriter(t, ledger.Config{Read: h.read}, log)
	bootstrap(t, l, "producer")
	stop()
	h.stepWallClock(-time.Minute)
	for _, confirmed := range []bool{true, false} {
		l, stop := testnode.StartStoppableWriter(t, ledger.Config{Read: h.read}, log)
		if err := tryWrite(t, l, log); testnode.RefusalCode(err) != wire.ClockUntrusted {
			t.Fatal(err)
		}
		if confirmed {
			l.ConfirmClock()
		} else {
			h.advance(54 * time.Second)
			if err := tryWrite(t, l, log); testnode.RefusalCode(err) != wire.ClockUntrusted {
				t.Fatal(err)
			}
			h.advance(2 * time.Second)
		}
		if err := tryWrite(t, l, log); err != nil {
			t.Fatal(err)
		}
		stop()
	}
	testnode.FoldAndCheck(t, testnode.ReadAll(t, log))
}

// If the log's last entry has a timestamp in the future, the node serves reads but does not write
// anything until an operator confirms the clock. It does not even write the entry that records its
// own startup.
func TestNodeWithUntrustedClock(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	r.Stop()
	r.WithStore(func(js jetstream.JetStream) {
		log, err := eventlog.Attach(t.Context(), js, eventlog.Config{LedgerID: r.OpenHome().LedgerID()})
		if err != nil {
			t.Fatal(err)
		}
		h := newFakeClock()
		h.stepWallClock(time.Hour)
		l, stop := testnode.StartStoppableWriter(t, ledger.Config{Read: h.read}, log)
		defer stop()
		if err := tryWrite(t, l, log); err != nil {
			t.Fatal(err)
		}
	})
	r.Start()
	before := r.LastSeq()
	if status := r.Status(); !status.Trusted || status.ClockTrusted || status.Dispatching {
		t.Fatalf("status = %+v, want a trusted ledger with an untrusted clock that does not dispatch", status)
	}
	testnode.WantSettled(t, r.GetEffect(e.EffectID), events.OutcomeSucceeded)
	_, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "later", 5)})
	testnode.WantRefusal(t, err, wire.ClockUntrusted)
	testnode.WantRefusal(t, r.Node.Reload(t.Context()), wire.ClockUntrusted)
	if last := r.LastSeq(); last != before {
		t.Fatalf("the log went from entry %d to %d", before, last)
	}
	confirm := func(who string) (wire.ClockReply, error) {
		return client.Call[wire.EmptyRequest, wire.ClockReply](t.Context(), r.UserClient(who), wire.LedgerConfirm, wire.EmptyRequest{})
	}
	if _, err := confirm("producer"); err == nil {
		t.Fatal("a producer was allowed to confirm the clock")
	}
	if reply, err := confirm("operator"); err != nil || !reply.ClockTrusted {
		t.Fatalf("confirmation = %+v, %v; want a trusted clock", reply, err)
	}
	// Even a request that is sent right away is not processed until the node has taken over as the
	// leader.
	after, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "later", 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, after, events.OutcomeSucceeded)
	offset := time.Duration(r.Status().ClockOffsetMS) * time.Millisecond
	if got := after.Receipt.CommittedAt.Sub(after.CreatedAt); got != offset || offset < 50*time.Minute || after.CreatedAt.Time().After(time.Now().Add(time.Second)) {
		t.Fatalf("created at %s, %v before its receipt, with an offset of %v; want the wall clock and about an hour", after.CreatedAt, got, offset)
	}
	s.CheckSends(t, 2)
	entries := testnode.ReadAll(t, r.AttachLog())
	if opened := entries[before].Events[0].Type; opened != events.TypeLedgerOpened {
		t.Fatalf("the first new event is %s", opened)
	}
	r.Stop()
	r.Start()
	if status := r.Status(); !status.ClockTrusted || status.ClockOffsetMS != offset.Milliseconds() {
		t.Fatalf("status after a restart = %+v, want a trusted clock with an offset of %v", status, offset)
	}
	last := r.Submit("r", "last")
	list, err := r.UserClient("operator").List(t.Context(), wire.ListRequest{Since: after.CreatedAt.String(), Until: last.CreatedAt.String()})
	if err != nil || len(list.Items) != 1 || list.Items[0].EffectID != after.EffectID {
		t.Errorf("list by wall-clock times = %+v, %v; want only %s", list.Items, err, after.EffectID)
	}
}
