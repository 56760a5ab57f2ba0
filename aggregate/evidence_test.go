package aggregate_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// report delivers evidence for a claimed effect. A negative cost is not stated.
func (w retryFixture) report(id events.EffectID, o events.Outcome, ref string, cents int64) aggregate.Decision {
	w.t.Helper()
	cmd := w.Report(id, o, nil)
	cmd.Result.ProviderRef = ref
	if cents >= 0 {
		cmd.Result.Cost = usdCents(cents)
	}
	return mustSucceed(w.t, w.Do(cmd))
}

// wantCharged checks the cost in the effect's view and in the account of the task "t", which must
// have no other settled effect.
func (w retryFixture) wantCharged(id events.EffectID, want int64) {
	w.t.Helper()
	if shown, spent := w.view(id).Charged["usd_cents"], w.State.Task("main", "t").Accounts["usd_cents"].Spent; shown != want || spent != want {
		w.t.Errorf("charged = %d, and the task has spent %d; want %d", shown, spent, want)
	}
}

func (w retryFixture) acknowledge(id events.EffectID) aggregate.Decision {
	return w.Do(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: id, Reason: "checked"})
}

func (w retryFixture) openAlarms() (n int) {
	w.State.EachContradicted(func(*aggregate.Effect) bool { n++; return true })
	return n
}

func TestEvidenceThatDiffersIsAContradiction(t *testing.T) {
	type evidence struct {
		outcome events.Outcome
		ref     string
		cents   int64
	}
	const paid, failed = events.OutcomeSucceeded, events.OutcomeFailed
	for _, c := range []struct {
		name         string
		first, later evidence
		differs      []events.Difference
		charged      int64
		advice       wire.Advice
	}{
		{"the same", evidence{paid, "a", 60}, evidence{paid, "a", 60}, nil, 60, wire.AdviceDone},
		{"no values", evidence{paid, "a", 60}, evidence{paid, "", -1}, nil, 60, wire.AdviceDone},
		{"below a default", evidence{paid, "a", -1}, evidence{paid, "a", 60}, nil, 100, wire.AdviceDone},
		{"above a default", evidence{paid, "a", -1}, evidence{paid, "a", 130}, []events.Difference{"cost"}, 130, wire.AdviceAskOperator},
		{"below the stated maximum", evidence{paid, "a", 100}, evidence{paid, "a", 60}, []events.Difference{"cost"}, 100, wire.AdviceAskOperator},
		{"reference", evidence{paid, "a", 60}, evidence{paid, "b", -1}, []events.Difference{"provider_ref"}, 60, wire.AdviceDone},
		{"reference of a decline", evidence{failed, "a", 0}, evidence{failed, "b", 0}, []events.Difference{"provider_ref"}, 0, wire.AdviceNewStep},
		{"everything", evidence{failed, "a", 0}, evidence{paid, "b", 70}, []events.Difference{"outcome", "provider_ref", "cost"}, 70, wire.AdviceAskOperator},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newRetryFixture(t)
			id := w.submitAndClaim()
			w.report(id, c.first.outcome, c.first.ref, c.first.cents)
			for range 2 { // the second delivery changes nothing
				w.report(id, c.later.outcome, c.later.ref, c.later.cents)
			}
			v := w.view(id)
			if want := min(len(c.differs), 1); len(v.Contradicted) != want || v.ContradictionsOpen != want || w.openAlarms() != want {
				t.Fatalf("%d contradictions, %d open, %d alarms; want %d", len(v.Contradicted), v.ContradictionsOpen, w.openAlarms(), want)
			}
			if c.differs != nil && !slices.Equal(v.Contradicted[0].Differs, c.differs) {
				t.Errorf("differs = %v, want %v", v.Contradicted[0].Differs, c.differs)
			}
			w.wantCharged(id, c.charged)
			w.wantAdvice(id, c.advice)
		})
	}
}

func TestSecondReferenceIsFoundAfterSettlementWithoutOne(t *testing.T) {
	w := newRetryFixture(t)
	id := w.submitAndClaim()
	for i, ref := range []string{"", "a", "a", "b"} {
		if w.report(id, events.OutcomeSucceeded, ref, -1); w.openAlarms() != i/3 {
			t.Fatalf("%d alarms after evidence %d, want %d", w.openAlarms(), i, i/3)
		}
	}
}

func TestReturnOfAContradictingPaymentIsAnAlarm(t *testing.T) {
	// If the decline had the reference, the same evidence may be a redelivery of the decline.
	for declineRef, want := range map[string]int{"": 1, "a": 0} {
		w := newRetryFixture(t)
		id := w.submitAndClaim()
		w.report(id, events.OutcomeFailed, declineRef, 0)
		w.report(id, events.OutcomeSucceeded, "a", 60)
		mustSucceed(t, w.acknowledge(id))
		for range 2 {
			w.report(id, events.OutcomeFailed, "a", 0)
		}
		if got := w.view(id).ContradictionsOpen; got != want {
			t.Errorf("after a decline with the reference %q, %d contradictions are open, want %d", declineRef, got, want)
		}
		w.wantCharged(id, 60)
	}
}

func TestReturnAfterALateDeclineIsAnAlarm(t *testing.T) {
	w := newRetryFixture(t)
	id := w.submitAndClaim()
	w.report(id, events.OutcomeSucceeded, "a", 60)
	w.report(id, events.OutcomeFailed, "", 0)
	mustSucceed(t, w.acknowledge(id))
	for range 2 {
		w.report(id, events.OutcomeFailed, "a", 0)
	}
	if got := w.view(id).ContradictionsOpen; got != 1 {
		t.Errorf("%d contradictions are open, want 1", got)
	}
}

func TestOpenContradictionIsNotCollected(t *testing.T) {
	w := newRetryFixture(t)
	id := w.submitAndClaim()
	w.report(id, events.OutcomeFailed, "", 0)
	collect := func() bool {
		w.Tick(48 * time.Hour)
		w.mustDo(aggregate.Collect{Limit: 10})
		return w.State.Effect(id) == nil
	}
	for _, ref := range []string{"a", "b"} {
		if w.report(id, events.OutcomeSucceeded, ref, -1); collect() {
			t.Fatal("an effect with an open contradiction was collected")
		}
		if mustSucceed(t, w.acknowledge(id)); w.openAlarms() != 0 || !w.view(id).StepInDoubt || !w.acknowledge(id).Repeat {
			t.Errorf("%d alarms, in doubt = %v; want no alarm, a step in doubt, and then a repeat", w.openAlarms(), w.view(id).StepInDoubt)
		}
	}
	wantRefusal(t, w.Do(aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunRejected}), wire.OutcomeMismatch)
	if !collect() {
		t.Fatal("the effect was not collected after its contradictions were closed")
	}
	if got := w.State.CollectedView(w.State.CausalOf(id)).Advice; got != wire.AdviceAskOperator {
		t.Errorf("advice for the collected effect = %q, want ask_operator", got)
	}
}

// acceptJob reports that the service accepted a claimed effect as the job "job_2".
func (w retryFixture) acceptJob(id events.EffectID) events.EffectID {
	accepted := w.Report(id, events.OutcomeSucceeded, nil)
	accepted.Result.Means, accepted.Result.ProviderRef = events.MeansAccepted, "job_2"
	return w.mustDo(accepted)
}

func TestCompletionSettlesItsStatedCost(t *testing.T) {
	for _, c := range []struct {
		outcome events.Outcome
		stated  events.Amounts
		charged int64
		advice  wire.Advice
	}{
		{events.OutcomeSucceeded, usdCents(70), 70, wire.AdviceDone},
		{events.OutcomeSucceeded, usdCents(120), 120, wire.AdviceDone},
		{events.OutcomeFailed, usdCents(0), 0, wire.AdviceNewStep},
		{events.OutcomeFailed, nil, 100, wire.AdviceAskOperator},
		{events.OutcomeNoEffect, nil, 0, wire.AdviceNewStep},
	} {
		w := newRetryFixture(t)
		id := w.acceptJob(w.submitAndClaim())
		w.wantAdvice(id, wire.AdviceAccepted)
		end := w.End(w.mustDo(w.Start(rehearsal.Operator, id, events.MethodQuery)), c.outcome, false)
		end.Result.Cost = c.stated
		w.mustDo(end)
		w.wantCharged(id, c.charged)
		w.wantAdvice(id, c.advice)
		if got := w.view(id).Completion; got.Released["usd_cents"] != max(0, 100-c.charged) || got.Cost["usd_cents"] != max(0, c.charged-100) {
			t.Errorf("%s at %v: released %v and added %v, want a total of %d", c.outcome, c.stated, got.Released, got.Cost, c.charged)
		}
	}
}

func TestResultOfEarlierRequestsJobDoesNotCompleteTheLaterOne(t *testing.T) {
	for name, acceptLaterJob := range map[string]func(retryFixture) events.EffectID{
		"retry": func(w retryFixture) events.EffectID {
			w.addRateLimitedAttempt()
			return w.acceptJob(w.submitAndClaim())
		},
		"resubmission": func(w retryFixture) events.EffectID {
			id := w.submitAndClaim()
			w.report(id, events.OutcomeUnknown, "", -1)
			w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			end := w.End(id, events.OutcomeSucceeded, false)
			end.Result.Means, end.Result.ProviderRef = events.MeansAccepted, "job_2"
			return w.mustDo(end)
		},
	} {
		w := retryFixture{rehearsal.New(), t}
		w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.RetryingCharge().Text + `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules: [{when: request.json.failed, outcome: failed, final: true}]
`)})
		id := acceptLaterJob(w)
		w.mustDo(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeFailed, ProviderRef: "job_1", Cost: usdCents(0)}})
		if v := w.view(id); v.Completion != nil || v.ContradictionsOpen != 1 {
			t.Errorf("%s: completion = %+v with %d open contradictions, want no completion and one contradiction", name, v.Completion, v.ContradictionsOpen)
		}
	}
}

func TestAcceptedJobIsRetainedWhileItsTaskLives(t *testing.T) {
	w, id := newLedgerWithAcceptedJob(t)
	mustSucceed(t, w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", ExpiresAt: w.At.Add(72 * time.Hour).String()})))
	w.Tick(48 * time.Hour)
	mustSucceed(t, w.Do(aggregate.Collect{Limit: 10}))
	if w.State.Effect(id) == nil || w.State.NextCollectable() != w.State.Task("main", "t").ExpiresAt {
		t.Fatalf("the job is collectable at %s, want it retained until its task expires", w.State.NextCollectable())
	}
	w.Tick(48 * time.Hour)
	if mustSucceed(t, w.Do(aggregate.Collect{Limit: 10})); w.State.Effect(id) != nil {
		t.Error("the job was not collected after its task had expired")
	}
	checkAuditAndDigest(t, w)
}

func TestUnappliedEvidenceWarnsOnce(t *testing.T) {
	w, id := newLedgerWithAcceptedJob(t)
	f := retryFixture{w, t}
	w.Tick(48 * time.Hour)
	f.mustDo(aggregate.Collect{Limit: 10})
	for i, step := range []struct {
		body string // empty for an acknowledgement
		want int
	}{{"a", 1}, {"a", 1}, {"b", 1}, {"", 0}, {"a", 0}, {"b", 0}, {"c", 1}} {
		if step.body == "" {
			wantRefusal(t, w.Do(aggregate.Acknowledge{Caller: rehearsal.Foreman, EffectID: id, Reason: "not mine"}), wire.UnknownEffect)
			mustSucceed(t, f.acknowledge(id))
		} else {
			f.mustDo(aggregate.ReportUnapplied{Tenant: "main", RunID: "run", CausalID: "1", Operation: "charge", Fingerprint: events.DigestBytes([]byte(step.body))})
		}
		// The warning survives a restart.
		stored := map[aggregate.Key]string{}
		storeRecords(w.State, recordKeys(w.State), stored)
		restored, err := aggregate.Restore(newMemSnapshot(w.State, stored), 1)
		if err != nil {
			t.Fatal(err)
		}
		got := 0
		if restored.EachUnapplied(func(*aggregate.Unapplied) bool { got++; return true }); got != step.want {
			t.Fatalf("%d warnings after step %d, want %d", got, i, step.want)
		}
	}
	checkAuditAndDigest(t, w)
}

func TestWrongCorrectionIsRefused(t *testing.T) {
	w := newBillFixture(t)
	id := w.submitAndClaim(billHoldsKeyForever)
	correct := func(cents int64, release bool) aggregate.Correct {
		return w.Correct(rehearsal.Operator, id, usdCents(cents), release)
	}
	wantRefusal(t, w.Do(correct(0, false)), wire.IllegalTransition)
	w.acceptJob(id)
	wantRefusal(t, w.Do(correct(0, true)), wire.IllegalTransition)
	w.mustDo(w.Settle(rehearsal.Operator, id, events.OutcomeSucceeded))

	unsigned, altered, released := correct(0, false), correct(3, false), correct(0, false)
	unsigned.Signed, altered.Cost, released.ReleaseKey = nil, usdCents(0), true
	for _, c := range []aggregate.Correct{unsigned, altered, released} {
		wantRefusal(t, w.Do(c), wire.ApprovalInvalid)
	}
	wantRefusal(t, w.Do(correct(w.view(id).Charged["usd_cents"], true)), wire.InvalidRequest)
	wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, id, events.Amounts{"usd_cent": 0}, false)), wire.InvalidRequest)
	wantRefusal(t, w.Do(w.Correct(rehearsal.Approver, id, usdCents(0), false)), wire.Forbidden)

	first := correct(0, false)
	if w.mustDo(first); !w.Do(first).Repeat {
		t.Error("the same correction is not a repeat")
	}
	w.mustDo(correct(4, false))
	wantRefusal(t, w.Do(first), wire.RevisionMismatch)
	w.wantCharged(id, 4)

	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal, action == Action::"correct", resource);`})
	wantRefusal(t, w.Do(correct(0, false)), wire.PolicyDenied)
}

func TestCorrectionMovesTheKey(t *testing.T) {
	w := newBillFixture(t)
	id := w.submitAndClaim(billHoldsKeyForever)
	w.report(id, events.OutcomeSucceeded, "a", 5)
	for i, c := range []struct {
		cents         int64
		release, held bool
	}{{0, false, true}, {0, true, false}, {0, false, false}, {5, false, true}} {
		w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(c.cents), c.release))
		w.report(id, events.OutcomeSucceeded, "a", 5) // evidence is never compared with a correction
		if w.wantCharged(id, c.cents); w.isKeyHeld() != c.held || w.openAlarms() != 0 {
			t.Errorf("correction %d: key held = %v with %d alarms, want %v and none", i+1, !c.held, w.openAlarms(), c.held)
		}
	}
}

func TestKeyIsHeldUntilEveryJobHasAResult(t *testing.T) {
	w := newBillFixture(t)
	id := w.submitAndClaim(billHoldsKeyForever)
	w.report(id, events.OutcomeNoEffect, "", -1)
	for _, job := range []string{"job_1", "job_2"} {
		accepted := w.Report(id, events.OutcomeSucceeded, nil)
		accepted.Result.Means, accepted.Result.ProviderRef = events.MeansAccepted, job
		w.mustDo(accepted)
	}
	for _, result := range []string{"job_2", "the_charge_of_job_1"} {
		wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, id, usdCents(0), true)), wire.IllegalTransition)
		w.report(id, events.OutcomeFailed, result, 0)
	}
	w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(0), true))
}

// The resubmission was declined, but the first request started a job.
func TestJobOfFirstRequestContradictsDeclinedResubmission(t *testing.T) {
	w := retryFixture{rehearsal.New(), t}
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.RetryingCharge().Text + acceptanceWebhook)})
	id := w.lose(w.submit())
	w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
	declined := w.End(id, events.OutcomeFailed, false)
	declined.Result.ProviderRef, declined.Result.Cost = "declined", usdCents(0)
	w.mustDo(declined)
	w.mustDo(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansAccepted, ProviderRef: "job_1"}})
	w.wantAdvice(id, wire.AdviceAskOperator)
	checkAuditAndDigest(t, w.World)
}

func TestChargingForNoEffectEndsTheStep(t *testing.T) {
	w := newRetryFixture(t)
	first, second := w.addRateLimitedAttempt(), w.submit()
	w.mustDo(w.Correct(rehearsal.Operator, first, usdCents(100), false))
	if w.Do(w.Claim(second)).Claimed {
		t.Error("the next attempt was claimed, although an operator has charged for the first")
	}
	w.wantAdvice(second, wire.AdviceAskOperator)
	wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, second, usdCents(1), false)), wire.IllegalTransition)
}

func TestOperatorStatesTheCost(t *testing.T) {
	w := newBillFixture(t)
	id := w.lose(w.mustDo(w.newBillCommand(rehearsal.Producer, billHoldsKeyForever, 5)))
	declined := w.Settle(rehearsal.Operator, id, events.OutcomeFailed)
	declined.Cost = usdCents(0)
	wantRefusal(t, w.Do(declined), wire.ApprovalInvalid) // the statement does not cover the cost
	declined.Signed = nil
	wantRefusal(t, w.Do(declined), wire.ApprovalInvalid)
	declined = w.SettleAt(rehearsal.Operator, id, events.OutcomeFailed, usdCents(0))
	if w.mustDo(declined); w.isKeyHeld() || !w.Do(declined).Repeat {
		t.Error("want the key released, and the same settlement to be a repeat")
	}
	w.wantCharged(id, 0)
	wantRefusal(t, w.Do(w.SettleAt(rehearsal.Operator, id, events.OutcomeFailed, usdCents(2))), wire.IllegalTransition)
}

func TestCorrectedJobIsSettledOnlyAtAStatedCost(t *testing.T) {
	for _, c := range []struct {
		outcome           events.Outcome
		corrected, stated events.Amounts
		want              wire.Advice
	}{
		{events.OutcomeFailed, usdCents(0), nil, wire.AdviceAccepted}, // refused
		{events.OutcomeFailed, usdCents(0), usdCents(0), wire.AdviceNewStep},
		{events.OutcomeFailed, usdCents(0), usdCents(100), wire.AdviceAskOperator},
		{events.OutcomeFailed, usdCents(30), nil, wire.AdviceAskOperator},
		{events.OutcomePartial, usdCents(0), nil, wire.AdviceAccepted},
		{events.OutcomeSucceeded, usdCents(0), nil, wire.AdviceAccepted},
		{events.OutcomeSucceeded, usdCents(0), usdCents(100), wire.AdviceDone},
		{events.OutcomeNoEffect, usdCents(0), nil, wire.AdviceNewStep},
	} {
		t.Run(fmt.Sprint(c.outcome, c.corrected, c.stated), func(t *testing.T) {
			w := newRetryFixture(t)
			id := w.acceptJob(w.submitAndClaim())
			w.mustDo(w.Correct(rehearsal.Operator, id, c.corrected, false))
			settle := w.SettleAt(rehearsal.Operator, id, c.outcome, c.stated)
			if c.want == wire.AdviceAccepted {
				wantRefusal(t, w.Do(settle), wire.InvalidRequest)
			} else {
				w.mustDo(settle)
			}
			w.wantAdvice(id, c.want)
		})
	}
}

func TestCorrectionOfAbsurdCostKeepsOtherSpending(t *testing.T) {
	s := newTaskFixture(t)
	s.pay("t", 700)
	id := s.claimAndReport(s.submit(rehearsal.Producer, "t", "a", 5), events.OutcomeSucceeded, usdCents(events.MaxAmount))
	mustSucceed(t, s.Do(s.Correct(rehearsal.Operator, id, usdCents(5), false)))
	if got := s.State.Task("main", "t").Accounts["usd_cents"].Spent; got != 705 {
		t.Errorf("spent = %d, want 705", got)
	}
}

func TestCorrectionOfAbsurdCostFreesTheLimit(t *testing.T) {
	for _, others := range []int64{0, 700} {
		s := newTaskFixture(t)
		s.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: 1000, Window: "day"})
		s.pay("t", others)
		later := s.submit(rehearsal.Producer, "t", "a", 30)
		id := s.claimAndReport(s.submit(rehearsal.Producer, "t", "a", 5), events.OutcomeSucceeded, usdCents(events.MaxAmount))
		s.claimAndReport(later, events.OutcomeSucceeded, nil)
		s.checkLimitUsage("t", events.MaxAmount, 0)
		mustSucceed(t, s.Do(s.Correct(rehearsal.Operator, id, usdCents(5), false)))
		s.checkLimitUsage("t", others+35, 0)
		wantRefusal(t, s.submit(rehearsal.Producer, "t", "a", 1000-others-34), wire.LimitExceeded)
		s.pay("t", 1000-others-35)
	}
}

func TestFailureAfterACorrectionChargesOnlyWhatItStates(t *testing.T) {
	const paid, failed = events.OutcomeSucceeded, events.OutcomeFailed
	for name, c := range map[string]struct {
		first, later events.Outcome
		ref          string
		stated, want int64
	}{
		"a return without a cost":      {paid, failed, "a", -1, 0},
		"a return without a reference": {paid, failed, "", -1, 0},
		"a return with a fee":          {paid, failed, "a", 15, 15},
		"the failure of another job":   {paid, failed, "b", -1, 100},
		"a failure after no effect":    {events.OutcomeNoEffect, failed, "a", -1, 100},
		"a success after a failure":    {failed, paid, "a", -1, 100},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRetryFixture(t)
			id := w.submitAndClaim()
			w.report(id, c.first, "a", -1)
			w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(0), false))
			for range 2 { // the second delivery changes nothing
				w.report(id, c.later, c.ref, c.stated)
			}
			if w.wantCharged(id, c.want); w.view(id).ContradictionsOpen != 1 {
				t.Errorf("%d open contradictions, want 1", w.view(id).ContradictionsOpen)
			}
		})
	}
}

func TestLateNoEffectAfterResubmissionKeepsTheKey(t *testing.T) {
	w := newBillFixture(t)
	id := w.lose(w.mustDo(w.newBillCommand(rehearsal.Producer, billHoldsKeyForever, 5)))
	w.mustDo(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
	if w.mustDo(w.RateLimited(id)); !w.isKeyHeld() {
		t.Error("the key was released, although the resubmission may have been performed")
	}
}

func TestEarlierAttemptHasTheAdviceOfItsStep(t *testing.T) {
	w := newRetryFixture(t)
	first := w.addRateLimitedAttempt()
	w.wantAdvice(first, wire.AdviceRetry)
	second := w.submitAndClaim()
	w.wantAdvice(first, wire.AdviceWait)
	w.report(second, events.OutcomeSucceeded, "", -1)
	w.wantAdvice(first, wire.AdviceDone)
}

func TestAdviceSurvivesCollection(t *testing.T) {
	w := newRetryFixture(t)
	want := map[events.EffectID]wire.Advice{}
	for step, c := range map[string]struct {
		outcome events.Outcome
		cents   int64
		advice  wire.Advice
	}{
		"paid": {events.OutcomeSucceeded, 5, wire.AdviceDone}, "partial": {events.OutcomePartial, 0, wire.AdviceAskOperator},
		"failed at a cost": {events.OutcomeFailed, 5, wire.AdviceAskOperator}, "declined": {events.OutcomeFailed, 0, wire.AdviceStop},
		"nothing": {events.OutcomeNoEffect, -1, wire.AdviceStop},
	} {
		want[w.report(w.mustDo(w.Claim(w.mustDo(submitCharge(step)))), c.outcome, "", c.cents).EffectID] = c.advice
	}
	w.Tick(48 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	got := map[events.EffectID]wire.Advice{}
	for id := range want {
		got[id] = w.State.CollectedView(w.State.CausalOf(id)).Advice
	}
	if w.State.EffectCount() != 0 || !maps.Equal(got, want) {
		t.Errorf("advice = %v with %d live effects, want %v and none", got, w.State.EffectCount(), want)
	}
}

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
