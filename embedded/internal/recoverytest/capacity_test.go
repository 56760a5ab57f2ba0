package recoverytest

import (
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// When free disk space falls below the configured reserve, new effects are refused, but effects
// that have already been prepared can still proceed.
func TestLowDiskSpaceRefusesOnlyNewEffects(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.Start()
	r.OpenTask("shop", 1000)
	p := r.UserClient("producer")
	held, err := p.Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	r.Stop()
	r.WriteFile("effectd.yaml", "disk_reserve: 1048576GiB\n")
	r.Start()
	p = r.UserClient("producer")
	_, err = p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "new", 5)})
	testnode.WantRefusal(t, err, wire.CapacityExhausted)
	again, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "held", 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil || again.EffectID != held.EffectID {
		t.Fatalf("repeated request = %+v, %v; want the held effect", again, err)
	}
	testnode.WantSettled(t, again, events.OutcomeSucceeded)
}

// If a request is repeated with different context fields, such as `service`, the effect stays in
// its current state and the call returns without waiting.
func TestRepeatWithDifferentContextLeavesEffectUnchanged(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	p := r.UserClient("producer")
	request := testnode.NewChargeRequest("r", "c", 5)
	request.Service = new("billing")
	held, err := p.Prepare(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	for _, service := range []*string{nil, new("other")} {
		request.Service = service
		again, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: 600_000})
		if err != nil || again.EffectID != held.EffectID || again.State != wire.StatePermitted || !again.Repeat {
			t.Fatalf("%s %v", testnode.FormatEffect(again), err)
		}
	}
}
