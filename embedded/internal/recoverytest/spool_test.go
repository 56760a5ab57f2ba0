package recoverytest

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
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A spoolFixture is a test fixture that runs a writer and a dispatcher on an in-memory log. It lets
// the test control the result of each append.
type spoolFixture struct {
	testing.TB
	log   *eventlog.Memory
	spool *spool.Spool
	dir   string
	fault atomic.Pointer[func(events.Stored) error] // called before each entry is stored
	lost  atomic.Int64                              // number of claims that got no reply
	ahead atomic.Int64                              // wall clock offset, in nanoseconds
	// shortTimeout makes calls to the writer time out quickly. On a slow machine, a call can then
	// time out even if no fault was injected; see submitUntilSent.
	shortTimeout bool

	*ledger.Ledger
	stop func()
}

func newSpoolFixture(t testing.TB, s *testnode.Service, shortTimeout bool) *spoolFixture {
	b := &spoolFixture{TB: t, log: eventlog.NewMemory("", time.Now()), dir: filepath.Join(t.TempDir(), "spool"), shortTimeout: shortTimeout}
	b.log.Before = func(e events.Stored) error {
		if f := b.fault.Load(); f != nil {
			return (*f)(e)
		}
		return nil
	}
	l, stop := testnode.StartStoppableWriter(t, ledger.Config{Read: site.Now}, b.log)
	testnode.BootstrapWithServiceURL(t, l, s.URL, "producer")
	stop()
	b.start()
	return b
}

// start starts a new writer, spool and dispatcher, as a node does at startup.
func (sr *spoolFixture) start() {
	sr.Helper()
	clock := func() ledger.Reading {
		r := site.Now()
		r.Wall = r.Wall.Add(time.Duration(sr.ahead.Load()))
		return r
	}
	commit := testnode.WaitTimeout
	if sr.shortTimeout {
		commit = 50 * time.Millisecond
	}
	l, stopWriting := testnode.StartStoppableWriter(sr, ledger.Config{Read: clock, CommitTimeout: commit}, sr.log)
	sr.Ledger = l
	self := events.Dispatcher{Node: "test", Incarnation: testnode.NewIncarnation()}
	sr.mustDo(events.SystemActor, aggregate.OpenLedger{LedgerID: l.State().Head().LedgerID, Writer: self.Incarnation, Node: self.Node, Fingerprint: events.ZeroDigest})
	var err error
	if sr.spool, err = spool.Open(vfs.Default, sr.dir, 1<<20); err != nil {
		sr.Fatal(err)
	}
	d := dispatcher.New(dispatcher.Config{Self: self, Now: time.Now, Entropy: rand.Reader, SpoolAfter: time.Hour, Retry: 10 * time.Millisecond, Logger: testnode.NewLogger(),
		Adapters: map[string]dispatcher.Adapter{"http": dispatcher.HTTP{Now: time.Now}}}, claimErrorCounter{l, &sr.lost}, testnode.NoopAnchor{}, sr.spool)
	testnode.Eventually(sr, "the spool is replayed", func() bool { return d.Replay(sr.Context()) == nil })
	for _, id := range l.State().Orphans() {
		sr.mustDo(events.SystemActor, aggregate.Orphaned{EffectID: id})
	}
	deliveries := sr.log.Follow("dispatch", 1)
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

// claimErrorCounter wraps a writer and counts the claims for which the writer returns an error
// instead of a decision.
type claimErrorCounter struct {
	*ledger.Ledger
	lost *atomic.Int64
}

func (c claimErrorCounter) Do(ctx context.Context, who events.Actor, command aggregate.Command) (ledger.Outcome, error) {
	o, err := c.Ledger.Do(ctx, who, command)
	if _, claim := command.(aggregate.ClaimEffect); claim && err != nil {
		c.lost.Add(1)
	}
	return o, err
}

// injectFault arranges for f to be called before the log stores any entry that contains an event of
// type typ. Passing a nil f removes the fault.
func (sr *spoolFixture) injectFault(typ events.Type, f func() error) {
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

func (sr *spoolFixture) submit(causal string) events.EffectID {
	sr.Helper()
	return sr.mustDo(testnode.Producer.Actor(), testnode.NewPrepareCommand(sr, testnode.Producer, testnode.NewChargeRequest("r", causal, 5), true)).EffectID
}

// mustDo submits a command and fails the test unless the command is accepted. If shortTimeout is
// set, mustDo retries after a commit timeout, because such timeouts are expected on a slow machine.
func (sr *spoolFixture) mustDo(who events.Actor, c aggregate.Command) (o ledger.Outcome) {
	sr.Helper()
	testnode.Eventually(sr, "the writer replies", func() bool {
		var err error
		o, err = sr.Do(sr.Context(), who, c)
		if code := testnode.RefusalCode(err); err != nil && (!sr.shortTimeout || code != wire.LedgerUnavailable && code != wire.CommitUnknown) {
			sr.Fatal(err)
		}
		return err == nil
	})
	if o.Refusal != nil {
		sr.Fatal(o.Refusal)
	}
	return o
}

// submitUntilSent submits effects until one of them reaches the service. It may take several tries,
// because an effect is never sent if its claim times out.
func (sr *spoolFixture) submitUntilSent(arrived <-chan string) events.EffectID {
	sr.Helper()
	var id events.EffectID
	testnode.Eventually(sr, "a send arrives", func() bool {
		if id == "" || sr.State().Effect(id).State.Terminal() {
			id = sr.submit(string(testnode.NewIncarnation()))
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
func (sr *spoolFixture) awaitTerminal(id events.EffectID) *aggregate.Effect {
	sr.Helper()
	testnode.Eventually(sr, "it settles", func() bool { return sr.State().Effect(id).State.Terminal() })
	return sr.State().Effect(id)
}

// A result that the log rejects waits in the spool, and is later appended and marked as spooled.
// The send is never repeated (specification section 8).
func TestResultIsSpooled(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	b := newSpoolFixture(t, s, false)
	b.injectFault(events.TypeSettled, func() error { return eventlog.ErrUnavailable })
	id := b.submit("c")
	testnode.Eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	b.injectFault("", nil)
	e := b.awaitTerminal(id)
	if e.Settled.Outcome != events.OutcomeSucceeded || !e.Settled.AuditIncomplete || e.Settled.Late {
		t.Fatalf("%+v", e.Settled)
	}
	testnode.Eventually(t, "the spool is empty", func() bool { return b.spool.Len() == 0 })
	s.CheckSends(t, 1)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, b.log))
}

// A spooled result is still recorded if the process restarts before the log becomes available
// again.
func TestSpooledResultIsReplayedAfterRestart(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	b := newSpoolFixture(t, s, false)
	b.injectFault(events.TypeSettled, func() error { return eventlog.ErrUnavailable })
	id := b.submit("c")
	testnode.Eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	b.stop()
	b.injectFault("", nil)
	b.start()
	e := b.awaitTerminal(id)
	if e.Settled.Outcome != events.OutcomeSucceeded || !e.Settled.AuditIncomplete {
		t.Fatalf("settlement = %+v, want succeeded and marked as audit_incomplete", e.Settled)
	}
	finish := aggregate.FinishRun{Caller: testnode.Producer, RunID: "r", Outcome: events.RunSucceeded}
	if o, err := b.Do(t.Context(), testnode.Producer.Actor(), finish); err != nil || o.Refusal == nil || o.Refusal.Code != wire.OutcomeMismatch {
		t.Fatal("the run does not report the gap in its record", o.Refusal, err)
	}
	if b.spool.Len() != 0 {
		t.Fatal("the spool is not empty")
	}
	s.CheckSends(t, 1)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, b.log))
}

// If the append of a result times out, the result is spooled, but it is still recorded in the log
// only once.
func TestResultIsRecordedOnce(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	b := newSpoolFixture(t, s, true)
	arrived, answer := s.HoldResponses()
	id, unblock := b.submitUntilSent(arrived), make(chan struct{})
	b.injectFault(events.TypeSettled, func() error { <-unblock; return nil })
	close(answer)
	testnode.Eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	b.injectFault("", nil)
	close(unblock)
	b.awaitTerminal(id)
	testnode.Eventually(t, "the spool is empty", func() bool { return b.spool.Len() == 0 })
	entries := testnode.ReadAll(t, b.log)
	if n := testnode.CountEvents(entries, events.TypeSettled, id); n != 1 || testnode.CountEvents(entries, events.TypeContradicted, id) != 0 {
		t.Fatalf("the log has %d settlements, want 1 and no contradiction", n)
	}
	s.CheckSends(t, 1)
	testnode.FoldAndCheck(t, entries)
}

// If an effect's claim times out, the effect is never sent and is settled as not sent. This is true
// even if the dispatcher has retried the claim.
func TestTimedOutClaimIsNotSent(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	b := newSpoolFixture(t, s, true)
	unblock, held := make(chan struct{}), make(chan struct{}, 64)
	b.injectFault(events.TypeDispatched, func() error { held <- struct{}{}; <-unblock; return nil })
	resume := sync.OnceFunc(func() { close(unblock) })
	defer resume()
	// The injected fault blocks the writer at the claim, which can happen before the submit request
	// gets its reply. So check the state instead of relying on the reply.
	testnode.Eventually(t, "it is admitted", func() bool {
		_, _ = b.Do(t.Context(), testnode.Producer.Actor(), testnode.NewPrepareCommand(t, testnode.Producer, testnode.NewChargeRequest("r", "c", 5), true))
		return b.State().Causal("main", "r", "c") != nil
	})
	id := b.State().Causal("main", "r", "c").EffectID
	testnode.Receive(t, "the claim is in flight", held)
	before := b.lost.Load()
	testnode.Eventually(t, "the claim and its retry time out", func() bool { return b.lost.Load() >= before+2 })
	resume()
	e := b.awaitTerminal(id)
	if e.Settled.Outcome != events.OutcomeNoEffect || e.Settled.Reason != events.ReasonNotSent {
		t.Fatalf("%+v", e.Settled)
	}
	s.CheckSends(t, 0)
	if a := b.State().Task("main", "shop").Accounts["usd_cents"]; a.Reserved != 0 || a.Spent != 0 {
		t.Fatalf("%+v", a)
	}
	if n := testnode.CountEvents(testnode.ReadAll(t, b.log), events.TypeDispatched, id); n != 1 {
		t.Fatalf("%d claims", n)
	}
}

// A result that arrives while the clock is untrusted is spooled until the clock is trusted again.
func TestResultIsSpooledWhileClockIsUntrusted(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	b := newSpoolFixture(t, s, false)
	arrived, unblock := s.HoldResponses()
	id := b.submit("c")
	testnode.Receive(t, "the send arrives", arrived)
	b.ahead.Store(int64(time.Hour))
	close(unblock)
	testnode.Eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	b.ahead.Store(0)
	if e := b.awaitTerminal(id); e.Settled.Outcome != events.OutcomeSucceeded || !e.Settled.AuditIncomplete {
		t.Fatalf("settlement = %+v, want succeeded and marked as audit_incomplete", e.Settled)
	}
	testnode.Eventually(t, "the spool is empty", func() bool { return b.spool.Len() == 0 })
	s.CheckSends(t, 1)
}

// A spooled result is evidence even if the log does not contain its claim, so it stays in the
// spool. It does not prevent other results from being recorded.
func TestResultWithoutClaimIsKept(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	b := newSpoolFixture(t, s, false)
	b.injectFault(events.TypeSettled, func() error { return eventlog.ErrUnavailable })
	id := b.submit("c")
	testnode.Eventually(t, "the result is spooled", func() bool { return b.spool.Len() == 1 })
	records, _, err := b.spool.All()
	if err != nil || len(records) != 1 {
		t.Fatal(records, err)
	}
	b.stop()
	for i, change := range []func(*spool.Record){
		// Use the lowest and the highest effect ID, so that one of these records comes before the
		// real result in either sort order.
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
	for range 2 { // restart twice, to check that the outcome does not change
		b.start()
		if e := b.awaitTerminal(id); e.Settled.Outcome != events.OutcomeSucceeded {
			t.Fatalf("%+v", e.Settled)
		}
		if n := b.spool.Len(); n != 2 {
			t.Fatalf("%d results are left, not the 2 without a claim", n)
		}
		b.stop()
	}
	s.CheckSends(t, 1)
}

// countSpooledResults returns the number of results in the node's spool.
func countSpooledResults(r *testnode.Fixture) int {
	r.Helper()
	slots, err := os.ReadFile(filepath.Join(r.Dir, "spool", "slots"))
	if err != nil {
		r.Fatal(err)
	}
	return bytes.Count(slots, []byte(`"bytes":`)) // appears once in each record's header
}

// This test makes the log unavailable to a complete node after an effect has been claimed, but
// before its result has been recorded.
func TestLogOutageDuringSend(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Opts.FailoverTimeout = 0 // use the default timeout, so that the writer gives up sooner
	r.Opts.ShutdownBudget = 50 * time.Millisecond
	r.Start()
	arrived, unblock := s.HoldResponses()
	e := r.SubmitNoWait("r", "c")
	testnode.Receive(t, "the send arrives", arrived)
	x.Stop()
	close(unblock)
	testnode.Eventually(t, "the result is spooled", func() bool { return countSpooledResults(r) == 1 })
	r.Stop()
	if countSpooledResults(r) != 1 {
		t.Fatal("the stop lost the result")
	}
	x.Start()
	r.Start()
	settled := r.AwaitOutcome(e.EffectID)
	testnode.WantSettled(t, settled, events.OutcomeSucceeded)
	if !settled.AuditIncomplete || settled.Late {
		t.Fatalf("effect = %s, want it marked as audit_incomplete and not as late", testnode.FormatEffect(settled))
	}
	testnode.Eventually(t, "the spool is empty", func() bool { return countSpooledResults(r) == 0 })
	r.CheckBudget(0, 5, 0)
	s.CheckSends(t, 1)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
}
