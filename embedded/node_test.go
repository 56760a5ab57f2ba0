package embedded_test

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A submitted charge is settled, and repeating the request after a restart does not send the charge
// again.
func TestChargeSettles(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	e := r.submit("r", "c")
	wantSettled(t, e, events.OutcomeSucceeded)
	if e.Repeat || e.Receipt == nil || e.Permit.State != wire.PermitConsumed || e.Means != events.MeansCompleted {
		t.Fatal(formatEffect(e))
	}
	r.checkBudget(0, 5, 0)
	r.restart()
	if again := r.submit("r", "c"); again.EffectID != e.EffectID || !again.Repeat {
		t.Fatal(formatEffect(again))
	}
	s.checkSends(t, 1)
}
