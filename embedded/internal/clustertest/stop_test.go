package clustertest

import (
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A node with a send in flight hands over as it stops, leads again when its successor has exited, and
// hands over to a node that starts. No result is lost.
func TestStoppingNodeLeadsWhileNoOtherDoes(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	x, first, second := testnode.StartLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 32\nrate: 1000/s", "timeout: 60s", "timeout: 5m")
	first.WriteFile("operations/refund.yaml", testnode.RefundContract)
	first.Opts.ShutdownBudget = testnode.WaitTimeout
	first.Restart()
	x.Promote(first)
	producer := first.NewClient("producer")
	call := testnode.RetryAcrossFailover(t, testnode.NewBeginCall(producer, "k"))
	x.AwaitRouting(second)
	arrived, unblock := s.HoldResponses()
	sent := first.SubmitNoWait("r", "sent")
	testnode.Receive(t, "the send arrives", arrived)
	s.SetHandler(nil)

	awaitStop := first.BeginStop()
	testnode.Eventually(t, "the standby takes over", second.Node.Writes)
	testnode.WantSettled(t, first.Submit("r", "handed-over"), events.OutcomeSucceeded)

	second.Stop()
	first.AwaitRefusalOfNewWork()
	testnode.WantSettled(t, testnode.MustCall(t, testnode.NewFinishCall(producer, call)), events.OutcomeSucceeded)

	second.Start()
	testnode.Eventually(t, "the new node takes over", second.Node.Writes)
	testnode.WantSettled(t, first.Submit("r", "restarted"), events.OutcomeSucceeded)
	close(unblock)
	awaitStop()
	testnode.WantSettled(t, testnode.AwaitOutcome(t, producer, sent.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 3)
}

// A standby's dispatcher is already running when it takes over, and must still wait for the queued corrections.
func TestSuccessorReadsQueuedCorrectionsFirst(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	x, first, second := testnode.StartLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 1", "timeout: 60s", "timeout: 5m")
	first.Opts.ShutdownBudget = testnode.WaitTimeout
	first.Restart()
	x.Promote(first)
	second.Stop()
	arrived, unblock := s.HoldResponses()
	first.SubmitNoWait("r", "sent")
	testnode.Receive(t, "the send arrives", arrived)
	s.SetHandler(nil)
	wrong := testnode.NewChargeRequest("r", "wrong", 50)
	producer := first.NewClient("producer")
	old, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: wrong, Wait: wire.WaitAdmitted})
	testnode.Must(t, err)

	awaitStop := first.BeginStop()
	first.AwaitRefusalOfNewWork()
	for range 200 {
		first.Enqueue("producer", wire.SubmitRequest{PrepareRequest: wrong})
	}
	first.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "wrong", 5), Replaces: old.EffectID})
	second.Start()
	testnode.Eventually(t, "the new node takes over", second.Node.Writes)
	close(unblock)
	awaitStop()

	var step wire.Effect
	testnode.Eventually(t, "the step is charged", func() bool {
		step, err = producer.Get(t.Context(), wire.GetRequest{RunID: "r", CausalID: "wrong"})
		if step.LatestAttempt != "" {
			step, err = producer.Get(t.Context(), wire.GetRequest{EffectID: step.LatestAttempt})
		}
		return err == nil && step.Outcome == events.OutcomeSucceeded
	})
	if step.Charged["usd_cents"] != 5 {
		t.Errorf("step = %s, want 5 cents charged", testnode.FormatEffect(step))
	}
	s.CheckSends(t, 2)
}
