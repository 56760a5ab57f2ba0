package aggregate_test

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// replaceFailure lets an operator settle an unknown attempt as failed, and its producer replace it.
func (w retryFixture) replaceFailure() (first, second events.EffectID) {
	w.t.Helper()
	first = w.lose(w.submit())
	w.mustDo(w.SettleAt(rehearsal.Operator, first, events.OutcomeFailed, usdCents(0)))
	replacement := submitCharge("pay")
	replacement.Replaces = first
	return first, w.mustDo(replacement)
}

// wantAfterCollection checks the cause of an effect before and after a collection, and whether its step is live.
func (w retryFixture) wantAfterCollection(first, second events.EffectID, cause wire.AttentionCause, isLive bool) {
	w.t.Helper()
	for range 2 {
		if got := w.State.Verdict(second, aggregate.Conditions{}, w.At).Attention; got != cause {
			w.t.Errorf("cause = %q, want %q", got, cause)
		}
		w.Tick(40 * 24 * time.Hour)
		w.mustDo(aggregate.Collect{Limit: 10})
	}
	for _, id := range []events.EffectID{first, second} {
		if got := w.State.Effect(id) != nil; got != isLive {
			w.t.Errorf("effect %s is live = %t, want %t", id, got, isLive)
		}
	}
}

func TestLateJobOfAReplacedAttemptNeedsAttention(t *testing.T) {
	type id = events.EffectID
	failedJob1 := aggregate.Result{Outcome: events.OutcomeFailed, ProviderRef: "job_1", Cost: usdCents(0)}
	for name, c := range map[string]struct {
		then   func(w retryFixture, first, second id)
		cause  wire.AttentionCause
		isLive bool
	}{
		"running": {func(retryFixture, id, id) {}, wire.AttentionInDoubt, true},
		"failed":  {func(w retryFixture, first, _ id) { w.deliver(first, failedJob1) }, wire.AttentionInDoubt, true},
		"finished, but not released": {func(w retryFixture, first, _ id) {
			w.mustDo(w.FinishJob(rehearsal.Operator, first, usdCents(0), false))
		}, wire.AttentionInDoubt, true},
		"corrected to zero": {func(w retryFixture, first, _ id) {
			w.mustDo(w.Correct(rehearsal.Operator, first, usdCents(0), false))
		}, wire.AttentionInDoubt, true},
		"dismissed": {func(w retryFixture, _, second id) { w.mustDo(dismissal(second)) }, "", false},
		"paid and acknowledged": {func(w retryFixture, first, _ id) {
			w.deliver(first, paidJob1)
			mustSucceed(w.t, w.acknowledge(first))
		}, "", false},
	} {
		for _, isSent := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				w := newWebhookFixture(t, rehearsal.New())
				first, second := w.replaceFailure()
				if isSent {
					w.mustDo(w.Claim(second))
					w.mustDo(w.Report(second, events.OutcomeNoEffect, nil))
				}
				w.deliver(first, acceptedJob1)
				c.then(w, first, second)
				w.wantAfterCollection(first, second, c.cause, c.isLive)
			})
		}
	}
}

func TestRemedyEndsTheDoubtOfAReplacedAttempt(t *testing.T) {
	for _, isFinished := range []bool{false, true} {
		w := newWebhookFixture(t, rehearsal.New())
		first, second := w.replaceFailure()
		w.mustDo(w.Claim(second))
		w.deliver(first, acceptedJob1)
		w.mustDo(w.Report(second, events.OutcomeNoEffect, nil))
		correct := w.FinishJob
		if isFinished {
			w.mustDo(w.FinishJob(rehearsal.Operator, first, usdCents(0), false))
			correct = w.Correct
		}
		r := w.State.Verdict(second, aggregate.Conditions{}, w.At).Remedies[0]
		want := "effectd correct --cost UNIT=0 --release-key --job-finished --source TEXT --reference TEXT"
		if isFinished {
			want = strings.Replace(want, " --job-finished", "", 1)
		}
		if got := words.RemedyCommand(r, ""); got != want || r.EffectID != first {
			t.Fatalf("the first remedy is %q for %s, want %q for the first attempt", got, r.EffectID, want)
		}
		w.mustDo(correct(rehearsal.Operator, first, usdCents(0), true))
		w.wantAfterCollection(first, second, wire.AttentionRejected, false)
	}
}

func TestSuccessNeedsNoAttentionForAnEarlierLateJob(t *testing.T) {
	w := newWebhookFixture(t, rehearsal.New())
	first, second := w.replaceFailure()
	w.mustDo(w.Claim(second))
	w.deliver(first, acceptedJob1)
	w.mustDo(w.Report(second, events.OutcomeSucceeded, nil))
	w.wantAfterCollection(first, second, "", false)
}

func TestReturnedAttemptDoesNotHideItsStep(t *testing.T) {
	for _, isCollected := range []bool{false, true} {
		w := newWebhookFixture(t, rehearsal.New())
		first, second := w.replaceFailure()
		w.mustDo(w.Claim(second))
		w.mustDo(w.Report(second, events.OutcomeNoEffect, nil))
		w.deliver(first, paidJob1)
		w.mustDo(w.Correct(rehearsal.Operator, first, usdCents(0), false))
		if isCollected {
			w.Tick(40 * 24 * time.Hour)
			w.mustDo(aggregate.Collect{Limit: 10})
		}
		v := w.State.Verdict(second, aggregate.Conditions{}, w.At)
		if v.Attention == "" {
			t.Fatalf("collected = %t: the step needs no attention, want an item", isCollected)
		}
		if r := v.Remedies[0]; !isCollected && (!r.ReleaseKey || r.EffectID != first) {
			t.Errorf("the first remedy is %+v, want a release of the first attempt's key", r)
		}
	}
}

// The latest attempt is decided while the alarm is open, and needs attention once the alarm is closed.
func TestFailedJobOutlivesAnEarlierAttemptInDoubt(t *testing.T) {
	for outcome, cause := range map[events.Outcome]wire.AttentionCause{events.OutcomeFailed: "failed", events.OutcomeNoEffect: wire.AttentionRejected} {
		w := newWebhookFixture(t, rehearsal.New())
		first, second := w.replaceFailure()
		w.mustDo(w.Claim(second))
		w.mustDo(w.SettleAt(rehearsal.Operator, w.acceptJob(second), outcome, usdCents(0)))
		w.deliver(first, paidJob1)
		w.Tick(40 * 24 * time.Hour)
		w.mustDo(aggregate.Collect{Limit: 10})
		w.mustDo(w.Correct(rehearsal.Operator, first, usdCents(0), true))
		w.wantAfterCollection(first, second, cause, false)
		checkAuditAndDigest(t, w.World)
	}
}

func TestLateJobWithoutBusinessKeyCanBeReleased(t *testing.T) {
	w := retryFixture{rehearsal.New(), t}
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.RetryingCharge().Text + `secrets: [HOOK]
webhook: {verify: {scheme: stripe, secret: HOOK}, key: request.json.key, rules: [{when: request.json.paid, outcome: succeeded}]}
`)})
	first, second := w.replaceFailure()
	w.mustDo(w.Claim(second))
	w.mustDo(w.Report(second, events.OutcomeNoEffect, nil))
	w.deliver(first, acceptedJob1)
	w.mustDo(w.FinishJob(rehearsal.Operator, first, usdCents(0), true))
	w.wantAdvice(second, wire.AdviceNewStep)
	checkAuditAndDigest(t, w.World)
}
