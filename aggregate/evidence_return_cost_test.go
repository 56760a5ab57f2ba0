package aggregate_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// Invariant A43.
func TestLateSuccessAtAnotherCostLeavesTheReturn(t *testing.T) {
	for name, c := range map[string]struct {
		before    func(*payoutFixture)
		reference string
		cost      int64
		want      payoutEnd
	}{
		"lower than the maximum":    {(*payoutFixture).loseResponse, "a", 80, cameBack(3)},
		"higher than the maximum":   {(*payoutFixture).loseResponse, "a", 95, cameBack(3)},
		"without a reference":       {(*payoutFixture).loseResponse, "", 80, cameBack(3)},
		"after a response":          {(*payoutFixture).succeed, "a", 95, cameBack(3)},
		"unless it is another item": {(*payoutFixture).loseResponse, "b", 80, disputed(80)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPayoutFixture(t, "outcome: succeeded, provider_ref: request.json.id}",
				"outcome: succeeded, provider_ref: request.json.id, cost: {usd_cents: request.json.amount}}")
			c.before(w)
			w.giveBack("a", 3)
			w.mustDo(aggregate.ReportWebhook{EffectID: w.id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted,
				ProviderRef: c.reference, Cost: usdCents(c.cost), Evidence: w.evidence(aggregate.SourceWebhook, "webhook.rules[0]", c.reference, usdCents(c.cost))}})
			w.wantEnd(c.want)
		})
	}
}

// Invariant A43.
func TestWholeAmountStaysNoFeeAfterARelease(t *testing.T) {
	for _, stated := range []int64{90, 95} {
		w := newPayoutFixture(t)
		w.succeed()
		w.giveBack("a", 3)
		w.giveBack("a", stated)
		w.wantEnd(disputed(stated))
		w.mustDo(w.Correct(rehearsal.Operator, w.id, usdCents(3), true))
		w.giveBack("a", stated)
		w.wantEnd(cameBack(3))
		w.giveBack("a", 5)
		w.wantEnd(cameBack(5))
		w.giveBack("a", 96)
		w.wantEnd(disputed(96))
	}
}

func TestRefusedFeeNamesARemedyThatWorks(t *testing.T) {
	for name, story := range map[string]func(*payoutFixture){
		"corrected to the fee": func(w *payoutFixture) {
			w.succeed()
			w.mustDo(w.Correct(rehearsal.Operator, w.id, usdCents(3), false))
		},
		"recorded as having had no effect": func(w *payoutFixture) {
			w.claim()
			w.report(w.id, events.OutcomeNoEffect, "", -1)
			w.giveBack("a", 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			const remedy = "correct it to that cost first"
			w := newPayoutFixture(t)
			story(w)
			if refusal := w.undo(3).Refusal; refusal == nil || !strings.Contains(refusal.Message, remedy) {
				t.Fatalf("the release is refused with %v, want the remedy %q", refusal, remedy)
			}
			w.mustDo(w.Correct(rehearsal.Operator, w.id, usdCents(90), false))
			w.mustDo(w.Correct(rehearsal.Operator, w.id, usdCents(3), true))
			if v := w.view(w.id); !v.Replaceable || v.Charged["usd_cents"] != 3 {
				t.Errorf("replaceable = %v, charged = %v; want true, and the fee of 3", v.Replaceable, v.Charged)
			}
		})
	}
}
