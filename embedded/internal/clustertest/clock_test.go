package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// When the leader's clock steps, the standby takes over without a command, and nothing is sent twice.
// When that node stops, the first one does not accept its jump until an operator has confirmed it.
func TestStandbyTakesOverWhenTheLeadersClockSteps(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	first, servers := testnode.NewClusterFixture(t, s, "timeout: 60s", "timeout: 5m")
	first.Opts.FailoverTimeout = testnode.LongFailoverTimeout
	step := testnode.UseSteppingClock(&first.Opts)
	first.Start()
	servers.AwaitRouting(first)
	first.OpenTask("shop", 1_000_000)
	second := join(servers, first)
	testnode.UseSteppingClock(&second.Opts)
	second.Start()
	producer, operator := testnode.Dial(t, servers.URL(2), first.Dir, "producer"), testnode.Dial(t, servers.URL(2), first.Dir, "operator")
	pay := func(step string) events.EffectID {
		return testnode.RetryAcrossFailover(t, func(ctx context.Context) (wire.Effect, error) {
			e, err := testnode.NewSubmitCall(producer, step)(ctx)
			if testnode.RefusalCode(err) == wire.ClockUntrusted {
				err = errors.New(err.Error()) // retried like a lost reply
			}
			return e, err
		}).EffectID
	}
	arrived, unblock := s.HoldResponses()
	paid := []events.EffectID{pay("in-flight")}
	testnode.Receive(t, "the send arrives", arrived)
	s.SetHandler(nil)

	stepped := time.Now()
	step(8 * time.Second)
	close(unblock)
	paid = append(paid, pay("after"))
	t.Logf("served again %s after the step", time.Since(stepped))
	for _, id := range paid {
		testnode.WantSettled(t, testnode.AwaitOutcome(t, producer, id), events.OutcomeSucceeded)
	}
	testnode.Eventually(t, "the first node steps down", func() bool { return first.Node.Ready().Standby })
	for _, n := range []*testnode.Fixture{first, second} {
		n.AwaitProblem("this standby's clock has jumped")
		if !n.Node.Standing().ClockTrusted {
			t.Errorf("%s reports that the clock blocks writes, want only a trouble of the standby", n.Node.Name())
		}
	}

	second.Stop()
	testnode.Eventually(t, "the first node refuses work for its clock", func() bool {
		_, err := testnode.NewSubmitCall(producer, "confirmed")(t.Context())
		if err == nil {
			t.Fatal("the request was accepted, want the ledger to stop")
		}
		return testnode.RefusalCode(err) == wire.ClockUntrusted
	})
	reply, err := client.Call[wire.EmptyRequest, wire.ClockReply](t.Context(), operator, wire.LedgerConfirm, wire.EmptyRequest{})
	if err != nil || !reply.ClockTrusted {
		t.Fatalf("confirmation = %+v, %v; want a trusted clock", reply, err)
	}
	testnode.WantSettled(t, testnode.AwaitOutcome(t, producer, pay("confirmed")), events.OutcomeSucceeded)
	s.CheckSends(t, 3)
	entries := testnode.ReadAll(t, first.AttachLog())
	testnode.MustAudit(t, entries)
	if got := len(testnode.FoldAndCheck(t, entries).Head().Clock); got != 1 {
		t.Errorf("the log has %d confirmations of the clock, want 1", got)
	}
}
