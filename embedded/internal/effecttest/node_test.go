package effecttest

import (
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A submitted charge is settled, and repeating the request after a restart does not send the charge
// again.
func TestChargeSettles(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	if e.Repeat || e.Receipt == nil || e.Permit.State != wire.PermitConsumed || e.Means != events.MeansCompleted {
		t.Fatal(testnode.FormatEffect(e))
	}
	r.CheckBudget(0, 5, 0)
	r.Restart()
	if again := r.Submit("r", "c"); again.EffectID != e.EffectID || !again.Repeat {
		t.Fatal(testnode.FormatEffect(again))
	}
	s.CheckSends(t, 1)
}
