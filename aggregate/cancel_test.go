package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Once `run.cancel` has succeeded, none of the run's effects can be claimed, even if the run had
// already finished when it was canceled.
func TestCancelAfterFinishPreventsClaims(t *testing.T) {
	finish := aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunOutcomeCancelled}
	cancel := aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "run"}

	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(finish))
	mustSucceed(t, w.Do(cancel))
	if d := w.Do(w.Claim(id)); d.Claimed || w.State.Effect(id).Settled.Reason != events.ReasonRunCancelled {
		t.Errorf("claimed: %v, effect: %+v", d.Claimed, w.State.Effect(id))
	}

	w = rehearsal.NewInFormat(2)
	id = mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(finish))
	wantRefusal(t, w.Do(cancel), wire.RunFinished)
	mustSucceed(t, w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id}))
	mustSucceed(t, w.Do(cancel))
}
