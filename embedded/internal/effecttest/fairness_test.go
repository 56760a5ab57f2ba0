package effecttest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A gatedLog blocks each append until the test releases it.
type gatedLog struct {
	*eventlog.Memory
	offered chan events.Stored
	release chan struct{}
}

func newGatedLog() *gatedLog {
	g := &gatedLog{eventlog.NewMemory("", time.Now()), make(chan events.Stored), make(chan struct{})}
	return g
}

// closeGate makes further appends block. They are unblocked when the test ends, so that a failing
// test does not hang.
func (g *gatedLog) closeGate(t testing.TB) {
	done := make(chan struct{})
	t.Cleanup(func() { close(done) })
	g.Memory.Before = func(e events.Stored) error {
		select {
		case g.offered <- e:
		case <-done:
			return nil
		}
		select {
		case <-g.release:
		case <-done:
		}
		return nil
	}
}

// collectPreparedEventActors returns the actor of each `prepared` event in the entry.
func collectPreparedEventActors(e events.Stored) (out []events.Actor) {
	for i := range e.Events {
		if e.Events[i].Type == events.TypePrepared {
			out = append(out, e.Events[i].Actor)
		}
	}
	return out
}

// No matter how many requests one principal has queued, a request from another principal is
// included in the very next log entry (specification section 12).
func TestFloodDoesNotStarveOthers(t *testing.T) {
	t.Parallel()
	log := newGatedLog()
	l := testnode.StartWriter(t, ledger.Config{Read: newFakeClock().read}, log)
	bootstrap(t, l, "producer", "flood")
	flood := aggregate.Caller{Tenant: "main", Principal: "flood"}
	log.closeGate(t)
	var waiting, answered sync.WaitGroup
	ask := func(c aggregate.Caller, n int) {
		command := testnode.NewPrepareCommand(t, c, testnode.NewChargeRequest(string(c.Principal), fmt.Sprint(n), 5), false)
		ctx := newWaitSignalContext(t.Context(), &waiting)
		answered.Go(func() {
			if o, err := l.Do(ctx, c.Actor(), command); err != nil || o.Refusal != nil {
				t.Error(err, o.Refusal)
			}
		})
	}
	ask(flood, 0)
	testnode.Receive(t, "the first entry is offered", log.offered) // the writer is now blocked
	for n := range 500 {
		ask(flood, n+1)
	}
	waiting.Wait()
	ask(testnode.Producer, 0)
	waiting.Wait()
	log.release <- struct{}{}
	entry := testnode.Receive(t, "the next entry is offered", log.offered)
	if who := collectPreparedEventActors(entry); !slices.Contains(who, testnode.Producer.Actor()) {
		t.Errorf("none of the %d commands in the next entry is from the other principal", len(who))
	}
	log.Memory.Before = nil
	log.release <- struct{}{}
	answered.Wait()
	if s := testnode.FoldAndCheck(t, testnode.ReadAll(t, log)); s.EffectCount() != 502 {
		t.Fatal(s.EffectCount())
	}
}

// A command is never decided if its caller gives up while it is still queued.
func TestAbandonedCommandIsNotDecided(t *testing.T) {
	t.Parallel()
	log := newGatedLog()
	l := testnode.StartWriter(t, ledger.Config{Read: newFakeClock().read}, log)
	bootstrap(t, l, "producer")
	log.closeGate(t)
	var waiting, answered sync.WaitGroup
	ask := func(ctx context.Context, causal string, want wire.Code) {
		command := testnode.NewPrepareCommand(t, testnode.Producer, testnode.NewChargeRequest("r", causal, 5), false)
		answered.Go(func() {
			if _, err := l.Do(ctx, testnode.Producer.Actor(), command); testnode.RefusalCode(err) != want {
				t.Errorf("%s: %v, want %q", causal, err, want)
			}
		})
	}
	busy, leave := context.WithCancel(t.Context())
	ask(newWaitSignalContext(busy, &waiting), "taken", wire.CommitUnknown)
	testnode.Receive(t, "the first entry is offered", log.offered)
	gone, forget := context.WithCancel(t.Context())
	ask(newWaitSignalContext(gone, &waiting), "gone", wire.LedgerUnavailable)
	waiting.Wait()
	forget()
	leave()
	answered.Wait()
	log.Memory.Before = nil
	log.release <- struct{}{}
	ask(t.Context(), "taken", "")
	answered.Wait()
	s := testnode.FoldAndCheck(t, testnode.ReadAll(t, log))
	if s.Causal("main", "r", "taken") == nil || s.Causal("main", "r", "gone") != nil {
		t.Fatal("want the dequeued command decided, and the abandoned command dropped")
	}
}

// Once a principal has reached its limit on in-flight requests, its further requests are refused,
// but other principals are still served.
func TestInFlightRequestLimitIsPerPrincipal(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.WriteFile("effectd.yaml", "limits: {requests_in_flight: 4}\n")
	r.AddUser("second", events.RoleProducer)
	r.Start()
	r.OpenTask("shop", 1000)
	arrived, unblock := s.HoldResponses()
	p := r.UserClient("producer")
	var group sync.WaitGroup
	for i := range 4 {
		group.Go(func() {
			e, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", fmt.Sprint(i), 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
			if err != nil || e.State != wire.StateSettled {
				t.Error(err, e.State)
			}
		})
	}
	for range 4 {
		testnode.Receive(t, "a send arrives", arrived)
	}
	_, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "more", 5)})
	testnode.WantRefusal(t, err, wire.QuotaExceeded)
	_, err = p.Get(t.Context(), wire.GetRequest{RunID: "r", CausalID: "0", Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	testnode.WantRefusal(t, err, wire.QuotaExceeded) // a long poll also counts toward the limit
	_, err = r.UserClient("second").Prepare(t.Context(), testnode.NewChargeRequest("other", "c", 5))
	// The second user passes the quota check, but is not a holder of the task.
	testnode.WantRefusal(t, err, wire.UnknownTask)
	close(unblock)
	group.Wait()
	testnode.WantSettled(t, r.Submit("r", "more"), events.OutcomeSucceeded)
	s.CheckSends(t, 5)
}

// A principal that has reached its limit on prepared effects cannot prepare another until one of
// them ends. Once the ledger as a whole reaches its limit on effect records, no principal can
// prepare a new effect.
func TestPreparedEffectLimitsAreEnforced(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.WriteFile("effectd.yaml", "limits: {prepared_per_principal: 3, effect_records: 5}\n")
	r.Start()
	r.OpenTask("shop", 1000)
	p := r.UserClient("producer")
	var first wire.Effect
	prepare := func(causal string) error {
		e, err := p.Prepare(t.Context(), testnode.NewChargeRequest("r", causal, 5))
		if first.EffectID == "" {
			first = e
		}
		return err
	}
	for i := range 3 {
		if err := prepare(fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	testnode.WantRefusal(t, prepare("more"), wire.QuotaExceeded)
	if err := prepare("0"); err != nil { // a repeated request does not count toward the limit
		t.Fatal(err)
	}
	if _, err := p.Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: first.EffectID, Reason: "test"}); err != nil {
		t.Fatal(err)
	}
	if err := prepare("more"); err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, r.Submit("r", "2"), events.OutcomeSucceeded)
	if err := prepare("last"); err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, r.Submit("r", "1"), events.OutcomeSucceeded)
	testnode.WantRefusal(t, prepare("too many"), wire.CapacityExhausted)
	items := testnode.MustCall(t, r.UserClient("operator").Attention).Items
	if !slices.ContainsFunc(items, func(i wire.AttentionItem) bool { return strings.Contains(i.Message, "5 of 5 effect_records") }) {
		t.Errorf("items = %+v, want one that names the full storage", items)
	}
	// An effect that has already been prepared can still be settled when the ledger is full.
	testnode.WantSettled(t, r.Submit("r", "last"), events.OutcomeSucceeded)
}
