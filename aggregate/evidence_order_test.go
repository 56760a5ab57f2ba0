package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// A report can lack the fee, so it must not erase the one that an operator has recorded. A stated fee replaces it.
func TestLateReturnKeepsTheOperatorsFee(t *testing.T) {
	for reported, want := range map[int64]int64{0: 3, 2: 2, 4: 4} {
		w := newPayoutFixture(t)
		w.succeed()
		mustSucceed(t, w.undo(3))
		w.giveBack("a", reported)
		w.wantEnd(cameBack(want))
	}
}

func TestQueryCannotReturnAnUnsentEffect(t *testing.T) {
	w := newPayoutFixture(t)
	r := w.returnOf("a", 3).Result
	r.Evidence.Source, r.Evidence.Rule = "query", "reconcile.rules[0]"
	if d := w.Do(aggregate.EndAttempt{EffectID: w.id, Result: r}); len(d.Events) > 0 {
		t.Errorf("%d events were appended, want none", len(d.Events))
	}
}

// An omitted fee is zero, and not the maximum, so the report that first states one is news.
func TestLateFeeOfAnUnclearReturnIsRecorded(t *testing.T) {
	w := newPayoutFixture(t)
	w.loseResponse()
	w.mustDo(w.Settle(rehearsal.Operator, w.id, events.OutcomeNoEffect))
	withoutFee := w.returnOf("a", 0)
	withoutFee.Result.Cost, withoutFee.Result.Evidence = nil, events.Evidence{At: w.At}
	w.mustDo(withoutFee)
	w.giveBack("a", 3)
	w.wantEnd(disputed(3))
}
