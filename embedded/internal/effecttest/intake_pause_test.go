package effecttest

import (
	"context"
	"fmt"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/queueload"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func pauseScope(r *testnode.Fixture, s wire.PauseScope) (resume func()) {
	r.Helper()
	request := wire.PauseRequest{PauseScope: s, Reason: "test"}
	testnode.MustCall(r, func(ctx context.Context) (wire.PauseReply, error) {
		return r.UserClient("operator").Pause(ctx, request)
	})
	return func() {
		testnode.MustCall(r, func(ctx context.Context) (wire.PauseReply, error) {
			return r.UserClient("operator").Resume(ctx, request)
		})
	}
}

func TestPausedTaskDoesNotStopTheQueue(t *testing.T) {
	t.Parallel()
	const burst = 50
	total := tiertest.Pick(burst, burst, 20_000)
	s := testnode.NewService(t)
	r := testnode.New(t, s, "reconcile:", "  - {when: response.status == 429, outcome: no_effect, retry: true}\nkeep_trying: true\nexpires: 24h\nreconcile:")
	r.WriteFile("effectd.yaml", "limits: {profile: service, prepared_per_principal: 2}\n")
	r.Start()
	r.OpenTask("shop", 1_000_000)
	r.OpenTask("other", 1000)
	resume := pauseScope(r, wire.PauseScope{TaskID: "shop"})
	if _, err := queueload.Publish(t.Context(), r.UserClient("producer"), burst, func(n int) (wire.SubmitRequest, bool) {
		return testnode.NewQueuedChargeRequest("held", n), n < total
	}); err != nil {
		t.Fatal(err)
	}
	r.AwaitHeldEffects(wire.HeldByPause, total)
	healthy := testnode.NewQueuedChargeRequest("healthy", 0)
	healthy.TaskID = "other"
	r.Enqueue("producer", healthy)
	testnode.WantSettled(t, r.AwaitQueuedOutcome("healthy", "0"), events.OutcomeSucceeded)
	r.Restart()
	r.AwaitHeldEffects(wire.HeldByPause, total)
	s.CheckSends(t, 1)

	resume()
	for n := range total {
		testnode.WantSettled(t, r.AwaitQueuedOutcome("held", fmt.Sprint(n)), events.OutcomeSucceeded)
	}
	s.CheckSends(t, total+1)
}
