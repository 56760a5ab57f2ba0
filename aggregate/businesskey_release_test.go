package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newBillFixtureInFormat is like [newBillFixture], for a log in the given format.
func newBillFixtureInFormat(t *testing.T, format int) *billFixture {
	w := &billFixture{retryFixture: retryFixture{rehearsal.Reenact(t, format), t}}
	t.Cleanup(func() { checkAuditAndDigest(t, w.World) })
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	return w
}

// pay makes a payment with the reference "a".
func (w *billFixture) pay(kind int64) events.EffectID {
	w.t.Helper()
	return w.report(w.submitAndClaim(kind), events.OutcomeSucceeded, "a", 5).EffectID
}

func (w *billFixture) release(id events.EffectID) {
	w.t.Helper()
	w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(0), true))
}

func (w *billFixture) loseHistory() {
	w.mustDo(aggregate.ConfirmPlace{HistoryMissing: true, Since: w.State.Head().Time,
		Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"bill"}}})
}

// Invariant A19.
func TestAdviceAfterReleasedKey(t *testing.T) {
	const kind = billRefusesDuplicates
	lapse := func(w *billFixture) { w.Tick(2 * rehearsal.BillWithin) }
	for name, c := range map[string]struct {
		before, after func(*billFixture, events.EffectID)
		want          wire.Advice
	}{
		"nothing else": {want: wire.AdviceNewStep},
		"the return was reported first": {want: wire.AdviceNewStep,
			before: func(w *billFixture, id events.EffectID) { w.report(id, events.OutcomeFailed, "a", 0) }},
		"its own key had lapsed": {want: wire.AdviceNewStep, before: func(w *billFixture, _ events.EffectID) { lapse(w) }},
		"the repayment is only prepared": {want: wire.AdviceNewStep,
			after: func(w *billFixture, _ events.EffectID) { w.mustDo(w.newBillCommand(rehearsal.Producer, kind, 200)) }},
		"repaid": {want: wire.AdviceStop, after: func(w *billFixture, _ events.EffectID) { w.pay(kind) }},
		"repaid, and that key has lapsed": {want: wire.AdviceStop,
			after: func(w *billFixture, _ events.EffectID) { w.pay(kind); lapse(w) }},
		"repaid before the correction": {want: wire.AdviceStop,
			before: func(w *billFixture, _ events.EffectID) { lapse(w); w.pay(kind); lapse(w) }},
		"the repayment was declined": {want: wire.AdviceStop,
			after: func(w *billFixture, _ events.EffectID) {
				w.report(w.submitAndClaim(kind), events.OutcomeFailed, "b", 0)
			}},
		"repaid under a changed key": {want: wire.AdviceStop, after: func(w *billFixture, _ events.EffectID) {
			w.changeKey(5, "bill")
			w.pay(kind)
		}},
		"the operation no longer has a key": {want: wire.AdviceNewStep, after: func(w *billFixture, _ events.EffectID) { w.govern(billHasNoKey) }},
		"a gap after the correction":        {want: wire.AdviceAskOperator, after: func(w *billFixture, _ events.EffectID) { w.loseHistory() }},
		"a gap before the correction":       {want: wire.AdviceAskOperator, before: func(w *billFixture, _ events.EffectID) { w.loseHistory() }},
		"a fee is reported": {want: wire.AdviceAskOperator,
			after: func(w *billFixture, id events.EffectID) { w.report(id, events.OutcomeFailed, "a", 1) }},
		"another payment is reported": {want: wire.AdviceDone,
			after: func(w *billFixture, id events.EffectID) { w.report(id, events.OutcomeSucceeded, "b", 5) }},
		"it is charged again": {want: wire.AdviceDone,
			after: func(w *billFixture, id events.EffectID) {
				w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(5), false))
			}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixture(t)
			id := w.pay(kind)
			if c.before != nil {
				c.before(w, id)
			}
			if w.release(id); c.after != nil {
				c.after(w, id)
			}
			if v := w.view(id); v.Advice != c.want || v.StepInDoubt != (c.want == wire.AdviceAskOperator) {
				t.Errorf("advice = %s, in doubt = %v; want %s, and doubt only with ask_operator", v.Advice, v.StepInDoubt, c.want)
			}
			wantListed := c.want == wire.AdviceNewStep
			if isListed := w.State.NotDoneAt(id, w.At) != nil; isListed != wantListed {
				t.Errorf("listed as not done = %v, want %v", isListed, wantListed)
			}
		})
	}
}

// The second of two payments is the one that is returned. The first still stands after its key has lapsed.
func TestReturnedDuplicateIsNotRepaid(t *testing.T) {
	w := newBillFixture(t)
	w.pay(billRequiresDuplicateApproval)
	second := w.mustDo(w.Approve(rehearsal.Approver, w.mustDo(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5))))
	w.report(w.mustDo(w.Claim(second)), events.OutcomeSucceeded, "b", 5)
	w.Tick(2 * rehearsal.BillWithin)
	w.release(second)
	w.wantAdvice(second, wire.AdviceStop)
}

func TestEarlierAttemptThatSucceededIsNotRepaid(t *testing.T) {
	w := newBillFixture(t)
	request := withRetry(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 5))
	first := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(request)))))
	second := w.report(w.mustDo(w.Claim(w.mustDo(request))), events.OutcomeSucceeded, "b", 5).EffectID
	w.report(first, events.OutcomeSucceeded, "a", 5)
	mustSucceed(t, w.acknowledge(first))
	w.Tick(2 * rehearsal.BillWithin)
	w.release(second)
	w.wantAdvice(second, wire.AdviceStop)
	w.release(first)
	w.wantAdvice(second, wire.AdviceNewStep)
}

func TestReturnOfAnEarlierAttemptIsRepaid(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(w *billFixture, retry events.EffectID)
		want wire.Advice
	}{
		"the retry was unsent":    {func(*billFixture, events.EffectID) {}, wire.AdviceNewStep},
		"the retry had no effect": {func(w *billFixture, id events.EffectID) { w.mustDo(w.RateLimited(w.mustDo(w.Claim(id)))) }, wire.AdviceNewStep},
		"the retry is in flight":  {func(w *billFixture, id events.EffectID) { w.mustDo(w.Claim(id)) }, wire.AdviceAskOperator},
		"the retry was paid": {func(w *billFixture, id events.EffectID) {
			w.report(w.mustDo(w.Claim(id)), events.OutcomeSucceeded, "b", 5)
		}, wire.AdviceAskOperator},
		"the retry was revoked": {func(w *billFixture, id events.EffectID) {
			w.mustDo(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id})
		}, wire.AdviceAskOperator},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixture(t)
			request := withRetry(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 5))
			first := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(request)))))
			retry := w.mustDo(request)
			c.end(w, retry)
			w.report(first, events.OutcomeSucceeded, "a", 5)
			w.wantAdvice(retry, wire.AdviceAskOperator)
			w.release(first)
			w.wantAdvice(retry, c.want)
			if got, want := w.State.NotDoneAt(retry, w.At) != nil, c.want == wire.AdviceNewStep; got != want {
				t.Errorf("not done = %v, want %v", got, want)
			}
			if c.want == wire.AdviceNewStep {
				w.pay(billRefusesDuplicates)
				w.wantAdvice(retry, wire.AdviceStop)
			}
		})
	}
}

func TestCollectedReturnIsNotListedOnceAnEarlierAttemptIsCharged(t *testing.T) {
	w := newBillFixture(t)
	request := withRetry(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 5))
	first := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(request)))))
	second := w.report(w.mustDo(w.Claim(w.mustDo(request))), events.OutcomeSucceeded, "b", 5).EffectID
	w.release(second)
	w.Tick(30 * 24 * time.Hour)
	wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, first, usdCents(0), true)), wire.IllegalTransition)
	w.mustDo(w.Correct(rehearsal.Operator, first, usdCents(0), false)) // postpones its collection
	w.mustDo(aggregate.Collect{Limit: 1})
	if w.State.Effect(second) != nil || w.State.NotDoneAt(second, w.At) == nil {
		t.Fatal("want the returned attempt collected, and its step not done")
	}
	w.mustDo(w.Correct(rehearsal.Operator, first, usdCents(5), false))
	if got := w.State.NotDone(second); got != nil {
		t.Errorf("not done = %+v after the first attempt was charged, want nil", got)
	}
}

func TestFreeFailureAgreesWithReleasedKey(t *testing.T) {
	for name, c := range map[string]struct {
		format    int
		outcome   events.Outcome
		reference string
		cents     int64
		agrees    bool
	}{
		"a return":                          {events.NewestLogFormat, events.OutcomeFailed, "a", 0, true},
		"a return that states no cost":      {events.NewestLogFormat, events.OutcomeFailed, "a", -1, true},
		"a return with its own reference":   {events.NewestLogFormat, events.OutcomeFailed, "r", 0, true},
		"another failure of unknown cost":   {events.NewestLogFormat, events.OutcomeFailed, "r", -1, false},
		"a return with a fee":               {events.NewestLogFormat, events.OutcomeFailed, "a", 1, false},
		"a partial result":                  {events.NewestLogFormat, events.OutcomePartial, "a", 0, false},
		"a release in log format 5":         {5, events.OutcomeFailed, "a", 0, true},
		"a release from before the upgrade": {4, events.OutcomeFailed, "a", 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixtureInFormat(t, c.format)
			id := w.pay(billHoldsKeyForever)
			w.release(id)
			w.Upgrade()
			w.report(id, c.outcome, c.reference, c.cents)
			if hasAlarm, isHeld := w.openAlarms() > 0, w.isKeyHeld(); hasAlarm == c.agrees || isHeld == c.agrees {
				t.Errorf("alarm, key held = %v, %v; want both %v", hasAlarm, isHeld, !c.agrees)
			}
		})
	}
}

func TestReleaseChangesAdviceFromFormat5AndWithoutAKeyFromFormat7(t *testing.T) {
	w := newBillFixtureInFormat(t, 4)
	id := w.pay(billHoldsKeyForever)
	w.release(id)
	w.Upgrade()
	w.wantAdvice(id, wire.AdviceDone)
	w.release(id)
	w.wantAdvice(id, wire.AdviceNewStep)

	keyless := w.pay(billHasNoKey)
	w.release(keyless)
	w.wantAdvice(keyless, wire.AdviceNewStep)
	w.report(keyless, events.OutcomeSucceeded, "b", 5)
	w.wantAdvice(keyless, wire.AdviceDone)

	w = newBillFixtureInFormat(t, 6)
	keyless = w.pay(billHasNoKey)
	w.release(keyless)
	w.wantAdvice(keyless, wire.AdviceDone)
}

func TestCollectedReturnIsNotReportedAsDone(t *testing.T) {
	for _, kind := range []int64{billHoldsKeyForever, billHasNoKey} {
		w := newBillFixture(t)
		id := w.pay(kind)
		w.report(id, events.OutcomeFailed, "a", 0)
		w.release(id)
		w.Tick(30 * 24 * time.Hour)
		w.mustDo(aggregate.Collect{Limit: 10})
		if v := w.State.CollectedView(w.State.CausalOf(id)); w.State.Effect(id) != nil || v.Advice != wire.AdviceStop || !v.Undone {
			t.Errorf("advice = %s, undone = %v; want a collected effect with stop and true", v.Advice, v.Undone)
		}
		if w.State.NotDoneAt(id, w.At) == nil {
			t.Errorf("the step of version %d is not listed as not done, want it listed", kind)
		}
	}
}
