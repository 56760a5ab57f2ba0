package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A job's result may have another reference than its acceptance. After a resubmission, such a result
// may belong to another job, so it does not end this one.
func TestReferenceOfCorroboratedJob(t *testing.T) {
	for isResubmitted, want := range map[bool]int{false: 0, true: 1} {
		w := newBillFixture(t)
		id := w.lose(w.mustDo(w.newBillCommand(rehearsal.Producer, billHoldsKeyForever, 5)))
		if isResubmitted {
			w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
		}
		w.mustDo(w.Settle(rehearsal.Operator, id, events.OutcomeSucceeded))
		w.Tick(aggregate.DefaultAttemptDeadline)
		acceptance := w.Report(id, events.OutcomeSucceeded, nil)
		acceptance.Result.Means, acceptance.Result.ProviderRef = events.MeansAccepted, "job_1"
		w.mustDo(acceptance)
		w.report(id, events.OutcomeSucceeded, "payment_1", 5)
		if got := len(w.State.Effect(id).Contradicted); got != want {
			t.Errorf("resubmitted = %v: the effect has %d contradictions, want %d", isResubmitted, got, want)
		}
		if isResubmitted {
			wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, id, usdCents(0), true)), wire.IllegalTransition)
			w.report(id, events.OutcomeSucceeded, "job_1", 5)
		}
		w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(0), true))
		verifier := audit.New()
		for _, entry := range w.Entries {
			verifier.Entry(entry)
		}
		if f := verifier.Report().First; f != nil {
			t.Errorf("resubmitted = %v: finding %+v, want none", isResubmitted, *f)
		}
	}
}

// The operator's reference can be mistaken, so it does not prove that the job has finished.
func TestJobIsRecordedDespiteOperatorsReference(t *testing.T) {
	w := newBillFixture(t)
	id := w.lose(w.mustDo(w.newBillCommand(rehearsal.Producer, billHoldsKeyForever, 5)))
	settlement := w.Settle(rehearsal.Operator, id, events.OutcomeSucceeded)
	settlement.ProviderRef, settlement.Signed = "payment_1", nil
	w.mustDo(settlement)
	acceptance := w.Report(id, events.OutcomeSucceeded, nil)
	acceptance.Result.Means = events.MeansAccepted
	w.mustDo(acceptance)
	wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, id, usdCents(0), true)), wire.IllegalTransition)
	w.report(id, events.OutcomeSucceeded, "payment_1", 5)
	w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(0), true))
}
