package embedded_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A spoolRig is a writer and a dispatcher on an in-memory log, where the test controls the result
// of each append.
type spoolRig struct {
	testing.TB
	log   *eventlog.Memory
	spool *spool.Spool
	dir   string
	fault atomic.Pointer[func(events.Stored) error] // called before each entry is stored
	lost  atomic.Int64                              // claims that got no reply
	ahead atomic.Int64                              // wall clock offset, in nanoseconds
	// shortTimeout makes callers of the writer time out quickly, which can also happen without a
	// fault on a slow machine. See submitUntilSent.
	shortTimeout bool

	*ledger.Ledger
	stop func()
}

func newSpoolRig(t testing.TB, s *service, shortTimeout bool) *spoolRig {
	b := &spoolRig{TB: t, log: eventlog.NewMemory("", time.Now()), dir: filepath.Join(t.TempDir(), "spool"), shortTimeout: shortTimeout}
	b.log.Before = func(e events.Stored) error {
		if f := b.fault.Load(); f != nil {
			return (*f)(e)
		}
		return nil
	}
	l, stop := startStoppableWriter(t, ledger.Config{Read: systemClock}, b.log)
	bootstrapFor(t, l, s.URL, "producer")
	stop()
	b.start()
	return b
}

// start starts an incarnation with a writer, a spool and a dispatcher.
func (sr *spoolRig) start() {
	sr.Helper()
	clock := func() ledger.Reading {
		r := systemClock()
		r.Wall = r.Wall.Add(time.Duration(sr.ahead.Load()))
		return r
	}
	commit := waitTimeout
	if sr.shortTimeout {
		commit = 50 * time.Millisecond
	}
	l, stopWriting := startStoppableWriter(sr, ledger.Config{Read: clock, CommitTimeout: commit}, sr.log)
	sr.Ledger = l
	self := events.Dispatcher{Node: "test", Incarnation: newIncarnation()}
	sr.do(events.SystemActor, aggregate.OpenLedger{LedgerID: l.State().Head().LedgerID, Writer: self.Incarnation, Node: self.Node, Fingerprint: events.ZeroDigest})
	var err error
	if sr.spool, err = spool.Open(vfs.Default, sr.dir, 1<<20); err != nil {
		sr.Fatal(err)
	}
	d := dispatcher.New(dispatcher.Config{Self: self, Now: time.Now, Entropy: rand.Reader, SpoolAfter: time.Hour, Retry: 10 * time.Millisecond, Logger: logger(),
		Adapters: map[string]dispatcher.Adapter{"http": dispatcher.HTTP{Now: time.Now}}}, lostClaimCounter{l, &sr.lost}, noAnchor{}, sr.spool)
	eventually(sr, "the spool is replayed", func() bool { return d.Replay(sr.Context()) == nil })
	for _, id := range l.State().Orphans() {
		sr.do(events.SystemActor, aggregate.Orphaned{EffectID: id})
	}
	deliveries, err := sr.log.Deliveries(sr.Context(), "dispatch", 1)
	if err != nil {
		sr.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx, deliveries) }()
	sr.stop = func() {
		cancel()
		if err := <-done; err != nil {
			sr.Error(err)
		}
		deliveries.Stop()
		stopWriting()
		sr.stop = func() {}
	}
	sr.Cleanup(func() { sr.stop() })
}

// lostClaimCounter is a writer that counts the claims that fail without a decision.
type lostClaimCounter struct {
	*ledger.Ledger
	lost *atomic.Int64
}

func (c lostClaimCounter) Do(ctx context.Context, who events.Actor, command aggregate.Command) (ledger.Outcome, error) {
	o, err := c.Ledger.Do(ctx, who, command)
	if _, claim := command.(aggregate.ClaimEffect); claim && err != nil {
		c.lost.Add(1)
	}
	return o, err
}

// injectFault calls f before storing each entry that has an event of type typ. If f is nil, it
// removes the fault.
func (sr *spoolRig) injectFault(typ events.Type, f func() error) {
	if f == nil {
		sr.fault.Store(nil)
		return
	}
	g := func(e events.Stored) error {
		if slices.ContainsFunc(e.Events, func(ev events.Event) bool { return ev.Type == typ }) {
			return f()
		}
		return nil
	}
	sr.fault.Store(&g)
}

func (sr *spoolRig) submit(causal string) events.EffectID {
	sr.Helper()
	return sr.do(producer.Actor(), prepare(sr, producer, charge("r", causal, 5), true)).EffectID
}

// do submits a command that must be accepted. It retries only if shortTimeout is set, because the
// commit timeout can then expire on a slow machine.
func (sr *spoolRig) do(who events.Actor, c aggregate.Command) (o ledger.Outcome) {
	sr.Helper()
	eventually(sr, "the writer replies", func() bool {
		var err error
		o, err = sr.Do(sr.Context(), who, c)
		if code := codeOf(err); err != nil && (!sr.shortTimeout || code != wire.LedgerUnavailable && code != wire.CommitUnknown) {
			sr.Fatal(err)
		}
		return err == nil
	})
	if o.Refusal != nil {
		sr.Fatal(o.Refusal)
	}
	return o
}

// submitUntilSent submits effects until one reaches the service. An effect whose claim times out is
// never sent.
func (sr *spoolRig) submitUntilSent(arrived <-chan string) events.EffectID {
	sr.Helper()
	var id events.EffectID
	eventually(sr, "a send arrives", func() bool {
		if id == "" || sr.State().Effect(id).State.Terminal() {
			id = sr.submit(string(newIncarnation()))
		}
		select {
		case <-arrived:
			return true
		default:
			return false
		}
	})
	return id
}

// awaitTerminal waits until an effect is terminal.
func (sr *spoolRig) awaitTerminal(id events.EffectID) *aggregate.Effect {
	sr.Helper()
	eventually(sr, "it settles", func() bool { return sr.State().Effect(id).State.Terminal() })
	return sr.State().Effect(id)
}

// A result that the log rejects waits in the spool, and is later appended and marked as spooled.
// The send is never repeated (SPEC 8).
func TestResultIsSpooled(t *testing.T) {
	t.Parallel()
	s := newService(t)
	b := newSpoolRig(t, s, false)
	b.injectFault(events.TypeSettled, func() error { return eventlog.ErrUnavailable })
	id := b.submit("c")
	eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	b.injectFault("", nil)
	e := b.awaitTerminal(id)
	if e.Settled.Outcome != events.OutcomeSucceeded || !e.Settled.AuditIncomplete || e.Settled.Late {
		t.Fatalf("%+v", e.Settled)
	}
	eventually(t, "the spool is empty", func() bool { return b.spool.Len() == 0 })
	s.checkSends(t, 1)
	foldAndCheck(t, readAll(t, b.log))
}

// A spooled result is also recorded if the process restarts before the log recovers.
func TestResultIsReplayed(t *testing.T) {
	t.Parallel()
	s := newService(t)
	b := newSpoolRig(t, s, false)
	b.injectFault(events.TypeSettled, func() error { return eventlog.ErrUnavailable })
	id := b.submit("c")
	eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	b.stop()
	b.injectFault("", nil)
	b.start()
	e := b.awaitTerminal(id)
	if e.Settled.Outcome != events.OutcomeSucceeded || !e.Settled.AuditIncomplete {
		t.Fatalf("%+v", e.Settled)
	}
	finish := aggregate.FinishRun{Caller: producer, RunID: "r", Outcome: events.RunSucceeded}
	if o, err := b.Do(t.Context(), producer.Actor(), finish); err != nil || o.Refusal == nil || o.Refusal.Code != wire.OutcomeMismatch {
		t.Fatal("the run does not report the gap in its record", o.Refusal, err)
	}
	if b.spool.Len() != 0 {
		t.Fatal("the spool is not empty")
	}
	s.checkSends(t, 1)
	foldAndCheck(t, readAll(t, b.log))
}

// A result whose append times out is spooled too, and is still recorded only once.
func TestResultIsRecordedOnce(t *testing.T) {
	t.Parallel()
	s := newService(t)
	b := newSpoolRig(t, s, true)
	arrived, answer := s.holdResponses()
	id, unblock := b.submitUntilSent(arrived), make(chan struct{})
	b.injectFault(events.TypeSettled, func() error { <-unblock; return nil })
	close(answer)
	eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	b.injectFault("", nil)
	close(unblock)
	b.awaitTerminal(id)
	eventually(t, "the spool is empty", func() bool { return b.spool.Len() == 0 })
	entries := readAll(t, b.log)
	if n := countEvents(entries, events.TypeSettled, id); n != 1 || countEvents(entries, events.TypeContradicted, id) != 0 {
		t.Fatal(n)
	}
	s.checkSends(t, 1)
	foldAndCheck(t, entries)
}

// An effect whose claim times out is never sent, and is settled as not sent, even if the claim was
// retried.
func TestTimedOutClaimIsNotSent(t *testing.T) {
	t.Parallel()
	s := newService(t)
	b := newSpoolRig(t, s, true)
	unblock, held := make(chan struct{}), make(chan struct{}, 64)
	b.injectFault(events.TypeDispatched, func() error { held <- struct{}{}; <-unblock; return nil })
	resume := sync.OnceFunc(func() { close(unblock) })
	defer resume()
	// The claim blocks the writer, possibly before the submit gets its reply.
	eventually(t, "it is admitted", func() bool {
		_, _ = b.Do(t.Context(), producer.Actor(), prepare(t, producer, charge("r", "c", 5), true))
		return b.State().Causal("main", "r", "c") != nil
	})
	id := b.State().Causal("main", "r", "c").EffectID
	receive(t, "the claim is in flight", held)
	before := b.lost.Load()
	eventually(t, "the claim and its retry time out", func() bool { return b.lost.Load() >= before+2 })
	resume()
	e := b.awaitTerminal(id)
	if e.Settled.Outcome != events.OutcomeNoEffect || e.Settled.Reason != events.ReasonNotSent {
		t.Fatalf("%+v", e.Settled)
	}
	s.checkSends(t, 0)
	if a := b.State().Task("main", "shop").Accounts["usd_cents"]; a.Reserved != 0 || a.Spent != 0 {
		t.Fatalf("%+v", a)
	}
	if n := countEvents(readAll(t, b.log), events.TypeDispatched, id); n != 1 {
		t.Fatalf("%d claims", n)
	}
}

// A result that arrives while the clock is untrusted is spooled until the clock is trusted again.
func TestResultOutlastsClockStep(t *testing.T) {
	t.Parallel()
	s := newService(t)
	b := newSpoolRig(t, s, false)
	arrived, unblock := s.holdResponses()
	id := b.submit("c")
	receive(t, "the send arrives", arrived)
	b.ahead.Store(int64(time.Hour))
	close(unblock)
	eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	b.ahead.Store(0)
	if e := b.awaitTerminal(id); e.Settled.Outcome != events.OutcomeSucceeded || !e.Settled.AuditIncomplete {
		t.Fatalf("%+v", e.Settled)
	}
	eventually(t, "the spool is empty", func() bool { return b.spool.Len() == 0 })
	s.checkSends(t, 1)
}

// A spooled result whose claim is not in the log is still evidence. It is kept, and does not block
// other results.
func TestResultWithoutClaimIsKept(t *testing.T) {
	t.Parallel()
	s := newService(t)
	b := newSpoolRig(t, s, false)
	b.injectFault(events.TypeSettled, func() error { return eventlog.ErrUnavailable })
	id := b.submit("c")
	eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	records, _, err := b.spool.All()
	if err != nil || len(records) != 1 {
		t.Fatal(records, err)
	}
	b.stop()
	for i, change := range []func(*spool.Record){
		// Use both extremes, so that one of the records comes first in either sort order.
		func(r *spool.Record) { r.EffectID = "00000000000000000000000000" },
		func(r *spool.Record) { r.EffectID = "7ZZZZZZZZZZZZZZZZZZZZZZZZZ" },
	} {
		r := records[0]
		change(&r)
		if err := b.spool.Put(r); err != nil {
			t.Fatal(i, err)
		}
	}
	b.injectFault("", nil)
	for range 2 { // a second restart behaves the same
		b.start()
		if e := b.awaitTerminal(id); e.Settled.Outcome != events.OutcomeSucceeded {
			t.Fatalf("%+v", e.Settled)
		}
		if n := b.spool.Len(); n != 2 {
			t.Fatalf("%d results are left, not the 2 without a claim", n)
		}
		b.stop()
	}
	s.checkSends(t, 1)
}

// spooledCount returns the number of results in the node's spool.
func (r *rig) spooledCount() int {
	r.Helper()
	slots, err := os.ReadFile(filepath.Join(r.dir, "spool", "slots"))
	if err != nil {
		r.Fatal(err)
	}
	return bytes.Count(slots, []byte(`"bytes":`)) // appears once in each record's header
}

// A fully running node loses access to its log between a claim and its result.
func TestLogOutageDuringSend(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := startRig(t, s)
	r.stop()
	x := r.moveToExternal()
	r.opts.FailoverTimeout = 0 // the writer gives up sooner
	r.opts.ShutdownBudget = 50 * time.Millisecond
	r.start()
	arrived, unblock := s.holdResponses()
	e := r.submitNoWait("r", "c")
	receive(t, "the send arrives", arrived)
	x.stop()
	close(unblock)
	eventually(t, "the result is spooled", func() bool { return r.spooledCount() == 1 })
	r.stop()
	if r.spooledCount() != 1 {
		t.Fatal("the stop lost the result")
	}
	x.start()
	r.start()
	settled := r.awaitOutcome(e.EffectID)
	wantSettled(t, settled, events.OutcomeSucceeded)
	if !settled.AuditIncomplete || settled.Late {
		t.Fatal(show(settled))
	}
	eventually(t, "the spool is empty", func() bool { return r.spooledCount() == 0 })
	r.checkBudget(0, 5, 0)
	s.checkSends(t, 1)
	foldAndCheck(t, readAll(t, r.log()))
}
