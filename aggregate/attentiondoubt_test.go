package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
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
		"running":   {func(retryFixture, id, id) {}, wire.AttentionInDoubt, true},
		"failed":    {func(w retryFixture, first, _ id) { w.deliver(first, failedJob1) }, wire.AttentionInDoubt, true},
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

func TestUndoingAReplacedAttemptEndsItsDoubt(t *testing.T) {
	w := newWebhookFixture(t, rehearsal.New())
	first, second := w.replaceFailure()
	w.mustDo(w.Claim(second))
	w.deliver(first, acceptedJob1)
	w.mustDo(w.Report(second, events.OutcomeNoEffect, nil))
	w.wantAdvice(second, wire.AdviceAskOperator)
	w.mustDo(w.FinishJob(rehearsal.Operator, first, usdCents(0), true))
	w.wantAfterCollection(first, second, wire.AttentionRejected, false)
}

func TestSuccessNeedsNoAttentionForAnEarlierLateJob(t *testing.T) {
	w := newWebhookFixture(t, rehearsal.New())
	first, second := w.replaceFailure()
	w.mustDo(w.Claim(second))
	w.deliver(first, acceptedJob1)
	w.mustDo(w.Report(second, events.OutcomeSucceeded, nil))
	w.wantAfterCollection(first, second, "", false)
}
