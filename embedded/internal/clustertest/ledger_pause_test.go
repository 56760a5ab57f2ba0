package clustertest

import (
	"context"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// While a task is paused, neither node sends its admitted effects or the ones in the request
// queue, even if the leader changes. After the task is resumed, each effect is sent exactly once.
func TestPauseBlocksSendsOnBothNodes(t *testing.T) {
	t.Parallel()
	const backlog = 8
	s := testnode.NewService(t)
	x, writer, standby := testnode.StartLeaderAndStandby(t, s, "concurrency: 32", "concurrency: 1")
	arrived, unblock := s.HoldResponses()
	var ids []events.EffectID
	for _, step := range testnode.SequentialIDs(backlog) {
		ids = append(ids, writer.SubmitNoWait("r", step).EffectID)
	}
	testnode.Receive(t, "the first send arrives", arrived)
	request := wire.PauseRequest{PauseScope: wire.PauseScope{TaskID: "shop"}, Reason: "outage"}
	paused, err := writer.UserClient("operator").Pause(t.Context(), request)
	if err != nil || len(paused.Pauses) != 1 || paused.Repeat {
		t.Fatalf("pause = %+v, %v; want one new pause", paused, err)
	}
	close(unblock)
	testnode.Eventually(t, "the claimed sends have finished", func() bool { return writer.Status().Effects[wire.StateDispatched] == 0 })
	status := writer.Status()
	held := int(status.Effects[wire.StateAdmitted])
	if held < backlog-2 || len(status.Pauses) != 1 || len(status.Troubles) > 0 {
		t.Fatalf("status = %+v with %d held effects, want one pause, no troubles and at least %d held", status, held, backlog-2)
	}
	writer.AwaitHeldEffects(wire.HeldByPause, held)

	result, err := writer.UserClient("producer").Do(t.Context(), client.Request{Task: "shop", Run: "r", Step: "new", Operation: "charge",
		Payload: map[string]any{"account": "a", "amount": 5}, Retry: true})
	if refused, ok := result.(client.Refused); !ok || refused.Code != wire.Paused || !refused.Again || refused.Effect != nil {
		t.Fatalf("result = %+v, %v; want a refusal as paused that may be repeated and has no effect", result, err)
	}
	writer.Enqueue("producer", testnode.NewQueuedChargeRequest("queued", 0))
	x.Promote(standby)
	s.CheckSends(t, backlog-held)

	operator := writer.UserClient("operator")
	testnode.RetryAcrossFailover(t, func(ctx context.Context) (wire.PauseReply, error) { return operator.Resume(ctx, request) })
	for _, id := range append(ids, writer.AwaitQueuedOutcome("queued", "0").EffectID) {
		testnode.WantSettled(t, writer.AwaitOutcome(id), events.OutcomeSucceeded)
	}
	s.CheckSends(t, backlog+1)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, writer.AttachLog()))
}
