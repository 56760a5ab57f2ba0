package dispatcher

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// chanLogHandler is a slog.Handler that sends each message to a channel.
type chanLogHandler chan string

func (m chanLogHandler) logger() *slog.Logger { return slog.New(m) }

func (m chanLogHandler) Enabled(context.Context, slog.Level) bool { return true }
func (m chanLogHandler) WithAttrs([]slog.Attr) slog.Handler       { return m }
func (m chanLogHandler) WithGroup(string) slog.Handler            { return m }
func (m chanLogHandler) Handle(_ context.Context, r slog.Record) error {
	select {
	case m <- r.Message:
	default: // drop the message if the channel is full
	}
	return nil
}

// appendEntry appends an entry to the log, as another node would.
func (h *harness) appendEntry(e events.Stored) {
	h.Helper()
	if err := h.log.Append(h.Context(), e); err != nil {
		h.Fatal(err)
	}
}

// catchUp makes the ledger read the entries that other writers appended.
func (h *harness) catchUp() { h.do(events.SystemActor, aggregate.ReadBarrier{}) }

// rewritePrepared modifies the `prepared` event in the last entry of the test fixture's log, and
// recomputes the digest. This simulates an entry that was forged or was written by another version
// of effectd.
func (h *harness) rewritePrepared(f func(*events.Prepared)) {
	w := h.world
	last := &w.Entries[len(w.Entries)-1]
	entry := last.Entry
	p := entry.Events[0].Data.(events.Prepared)
	f(&p)
	p.BindingDigest = events.DigestOf(p.Binding)
	entry.Events[0].Data = p
	*last = events.Seal(entry)
	w.State = aggregate.New()
	for i := range w.Entries {
		w.State.Apply(&w.Entries[i])
	}
}

// A stalled send does not block other sends, whether they belong to the same operation or to a
// different one (invariant D6).
func TestStalledSendDoesNotBlockOthers(t *testing.T) {
	b := newHarness(t)
	arrived := make(chan struct{}, 2)
	closed, release := b.newGate()
	b.fire = func(_ context.Context, s Send, _ time.Time) aggregate.Result {
		if s.Binding.Operation == "charge" {
			arrived <- struct{}{}
			<-closed
		}
		return successResult()
	}
	b.startDispatcher()
	slow := []events.EffectID{b.submit("charge", "1"), b.submit("charge", "2")}
	for range slow {
		receive(t, "a slow send", arrived)
	}
	b.awaitSettled(b.submit("note", "3"))
	release()
	for _, id := range slow {
		b.awaitSettled(id)
	}
}

// The number of concurrent sends does not exceed the contract's concurrency limit (invariant D6).
func TestContractLimitsConcurrentSends(t *testing.T) {
	single := strings.Replace(rehearsal.Charge(2).Text, "timeout: 2s", "timeout: 2s\nconcurrency: 1", 1)
	b := newHarness(t, single)
	running := make(chan struct{}, 1)
	b.fire = func(context.Context, Send, time.Time) aggregate.Result {
		select {
		case running <- struct{}{}:
		default:
			t.Error("two sends ran concurrently")
		}
		<-running
		return successResult()
	}
	for _, causal := range []events.CausalID{"1", "2", "3", "4", "5", "6", "7", "8"} {
		b.submit("charge", causal)
	}
	b.startDispatcher()
	b.ledger.State().EachEffect(func(e *aggregate.Effect) bool { b.awaitSettled(e.ID); return true })
}

// Once the dispatcher has been stopped, it does not claim any more effects, but it allows in-flight
// sends to finish (invariant D7). The next dispatcher to start claims the remaining admitted
// effects.
func TestStoppedDispatcherDoesNotClaimEffects(t *testing.T) {
	single := strings.Replace(rehearsal.Charge(2).Text, "timeout: 2s", "timeout: 2s\nconcurrency: 1", 1)
	b := newHarness(t, single)
	arrived := make(chan context.Context, 1)
	closed, release := b.newGate()
	b.fire = func(ctx context.Context, _ Send, _ time.Time) aggregate.Result {
		arrived <- ctx
		<-closed
		return successResult()
	}
	d, stop := b.startDispatcher()
	first := b.submit("charge", "1")
	ctx := receive(t, "the first send", arrived)
	second := b.submit("charge", "2")
	b.eventually("the second effect is queued", func() bool { return b.processed.Load() == b.effect(second).Admission.Position.Seq })
	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	b.eventually("the scheduler is stopped", d.isStopped)
	if err := ctx.Err(); err != nil {
		t.Fatal("the send in flight was canceled early: ", err)
	}
	release()
	if err := receive(t, "the dispatcher stops", stopped); err != nil {
		t.Fatal(err)
	}
	b.wantTrace("fired charge")
	if b.awaitSettled(first).Outcome != events.OutcomeSucceeded || b.effect(second).State != wire.StateAdmitted {
		t.Fatal(b.effect(second).State)
	}
	b.startDispatcher()
	b.awaitSettled(second)
}

// An effect that is waiting for a retry is not claimed after the dispatcher has been stopped
// (invariant D7).
func TestStopCancelsRetries(t *testing.T) {
	b := newHarness(t)
	fill := b.fillSpool()
	b.cfg.Retry = 100 * time.Millisecond
	warned := make(chanLogHandler, 64)
	b.cfg.Logger = warned.logger()
	d, stop := b.startDispatcher()
	id := b.submit("charge", "1")
	for !strings.Contains(receive(t, "a warning", warned), "spool space") {
		continue
	}
	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	b.eventually("the scheduler is stopped", d.isStopped)
	fill[0].Release()
	if err := receive(t, "the dispatcher stops", stopped); err != nil {
		t.Fatal(err)
	}
	if b.effect(id).Claim != nil {
		t.Fatal("the effect was claimed")
	}
	b.wantTrace()
}

// fillSpool replaces the spool with a small one, and reserves all of its slots. Call it before the
// dispatcher starts.
func (h *harness) fillSpool() (slots []*spool.Slot) {
	h.openSpool(1 << 20)
	for {
		slot, err := h.spool.Reserve()
		if err != nil {
			return slots
		}
		slots = append(slots, slot)
	}
}

// A send that is still running when the shutdown budget expires is canceled with [ErrShutdown]
// (invariant D7).
func TestStopCancelsSends(t *testing.T) {
	b := newHarness(t)
	b.cfg.ShutdownBudget = time.Millisecond
	arrived, causes := make(chan struct{}, 1), make(chan error, 1)
	b.fire = func(ctx context.Context, _ Send, _ time.Time) aggregate.Result {
		arrived <- struct{}{}
		<-ctx.Done()
		causes <- context.Cause(ctx)
		return aggregate.Result{Reason: events.ReasonShutdown}
	}
	_, stop := b.startDispatcher()
	id := b.submit("charge", "1")
	receive(t, "the send", arrived)
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if err := receive(t, "the cause", causes); !errors.Is(err, ErrShutdown) {
		t.Fatal(err)
	}
	if e := b.effect(id); e.State != wire.StateUnknown || e.Unknown.Reason != events.ReasonShutdown {
		t.Fatal(e.State)
	}
}

// barrierSpy wraps the ledger and sends a signal on `called` whenever it receives a ReadBarrier
// command.
type barrierSpy struct {
	*ledger.Ledger
	called chan struct{}
}

func (s barrierSpy) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if _, ok := c.(aggregate.ReadBarrier); ok {
		select {
		case s.called <- struct{}{}:
		default: // already signaled
		}
	}
	return s.Ledger.Do(ctx, who, c)
}

// An entry can be delivered to the dispatcher before the log has acknowledged the append. In that
// case, the dispatcher does not take the next entry until the ledger has applied the entry and
// the entry's effects have been queued.
func TestEarlyDeliveryWaitsForLedger(t *testing.T) {
	b := newHarness(t)
	closed, release := b.newGate()
	b.log.After = func(e events.Stored) error {
		if e.Events[0].Type == events.TypePrepared {
			<-closed
		}
		return nil
	}
	b.client = barrierSpy{b.ledger, make(chan struct{}, 1)}
	_, stop := b.startDispatcher()
	submitted := make(chan events.EffectID, 1)
	go func() { submitted <- b.submit("charge", "1") }()
	receive(t, "the dispatcher waits for the ledger", b.client.(barrierSpy).called)
	if seq := b.processed.Load(); seq != b.ledger.State().Seq() {
		t.Fatalf("entry %d is processed, but the ledger is at %d", seq, b.ledger.State().Seq())
	}
	release()
	b.awaitSettled(receive(t, "the effect is admitted", submitted))
	b.wantTrace("fired charge")
	if err := stop(); err != nil {
		t.Fatal(err)
	}
}

// If the consumer delivers a message that is not a valid entry, the dispatcher marks the log as
// untrusted.
func TestInvalidDeliveryMarksLogUntrusted(t *testing.T) {
	b := newHarness(t)
	_, stop := b.startDispatcher()
	b.log.Put([]byte(`{"forged":true}`))
	b.eventually("the log is untrusted", func() bool { return b.ledger.Distrusted() != "" })
	_ = stop()
}
