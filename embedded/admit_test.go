package embedded_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// When many callers try to admit the same effect concurrently, exactly one of them succeeds
// (specification section 7).
func TestOnlyOneConcurrentAdmitSucceeds(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	p, err := r.userClient("producer").Prepare(t.Context(), newChargeRequest("r", "c", 5))
	if err != nil {
		t.Fatal(err)
	}
	conns := make([]*client.Client, 8)
	for i := range conns {
		conns[i] = r.newClient("producer")
	}
	var won, repeats atomic.Int64
	var group sync.WaitGroup
	begin := make(chan struct{})
	for i := range 64 {
		group.Go(func() {
			<-begin
			e, err := conns[i%len(conns)].Admit(t.Context(), wire.AdmitRequest{EffectID: p.EffectID, BindingDigest: p.BindingDigest, SealedContext: newSealedContext("r", "c")})
			switch {
			case err != nil:
				t.Error(err)
			case e.Receipt == nil || e.Receipt.EffectID != p.EffectID:
				t.Errorf("no receipt: %s", formatEffect(e))
			case e.Repeat:
				repeats.Add(1)
			default:
				won.Add(1)
			}
		})
	}
	close(begin)
	group.Wait()
	if won.Load() != 1 || repeats.Load() != 63 {
		t.Fatalf("%d won, %d repeats", won.Load(), repeats.Load())
	}
	wantSettled(t, r.awaitOutcome(p.EffectID), events.OutcomeSucceeded)
	s.checkSends(t, 1)
	entries := readAll(t, r.attachLog())
	for typ, want := range map[events.Type]int{events.TypeAdmitted: 1, events.TypeDispatched: 1, events.TypeSettled: 1} {
		if n := countEvents(entries, typ, p.EffectID); n != want {
			t.Errorf("%d events %s", n, typ)
		}
	}
	r.checkBudget(0, 5, 0)
}

// The same request, submitted concurrently on several connections, creates one effect.
func TestConcurrentSubmitsCreateOneEffect(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	var created atomic.Int64
	ids := make([]events.EffectID, 32)
	var group sync.WaitGroup
	for i := range ids {
		p := r.newClient("producer")
		group.Go(func() {
			e, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "c", 5), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
			if err != nil {
				t.Error(err)
				return
			}
			if ids[i] = e.EffectID; !e.Repeat {
				created.Add(1)
			}
		})
	}
	group.Wait()
	for _, id := range ids {
		if id != ids[0] {
			t.Fatal("more than one effect: ", ids)
		}
	}
	if created.Load() != 1 {
		t.Fatalf("%d replies report a new effect, want 1", created.Load())
	}
	s.checkSends(t, 1)
}

// When concurrent effects compete for a budget that can cover only some of them, the budget is
// never exceeded and its totals add up correctly (specification section 10).
func TestConcurrentEffectsStayWithinBudget(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s)
	r.start()
	r.openTask("shop", 5*20)
	var admitted, refused atomic.Int64
	var group sync.WaitGroup
	p := r.userClient("producer")
	for i := range 64 {
		group.Go(func() {
			_, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", fmt.Sprint(i), 5), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
			switch {
			case err == nil:
				admitted.Add(1)
			case refusalCode(err) == wire.BudgetExceeded:
				refused.Add(1)
			default:
				t.Errorf("unexpected error: %v", err)
			}
		})
	}
	group.Wait()
	if admitted.Load() != 20 || refused.Load() != 44 {
		t.Fatalf("%d admitted, %d refused", admitted.Load(), refused.Load())
	}
	s.checkSends(t, 20)
	r.checkBudget(0, 100, 0)
	foldAndCheck(t, readAll(t, r.attachLog()))
}
