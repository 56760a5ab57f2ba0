package effecttest

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// When many callers try to admit the same effect concurrently, exactly one of them succeeds
// (specification section 7).
func TestOnlyOneConcurrentAdmitSucceeds(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	p, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "c", 5))
	if err != nil {
		t.Fatal(err)
	}
	conns := make([]*client.Client, 8)
	for i := range conns {
		conns[i] = r.NewClient("producer")
	}
	var won, repeats atomic.Int64
	var group sync.WaitGroup
	begin := make(chan struct{})
	for i := range 64 {
		group.Go(func() {
			<-begin
			e, err := conns[i%len(conns)].Admit(t.Context(), wire.AdmitRequest{EffectID: p.EffectID, BindingDigest: p.BindingDigest, SealedContext: testnode.NewSealedContext("r", "c")})
			switch {
			case err != nil:
				t.Error(err)
			case e.Receipt == nil || e.Receipt.EffectID != p.EffectID:
				t.Errorf("no receipt: %s", testnode.FormatEffect(e))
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
	testnode.WantSettled(t, r.AwaitOutcome(p.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 1)
	entries := testnode.ReadAll(t, r.AttachLog())
	for typ, want := range map[events.Type]int{events.TypeAdmitted: 1, events.TypeDispatched: 1, events.TypeSettled: 1} {
		if n := testnode.CountEvents(entries, typ, p.EffectID); n != want {
			t.Errorf("%d events %s", n, typ)
		}
	}
	r.CheckBudget(0, 5, 0)
}

// The same request, submitted concurrently on several connections, creates one effect.
func TestConcurrentSubmitsCreateOneEffect(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	var created atomic.Int64
	ids := make([]events.EffectID, 32)
	var group sync.WaitGroup
	for i := range ids {
		p := r.NewClient("producer")
		group.Go(func() {
			e, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "c", 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
			if err != nil {
				t.Error(err)
				return
			}
			ids[i] = e.EffectID
			if !e.Repeat {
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
	s.CheckSends(t, 1)
}

// When concurrent effects compete for a budget that can cover only some of them, the budget is
// never exceeded and its totals add up correctly (specification section 10).
func TestConcurrentEffectsStayWithinBudget(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.Start()
	r.OpenTask("shop", 5*20)
	var admitted, refused atomic.Int64
	var group sync.WaitGroup
	p := r.UserClient("producer")
	for i := range 64 {
		group.Go(func() {
			_, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", fmt.Sprint(i), 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
			switch {
			case err == nil:
				admitted.Add(1)
			case testnode.RefusalCode(err) == wire.BudgetExceeded:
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
	s.CheckSends(t, 20)
	r.CheckBudget(0, 100, 0)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
}
