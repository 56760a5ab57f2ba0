package projector

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Each causal ID identifies one attempt, and the idempotency key identifies the most recently
// claimed attempt. Both lookups still work after the attempts have been evicted from memory, and
// after they have been collected.
func TestGetFindsEachAttemptOfRetriedStep(t *testing.T) {
	w := newSimulatedLedger(t)
	submit := w.newPrepareCommand(producer, "charge", "root", "r1", true).(aggregate.Prepare)
	submit.Retry = true
	var ids []events.EffectID
	for n := range 3 {
		id := w.mustExecute(submit)[0].EffectID
		ids = append(ids, id)
		if n == 2 {
			w.mustExecute(aggregate.Abandon{EffectID: id, IntentSHA256: w.state.Effect(id).IntentSHA256()})
			break
		}
		w.mustExecute(w.newClaimCommand(id))
		report := w.newReportCommand(id, events.OutcomeNoEffect).(aggregate.Report)
		report.Result.Reason = events.ReasonNotSent
		w.mustExecute(report)
	}
	step, key := *submit.Request.CausalID, w.state.Effect(ids[0]).Prepared.Binding.IdempotencyKey
	p, q := newPopulatedProjection(t, w)
	check := func(retryable bool) {
		t.Helper()
		for i, name := range []events.CausalID{step, step + "#2", step + "#3"} {
			v := mustCall[*wire.Effect](t, q, producer, wire.EffectGet, fmt.Sprintf(`{"run_id":"r1","causal_id":%q}`, name))
			latest := []events.EffectID{ids[2], ids[2], ""}[i]
			if v.EffectID != ids[i] || v.LatestAttempt != latest || v.RetryNumber != []int{0, 2, 3}[i] || v.Retryable != (retryable && i == 2) {
				t.Errorf("%s: %+v", name, v)
			}
		}
		if v := mustCall[*wire.Effect](t, q, producer, wire.EffectGet, fmt.Sprintf(`{"idempotency_key":%q}`, key)); v.EffectID != ids[1] {
			t.Errorf("the key identifies %s", v.CausalID)
		}
	}
	check(true)

	if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
		t.Fatal(err)
	}
	evicted := p.State().Branch()
	if evicted.Evict(p.Snapshot(), 0); evicted.InMemory(ids[0]) {
		t.Fatal("the attempts are still in memory")
	}
	p.state.Store(evicted)
	check(true)
	d := evicted.Branch().Decide(submit, aggregate.Input{At: w.at, ID: w.nextBaseID(), Seq: evicted.Seq() + 1})
	if d.Refusal != nil || len(d.Events) == 0 || d.Events[0].CausalID != step+"#4" {
		t.Errorf("the retry of an evicted step: %+v", d)
	}

	w.at = w.at.Add(200 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 10})
	mustApply(t, p, w.entries[len(w.entries)-1])
	check(false)
}
