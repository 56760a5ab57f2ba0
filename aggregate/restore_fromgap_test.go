package aggregate_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const failureRule = `    - {when: request.json.type == "failed", outcome: failed, final: true, provider_ref: request.json.id}
`

// A gapFixture has a backup from before the step INV-7, whose idempotency keys are `keys`. `id` is not set.
type gapFixture struct {
	*payoutFixture
	keys []string
}

func newGapFixture(t *testing.T, oldAndNew ...string) *gapFixture {
	w := &gapFixture{payoutFixture: &payoutFixture{billFixture: newBillFixture(t)}}
	text := strings.Replace(rehearsal.Bill(billHoldsKeyForever).Text, "  rules:\n", "  rules:\n"+queryReturnRule, 1) + returnRules + failureRule
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.NewReplacer(oldAndNew...).Replace(text))})
	trial := w.State.Branch()
	first := trial.Decide(invoiceRequest(90, ""), aggregate.Input{At: w.At, Seq: trial.Seq() + 1}).EffectID
	w.keys = aggregate.PossibleKeys(trial, trial.Effect(first))
	return w
}

// restore loses everything after the current entry, and allows the operation with a list of the step's given keys.
func (w *gapFixture) restore(listed ...int) {
	w.loseGap()
	w.list(listed...)
	w.allow(events.SentList{Operation: "bill", HasBusinessKeys: true})
}

func (w *gapFixture) loseGap() {
	w.Tick(time.Second)
	w.Restore(len(w.Entries))
}

func (w *gapFixture) list(listed ...int) {
	for _, changes := range listed {
		w.mustDo(aggregate.RecordAlreadySent{Operation: "bill", IdempotencyKeys: []string{w.keys[changes]}})
	}
}

func (w *gapFixture) allow(lists ...events.SentList) {
	w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Allowed: []events.OperationName{"bill"}, Lists: lists}})
}

// repeat checks that a request becomes an unknown effect with one of its step's keys, and that its repeat changes nothing.
func (w *gapFixture) repeat(request aggregate.Prepare, changes int) {
	w.t.Helper()
	w.id = w.mustDo(request)
	v := w.view(w.id)
	if v.State != wire.StateUnknown || v.Unknown.Reason != events.ReasonHistoryMissing || v.FromGap == nil || string(v.IdempotencyKey) != w.keys[changes] {
		w.t.Fatalf("effect = %+v, want it unknown and from the gap, with the key %s", v, w.keys[changes])
	}
	if d := w.Do(request); d.EffectID != w.id || len(d.Events) > 0 || d.Refusal != nil {
		w.t.Errorf("the next repeat gives effect %s, %d events and the refusal %v; want %s and nothing else", d.EffectID, len(d.Events), d.Refusal, w.id)
	}
}

func (w *gapFixture) query(o events.Outcome, notFound bool) {
	w.mustDo(w.Start(rehearsal.Operator, w.id, events.MethodQuery))
	end := w.End(w.id, o, notFound)
	end.Result.Evidence.Rule = "reconcile.rules[1]"
	if notFound {
		end.Result.Evidence.Rule, end.Result.Evidence.Status = "reconcile.rules[2]", 404
	} else {
		end.Result.Means = events.MeansCompleted
	}
	w.mustDo(end)
}

func (w *gapFixture) failure() aggregate.ReportWebhook {
	return aggregate.ReportWebhook{EffectID: w.id, Result: aggregate.Result{Outcome: events.OutcomeFailed, ProviderRef: "a",
		Evidence: w.evidence(aggregate.SourceWebhook, "webhook.rules[2]", "a", nil)}}
}

func (w *gapFixture) reportFailure() { w.mustDo(w.failure()) }

func (w *gapFixture) reportKey(changes int) aggregate.Decision {
	return w.Do(aggregate.ReportKey{Operation: "bill",
		KeyReported: events.KeyReported{Fingerprint: events.ZeroDigest, IdempotencyKey: w.keys[changes], Outcome: events.OutcomeReturned}})
}

var paidInGap = payoutEnd{wire.FateDone, wire.AdviceDone, 90, ""}

// Invariant A45.
func TestRepeatWithAListedKeyHoldsItsCostAndIsNeverSent(t *testing.T) {
	for name, amount := range map[string]int{"allowed": 90, "in need of approval": 101, "over the budget": 5_000_000} {
		t.Run(name, func(t *testing.T) {
			w := newGapFixture(t)
			began := w.State.Head().Time
			w.restore(0)
			w.repeat(invoiceRequest(amount, ""), 0)
			if got := w.State.Task("main", "t").Accounts["usd_cents"]; got.Reserved != int64(amount) || got.Unknown != int64(amount) {
				t.Errorf("account = %+v, want %d reserved as unknown", got, amount)
			}
			if got := w.State.Effect(w.id).SentAt(); got != began {
				t.Errorf("the earliest time of the send = %s, want the start of the gap, %s", got, began)
			}
			for way, c := range map[string]aggregate.Command{"claim": w.Claim(w.id), "resubmission": w.Start(rehearsal.Operator, w.id, events.MethodResubmitSameKey),
				"reissue": aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: w.id, Replace: true}} {
				if d := w.Do(c); d.Claimed || len(d.Events) > 0 {
					t.Errorf("the %s emits %d events, want none", way, len(d.Events))
				}
			}
			w.wantAlreadySent(w.Do(w.billCommand(rehearsal.Other, 0, 5)))
			w.confirm("a")
			w.wantEnd(payoutEnd{wire.FateDone, wire.AdviceDone, int64(amount), ""})
			checkAuditAndDigest(t, w.World)
		})
	}
}

// Invariant A45.
func TestOnlyAClearSuccessSettlesAnEffectFromAGap(t *testing.T) {
	for name, c := range map[string]struct {
		listed   []int
		story    func(*gapFixture)
		isPaid   bool
		deferred int
	}{
		"a query":                      {[]int{0}, func(w *gapFixture) { w.query(events.OutcomeSucceeded, false) }, true, 0},
		"a webhook for a later key":    {[]int{3}, func(w *gapFixture) { w.confirm("a") }, true, 0},
		"a query with two keys":        {[]int{0, 1}, func(w *gapFixture) { w.query(events.OutcomeSucceeded, false) }, false, 1},
		"a webhook with two keys":      {[]int{0, 1}, func(w *gapFixture) { w.confirm("a") }, false, 1},
		"a key that is listed later":   {[]int{0}, func(w *gapFixture) { w.list(1); w.confirm("a") }, false, 1},
		"a failure":                    {[]int{0}, (*gapFixture).reportFailure, false, 1},
		"a success after a failure":    {[]int{0}, func(w *gapFixture) { w.reportFailure(); w.confirm("a") }, false, 2},
		"a return":                     {[]int{0}, func(w *gapFixture) { w.giveBack("a", 3) }, false, 1},
		"an absence after a long time": {[]int{0}, func(w *gapFixture) { w.Tick(48 * time.Hour); w.query(events.OutcomeUnknown, true) }, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGapFixture(t, "  resubmit_same_key: true\n", "")
			w.restore(c.listed...)
			w.repeat(invoiceRequest(90, ""), slices.Max(c.listed))
			c.story(w)
			if v := w.view(w.id); (v.State == wire.StateSettled) != c.isPaid || len(v.Deferred) != c.deferred {
				t.Errorf("state = %s with %d deferred, want settled = %v with %d", v.State, len(v.Deferred), c.isPaid, c.deferred)
			}
			if c.isPaid {
				w.wantEnd(paidInGap)
			} else {
				w.mustDo(w.Settle(rehearsal.Operator, w.id, events.OutcomeSucceeded))
				w.wantCharged(w.id, 90)
			}
			checkAuditAndDigest(t, w.World)
		})
	}
}

// Invariant A45.
func TestWebhookForAListedKeyLeavesItsEffectToAnOperator(t *testing.T) {
	w := newGapFixture(t)
	w.restore(0)
	wantRefusal(t, w.reportKey(1), wire.UnknownEffect)
	mustSucceed(t, w.reportKey(0))
	if d := w.reportKey(0); !d.Repeat {
		t.Errorf("a redelivery emits %d events, want a repeat", len(d.Events))
	}
	w.repeat(invoiceRequest(90, ""), 0)
	w.wantAdvice(w.id, wire.AdviceAskOperator)
	w.confirm("a")
	w.wantEnd(leftToOperator)
	mustSucceed(t, w.undo(3))
	w.wantCharged(w.id, 3)
	checkAuditAndDigest(t, w.World)
}

func TestRepeatThatSomethingElseRefusesCanBeRepeatedLater(t *testing.T) {
	for name, c := range map[string]struct {
		code         wire.Code
		block, clear func(*gapFixture)
	}{
		"the policy": {wire.PolicyDenied, func(w *gapFixture) { w.mustDo(aggregate.ChangePolicy{Text: rehearsal.Policy}) },
			func(w *gapFixture) { w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy}) }},
		"a rival": {wire.DuplicateEffect, func(w *gapFixture) { w.id = w.lose(w.mustDo(w.billCommand(rehearsal.Other, 0, 5))) },
			func(w *gapFixture) { w.mustDo(w.Settle(rehearsal.Operator, w.id, events.OutcomeNoEffect)) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGapFixture(t)
			c.block(w)
			w.restore(0)
			refused := w.Do(invoiceRequest(90, ""))
			wantRefusal(t, refused, c.code)
			if d := w.Do(invoiceRequest(90, "")); len(d.Events) > 0 || d.EffectID != refused.EffectID {
				t.Errorf("the repeat emits %d events for effect %s, want none, and effect %s", len(d.Events), d.EffectID, refused.EffectID)
			}
			c.clear(w)
			w.repeat(invoiceRequest(90, ""), 0)
			w.confirm("a")
			w.wantEnd(paidInGap)
			checkAuditAndDigest(t, w.World)
		})
	}
}

// Invariant A45.
func TestNextAttemptOfAnOlderStepCanBeFromTheGap(t *testing.T) {
	const lost = events.EffectID("01JZ8M6B7C8D9E0F1G2H3J4K5M")
	decline := func(w *gapFixture) events.EffectID {
		return w.end(w.mustDo(invoiceRequest(9, "")), events.OutcomeFailed, 0)
	}
	throttle := func(w *gapFixture) events.EffectID {
		return w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(invoiceRequest(90, ""))))))
	}
	reject := func(w *gapFixture) events.EffectID {
		return w.end(w.mustDo(invoiceRequest(90, "")), events.OutcomeNoEffect, -1)
	}
	plain := func(events.EffectID) aggregate.Prepare { return invoiceRequest(90, "") }
	correct := func(id events.EffectID) aggregate.Prepare { return invoiceRequest(90, id) }
	correctLost := func(events.EffectID) aggregate.Prepare { return invoiceRequest(90, lost) }
	for name, c := range map[string]struct {
		before    func(*gapFixture) events.EffectID
		listed    int
		request   func(events.EffectID) aggregate.Prepare
		isFromGap bool
	}{
		"a corrected decline":            {decline, 1, correct, true},
		"a correction of a lost attempt": {decline, 2, correctLost, true},
		"a step that the log lacks":      {func(*gapFixture) events.EffectID { return "" }, 1, correctLost, true},
		"a retry":                        {throttle, 0, plain, true},
		"a reissue after an operator's settlement": {func(w *gapFixture) events.EffectID {
			return w.mustDo(w.Settle(rehearsal.Operator, w.lose(w.mustDo(invoiceRequest(90, ""))), events.OutcomeNoEffect))
		}, 0, plain, true},
		"a corrected refusal":               {reject, 0, correct, true},
		"a decline whose own key is listed": {decline, 0, correct, false},
		"a refusal whose own key is listed": {reject, 0, plain, false},
		"another request without replaces":  {decline, 1, plain, false},
		"a success": {func(w *gapFixture) events.EffectID {
			return w.end(w.mustDo(invoiceRequest(9, "")), events.OutcomeSucceeded, -1)
		}, 1, correct, false},
		"a success with another business key": {func(w *gapFixture) events.EffectID {
			other := invoiceRequest(9, "", func(r *wire.PrepareRequest) { r.Payload = events.Raw(`{"account":"Secret-8","amount":9}`) })
			return w.end(w.mustDo(other), events.OutcomeSucceeded, -1)
		}, 1, correct, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGapFixture(t)
			previous := c.before(w)
			w.restore(c.listed)
			if c.isFromGap {
				w.repeat(c.request(previous), c.listed)
				if got := w.State.KeyOwner(w.State.Causal("main", "run", w.view(w.id).CausalID)); got != w.id {
					t.Errorf("the key's owner = %s, want the effect from the gap, %s", got, w.id)
				}
				w.confirm("a")
				w.wantEnd(paidInGap)
			} else if w.Do(c.request(previous)); w.State.LatestAttempt("main", "run", "INV-7") != previous {
				t.Error("the step has a new attempt, want none")
			}
			checkAuditAndDigest(t, w.World)
		})
	}
}

func TestLostCorrectionOfAnEffectFromAGapNeedsAttention(t *testing.T) {
	w := newGapFixture(t)
	w.restore(0)
	w.repeat(invoiceRequest(90, ""), 0)
	wantRefusal(t, w.Do(invoiceRequest(50, "01JZ8M6B7C8D9E0F1G2H3J4K5M")), wire.BindingMismatch)
	w.confirm("a")
	w.wantCause(w.id, aggregate.Wait{}, wire.AttentionCause(events.ReasonSuperseded))
	if r := w.view(w.id).Verdict.Remedy(wire.EffectDismiss, false); !slices.Contains(r.Risks, wire.RiskGap) {
		t.Errorf("the dismissal = %+v, want the risk that the gap has sent the correction", r)
	}
	checkAuditAndDigest(t, w.World)
}

func TestFailedEffectFromAGapContinuesOnlyAfterItsKeysAreRemoved(t *testing.T) {
	w := newGapFixture(t)
	w.restore(1)
	w.repeat(invoiceRequest(90, ""), 1)
	w.mustDo(w.SettleAt(rehearsal.Operator, w.id, events.OutcomeFailed, usdCents(0)))
	reissue := aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: w.id, Replace: true}
	for _, c := range []aggregate.Command{invoiceRequest(90, ""), reissue} {
		if d := w.Do(c); len(d.Events) > 0 {
			t.Errorf("%T emits %d events, want none while the key is listed", c, len(d.Events))
		}
	}
	w.mustDo(aggregate.RecordAlreadySent{Operation: "bill", IdempotencyKeys: w.keys[1:2], Remove: true})
	w.mustDo(aggregate.RecordAlreadySent{Operation: "bill", BusinessKeys: sentAccount.BusinessKeys, Tenant: "main", Remove: true})
	w.wantAdvice(w.id, wire.AdviceAskOperator)
	next := w.mustDo(reissue)
	if v := w.view(next); v.FromGap != nil || string(v.IdempotencyKey) != w.keys[2] || !w.Do(w.Claim(next)).Claimed {
		t.Errorf("the reissue = %+v, want it sent with the next key, %s", v, w.keys[2])
	}
	checkAuditAndDigest(t, w.World)
}

// restoreWithRefund loses a payout and its refund in a gap. It settles the payout's repeat, and returns the refund's key.
func (w *gapFixture) restoreWithRefund(more string, cost events.Amounts) aggregate.RecordAlreadySent {
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `permit(principal in Role::"producer", action == Action::"commit", resource == Operation::"refund");`})
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Refund().Text, `== "charge"`, `== "bill"`, 1) + more)})
	backup := len(w.Entries)
	w.id = w.mustDo(invoiceRequest(90, ""))
	w.succeed()
	sent := w.sentStep(w.mustDo(rehearsal.SubmitRefund(w.id, 5, "lost")))
	sent.Operation = "refund"
	w.Restore(backup)
	w.list(0)
	w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Allowed: []events.OperationName{"bill", "refund"},
		Lists: []events.SentList{{Operation: "refund"}}}})
	w.repeat(invoiceRequest(90, ""), 0)
	w.mustDo(w.SettleAt(rehearsal.Operator, w.id, events.OutcomeSucceeded, cost))
	return sent
}

// Invariant A47.
func TestOnlyANoticeReliesOnAnUnprovenCost(t *testing.T) {
	correct := func(costs ...int64) func(*gapFixture) {
		return func(w *gapFixture) {
			for _, cost := range costs {
				w.mustDo(w.Correct(rehearsal.Operator, w.id, usdCents(cost), false))
			}
		}
	}
	for name, c := range map[string]struct {
		cost     events.Amounts
		more     string
		then     func(*gapFixture)
		isRelied bool
	}{
		"a refund":                    {nil, "", correct(), false},
		"a notice":                    {nil, "notice: true\n", correct(), true},
		"after a stated cost":         {usdCents(90), "", correct(), true},
		"after a confirmation":        {nil, "", correct(80), true},
		"after a second correction":   {nil, "", correct(80, 70), false},
		"after a stated cost changes": {usdCents(90), "", correct(80), false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGapFixture(t)
			w.restoreWithRefund(c.more, c.cost)
			c.then(w)
			if d := w.Do(rehearsal.SubmitRefund(w.id, 5, "refund")); c.isRelied {
				w.mustDo(w.Claim(mustSucceed(t, d).EffectID))
			} else {
				wantRefusal(t, d, wire.ConditionUnmet)
			}
			checkAuditAndDigest(t, w.World)
		})
	}
}

// Invariant A47.
func TestRefundFromAGapIsNotSentAgainUnderThePayoutsNewID(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*gapFixture)
		code wire.Code
	}{
		"while its key is not repeated": {func(*gapFixture) {}, wire.ConditionUnmet},
		"after its repeat":              {func(w *gapFixture) { w.wantFromGap(w.Do(rehearsal.SubmitRefund(w.id, 5, "lost"))) }, wire.DuplicateEffect},
		"after an operator's check":     {func(w *gapFixture) { w.mustDo(w.Correct(rehearsal.Operator, w.id, usdCents(90), false)) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGapFixture(t)
			w.mustDo(w.restoreWithRefund("", usdCents(90)))
			c.then(w)
			if d := w.Do(rehearsal.SubmitRefund(w.id, 5, "again")); c.code == "" {
				mustSucceed(t, d)
			} else {
				wantRefusal(t, d, c.code)
			}
			checkAuditAndDigest(t, w.World)
		})
	}
}

// Invariant A47.
func TestNoticeFromAGapIsNotSentAgainUnderThePayoutsNewID(t *testing.T) {
	w := newGapFixture(t)
	w.mustDo(w.restoreWithRefund("notice: true\n", nil))
	named := rehearsal.SubmitRefund(w.id, 5, events.CausalID("tell-"+strings.ToLower(string(w.id))))
	wantRefusal(t, w.Do(named), wire.ConditionUnmet)
	w.mustDo(w.Correct(rehearsal.Operator, w.id, usdCents(90), false))
	w.mustDo(named)
	checkAuditAndDigest(t, w.World)
}

func TestRepeatThatLogFormat8RefusedStaysRefused(t *testing.T) {
	w := newBillFixtureInFormat(t, 8)
	request := w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 5)
	w.loseSend(request)
	w.wantAlreadySent(w.Do(request))
	w.Upgrade()
	w.wantAlreadySent(w.Do(request))
	w.wantAuditToPass()
}

// Invariant A46.
func TestListsGiveAnOlderStepItsAdviceBack(t *testing.T) {
	complete := events.SentList{Operation: "bill", HasBusinessKeys: true}
	for name, c := range map[string]struct {
		story     func(*gapFixture)
		isCleared bool
	}{
		"a list":                  {func(w *gapFixture) { w.restore() }, true},
		"a list after each gap":   {func(w *gapFixture) { w.restore(); w.restore() }, true},
		"no list":                 {func(w *gapFixture) { w.loseGap(); w.allow() }, false},
		"no business keys":        {func(w *gapFixture) { w.loseGap(); w.allow(events.SentList{Operation: "bill"}) }, false},
		"none after the last gap": {func(w *gapFixture) { w.restore(); w.loseGap(); w.allow() }, false},
		"none after the first":    {func(w *gapFixture) { w.loseGap(); w.allow(); w.restore() }, false},
		"its business key":        {func(w *gapFixture) { w.loseGap(); w.mustDo(sentAccount); w.allow(complete) }, false},
		"its own key":             {func(w *gapFixture) { w.restore(0) }, false},
		"a later key":             {func(w *gapFixture) { w.restore(9) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGapFixture(t)
			w.id = w.declineInvoice()
			c.story(w)
			if !c.isCleared {
				w.wantAdvice(w.id, wire.AdviceAskOperator)
				if d := w.Do(invoiceRequest(8, w.id)); d.EffectID != "" && w.view(d.EffectID).State == wire.StateAdmitted {
					t.Error("the replacement is admitted, want no send")
				}
			} else {
				w.wantEnd(payoutEnd{wire.FateNotDone, wire.AdviceNewStep, 0, wire.AttentionCause(wire.NotDoneFailed)})
				if reissue := w.view(w.id).Verdict.Remedy(wire.EffectRetry, true); reissue == nil || !slices.Contains(reissue.Risks, wire.RiskGap) {
					t.Errorf("the operator's remedy = %+v, want a reissue with the risk of the gap", reissue)
				}
				w.mustDo(w.Claim(w.mustDo(invoiceRequest(8, w.id))))
			}
			checkAuditAndDigest(t, w.World)
		})
	}
}

// Invariant A46.
func TestListsClearOnlyWhatHadNotHappenedByTheBackup(t *testing.T) {
	for name, story := range map[string]func(*gapFixture){
		"settled after the backup": func(w *gapFixture) {
			w.id = w.lose(w.mustDo(invoiceRequest(90, "")))
			w.restore()
			w.mustDo(w.Settle(rehearsal.Operator, w.id, events.OutcomeNoEffect))
		},
		"returned before the backup": func(w *gapFixture) {
			w.id = w.mustDo(invoiceRequest(90, ""))
			w.succeed()
			w.giveBack("a", 0)
			w.restore()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGapFixture(t)
			story(w)
			w.wantAdvice(w.id, wire.AdviceAskOperator)
		})
	}
}

// Invariant A46.
func TestOnlyItsProducerRetriesAClearedStep(t *testing.T) {
	w := newGapFixture(t)
	w.id = w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(invoiceRequest(90, ""))))))
	w.restore()
	w.wantAdvice(w.id, wire.AdviceRetry)
	wantRefusal(t, w.Do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: w.id}), wire.IllegalTransition)
	w.mustDo(w.Claim(w.mustDo(withRetry(invoiceRequest(90, "")))))
	checkAuditAndDigest(t, w.World)
}

func TestKeyBelongsToTheRetryThatAGapMayHaveSent(t *testing.T) {
	w := newGapFixture(t)
	first := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(invoiceRequest(90, ""))))))
	w.id = w.mustDo(withRetry(invoiceRequest(90, "")))
	w.restore(0)
	if got := w.State.KeyOwner(w.State.CausalOf(first)); got != w.id {
		t.Errorf("the key's owner = %s, want the retry, %s", got, w.id)
	}
}

// Invariant A48.
func TestFailureFromAGapDoesNotSettleItsRepeat(t *testing.T) {
	keyless := []string{"idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}\n", "",
		"  resubmit_same_key: true\n", ""}
	for name, c := range map[string]struct {
		edits     []string
		gap, wait time.Duration
		isSettled bool
	}{
		"the service enforces the key":    {nil, time.Hour, 0, true},
		"the service has forgotten it":    {nil, 25 * time.Hour, 0, false},
		"the service does not enforce it": {keyless, time.Hour, 0, false},
		"long after the gap":              {keyless, time.Hour, 8 * 24 * time.Hour, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newGapFixture(t, c.edits...)
			w.Tick(c.gap)
			w.restore()
			w.Tick(c.wait)
			w.openTask("later", time.Hour)
			w.id = w.lose(w.mustDo(invoiceRequest(90, "", func(r *wire.PrepareRequest) { r.TaskID = "later" })))
			if got := w.State.QueryFindsOtherAttempts(w.State.Effect(w.id)); got == c.isSettled {
				t.Errorf("a query can find another attempt = %v, want %v", got, !c.isSettled)
			}
			w.Do(w.failure())
			if got := w.view(w.id).State; (got == wire.StateSettled) != c.isSettled {
				t.Errorf("state = %s, want settled = %v", got, c.isSettled)
			}
			checkAuditAndDigest(t, w.World)
		})
	}
}

func TestDelayedReturnDoesNotLowerTheFeeOfAnEffectFromAGap(t *testing.T) {
	w := newGapFixture(t)
	w.restore(0)
	w.repeat(invoiceRequest(90, ""), 0)
	mustSucceed(t, w.undo(7))
	w.giveBack("a", 3)
	w.wantCharged(w.id, 7)
	checkAuditAndDigest(t, w.World)
}
