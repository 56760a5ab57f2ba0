package embedded_test

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// When free disk space falls below the configured reserve, new effects are refused, but effects
// that have already been prepared can still proceed.
func TestLowDiskSpaceRefusesOnlyNewEffects(t *testing.T) {
	t.Parallel()
	r := newFixture(t, newService(t))
	r.start()
	r.openTask("shop", 1000)
	p := r.userClient("producer")
	held, err := p.Prepare(t.Context(), newChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	r.stop()
	r.writeFile("effectd.yaml", "disk_reserve: 1048576GiB\n")
	r.start()
	p = r.userClient("producer")
	_, err = p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "new", 5)})
	wantRefusal(t, err, wire.CapacityExhausted)
	again, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "held", 5), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil || again.EffectID != held.EffectID {
		t.Fatalf("repeated request = %+v, %v; want the held effect", again, err)
	}
	wantSettled(t, again, events.OutcomeSucceeded)
}

// If a request is repeated with different context fields, such as `service`, the effect stays in
// its current state and the call returns without waiting.
func TestRepeatWithDifferentContextLeavesEffectUnchanged(t *testing.T) {
	t.Parallel()
	r := startFixture(t, newService(t))
	p := r.userClient("producer")
	request := newChargeRequest("r", "c", 5)
	request.Service = ptr("billing")
	held, err := p.Prepare(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	for _, service := range []*string{nil, ptr("other")} {
		request.Service = service
		again, err := p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: 600_000})
		if err != nil || again.EffectID != held.EffectID || again.State != wire.StatePermitted || !again.Repeat {
			t.Fatalf("%s %v", formatEffect(again), err)
		}
	}
}
