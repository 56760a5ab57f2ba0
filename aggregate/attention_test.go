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

func (w *billFixture) wantCause(id events.EffectID, wait aggregate.Wait, want wire.AttentionCause) {
	w.t.Helper()
	var got wire.AttentionCause
	if c := w.State.ConcernAt(id, wait, w.At); c != nil {
		got = c.Cause
	}
	if got != want {
		w.t.Errorf("cause = %q, want %q", got, want)
	}
}

func dismissal(id events.EffectID) aggregate.Dismiss {
	return aggregate.Dismiss{Caller: rehearsal.Operator, EffectID: id, Reason: "paid by hand"}
}

// Invariant A29.
func TestEndedWorkNeedsAttentionUntilItIsDismissed(t *testing.T) {
	type id = events.EffectID
	const kind = billRefusesDuplicates
	decline := func(w *billFixture, e id) { w.end(e, events.OutcomeFailed, 0) }
	for name, c := range map[string]struct {
		then func(*billFixture, id)
		want wire.AttentionCause
	}{
		"paid":      {func(w *billFixture, e id) { w.end(e, events.OutcomeSucceeded, 9) }, ""},
		"withdrawn": {func(w *billFixture, e id) { w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e}) }, ""},
		"replaced": {func(w *billFixture, e id) {
			decline(w, e)
			w.end(w.mustDo(invoiceRequest(6, e)), events.OutcomeSucceeded, 6)
		}, ""},
		"paid by another step": {func(w *billFixture, e id) { decline(w, e); w.pay(kind) }, ""},
		"declined":             {decline, "failed"},
		"charged":              {func(w *billFixture, e id) { w.end(e, events.OutcomeFailed, 1) }, wire.AttentionCharged},
		"partial":              {func(w *billFixture, e id) { w.end(e, events.OutcomePartial, 1) }, wire.AttentionPartial},
		"rejected":             {func(w *billFixture, e id) { w.end(e, events.OutcomeNoEffect, -1) }, wire.AttentionRejected},
		"throttled":            {func(w *billFixture, e id) { w.throttle(e) }, wire.AttentionNotRetried},
		"unsendable":           {func(w *billFixture, e id) { w.mustDo(w.Abandon(e)) }, "unsendable"},
		"undone":               {func(w *billFixture, e id) { w.release(w.end(e, events.OutcomeSucceeded, 9)) }, "key_released"},
		"before a gap":         {func(w *billFixture, e id) { decline(w, e); w.loseHistory() }, "history_missing"},
		"corrected to zero": {func(w *billFixture, e id) {
			w.mustDo(w.Correct(rehearsal.Operator, w.end(e, events.OutcomeSucceeded, 9), usdCents(0), false))
		}, wire.AttentionReturned},
		"expired before its task was closed": {func(w *billFixture, e id) {
			w.expire(e)
			w.mustDo(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t"})
		}, "expired"},
		"another step came to nothing": {func(w *billFixture, e id) {
			decline(w, e)
			w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: w.mustDo(w.billCommand(rehearsal.Producer, 0, 5))})
		}, "failed"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, kind)
			e := w.mustDo(invoiceRequest(9, ""))
			c.then(w, e)
			w.Tick(2 * aggregate.AttentionGrace)
			w.wantCause(e, aggregate.Wait{}, c.want)
			w.Tick(30 * 24 * time.Hour)
			w.mustDo(aggregate.Collect{Limit: 10})
			if w.State.Effect(e) != nil {
				t.Fatal("the effect is live, want it collected")
			}
			w.wantCause(e, aggregate.Wait{}, c.want)
			if d := w.Do(dismissal(e)); (d.Refusal == nil) != (c.want != "") {
				t.Errorf("the dismissal's refusal = %v, want one only without a cause", d.Refusal)
			}
			w.wantCause(e, aggregate.Wait{}, "")
		})
	}
}

func TestWaitingWorkHasOneMinute(t *testing.T) {
	w := newKeepTryingFixture(t)
	id := w.mustDo(invoiceRequest(9, ""))
	waiting := w.mustDo(w.billCommand(rehearsal.Producer, 0, needsApproval))
	down, paced := aggregate.Wait{HeldBy: wire.HeldByUnreachable, Since: w.At}, aggregate.Wait{HeldBy: wire.HeldByRate}
	w.wantCause(id, down, "")
	w.Tick(aggregate.AttentionGrace)
	w.wantCause(id, down, "unreachable")
	w.wantCause(id, aggregate.Wait{}, wire.AttentionStalled)
	w.wantCause(id, paced, "")
	wantRefusal(t, w.Do(dismissal(id)), wire.IllegalTransition)
	for range 6 { // the last delay ends after 63 seconds
		id = w.throttle(id)
		w.wantCause(id, aggregate.Wait{}, "")
	}
	w.Tick(30 * time.Second)
	w.wantCause(id, aggregate.Wait{}, wire.AttentionRetrying)
	w.wantCause(waiting, aggregate.Wait{}, "")
	w.At = w.view(waiting).ExpiresAt.Add(-time.Minute)
	w.wantCause(waiting, aggregate.Wait{}, wire.AttentionExpiring)
}

func TestOnlyAFreeDeclineIsExpected(t *testing.T) {
	w := newKeepTryingFixture(t)
	for cents, want := range []wire.AttentionCause{"", wire.AttentionCharged} {
		report := w.Report(w.mustDo(w.claimWithOwnSecret(w.mustDo(w.billCommand(rehearsal.Producer, 0, 5)))), events.OutcomeFailed, usdCents(int64(cents)))
		report.Result.Evidence.Rule, report.Result.Evidence.Status = "outcomes[3]", 402
		report.Result.Evidence.Named = events.CanonicalOf(map[string]events.Amounts{"cost": report.Result.Cost})
		w.wantCause(w.mustDo(report), aggregate.Wait{}, want)
	}
}

func TestDismissalCoversNothingNewer(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.mustDo(dismissal(w.declineInvoice()))
	w.wantCause(first, aggregate.Wait{}, "")
	second := w.lose(w.mustDo(invoiceRequest(6, first)))
	w.report(first, events.OutcomeSucceeded, "", 9)
	w.Tick(aggregate.AttentionGrace)
	for id, cause := range map[events.EffectID]wire.AttentionCause{first: wire.AttentionContradicted, second: wire.AttentionUnknown} {
		wantRefusal(t, w.Do(dismissal(id)), wire.IllegalTransition)
		w.wantCause(id, aggregate.Wait{}, cause)
		mustSucceed(t, w.acknowledge(id))
		w.wantCause(id, aggregate.Wait{}, "")
	}
}

func TestReturnNeedsAttentionAfterTheLatestAttemptIsCollected(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	first := w.declineInvoice()
	second := w.mustDo(invoiceRequest(6, first))
	w.report(first, events.OutcomeSucceeded, "", 9)
	w.Do(w.Claim(second))
	w.Tick(48 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	w.release(first)
	w.wantCause(first, aggregate.Wait{}, "key_released")
	w.wantCause(w.mustDo(dismissal(first)), aggregate.Wait{}, "")
}

func TestReturnOfAnEarlierAttemptSurvivesCollection(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.declineInvoice()
	second := w.end(w.mustDo(invoiceRequest(6, first)), events.OutcomeFailed, 0)
	w.report(first, events.OutcomeSucceeded, "", 9)
	w.mustDo(w.Correct(rehearsal.Operator, first, usdCents(0), false))
	w.Tick(48 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	w.wantCause(second, aggregate.Wait{}, wire.AttentionInDoubt)
}

func TestUpgradeRaisesOnlyDroppedSteps(t *testing.T) {
	for _, isCollected := range []bool{false, true} {
		w := newBillFixtureInFormat(t, 5)
		w.govern(billHasNoKey)
		declined, expired := w.declineInvoice(), w.expire(w.mustDo(w.billCommand(rehearsal.Producer, 0, 5)))
		if isCollected {
			w.Tick(48 * time.Hour)
			w.mustDo(aggregate.Collect{Limit: 10})
		}
		w.Upgrade()
		w.Tick(2 * aggregate.DroppedFor)
		w.wantCause(declined, aggregate.Wait{}, "")
		w.wantCause(expired, aggregate.Wait{}, "expired")
	}
}

func TestStepThatWaitedAtABackupIsListedWithAWarning(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	id := w.mustDo(invoiceRequest(9, ""))
	w.loseHistory()
	w.mustDo(aggregate.LoseTrack{Limit: 1})
	w.wantAdvice(w.mustDo(w.Settle(rehearsal.Operator, id, events.OutcomeNoEffect)), wire.AdviceAskOperator)
	if n := w.view(id).NotDone; n == nil || !n.BeforeGap {
		t.Errorf("not_done = %+v, want before_gap", n)
	}
	w.wantCause(id, aggregate.Wait{}, "history_missing")
}

func TestWorkThatALaterPolicyEndsNeedsAttention(t *testing.T) {
	// Before log format 7, only work that could still be approved does.
	w := newBillFixtureInFormat(t, 6)
	w.govern(billHasNoKey)
	unapproved := w.mustDo(invoiceRequest(9, ""))
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal, action == Action::"commit", resource);`})
	w.Do(w.Claim(unapproved))
	w.wantCause(unapproved, aggregate.Wait{}, "policy_denied")

	for _, action := range []string{`action == Action::"commit"`, "action"} {
		w := newKeepTryingFixture(t)
		id := w.mustDo(invoiceRequest(9, ""))
		w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal in Role::"producer", ` + action + `, resource);`})
		w.Do(w.Claim(id))
		if got := w.view(id).Reason; got != events.ReasonPolicyDenied {
			t.Fatalf("reason = %q, want policy_denied", got)
		}
		w.wantCause(id, aggregate.Wait{}, "policy_denied")
		w.wantAdvice(id, wire.AdviceStop)
		if v := w.view(id); v.NotDone != nil || v.Fate != wire.FateNotDone {
			t.Errorf("not_done = %+v, fate = %s; want none, and not_done", v.NotDone, v.Fate)
		}
	}
}

func TestRequestThatThePolicyDeniesIsDecided(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal in Role::"producer", action, resource);`})
	denied := w.Do(invoiceRequest(9, "")).EffectID
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.wantCause(denied, aggregate.Wait{}, "")
	w.wantNotReissued(denied, "denied by the policy, and has no business key")
}

func TestRetryThatALaterPolicyDeniesIsNoDeadEnd(t *testing.T) {
	w := newKeepTryingFixture(t)
	first := w.mustDo(invoiceRequest(9, ""))
	w.mustDo(w.claimWithOwnSecret(first))
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
	w.mustDo(w.RateLimited(first))
	denied := w.Do(rehearsal.Retry(w.State.Effect(first), "t")).EffectID
	if got := w.view(denied).Reason; got != events.ReasonPolicyDenied {
		t.Fatalf("the retry's reason = %q, want policy_denied", got)
	}
	w.wantCause(denied, aggregate.Wait{}, "policy_denied")
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	if d := w.Do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: denied, Replace: true}); d.Refusal != nil {
		t.Errorf("the operator's retry is refused with %v, want a new attempt", d.Refusal)
	}
}

func TestDuplicateNeedsAttentionOnceItsOriginalMovesOn(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	original := w.mustDo(invoiceRequest(9, ""))
	duplicate := w.Do(w.billCommand(rehearsal.Producer, 0, 9)).EffectID
	original = w.mustDo(invoiceRequest(6, original))
	w.wantCause(duplicate, aggregate.Wait{}, "")
	w.mustDo(invoiceRequest(0, original, func(r *wire.PrepareRequest) { r.Payload = events.Raw(`{"account":"b","amount":9}`) }))
	w.wantCause(duplicate, aggregate.Wait{}, "duplicate_effect")
	w.pay(billRefusesDuplicates)
	w.wantCause(duplicate, aggregate.Wait{}, "")
}

func TestJobFailureIsExpectedOnlyAtAStatedCost(t *testing.T) {
	for name, c := range map[string]struct {
		format int
		rule   string
		want   bool
	}{
		"expected at a cost": {events.NewestLogFormat, `expected: true, cost: {usd_cents: "5"}`, false},
		"without a cost":     {events.NewestLogFormat, `expected: true`, true},
		"not expected":       {events.NewestLogFormat, `cost: {usd_cents: "5"}`, true},
		"an older contract":  {6, `expected: true, cost: {usd_cents: "5"}`, true},
	} {
		w := newBillFixtureInFormat(t, c.format)
		text := strings.Replace(rehearsal.Bill(billHasNoKey).Text, "  rules:\n", "  rules:\n    - {when: response.status == 200, outcome: failed, "+c.rule+"}\n", 1)
		w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
		id := w.mustDo(w.Claim(w.mustDo(w.billCommand(rehearsal.Producer, 0, 5))))
		accepted := w.Report(id, events.OutcomeSucceeded, nil)
		accepted.Result.Means = events.MeansAccepted
		w.mustDo(accepted)
		w.mustDo(w.Start(rehearsal.Operator, id, events.MethodQuery))
		end := w.End(id, events.OutcomeFailed, false)
		end.Result.Evidence.Rule = "reconcile.rules[0]"
		if strings.Contains(c.rule, "cost") {
			end.Result.Cost = usdCents(5)
			end.Result.Evidence.Named = events.CanonicalOf(map[string]events.Amounts{"cost": end.Result.Cost})
		}
		w.mustDo(end)
		if c.format < 7 {
			w.Upgrade()
		}
		if got := w.State.ConcernAt(id, aggregate.Wait{}, w.At.Add(time.Hour)) != nil; got != c.want || w.State.Effect(id).Completion == nil {
			t.Errorf("%s: needs attention = %v, want %v after a completion", name, got, c.want)
		}
	}
}

func TestQueryIsAdvisedOnlyIfItCanFindTheEffect(t *testing.T) {
	for variable, want := range map[string]wire.Verb{"idempotency_key": wire.EffectReconcile, "provider_ref": wire.EffectSettle} {
		w := newBillFixture(t)
		text := strings.NewReplacer("${idempotency_key}", "${"+variable+"}", "  resubmit_same_key: true\n", "").Replace(rehearsal.Bill(billHasNoKey).Text)
		w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
		id := w.lose(w.mustDo(w.billCommand(rehearsal.Producer, 0, 5)))
		if got := w.State.Verdict(id, aggregate.Conditions{}, w.At).Remedies[0].Verb; got != want {
			t.Errorf("with a query by %s, the remedy is %s, want %s", variable, got, want)
		}
	}
}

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
