package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newWebhookFixture returns a ledger whose operation "charge" has webhooks and a business key.
func newWebhookFixture(t *testing.T, w *rehearsal.World) retryFixture {
	f := retryFixture{w, t}
	f.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.RetryingCharge().Text + `secrets: [HOOK]
unique: {key: "${payload.account}"}
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules:
    - {when: request.json.failed, outcome: failed, final: true}
    - {when: request.json.paid, outcome: succeeded}
`)})
	t.Cleanup(func() { checkAuditAndDigest(t, w) })
	return f
}

func (w retryFixture) deliver(id events.EffectID, r aggregate.Result) {
	w.t.Helper()
	w.mustDo(aggregate.ReportWebhook{EffectID: id, Result: r})
}

var (
	acceptedJob1 = aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansAccepted, ProviderRef: "job_1"}
	paidJob1     = aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted, ProviderRef: "job_1"}
	failedJob2   = aggregate.Result{Outcome: events.OutcomeFailed, ProviderRef: "job_2", Cost: usdCents(0)}
)

func (w retryFixture) wantKeyHeld() {
	w.t.Helper()
	wantRefusal(w.t, w.Do(submitCharge("again")), wire.DuplicateEffect)
}

func TestUnappliedEvidenceTakesTheKeyBack(t *testing.T) {
	for _, isCollected := range []bool{false, true} {
		w := newWebhookFixture(t, rehearsal.New())
		id := w.addRateLimitedAttempt()
		if isCollected {
			w.Tick(48 * time.Hour)
			w.mustDo(aggregate.Collect{Limit: 10})
		}
		w.mustDo(aggregate.ReportUnapplied{Tenant: "main", RunID: "run", CausalID: "pay", Operation: "charge", Fingerprint: events.DigestBytes(nil)})
		mustSucceed(t, w.acknowledge(id))
		open := w.OpenTask(rehearsal.Operator, "later", "", usdCents(1000), rehearsal.Producer)
		open.ExpiresAt = w.At.Add(time.Hour)
		w.mustDo(open)
		again := submitCharge("again")
		again.Request.TaskID = "later"
		if wantRefusal(t, w.Do(again), wire.DuplicateEffect); !isCollected {
			w.wantAdvice(id, wire.AdviceAskOperator)
		}
	}
}

func TestFailedJobDoesNotUndoTheJobOfAnEarlierAttempt(t *testing.T) {
	for name, order := range map[string][]aggregate.Result{
		"paid first":     {paidJob1, failedJob2},
		"accepted first": {acceptedJob1, failedJob2},
		"accepted later": {failedJob2, acceptedJob1},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWebhookFixture(t, rehearsal.New())
			w.addRateLimitedAttempt()
			id := w.acceptJob(w.submitAndClaim())
			for _, r := range order {
				w.deliver(id, r)
			}
			w.wantAdvice(id, wire.AdviceAskOperator)
			if w.wantKeyHeld(); order[0].Outcome == events.OutcomeSucceeded {
				w.wantCharged(id, 100)
			}
		})
	}
}

func TestJobKnownFromAContradictionIsUnfinished(t *testing.T) {
	w := newWebhookFixture(t, rehearsal.New())
	id := w.addRateLimitedAttempt()
	w.deliver(id, acceptedJob1)
	wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, id, usdCents(0), true)), wire.IllegalTransition)
	w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(0), false))
	w.deliver(id, paidJob1)
	if w.wantCharged(id, 100); w.openAlarms() != 1 {
		t.Errorf("%d alarms after the job's result, want 1", w.openAlarms())
	}
	w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(0), true))
}

func TestJobThatWasWrittenOffIsChargedIfItSucceeds(t *testing.T) {
	for corrected, want := range map[int64]int64{0: 100, 80: 80} {
		w := newWebhookFixture(t, rehearsal.New())
		id := w.acceptJob(w.submitAndClaim())
		w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(corrected), false))
		w.deliver(id, paidJob1)
		w.wantCharged(id, want)
	}
}

func TestJobWithCostOutOfRangeIsChargedItsMaximum(t *testing.T) {
	for _, amount := range []int64{-1, events.MaxAmount + 1} {
		w := newWebhookFixture(t, rehearsal.New())
		id := w.acceptJob(w.submitAndClaim())
		w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(0), false))
		paid := paidJob1
		paid.Cost = usdCents(amount)
		w.deliver(id, paid)
		w.wantCharged(id, 100)
	}
}

func TestSecondChargeIsFoundAfterAContradictionInAnOlderFormat(t *testing.T) {
	w := newWebhookFixture(t, rehearsal.Reenact(t, 3))
	id := w.addRateLimitedAttempt()
	paid := func(ref, delivery string) aggregate.Result {
		return aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted, ProviderRef: ref,
			Evidence: events.Evidence{Named: events.CanonicalOf(map[string]string{"provider_ref": ref}), Detail: delivery}}
	}
	w.deliver(id, paid("a", "first"))
	w.Upgrade()
	mustSucceed(t, w.acknowledge(id))
	for want, ref := range []string{"a", "b"} {
		if w.deliver(id, paid(ref, "later")); w.openAlarms() != want {
			t.Errorf("%d alarms after evidence of charge %s, want %d", w.openAlarms(), ref, want)
		}
	}
}

func TestCollectedFailureWithALateJobStaysInDoubt(t *testing.T) {
	w := newWebhookFixture(t, rehearsal.New())
	id := w.submitAndClaim()
	w.mustDo(w.Report(id, events.OutcomeUnknown, nil))
	w.mustDo(w.SettleAt(rehearsal.Operator, id, events.OutcomeFailed, usdCents(0)))
	w.deliver(id, acceptedJob1)
	w.wantAdvice(id, wire.AdviceAskOperator)
	w.Tick(30 * 24 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 1})
	if w.State.Effect(id) != nil {
		t.Fatal("the effect is live, want it collected")
	}
	if got := w.State.CollectedView(w.State.CausalOf(id)).Advice; got != wire.AdviceAskOperator {
		t.Errorf("advice = %s, want %s", got, wire.AdviceAskOperator)
	}
}

// Such a failure still holds its key, so a collection must not turn it into work that provably did nothing.
func TestCollectedFailureThatRetookItsKeyKeepsItsAdvice(t *testing.T) {
	type id = events.EffectID
	failJob := func(w retryFixture, e id) {
		w.deliver(e, acceptedJob1)
		w.deliver(e, aggregate.Result{Outcome: events.OutcomeFailed, ProviderRef: "job_1", Cost: usdCents(0)})
	}
	for name, c := range map[string]struct {
		then   func(retryFixture, id)
		advice wire.Advice
		fate   wire.Fate
		cause  wire.AttentionCause
	}{
		"late job failed": {failJob, wire.AdviceAskOperator, wire.FateUnknown, wire.AttentionInDoubt},
		"charged and refunded": {func(w retryFixture, e id) {
			w.mustDo(w.Correct(rehearsal.Operator, e, usdCents(1), false))
			w.mustDo(w.Correct(rehearsal.Operator, e, usdCents(0), false))
		}, wire.AdviceAskOperator, wire.FateUnknown, wire.AttentionReturned},
		"dismissed": {func(w retryFixture, e id) {
			failJob(w, e)
			w.mustDo(dismissal(e))
		}, wire.AdviceStop, wire.FateStopped, ""},
		"key released": {func(w retryFixture, e id) {
			failJob(w, e)
			w.mustDo(w.Correct(rehearsal.Operator, e, usdCents(0), true))
		}, wire.AdviceStop, wire.FateUndone, "key_released"},
		"key never retaken": {func(retryFixture, id) {}, wire.AdviceStop, wire.FateNotDone, "failed"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWebhookFixture(t, rehearsal.New())
			e := w.submitAndClaim()
			w.mustDo(w.Report(e, events.OutcomeUnknown, nil))
			w.mustDo(w.SettleAt(rehearsal.Operator, e, events.OutcomeFailed, usdCents(0)))
			c.then(w, e)
			wasListed := w.view(e).NotDone != nil
			w.Tick(30 * 24 * time.Hour)
			w.mustDo(aggregate.Collect{Limit: 1})
			if w.State.Effect(e) != nil {
				t.Fatal("the effect is live, want it collected")
			}
			v := w.State.CollectedView(w.State.CausalOf(e))
			if v.Advice != c.advice || v.Fate != c.fate || v.Verdict.Attention != c.cause {
				t.Errorf("advice, fate and cause = %s, %s and %q, want %s, %s and %q", v.Advice, v.Fate, v.Verdict.Attention, c.advice, c.fate, c.cause)
			}
			if isListed := v.NotDone != nil; isListed != wasListed {
				t.Errorf("listed as not done = %v, want %v as before the collection", isListed, wasListed)
			}
			if c.advice == wire.AdviceAskOperator {
				wantRefusal(t, w.Do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: e, Reason: "obsolete"}), wire.TooLate)
				w.mustDo(dismissal(e))
			}
		})
	}
}
