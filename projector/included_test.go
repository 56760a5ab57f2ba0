package projector

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Included returns only the effect's own events and its receipt, even if the effect has been
// collected together with other effects.
func TestIncludedReturnsOnlyOwnEvents(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	w.createSettledEffect()
	receipt := w.state.Effect(id).Admission.Receipt
	_, q := newPopulatedProjection(t, w)
	live, refusal := q.Included(t.Context(), producer, wire.InclusionRequest{EffectID: id})
	if refusal != nil || live.Receipt == nil || *live.Receipt != receipt || len(live.Events) < 4 {
		t.Fatalf("%+v, %v", live, refusal)
	}
	w.at = w.at.Add(200 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 10})
	p, q := newPopulatedProjection(t, w)
	if p.State().Effect(id) != nil {
		t.Fatal("not collected")
	}
	left, refusal := q.Included(t.Context(), auditor, wire.InclusionRequest{EffectID: id})
	if refusal != nil || events.DigestOf(left) != events.DigestOf(live) {
		t.Errorf("%+v, was %+v, %v", left, live, refusal)
	}
	if alone, refusal := q.Included(t.Context(), producer, wire.InclusionRequest{EffectID: id, Receipt: true}); refusal != nil || len(alone.Events) != 1 ||
		alone.Events[0].Position != receipt.DurablePosition {
		t.Errorf("%+v, %v", alone, refusal)
	}
	if _, refusal := q.Included(t.Context(), otherProducer, wire.InclusionRequest{EffectID: id}); refusal == nil || refusal.Code != wire.UnknownEffect {
		t.Errorf("a stranger: %v", refusal)
	}
}
