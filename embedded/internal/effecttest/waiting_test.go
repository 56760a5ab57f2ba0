package effecttest

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestExecutorRestartLosesNothing(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const backlog = 60
	r := newExecutorFixture(t, "timeout: 60s", "timeout: 60s\nconcurrency: 4\non_unreachable: wait")
	var ids []events.EffectID
	for _, step := range testnode.SequentialIDs(backlog) {
		request := wire.PrepareRequest{TaskID: "shop", Operation: "ship", Payload: events.Raw(`{"order":"o-1"}`), SealedContext: testnode.NewSealedContext("r", step)}
		e, err := r.TrySubmit(request, wire.WaitAdmitted)
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, e.EffectID)
	}
	testnode.Eventually(t, "the effects wait", func() bool { return r.GetEffect(ids[0]).HeldBy == wire.HeldByUnreachable })
	var calls atomic.Int64
	underway := make(chan struct{})
	ship := func(context.Context, wire.ExecRequest) wire.ExecReply {
		if calls.Add(1) == 10 {
			close(underway)
		}
		return wire.ExecReply{Result: events.Raw(`{"parcel":"p"}`)}
	}
	stop := startExecutor(r, r.UserClient("executor"), ship)
	testnode.Receive(t, "the tenth request", underway)
	stop()
	defer startExecutor(r, r.NewClient("executor"), ship)()
	for _, id := range ids {
		testnode.WantSettled(t, r.AwaitOutcome(id), events.OutcomeSucceeded)
	}
	if calls.Load() != backlog {
		t.Errorf("%d calls, want %d", calls.Load(), backlog)
	}
}

func TestRetryNeedsThePayload(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newExecutorFixture(t, "timeout: 60s", "payload: protected")
	operator := r.UserClient("operator")
	second, err := operator.RetryEffect(t.Context(), wire.RetryRequest{EffectID: submitShipment(r, "s").EffectID})
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, r.AwaitOutcome(second.EffectID), events.OutcomeNoEffect)
	if _, err := operator.Shred(t.Context(), wire.EffectReasonRequest{EffectID: second.EffectID, Reason: "erasure"}); err != nil {
		t.Fatal(err)
	}
	if _, err = operator.RetryEffect(t.Context(), wire.RetryRequest{EffectID: second.EffectID}); err == nil || !strings.Contains(err.Error(), "shredded") {
		t.Errorf("got %v, want a refusal that names the payload", err)
	}
}
