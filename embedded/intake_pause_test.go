package embedded_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/effectd/effectd/embedded/internal/queueload"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func (r *fixture) pauseScope(s wire.PauseScope) (resume func()) {
	r.Helper()
	request := wire.PauseRequest{PauseScope: s, Reason: "test"}
	mustCall(r, func(ctx context.Context) (wire.PauseReply, error) {
		return r.userClient("operator").Pause(ctx, request)
	})
	return func() {
		mustCall(r, func(ctx context.Context) (wire.PauseReply, error) {
			return r.userClient("operator").Resume(ctx, request)
		})
	}
}

func TestPausedTaskDoesNotStopTheQueue(t *testing.T) {
	t.Parallel()
	const burst = 50
	total := tiertest.Pick(burst, burst, 20_000)
	s := newService(t)
	r := newFixture(t, s, "reconcile:", "  - {when: response.status == 429, outcome: no_effect, retry: true}\nkeep_trying: true\nexpires: 24h\nreconcile:")
	r.writeFile("effectd.yaml", "limits: {profile: service, prepared_per_principal: 2}\n")
	r.start()
	r.openTask("shop", 1_000_000)
	r.openTask("other", 1000)
	resume := r.pauseScope(wire.PauseScope{TaskID: "shop"})
	if _, err := queueload.Publish(t.Context(), r.userClient("producer"), burst, func(n int) (wire.SubmitRequest, bool) {
		return newQueuedChargeRequest("held", n), n < total
	}); err != nil {
		t.Fatal(err)
	}
	r.awaitHeldEffects(wire.HeldByPause, total)
	healthy := newQueuedChargeRequest("healthy", 0)
	healthy.TaskID = "other"
	r.enqueue("producer", healthy)
	wantSettled(t, r.awaitQueuedOutcome("healthy", "0"), events.OutcomeSucceeded)
	r.restart()
	r.awaitHeldEffects(wire.HeldByPause, total)
	s.checkSends(t, 1)

	resume()
	for n := range total {
		wantSettled(t, r.awaitQueuedOutcome("held", fmt.Sprint(n)), events.OutcomeSucceeded)
	}
	s.checkSends(t, total+1)
}
