package effecttest

import (
	"context"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Every node reports a denied request beside the step's effect, until a later request is accepted.
func TestGetReportsDeniedRequestBesideEffect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	_, r, standby := testnode.StartLeaderAndStandby(t, s)
	standby.Opts.API = "127.0.0.1:0"
	standby.Restart()
	token, _ := r.IssueToken("producer")
	producer, operator := r.UserClient("producer"), r.UserClient("operator")
	step := wire.GetRequest{RunID: "r", CausalID: "pay"}
	waiting := wire.GetRequest{RunID: "r", CausalID: "pay", Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}
	wantEverywhere := func(request wire.GetRequest, want wire.RequestStatus) (e wire.Effect) {
		t.Helper()
		for _, c := range []*client.Client{producer, standby.NewHTTPAPIClient(token), operator} {
			e = testnode.MustCall(t, func(ctx context.Context) (wire.Effect, error) { return c.Get(ctx, request) })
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
	small, large := wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "pay", 5)}, wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "pay", 900)}

	r.EnqueueRaw("producer", `{"run_id":"r","causal_id":"pay"}`)
	r.Enqueue("producer", small)
	effect := wantEverywhere(waiting, none)
	r.Enqueue("producer", large)
	wantEverywhere(waiting, denied)
	wantEverywhere(step, denied)
	wantEverywhere(wire.GetRequest{EffectID: effect.EffectID}, none)
	standby.Restart()
	wantEverywhere(step, denied)

	// The next request waits behind one that the pause blocks.
	testnode.MustCall(t, func(ctx context.Context) (wire.PauseReply, error) {
		return operator.Pause(ctx, wire.PauseRequest{Reason: "test"})
	})
	r.Enqueue("producer", testnode.NewQueuedChargeRequest("r", 0))
	r.Enqueue("producer", small)
	wantEverywhere(step, wire.RequestStatus{State: wire.RequestQueued})
	testnode.MustCall(t, func(ctx context.Context) (wire.PauseReply, error) { return operator.Resume(ctx, wire.PauseRequest{}) })
	wantEverywhere(waiting, none)
	standby.Restart()
	wantEverywhere(step, none)
	if got := len(r.ListDenials()); got != 2 {
		t.Errorf("denials = %d, want 2, without the acceptance", got)
	}

	r.Enqueue("producer", large)
	wantEverywhere(waiting, denied)
	r.AwaitIdle()
	s.CheckSends(t, 2)
}
