package effecttest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// When a producer's queue is blocked by a pause, its requests stay in order, none are lost, and
// other producers are not blocked. A producer that floods the queue can fill only its own share of
// it (invariants I3 and I4).
func TestIntakeBackpressure(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.WriteFile("effectd.yaml", "request_bytes: 16MiB\n")
	// Update the stream directly, because the node never lowers the per-producer limit
	// automatically.
	r.WithStore(func(js jetstream.JetStream) {
		c := intake.Config{RequestBytes: 16 << 20}.RequestStream()
		if _, err := js.UpdateStream(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	})
	r.AddUser("second", events.RoleProducer)
	r.Start()
	task := testnode.NewTaskOpenRequest("shop", 1_000_000)
	task.Holders = append(task.Holders, "main/second")
	if _, err := r.UserClient("operator").TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	resume := pauseScope(r, wire.PauseScope{Principal: "producer"})
	kept := 0
	for ; kept < 20; kept++ {
		r.Enqueue("producer", testnode.NewQueuedChargeRequest("flood", kept))
	}
	for n := range 5 {
		r.Enqueue("second", testnode.NewQueuedChargeRequest("second", n))
		testnode.WantSettled(t, r.AwaitQueuedOutcome("second", fmt.Sprint(n)), events.OutcomeSucceeded)
	}
	for ; ; kept++ {
		_, err := r.UserClient("producer").Queue(t.Context(), testnode.NewQueuedChargeRequest("flood", kept))
		if testnode.RefusalCode(err) == wire.CapacityExhausted {
			break
		}
		if err != nil || kept > 2000 {
			t.Fatalf("the queue accepted %d requests from one producer: %v", kept, err)
		}
	}
	r.Enqueue("second", testnode.NewQueuedChargeRequest("second", 5))
	testnode.WantSettled(t, r.AwaitQueuedOutcome("second", "5"), events.OutcomeSucceeded)
	testnode.Eventually(t, fmt.Sprintf("exactly %d requests are queued", kept), func() bool { return r.Status().Intake.Waiting == uint64(kept) })
	if n := len(r.ListDenials()); n > 0 {
		t.Fatalf("%d denials", n)
	}
	s.CheckSends(t, 6)
	r.Restart() // the queued requests survive the restart and are still undecided
	resume()
	testnode.WantSettled(t, r.AwaitQueuedOutcome("flood", fmt.Sprint(kept-1)), events.OutcomeSucceeded)
	r.AwaitEmptyQueue()
	if got := testnode.CollectPreparedCausalIDs(testnode.ReadAll(t, r.AttachLog()), "flood"); !slices.Equal(got, testnode.SequentialIDs(kept)) {
		t.Errorf("%d requests were decided in the order %v", kept, got)
	}
	r.AwaitIdle()
	s.CheckSends(t, 6+kept)
}

// If a queued effect cannot be admitted because its task's budget is too low, the effect stays in
// the permitted state. The queue does not retry the admission (specification section 7).
func TestIntakeDoesNotRetryOverBudgetAdmission(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.Start()
	r.OpenTask("shop", 3)
	r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "big", 4)})
	r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "small", 3)})
	testnode.WantSettled(t, r.AwaitQueuedOutcome("r", "small"), events.OutcomeSucceeded)
	d := r.ListDenials()
	if len(d) != 1 || d[0].Code != wire.BudgetExceeded || d[0].RunID != "r" || d[0].CausalID != "big" || d[0].EffectID == "" {
		t.Fatalf("%+v", d)
	}
	if e := r.GetEffect(d[0].EffectID); e.State != wire.StatePermitted {
		t.Fatal(testnode.FormatEffect(e))
	}
	s.CheckSends(t, 1)
}

// The queued requests of a removed producer are denied and deleted, even if a new user has the same
// name.
func TestRemovedUserQueuedRequestsAreDenied(t *testing.T) {
	t.Parallel()
	for name, again := range map[string]bool{"removed": false, "name reused": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testRemovedProducer(t, again)
		})
	}
}

func testRemovedProducer(t *testing.T, again bool) {
	r := testnode.New(t, testnode.NewService(t))
	r.AddUser("second", events.RoleProducer)
	r.Start()
	task := testnode.NewTaskOpenRequest("shop", 100)
	task.Holders = append(task.Holders, "main/second")
	if _, err := r.UserClient("operator").TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	pauseScope(r, wire.PauseScope{Principal: "second"})
	r.Enqueue("second", testnode.NewQueuedChargeRequest("second", 0))
	r.Enqueue("second", testnode.NewQueuedChargeRequest("second", 1))
	r.Stop()
	if err := r.OpenHome().RemoveUser("main", "second"); err != nil {
		t.Fatal(err)
	}
	if again {
		r.AddUser("second", events.RoleProducer)
	}
	r.Start()
	r.AwaitEmptyQueue()
	if d := r.ListDenials(); len(d) != 2 || d[0].Code != wire.Forbidden || d[1].Principal != "second" {
		t.Fatalf("%+v", d)
	}
}
