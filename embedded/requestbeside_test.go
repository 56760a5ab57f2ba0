package embedded_test

import (
	"context"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Every node reports a denied request beside the step's effect, until a later request is accepted.
func TestGetReportsDeniedRequestBesideEffect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	_, r, standby := startLeaderAndStandby(t, s)
	standby.opts.API = "127.0.0.1:0"
	standby.restart()
	token, _ := r.issueToken("producer")
	producer, operator := r.userClient("producer"), r.userClient("operator")
	step := wire.GetRequest{RunID: "r", CausalID: "pay"}
	waiting := wire.GetRequest{RunID: "r", CausalID: "pay", Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()}
	wantEverywhere := func(request wire.GetRequest, want wire.RequestStatus) (e wire.Effect) {
		t.Helper()
		for _, c := range []*client.Client{producer, standby.newHTTPAPIClient(token), operator} {
			e = mustCall(t, func(ctx context.Context) (wire.Effect, error) { return c.Get(ctx, request) })
			var got wire.RequestStatus
			if e.Request != nil {
				got = wire.RequestStatus{State: e.Request.State, Code: e.Request.Code, Advice: e.Request.Advice}
			}
			if got != want || e.Outcome != events.OutcomeSucceeded {
				t.Fatalf("request = %+v beside the outcome %q, want %+v beside succeeded", got, e.Outcome, want)
			}
		}
		return e
	}
	none, denied := wire.RequestStatus{}, wire.RequestStatus{State: wire.RequestDenied, Code: wire.BindingMismatch}
	small, large := wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "pay", 5)}, wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "pay", 900)}

	r.enqueueRaw("producer", `{"run_id":"r","causal_id":"pay"}`)
	r.enqueue("producer", small)
	effect := wantEverywhere(waiting, none)
	r.enqueue("producer", large)
	wantEverywhere(waiting, denied)
	wantEverywhere(step, denied)
	wantEverywhere(wire.GetRequest{EffectID: effect.EffectID}, none)
	standby.restart()
	wantEverywhere(step, denied)

	// The next request waits behind one that the pause blocks.
	mustCall(t, func(ctx context.Context) (wire.PauseReply, error) {
		return operator.Pause(ctx, wire.PauseRequest{Reason: "test"})
	})
	r.enqueue("producer", newQueuedChargeRequest("r", 0))
	r.enqueue("producer", small)
	wantEverywhere(step, wire.RequestStatus{State: wire.RequestQueued})
	mustCall(t, func(ctx context.Context) (wire.PauseReply, error) { return operator.Resume(ctx, wire.PauseRequest{}) })
	wantEverywhere(waiting, none)
	standby.restart()
	wantEverywhere(step, none)
	if got := len(r.listDenials()); got != 2 {
		t.Errorf("denials = %d, want 2, without the acceptance", got)
	}

	r.enqueue("producer", large)
	wantEverywhere(waiting, denied)
	r.awaitIdle()
	s.checkSends(t, 2)
}
