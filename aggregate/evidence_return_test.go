package aggregate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const returnRules = `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules:
    - {when: request.json.type == "paid", outcome: succeeded, provider_ref: request.json.id}
    - {when: request.json.type == "returned", outcome: returned, provider_ref: request.json.id, cost: {usd_cents: request.json.fee}}
`

const queryReturnRule = `    - {when: response.json.status == "returned", outcome: returned, provider_ref: response.json.id, cost: {usd_cents: response.json.fee}}
`

// A payoutFixture has the admitted effect `id` of 90 cents, whose service can report a return.
type payoutFixture struct {
	*billFixture
	id events.EffectID
}

func newPayoutFixture(t *testing.T, oldAndNew ...string) *payoutFixture {
	w := &payoutFixture{billFixture: newBillFixture(t)}
	text := strings.Replace(rehearsal.Bill(billHoldsKeyForever).Text, "  rules:\n", "  rules:\n"+queryReturnRule, 1) + returnRules
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.NewReplacer(oldAndNew...).Replace(text))})
	w.id = w.mustDo(invoiceRequest(90, ""))
	return w
}

func (w *payoutFixture) evidence(source, rule, reference string, cost events.Amounts) events.Evidence {
	named := map[string]any{"provider_ref": reference}
	if cost != nil {
		named["cost"] = cost
	}
	return events.Evidence{Source: source, Rule: rule, At: w.At, Named: events.CanonicalOf(named), SHA256: events.DigestBytes([]byte(rule + reference))}
}

// returnOf returns a webhook for a return. A negative fee is invalid.
func (w *payoutFixture) returnOf(reference string, fee int64) aggregate.ReportWebhook {
	r := aggregate.Result{Outcome: events.OutcomeReturned, ProviderRef: reference, CostInvalid: fee < 0}
	if fee >= 0 {
		r.Cost = usdCents(fee)
	}
	r.Evidence = w.evidence(aggregate.SourceWebhook, "webhook.rules[1]", reference, r.Cost)
	if r.CostInvalid {
		r.Evidence.Named = events.CanonicalOf(map[string]any{"provider_ref": reference, "cost": map[string]any{"usd_cents": "-1"}})
	}
	return aggregate.ReportWebhook{EffectID: w.id, Result: r}
}

func (w *payoutFixture) giveBack(reference string, fee int64) { w.mustDo(w.returnOf(reference, fee)) }

func (w *payoutFixture) confirm(reference string) {
	w.mustDo(aggregate.ReportWebhook{EffectID: w.id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted,
		ProviderRef: reference, Evidence: w.evidence(aggregate.SourceWebhook, "webhook.rules[0]", reference, nil)}})
}

// findReturn starts a query, and returns the command that ends it with a return.
func (w *payoutFixture) findReturn(reference string, fee int64) aggregate.EndAttempt {
	w.mustDo(w.Start(rehearsal.Operator, w.id, events.MethodQuery))
	end := w.End(w.id, events.OutcomeReturned, false)
	end.Result.ProviderRef, end.Result.Cost = reference, usdCents(fee)
	end.Result.Evidence = w.evidence("query", "reconcile.rules[0]", reference, usdCents(fee))
	end.Result.Evidence.Status = 200
	return end
}

func (w *payoutFixture) claim()        { w.mustDo(w.Claim(w.id)) }
func (w *payoutFixture) respond()      { w.report(w.id, events.OutcomeSucceeded, "a", -1) }
func (w *payoutFixture) succeed()      { w.claim(); w.respond() }
func (w *payoutFixture) loseResponse() { w.lose(w.id) }

func (w *payoutFixture) undo(fee int64) aggregate.Decision {
	return w.Do(w.Correct(rehearsal.Operator, w.id, usdCents(fee), true))
}

// A payoutEnd is what a producer and an owner see of a step.
type payoutEnd struct {
	fate   wire.Fate
	advice wire.Advice
	spent  int64
	cause  wire.AttentionCause
}

func cameBack(fee int64) payoutEnd {
	return payoutEnd{wire.FateUndone, wire.AdviceNewStep, fee, wire.AttentionCause(wire.NotDoneKeyReleased)}
}

func disputed(spent int64) payoutEnd {
	return payoutEnd{wire.FateUnknown, wire.AdviceAskOperator, spent, wire.AttentionContradicted}
}

var leftToOperator = payoutEnd{wire.FateUnknown, wire.AdviceAskOperator, 0, wire.AttentionUnknown}

func (w *payoutFixture) wantEnd(want payoutEnd) {
	w.t.Helper()
	v := w.view(w.id)
	got := payoutEnd{fate: v.Fate, advice: v.Advice, spent: w.State.Task("main", "t").Accounts["usd_cents"].Spent}
	if c := w.State.ConcernAt(w.id, aggregate.Wait{}, w.At); c != nil {
		got.cause = c.Cause
	}
	if got != want || v.Replaceable != (want.advice == wire.AdviceNewStep) {
		w.t.Errorf("step = %+v, replaceable = %v; want %+v, and replaceable only with new_step", got, v.Replaceable, want)
	}
	if errs := w.State.Check(); errs != nil {
		w.t.Errorf("the state's checks report %v, want nothing", errs)
	}
}

// Invariant A43.
func TestReturnFreesOnlyIfItIsClear(t *testing.T) {
	for name, c := range map[string]struct {
		story func(*payoutFixture)
		want  payoutEnd
	}{
		"without a fee":        {func(w *payoutFixture) { w.succeed(); w.giveBack("a", 0) }, cameBack(0)},
		"with a fee":           {func(w *payoutFixture) { w.succeed(); w.giveBack("a", 89) }, cameBack(89)},
		"of an unknown effect": {func(w *payoutFixture) { w.loseResponse(); w.giveBack("a", 3) }, cameBack(3)},
		"of a job":             {func(w *payoutFixture) { w.claim(); w.acceptJob(w.id); w.giveBack(w.view(w.id).ProviderRef, 3) }, cameBack(3)},
		"found by a query":     {func(w *payoutFixture) { w.loseResponse(); w.mustDo(w.findReturn("a", 3)) }, cameBack(3)},
		"found by a query that a success has overtaken": {func(w *payoutFixture) {
			w.loseResponse()
			end := w.findReturn("a", 3)
			w.confirm("a")
			w.mustDo(end)
		}, cameBack(3)},
		"after a throttled attempt": {func(w *payoutFixture) {
			w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.id))))
			w.id = w.lose(w.mustDo(withRetry(invoiceRequest(90, ""))))
			w.giveBack("a", 3)
		}, cameBack(3)},
		"after an operator's release": {func(w *payoutFixture) { w.succeed(); w.release(w.id); w.giveBack("a", 3) }, cameBack(3)},
		"repeated after an operator has changed the fee": {func(w *payoutFixture) {
			w.succeed()
			w.giveBack("a", 3)
			mustSucceed(w.t, w.undo(1))
			w.giveBack("a", 3)
		}, cameBack(1)},
		"repeated without a valid fee": {func(w *payoutFixture) { w.succeed(); w.giveBack("a", 3); w.giveBack("a", -1) }, cameBack(3)},
		"of a revoked step":            {func(w *payoutFixture) { w.succeed(); w.Do(revocation(w.id)); w.giveBack("a", 3) }, payoutEnd{wire.FateUndone, wire.AdviceStop, 3, ""}},

		"with another reference": {func(w *payoutFixture) { w.succeed(); w.giveBack("b", 3) }, disputed(90)},
		"at an invalid cost":     {func(w *payoutFixture) { w.succeed(); w.giveBack("a", -1) }, disputed(90)},
		"at the whole cost":      {func(w *payoutFixture) { w.succeed(); w.giveBack("a", 90) }, disputed(90)},
		"above the cost":         {func(w *payoutFixture) { w.succeed(); w.giveBack("a", 91) }, disputed(91)},
		"of a failure":           {func(w *payoutFixture) { w.claim(); w.report(w.id, events.OutcomeFailed, "a", 9); w.giveBack("a", 3) }, disputed(9)},
		"after a second payment": {func(w *payoutFixture) { w.succeed(); w.confirm("b"); w.giveBack("a", 3) }, disputed(90)},
		"older than a gap":       {func(w *payoutFixture) { w.succeed(); w.loseHistory(); w.giveBack("a", 3) }, disputed(90)},
		"before a second payment, and repeated after it": {func(w *payoutFixture) {
			w.succeed()
			w.giveBack("a", 3)
			w.confirm("b")
			w.giveBack("a", 3)
		}, disputed(90)},
		"before a second payment, without an earlier reference": {func(w *payoutFixture) {
			w.claim()
			w.report(w.id, events.OutcomeSucceeded, "", -1)
			w.giveBack("a", 3)
			w.confirm("b")
		}, disputed(90)},
		"recorded by an operator, before a second payment": {func(w *payoutFixture) { w.succeed(); w.release(w.id); w.confirm("b") }, disputed(90)},
		"deferred and recorded by an operator, before a second payment": {func(w *payoutFixture) {
			w.loseResponse()
			w.giveBack("a", -1)
			mustSucceed(w.t, w.undo(3))
			w.confirm("b")
		}, disputed(90)},
		"deferred with a second payment": {func(w *payoutFixture) {
			w.loseResponse()
			w.giveBack("a", -1)
			w.confirm("b")
			wantRefusal(w.t, w.undo(3), wire.IllegalTransition)
		}, leftToOperator},
		"that the version has no rule for": {func(w *payoutFixture) {
			w.succeed()
			w.mustDo(aggregate.ReportUnapplied{Tenant: "main", RunID: "run", CausalID: "INV-7", Operation: "bill", Fingerprint: events.DigestBytes(nil), IsReturn: true})
		}, disputed(90)},

		"of an unknown effect, at the whole cost": {func(w *payoutFixture) { w.loseResponse(); w.giveBack("a", 90) }, leftToOperator},
		"found by a query, at the whole cost":     {func(w *payoutFixture) { w.loseResponse(); w.mustDo(w.findReturn("a", 90)) }, leftToOperator},
		"of a resubmitted effect": {func(w *payoutFixture) {
			w.loseResponse()
			w.mustDo(w.Start(rehearsal.Operator, w.id, events.MethodResubmitSameKey))
			w.giveBack("a", 3)
		}, leftToOperator},
		"after an operator's settlement of an attempt with its key": {func(w *payoutFixture) {
			w.loseResponse()
			w.mustDo(w.Settle(rehearsal.Operator, w.id, events.OutcomeNoEffect))
			w.id = w.lose(w.mustDo(invoiceRequest(90, w.id)))
			w.giveBack("a", 3)
		}, leftToOperator},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPayoutFixture(t)
			c.story(w)
			w.wantEnd(c.want)
			if d := w.Do(invoiceRequest(90, "", underAnotherStep)); (w.view(d.EffectID).State == wire.StateAdmitted) != (c.want.advice == wire.AdviceNewStep) {
				t.Errorf("another step with the business key is %s, want it admitted only with the advice new_step", w.view(d.EffectID).State)
			}
		})
	}
}

func TestOrderOfEvidenceDoesNotChangeAReturn(t *testing.T) {
	news := map[rune]func(*payoutFixture){
		'r': (*payoutFixture).respond,
		'p': func(w *payoutFixture) { w.confirm("a") },
		'0': func(w *payoutFixture) { w.giveBack("a", 0) },
		'3': func(w *payoutFixture) { w.giveBack("a", 3) },
	}
	var run func(order, left string)
	run = func(order, left string) {
		for i, next := range left {
			run(order+string(next), left[:i]+left[i+1:])
		}
		if left != "" {
			return
		}
		t.Run(order, func(t *testing.T) {
			w := newPayoutFixture(t)
			w.claim()
			for _, next := range order {
				news[next](w)
			}
			before := len(w.Entries)
			for _, next := range order {
				news[next](w)
			}
			if w.wantEnd(cameBack(3)); len(w.Entries) != before {
				t.Errorf("the redeliveries appended %d entries, want none", len(w.Entries)-before)
			}
		})
	}
	run("", "rp03")
}

func TestReturnedStepIsPaidAgainOnlyByItsProducer(t *testing.T) {
	for name, edits := range map[string][]string{"with a key": nil, "without a key": {`unique: {key: "account/${payload.account}"}`, ""}} {
		t.Run(name, func(t *testing.T) {
			w := newPayoutFixture(t, edits...)
			w.succeed()
			w.giveBack("a", 3)
			w.wantRepeat(withRetry(invoiceRequest(90, "")), w.id)
			second := w.mustDo(invoiceRequest(80, w.id))
			w.giveBack("a", 4) // the fee of the first attempt does not stop the second
			w.end(second, events.OutcomeSucceeded, 80)
			w.wantEnd(payoutEnd{wire.FateDone, wire.AdviceDone, 84, ""})
			if v := w.view(second); v.IdempotencyKey == w.view(w.id).IdempotencyKey || v.Step != "INV-7" {
				t.Errorf("the replacement has the key %s and the step %q, want a new key and INV-7", v.IdempotencyKey, v.Step)
			}
		})
	}
}

func TestSecondPaymentAfterAReturnStopsTheReplacement(t *testing.T) {
	w := newPayoutFixture(t)
	w.succeed()
	w.giveBack("a", 3)
	second := w.mustDo(invoiceRequest(90, w.id))
	w.confirm("b")
	if v := w.view(second); v.Outcome != events.OutcomeNoEffect || v.Advice != wire.AdviceAskOperator {
		t.Errorf("the replacement has the outcome %q and the advice %s, want no_effect and ask_operator", v.Outcome, v.Advice)
	}
}

// A unit that counts the calls must not let the whole amount pass for a fee.
func TestFeeIsBelowTheChargeInItsLargestUnit(t *testing.T) {
	w := newPayoutFixture(t, "cost: {usd_cents: payload.amount}", `cost: {usd_cents: payload.amount, wires: "1"}`)
	w.succeed()
	w.giveBack("a", 90)
	w.wantEnd(disputed(90))
	wantRefusal(t, w.undo(3), wire.InvalidRequest) // it omits the other unit
	w.mustDo(w.Correct(rehearsal.Operator, w.id, events.Amounts{"usd_cents": 3, "wires": 1}, true))
	w.wantEnd(cameBack(3))
}

func TestQueryThatDoesNotNameTheEffectProvesNoReturn(t *testing.T) {
	w := newPayoutFixture(t, "?key=${idempotency_key}", "?account=${payload.account}")
	w.loseResponse()
	w.mustDo(w.findReturn("an earlier payment", 3))
	if v := w.view(w.id); v.State != wire.StateUnknown || len(v.Deferred) > 0 {
		t.Errorf("state = %s with %d deferred reports, want unknown with none", v.State, len(v.Deferred))
	}
}

func TestOnlyAnOperatorSettlesAfterAnUnclearReturn(t *testing.T) {
	w := newPayoutFixture(t)
	w.loseResponse()
	w.mustDo(w.Start(rehearsal.Operator, w.id, events.MethodQuery))
	w.acknowledge(w.id)
	for range 2 {
		w.giveBack("a", -1)
		w.confirm("b")
	}
	w.mustDo(w.End(w.id, events.OutcomeSucceeded, false))
	w.respond()
	w.Tick(time.Hour)
	w.wantEnd(leftToOperator)
	if v := w.view(w.id); len(v.Deferred) != 4 || v.Resubmittable || w.State.IsAutoDue(w.State.Effect(w.id), w.At) {
		t.Errorf("%d reports are deferred, and resubmittable = %v; want 4, and no further request", len(v.Deferred), v.Resubmittable)
	}
	wantRefusal(t, w.Do(w.Start(rehearsal.Operator, w.id, events.MethodResubmitSameKey)), wire.IllegalTransition)

	w.mustDo(w.Settle(rehearsal.Operator, w.id, events.OutcomeNoEffect))
	w.wantEnd(disputed(90))
}

func TestOperatorRecordsAReturn(t *testing.T) {
	for name, story := range map[string]func(*payoutFixture){
		"of a success":                 (*payoutFixture).succeed,
		"of an unknown effect":         (*payoutFixture).loseResponse,
		"after an unclear one":         func(w *payoutFixture) { w.succeed(); w.giveBack("a", -1) },
		"after a deferred unclear one": func(w *payoutFixture) { w.loseResponse(); w.giveBack("a", -1) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newPayoutFixture(t)
			story(w)
			before := len(w.Entries)
			wantRefusal(t, w.undo(90), wire.InvalidRequest)
			wantRefusal(t, w.undo(91), wire.InvalidRequest)
			release := w.Correct(rehearsal.Operator, w.id, usdCents(3), true)
			if w.mustDo(release); !w.Do(release).Repeat || len(w.Entries) != before+1 {
				t.Errorf("%d entries were appended, want 1, and a repeat afterward", len(w.Entries)-before)
			}
			w.confirm("a")
			w.wantEnd(cameBack(3))
			wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, w.id, usdCents(4), false)), wire.InvalidRequest) // the invoice would be done
			mustSucceed(t, w.undo(4))
			w.wantEnd(cameBack(4))
		})
	}
}

func TestFeeNeedsLogFormat9(t *testing.T) {
	w := &billFixture{retryFixture: retryFixture{rehearsal.NewIn(8), t}}
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.govern(billHoldsKeyForever)
	id := w.lose(w.mustDo(invoiceRequest(9, "")))
	wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, id, usdCents(0), true)), wire.IllegalTransition)
	w.mustDo(w.Settle(rehearsal.Operator, id, events.OutcomeSucceeded))
	wantRefusal(t, w.Do(w.Correct(rehearsal.Operator, id, usdCents(1), true)), wire.InvalidRequest)
	checkAuditAndDigest(t, w.World)
}

// requestRefund requests an effect that relies on the payout.
func (w *payoutFixture) requestRefund(more string) events.EffectID {
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `permit(principal in Role::"producer", action == Action::"commit", resource == Operation::"refund");`})
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Refund().Text, `== "charge"`, `== "bill"`, 1) + more)})
	return w.mustDo(rehearsal.SubmitRefund(w.id, 0, "refund"))
}

// Invariant A18.
func TestReturnStopsAWaitingRefundOrNotice(t *testing.T) {
	for more, cause := range map[string]wire.AttentionCause{"": wire.AttentionCause(events.ReasonConditionUnmet), "notice: true\n": ""} {
		w := newPayoutFixture(t)
		w.succeed()
		refund := w.requestRefund(more)
		w.giveBack("a", 3)
		if d := w.Do(w.Claim(refund)); d.Claimed || w.view(refund).Reason != events.ReasonConditionUnmet {
			t.Errorf("with %q, claimed = %v and reason = %q; want no claim, and condition_unmet", more, d.Claimed, w.view(refund).Reason)
		}
		w.wantCause(refund, aggregate.Wait{}, cause)
		if late := w.Do(rehearsal.SubmitRefund(w.id, 0, "late")).Refusal; late == nil || late.Obsolete != (cause == "") {
			t.Errorf("with %q, a later request gets %+v; want a refusal that is obsolete only for a notice", more, late)
		}
		w.wantEnd(cameBack(3))
	}
}

func TestNoticeOfAPaymentThatStandsNeedsAttention(t *testing.T) {
	w := newPayoutFixture(t)
	w.succeed()
	notice := w.requestRefund("notice: true\n")
	w.mustDo(w.Correct(rehearsal.Operator, w.id, usdCents(80), false))
	w.Do(w.Claim(notice))
	w.wantCause(notice, aggregate.Wait{}, wire.AttentionCause(events.ReasonConditionUnmet))
}

// Invariant A44.
func TestSentRefundLeavesAReturnedStepToAnOperator(t *testing.T) {
	setUp := func(t *testing.T, more string) (*payoutFixture, events.EffectID) {
		w := newPayoutFixture(t)
		w.succeed()
		refund := w.mustDo(w.Claim(w.requestRefund(more)))
		w.giveBack("a", 3)
		return w, refund
	}
	t.Run("a notice does not block the replacement", func(t *testing.T) {
		w, _ := setUp(t, "notice: true\n")
		w.wantEnd(cameBack(3))
	})
	t.Run("reissued", func(t *testing.T) {
		w, refund := setUp(t, "")
		want := cameBack(3)
		want.advice = wire.AdviceAskOperator
		w.wantEnd(want)
		w.wantRepeat(invoiceRequest(90, w.id), w.id)
		v := w.view(w.id)
		if remedy := v.Verdict.Remedy(wire.EffectRetry, true); remedy == nil || !slices.Contains(remedy.Risks, wire.RiskReliedOn) || !slices.Equal(v.ReliedOnBy, []events.EffectID{refund}) {
			t.Errorf("remedy = %+v, relied on by %v; want a reissue with the risk relied_on, and the refund", remedy, v.ReliedOnBy)
		}
		if next := w.view(w.mustDo(reissue(w.id))); next.State != wire.StateAdmitted || next.IdempotencyKey == v.IdempotencyKey {
			t.Errorf("the next attempt is %s with the key %s, want it admitted with a new key", next.State, next.IdempotencyKey)
		}
	})
	t.Run("reopened for a correction", func(t *testing.T) {
		w, _ := setUp(t, "")
		wantRefusal(t, w.Do(invoiceRequest(80, w.id)), wire.BindingMismatch)
		if id := w.mustDo(reissue(w.id)); id != w.id {
			t.Fatalf("the stopped payload got the attempt %s, want none", id)
		}
		if next := w.view(w.mustDo(invoiceRequest(80, w.id))); next.State != wire.StateAdmitted {
			t.Errorf("the correction is %s, want admitted", next.State)
		}
	})
	t.Run("reopened without its payload", func(t *testing.T) {
		w, _ := setUp(t, "")
		retry := reissue(w.id)
		retry.IsPayloadGone = true
		w.mustDo(retry)
		w.wantEnd(cameBack(3))
	})
}

func TestSuccessThatCanBeReturnedIsKeptFor90Days(t *testing.T) {
	w := newPayoutFixture(t)
	w.succeed()
	for _, c := range []struct {
		after  time.Duration
		isLive bool
	}{{90*24*time.Hour - time.Second, true}, {2 * time.Second, false}} {
		w.Tick(c.after)
		w.mustDo(aggregate.Collect{Limit: 10})
		if isLive := w.State.Effect(w.id) != nil; isLive != c.isLive {
			t.Errorf("after %v more, the effect is live = %v, want %v", c.after, isLive, c.isLive)
		}
	}
}

func TestAdviceIsWaitOnlyWhileAQueryIsLeft(t *testing.T) {
	w := newPayoutFixture(t)
	w.loseResponse()
	wantWait := func() {
		t.Helper()
		if v := w.view(w.id); v.Advice != wire.AdviceWait || v.Fate != wire.FateUnknown || v.Replaceable {
			t.Errorf("advice = %s, fate = %s, replaceable = %v; want wait, unknown and false", v.Advice, v.Fate, v.Replaceable)
		}
		w.wantRepeat(invoiceRequest(90, w.id), w.id)
	}
	for range aggregate.MaxAutoAttempts {
		wantWait()
		w.Tick(time.Hour)
		w.mustDo(aggregate.AutoAttempt{EffectID: w.id, Dispatcher: w.Dispatcher()})
		wantWait()
		w.mustDo(w.End(w.id, events.OutcomeUnknown, false))
	}
	w.wantAdvice(w.id, wire.AdviceAskOperator)
}

func TestEventsThatEndAnEffectSayWhoseItIs(t *testing.T) {
	w := newPayoutFixture(t)
	w.loseResponse()
	w.giveBack("a", 3)
	w.id = w.mustDo(invoiceRequest(90, w.id))
	w.claim()
	w.acceptJob(w.id)
	w.confirm(w.view(w.id).ProviderRef)
	w.Do(invoiceRequest(90, "", underAnotherStep))
	var got []string
	for _, entry := range w.Entries {
		for _, ev := range entry.Events {
			data := string(events.CanonicalOf(ev.Data))
			if about, isFound := strings.CutPrefix(data, `{"about":{"business_key":"account/secret-7","producer":"main/producer","resource":"account/Secret-7","step":"`); isFound {
				step, _, _ := strings.Cut(about, `"`)
				got = append(got, fmt.Sprint(ev.Type, " ", step))
			}
		}
	}
	if want := []string{"unknown INV-7", "settled INV-7", "returned INV-7", "settled INV-7", "completed INV-7", "refused INV-7b"}; !slices.Equal(got, want) {
		t.Errorf("events with the right `about` = %q, want %q", got, want)
	}
}

// byReference makes webhooks identify an effect by the reference that each success then has.
var byReference = []string{"key: request.json.key", "provider_ref: request.json.id", "outcome: succeeded}", "outcome: succeeded, provider_ref: response.json.id}",
	"means: accepted,", "means: accepted, provider_ref: response.json.id,"}

func TestReusedReferenceDoesNotUndoTheReplacement(t *testing.T) {
	for name, c := range map[string]struct {
		edits []string
		want  payoutEnd
	}{"by reference": {byReference, disputed(93)}, "by key": {nil, cameBack(6)}} {
		t.Run(name, func(t *testing.T) {
			w := newPayoutFixture(t, c.edits...)
			w.succeed()
			w.giveBack("a", 3)
			w.id = w.mustDo(invoiceRequest(90, w.id))
			w.succeed()
			w.giveBack("a", 3)
			w.wantEnd(c.want)
		})
	}
}

func TestQueryDoesNotSettleWithAnUndoneAction(t *testing.T) {
	for _, isNewStep := range []bool{false, true} {
		for _, outcome := range []events.Outcome{events.OutcomeReturned, events.OutcomeSucceeded} {
			w := newPayoutFixture(t)
			w.succeed()
			w.giveBack("a", 3)
			next := invoiceRequest(90, w.id)
			if isNewStep {
				next = invoiceRequest(90, "", underAnotherStep)
			}
			w.id = w.lose(w.mustDo(next))
			end := w.findReturn("a", 3)
			end.Result.Outcome = outcome
			w.wantUnknown(w.mustDo(end))
		}
	}
}

// registerPlainRefund registers a refund that has no conditions, and reads only the payout's provider reference.
func (w *payoutFixture) registerPlainRefund(more string) {
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `permit(principal in Role::"producer", action == Action::"commit", resource == Operation::"refund");`})
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(`name: refund
version: 1
input: {type: object, properties: {charge: {type: string, format: effect-ref}, amount: {type: integer}}}
resource: refunds
exposes: [charge, amount]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/refunds", body: '{"charge": references.charge.provider_ref}'}
outcomes: [{when: response.status == 200, outcome: succeeded}]
` + more)})
}

// Invariant A44.
func TestSentRefundWithoutConditionsLeavesAReturnedStepToAnOperator(t *testing.T) {
	for more, advice := range map[string]wire.Advice{"": wire.AdviceAskOperator, "notice: true\n": wire.AdviceNewStep} {
		w := newPayoutFixture(t)
		w.succeed()
		w.registerPlainRefund(more)
		w.mustDo(w.Claim(w.mustDo(rehearsal.SubmitRefund(w.id, 5, "refund"))))
		w.giveBack("a", 3)
		want := cameBack(3)
		want.advice = advice
		w.wantEnd(want)
		if advice == wire.AdviceAskOperator {
			wantRefusal(t, w.Do(invoiceRequest(80, w.id)), wire.BindingMismatch)
			w.mustDo(reissue(w.id))
		}
		if next := w.view(w.mustDo(invoiceRequest(80, w.id))); next.State != wire.StateAdmitted {
			t.Errorf("with %q, the correction is %s, want admitted", more, next.State)
		}
		checkAuditAndDigest(t, w.World)
	}
}

// Earlier log formats have no rules for returns, and must replay as they always did.
func TestSentRefundWithoutConditionsDoesNotRelyWithoutAReturnRule(t *testing.T) {
	w := newPayoutFixture(t, queryReturnRule, "", returnRules, "")
	w.succeed()
	w.registerPlainRefund("")
	w.mustDo(w.Claim(w.mustDo(rehearsal.SubmitRefund(w.id, 5, "refund"))))
	mustSucceed(t, w.undo(0))
	if next := w.view(w.mustDo(invoiceRequest(80, w.id))); next.State != wire.StateAdmitted {
		t.Errorf("the correction is %s, want admitted", next.State)
	}
	checkAuditAndDigest(t, w.World)
}

func TestReturnStopsOnlyAWaitingEffectThatSendsItsReference(t *testing.T) {
	w := newPayoutFixture(t)
	w.succeed()
	w.registerPlainRefund("")
	waiting := w.mustDo(rehearsal.SubmitRefund(w.id, 5, "waiting"))
	w.giveBack("a", 3)
	later := w.mustDo(rehearsal.SubmitRefund(w.id, 5, "later"))
	if first, second := w.Do(w.Claim(waiting)).Claimed, w.Do(w.Claim(later)).Claimed; first || !second {
		t.Errorf("claimed = %v before the return and %v after it, want false and true", first, second)
	}
}

func TestCollectedSuccessIsStillFoundByItsReference(t *testing.T) {
	w := newPayoutFixture(t, byReference...)
	w.succeed()
	w.Tick(aggregate.ReturnRetention + time.Second)
	w.mustDo(aggregate.Collect{Limit: 10})
	evicted := w.State.Branch()
	evicted.Evict(rehearsal.NewSnapshot(w.State), 0)
	for name, s := range map[string]*aggregate.State{"in memory": w.State, "evicted": evicted} {
		if got := s.CollectedWithReference("bill", "a"); s.Effect(w.id) != nil || !slices.Equal(got, []events.EffectID{w.id}) {
			t.Errorf("%s, the reference finds %v, want the collected effect %s", name, got, w.id)
		}
	}
}

func TestDelayedReturnDoesNotLowerAFeeThatAnOperatorHasApplied(t *testing.T) {
	for _, seen := range []int64{3, 7} {
		w := newPayoutFixture(t)
		w.succeed()
		w.Restore(len(w.Entries))
		w.giveBack("a", seen)
		mustSucceed(t, w.undo(7))
		w.giveBack("a", 3)
		w.wantCharged(w.id, 7)
		checkAuditAndDigest(t, w.World)
	}
}
