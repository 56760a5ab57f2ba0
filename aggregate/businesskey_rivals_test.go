package aggregate_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// changeKey registers a version of "bill" whose business key has another prefix.
func (w *billFixture) changeKey(version int64, prefix string) {
	w.mustDo(w.RegisterBeside(rehearsal.Contract(strings.Replace(rehearsal.Bill(version).Text, `"account/`, `"`+prefix+`/`, 1))))
}

// Invariant A21.
func TestOvertakenStepIsNotRequestedAgain(t *testing.T) {
	const kind = billRefusesDuplicates
	lapse := func(w *billFixture) { w.Tick(2 * rehearsal.BillWithin) }
	decline := func(w *billFixture) { w.report(w.submitAndClaim(kind), events.OutcomeFailed, "b", 0) }
	deny := func(w *billFixture) {
		w.mustDo(w.Deny(rehearsal.Approver, w.mustDo(w.newBillCommand(rehearsal.Producer, kind, needsApproval))))
	}
	for name, c := range map[string]struct {
		format      int
		other       func(*billFixture)
		isOvertaken bool
	}{
		"another step was declined":       {events.NewestLogFormat, decline, false},
		"another step paid, and lapsed":   {events.NewestLogFormat, func(w *billFixture) { w.pay(kind); lapse(w) }, true},
		"a third step has taken that key": {events.NewestLogFormat, func(w *billFixture) { w.pay(kind); lapse(w); decline(w) }, true},
		"a third step holds that key":     {events.NewestLogFormat, func(w *billFixture) { w.pay(kind); lapse(w); w.submitAndClaim(kind) }, true},
		"that payment was returned":       {events.NewestLogFormat, func(w *billFixture) { w.release(w.pay(kind)) }, false},
		"the key changed afterward":       {events.NewestLogFormat, func(w *billFixture) { w.pay(kind); w.changeKey(5, "bill") }, true},
		"the key changed and came back":   {events.NewestLogFormat, func(w *billFixture) { w.changeKey(5, "bill"); w.pay(kind); w.changeKey(9, "account") }, true},
		"another step was denied":         {events.NewestLogFormat, deny, true},
		"declined before the upgrade":     {4, func(w *billFixture) { decline(w); lapse(w); w.Upgrade() }, false},
		"lapsed in format 3":              {3, func(w *billFixture) { w.pay(kind); lapse(w) }, true},
		"lapsed in format 4":              {4, func(w *billFixture) { w.pay(kind); lapse(w) }, true},
		"lapsed before the upgrade":       {4, func(w *billFixture) { w.pay(kind); lapse(w); w.Upgrade() }, true},
		"lapsed after the upgrade":        {4, func(w *billFixture) { w.pay(kind); w.Upgrade(); lapse(w); decline(w) }, true},
		"taken again in format 4":         {4, func(w *billFixture) { w.pay(kind); lapse(w); decline(w); w.Upgrade() }, true},
		"paid after the upgrade":          {4, func(w *billFixture) { w.Upgrade(); w.pay(kind); lapse(w) }, true},
		"denied after the upgrade":        {4, func(w *billFixture) { w.Upgrade(); deny(w) }, true},
		"the key changed in format 4":     {4, func(w *billFixture) { w.pay(kind); w.changeKey(5, "bill") }, true},
	} {
		for _, advice := range []wire.Advice{wire.AdviceRetry, wire.AdviceNewStep} {
			t.Run(name+"/"+string(advice), func(t *testing.T) {
				w := newBillFixtureInFormat(t, c.format)
				request := withRetry(w.newBillCommand(rehearsal.Producer, kind, 5))
				id := w.mustDo(w.Claim(w.mustDo(request)))
				if advice == wire.AdviceRetry {
					w.mustDo(w.RateLimited(id))
				} else {
					w.report(id, events.OutcomeFailed, "a", 0)
				}
				c.other(w)
				want := advice
				if c.isOvertaken {
					want = wire.AdviceStop
				}
				w.wantAdvice(id, want)
				if w.State.Format() < events.NewestLogFormat {
					w.Upgrade()
				}
				if isRetried := w.Do(request).EffectID != id; isRetried != (want == wire.AdviceRetry) {
					t.Errorf("a retry created an attempt = %v, want that only with the advice retry", isRetried)
				}
			})
		}
	}
}

func TestOlderStepKeepsItsAdviceOnlyWhileTheKeyStopsANewStep(t *testing.T) {
	const kind = billRefusesDuplicates
	for name, change := range map[string]func(*billFixture, events.EffectID){
		"within begins to run":          func(w *billFixture, holder events.EffectID) { w.report(holder, events.OutcomeSucceeded, "a", 5) },
		"the key changes":               func(w *billFixture, _ events.EffectID) { w.changeKey(5, "bill") },
		"the newest version has no key": func(w *billFixture, _ events.EffectID) { w.govern(billHasNoKey) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixtureInFormat(t, 4)
			expired := w.mustDo(w.newBillCommand(rehearsal.Producer, kind, needsApproval))
			w.At = w.view(expired).ExpiresAt
			w.mustDo(aggregate.Sweep{Limit: 10})
			holder := w.submitAndClaim(kind)
			w.wantAdvice(expired, wire.AdviceNewStep)
			w.Upgrade()
			w.wantAdvice(expired, wire.AdviceNewStep)
			wantRefusal(t, w.Do(w.newBillCommand(rehearsal.Producer, kind, 5)), wire.DuplicateEffect)
			change(w, holder)
			w.wantAdvice(expired, wire.AdviceStop)
		})
	}
}

func TestKeyOfANewlyExposedFieldOvertakes(t *testing.T) {
	w := newBillFixture(t)
	keyless := rehearsal.Bill(rehearsal.BillKinds).Text
	hiding := regexp.MustCompile(`exposes: .*`).ReplaceAllString(strings.Replace(keyless, "version: 4", "version: 1", 1), "exposes: [amount]")
	hiding = regexp.MustCompile(`resource: .*`).ReplaceAllString(hiding, "resource: bank")
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(hiding)})
	id := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(w.billCommand(rehearsal.Producer, 1, 5))))))
	w.changeKey(5, "account")
	if w.wantAdvice(id, wire.AdviceNewStep); w.State.NotDoneAt(id, w.At) == nil {
		t.Fatal("the unpaid step is not listed, want it listed as not done")
	}
	w.pay(billRefusesDuplicates)
	w.Tick(2 * rehearsal.BillWithin)
	if w.wantAdvice(id, wire.AdviceStop); w.State.NotDoneAt(id, w.At) != nil {
		t.Error("the step is listed as not done, want it superseded by the payment")
	}
}

func TestStepStopsOnceAnUnknownKeyMayHaveLapsed(t *testing.T) {
	w := newBillFixture(t)
	id := w.mustDo(w.RateLimited(w.submitAndClaim(billRefusesDuplicates)))
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.ReplaceAll(rehearsal.Bill(5).Text, "account", "payee"))})
	w.wantAdvice(id, wire.AdviceNewStep)
	w.Tick(rehearsal.BillWithin)
	if w.wantAdvice(id, wire.AdviceStop); w.State.NotDoneAt(id, w.At) == nil {
		t.Error("the step is not listed, want it listed as not done")
	}
}

func TestRetiredKeyCountsOnlyIfItWasTakenSince(t *testing.T) {
	const kind = billRefusesDuplicates
	for _, format := range []int{4, 5} {
		w := newBillFixtureInFormat(t, format)
		before := w.mustDo(w.RateLimited(w.submitAndClaim(kind)))
		w.changeKey(5, "vendor")
		w.pay(kind)
		w.changeKey(9, "invoice")
		w.mustDo(aggregate.RetireOperation{Name: "bill", Version: 5})
		if w.wantAdvice(before, wire.AdviceStop); w.State.NotDoneAt(before, w.At) != nil {
			t.Errorf("format %d: the step is listed as not done, want it superseded by the payment", format)
		}
		after := w.mustDo(w.RateLimited(w.submitAndClaim(kind)))
		if w.wantAdvice(after, wire.AdviceRetry); w.State.NotDoneAt(after, w.At) == nil {
			t.Errorf("format %d: the later step is not listed, want it listed as not done", format)
		}
	}
}

// Last month's payment is no reason to stop this month's.
func TestPaymentThatLapsedEarlierOvertakesNothing(t *testing.T) {
	w := newBillFixture(t)
	w.pay(billRefusesDuplicates)
	w.Tick(2 * rehearsal.BillWithin)
	w.wantAdvice(w.mustDo(w.RateLimited(w.submitAndClaim(billRefusesDuplicates))), wire.AdviceRetry)
}

// The missing history may have paid the invoice under a new step.
func TestGapPutsDeclinedStepInDoubt(t *testing.T) {
	for _, format := range []int{3, 4, 5, events.NewestLogFormat} {
		w := newBillFixtureInFormat(t, format)
		id := w.report(w.submitAndClaim(billRefusesDuplicates), events.OutcomeFailed, "a", 0).EffectID
		w.wantAdvice(id, wire.AdviceNewStep)
		w.loseHistory()
		w.wantAdvice(id, wire.AdviceAskOperator)
		w.Upgrade()
		if w.wantAdvice(id, wire.AdviceAskOperator); w.State.NotDoneAt(id, w.At) != nil {
			t.Errorf("after a gap in format %d, the step is listed as not done, want it in doubt instead", format)
		}
	}
}

// Log format 2 does not record the position of an unclaimed effect.
func TestGapInFormat2PutsOnlyEarlierStepsInDoubt(t *testing.T) {
	w := newBillFixtureInFormat(t, 2)
	expire := func(step string) events.EffectID {
		request := submitCharge(step)
		request.Admit, request.Request.ExpiresInMS = false, 1000
		id := w.mustDo(request)
		w.Tick(2 * time.Second)
		w.mustDo(aggregate.Sweep{Limit: 10})
		return id
	}
	before := expire("before")
	w.loseHistory()
	w.Tick(time.Second)
	after := expire("after")
	w.wantAdvice(before, wire.AdviceAskOperator)
	w.wantAdvice(after, wire.AdviceNewStep)
}

func TestRetryOfUnderAnotherStepCreatesNothing(t *testing.T) {
	w := newBillFixture(t)
	id := w.mustDo(w.RateLimited(w.submitAndClaim(billHasNoKey)))
	request := w.newBillCommand(rehearsal.Producer, billHasNoKey, 5)
	request.RetryOf = id
	if wantRefusal(t, w.Do(request), wire.BindingMismatch); w.State.EffectCount() != 1 {
		t.Errorf("%d effects, want 1", w.State.EffectCount())
	}
}

// Each step could hide the other: the duplicate because the original holds the key, and the original
// because the duplicate took the key later.
func TestCollectedDuplicateIsListedOnceItsOriginalHadNoEffect(t *testing.T) {
	w := newBillFixture(t)
	original := w.lose(w.mustDo(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5)))
	duplicate := w.mustDo(w.Approve(rehearsal.Approver, w.mustDo(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5))))
	w.mustDo(w.Abandon(duplicate))
	w.Tick(30 * 24 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	if w.State.Effect(duplicate) != nil || w.State.NotDoneAt(duplicate, w.At) != nil {
		t.Fatal("the duplicate is live or listed, want it collected and unlisted while the original is unknown")
	}
	w.mustDo(w.Settle(rehearsal.Operator, original, events.OutcomeNoEffect))
	if w.State.NotDoneAt(duplicate, w.At) == nil {
		t.Error("the duplicate is not listed, want the unpaid bill listed")
	}
}

func TestEffectThatWaitedWhileAnotherPaidStaysADuplicate(t *testing.T) {
	for _, c := range []struct {
		format          int
		isKeyTakenAgain bool
	}{{events.NewestLogFormat, false}, {events.NewestLogFormat, true}, {5, false}, {5, true}, {4, false}, {4, true}} {
		w := newBillFixtureInFormat(t, c.format)
		waiting := w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, needsApproval))
		held := w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, 6)
		held.Admit = false
		permitted := w.mustDo(held)
		paid := w.pay(billRefusesDuplicates)
		w.Upgrade()
		if w.Tick(2 * rehearsal.BillWithin); c.isKeyTakenAgain {
			w.report(w.submitAndClaim(billRefusesDuplicates), events.OutcomeFailed, "b", 0)
		}
		if d := w.pendingApproval(waiting).Duplicate; d == nil || d.EffectID != paid {
			t.Errorf("the approver sees the duplicate %+v, want %s", d, paid)
		}
		wantRefusal(t, w.Do(w.Approve(rehearsal.Approver, waiting)), wire.DuplicateEffect)
		wantRefusal(t, w.Do(w.Admit(rehearsal.Producer, permitted)), wire.DuplicateEffect)
		w.pay(billRefusesDuplicates) // a request from after the lapse is a new action
	}
}

func TestWaitingDuplicateStaysOneAfterTheKeyHasLapsed(t *testing.T) {
	for _, format := range []int{4, 5, events.NewestLogFormat} {
		w := newBillFixtureInFormat(t, format)
		paid := w.pay(billRequiresDuplicateApproval)
		waiting := w.mustDo(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, 5))
		w.Tick(2 * rehearsal.BillWithin)
		later := w.mustDo(w.newBillCommand(rehearsal.Producer, billRequiresDuplicateApproval, needsApproval))
		w.Upgrade()
		if d := w.pendingApproval(waiting).Duplicate; d == nil || d.EffectID != paid {
			t.Errorf("format %d: the approver sees the duplicate %+v, want %s", format, d, paid)
		}
		w.govern(billRefusesDuplicates)
		wantRefusal(t, w.Do(w.Approve(rehearsal.Approver, waiting)), wire.DuplicateEffect)
		w.mustDo(w.Approve(rehearsal.Approver, later))
	}
}

// The key's record lists only the last holder that lapsed, and here that payment is returned.
func TestPaymentThatIsNoLongerListedStillOvertakes(t *testing.T) {
	const kind = billRefusesDuplicates
	for _, format := range []int{4, 5, events.NewestLogFormat} {
		w := newBillFixtureInFormat(t, format)
		limited := w.mustDo(w.RateLimited(w.submitAndClaim(kind)))
		waiting := w.mustDo(w.newBillCommand(rehearsal.Producer, kind, needsApproval))
		first := w.pay(kind)
		w.Tick(rehearsal.BillWithin)
		w.Upgrade()
		last := w.pay(kind)
		w.Tick(rehearsal.BillWithin)
		w.report(w.submitAndClaim(kind), events.OutcomeFailed, "b", 0)
		w.release(last)
		w.wantAdvice(limited, wire.AdviceStop)
		if d := w.pendingApproval(waiting).Duplicate; d == nil || d.EffectID != first {
			t.Errorf("format %d: the approver sees the duplicate %+v, want %s", format, d, first)
		}
		wantRefusal(t, w.Do(w.Approve(rehearsal.Approver, waiting)), wire.DuplicateEffect)
	}
}

// Version 0.4.0 keeps no trace of a lapsed holder, and must compute the same digest for the same log.
func TestDroppedHolderSupersedesWithoutChangingTheDigest(t *testing.T) {
	const kind = billRefusesDuplicates
	w := newBillFixtureInFormat(t, 4)
	limited := w.mustDo(w.RateLimited(w.submitAndClaim(kind)))
	waiting := w.mustDo(w.newBillCommand(rehearsal.Producer, kind, needsApproval))
	w.pay(kind)
	w.Tick(rehearsal.BillWithin)
	w.report(w.submitAndClaim(kind), events.OutcomeFailed, "b", 0)

	earlier := aggregate.New()
	w.State.EachRecord(func(k aggregate.Key, record []byte) {
		if k.Kind == aggregate.KindBusinessKey {
			record = []byte("{}")
		}
		if err := earlier.Load(k, record); err != nil {
			t.Fatal(err)
		}
	})
	if got, want := w.State.Digest(), earlier.Digest(); got != want {
		t.Errorf("digest = %s, want %s as with an empty record", got, want)
	}
	if w.Upgrade(); w.State.NotDoneAt(limited, w.At) != nil {
		t.Error("the step is listed as not done, want it superseded by the payment")
	}
	wantRefusal(t, w.Do(w.Approve(rehearsal.Approver, waiting)), wire.DuplicateEffect)
}

// Invariant A26.
func TestWaitingNeverAllowsAResubmission(t *testing.T) {
	const kind = billRequiresDuplicateApproval
	for _, format := range []int{4, 5, events.NewestLogFormat} {
		w := newBillFixtureInFormat(t, format)
		unknown := w.lose(w.mustDo(w.newBillCommand(rehearsal.Producer, kind, 5)))
		w.end(w.mustDo(w.Approve(rehearsal.Approver, w.mustDo(w.newBillCommand(rehearsal.Producer, kind, 5)))), events.OutcomeSucceeded, 5)
		w.Tick(2 * rehearsal.BillWithin)
		w.Upgrade()
		wantRefusal(t, w.Do(w.Start(rehearsal.Operator, unknown, events.MethodResubmitSameKey)), wire.DuplicateEffect)
	}
}

// Invariant A26.
func TestLateEvidenceStopsARequestWithANewKey(t *testing.T) {
	for name, c := range map[string]struct {
		kind   int64
		change func(*billFixture)
	}{
		"the key was changed":  {billRefusesDuplicates, func(w *billFixture) { w.changeKey(5, "bill") }},
		"the key was declared": {billHasNoKey, func(w *billFixture) { w.govern(billRefusesDuplicates) }},
		"the key was removed":  {billRefusesDuplicates, func(w *billFixture) { w.govern(billHasNoKey) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixture(t)
			first := w.mustDo(w.Settle(rehearsal.Operator, w.lose(w.submitAndClaim(c.kind)), events.OutcomeNoEffect))
			c.change(w)
			waiting := w.mustDo(w.billCommand(rehearsal.Producer, 0, needsApproval))
			w.report(first, events.OutcomeSucceeded, "a", 5)
			wantRefusal(t, w.Do(w.Approve(rehearsal.Approver, waiting)), wire.DuplicateEffect)
			w.release(first)
			w.mustDo(w.billCommand(rehearsal.Producer, 0, 5))
		})
	}
}

func TestChargingCorrectionTakesTheNewKey(t *testing.T) {
	w := newBillFixture(t)
	first := w.mustDo(w.Settle(rehearsal.Operator, w.lose(w.submitAndClaim(billHasNoKey)), events.OutcomeNoEffect))
	w.govern(billRefusesDuplicates)
	w.mustDo(w.Correct(rehearsal.Operator, first, usdCents(5), false))
	wantRefusal(t, w.Do(w.billCommand(rehearsal.Producer, 0, 5)), wire.DuplicateEffect)
}

func TestPaymentUnderARolledBackKeyIsARival(t *testing.T) {
	w := newInvoiceFixture(t, billHoldsKeyForever)
	w.changeKey(7, "bill")
	w.end(w.mustDo(w.billCommand(rehearsal.Producer, 0, 5)), events.OutcomeSucceeded, 5)
	w.mustDo(aggregate.RetireOperation{Name: "bill", Version: 7})
	wantRefusal(t, w.Do(w.billCommand(rehearsal.Producer, 0, 5)), wire.DuplicateEffect)
}

func TestUpgradeKeepsTheAdviceToStop(t *testing.T) {
	w := newBillFixtureInFormat(t, 5)
	w.pay(billHoldsKeyForever)
	second := w.report(w.submitAndClaim(billHasNoKey), events.OutcomeFailed, "", 0).EffectID
	w.Upgrade()
	if got := w.view(second).Advice; got != wire.AdviceStop {
		t.Errorf("advice = %s, want %s", got, wire.AdviceStop)
	}
}

func TestFormerKeyStopsOnlyTheSameWork(t *testing.T) {
	w := newBillFixture(t)
	w.pay(billHoldsKeyForever)
	finer := strings.Replace(rehearsal.Bill(7).Text, `"account/`, `"${payload.amount}/`, 1)
	w.mustDo(w.RegisterBeside(rehearsal.Contract(finer)))
	w.mustDo(w.billCommand(rehearsal.Producer, 0, 6))
	wantRefusal(t, w.Do(w.billCommand(rehearsal.Producer, 0, 5)), wire.DuplicateEffect)
	w.mustDo(aggregate.RetireOperation{Name: "bill", Version: billHoldsKeyForever})
	wantRefusal(t, w.Do(w.billCommand(rehearsal.Producer, 0, 5)), wire.DuplicateEffect)
}

// needsApproval is an amount for which a bill waits for approval.
const needsApproval = 200

// Invariant A20.
func TestTwinOfWaitingEffectIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		format    int
		kind      int64
		amount    int
		between   func(*billFixture, events.EffectID)
		isRefused bool
	}{
		"the same request":             {format: events.NewestLogFormat, kind: billRefusesDuplicates, amount: needsApproval, isRefused: true},
		"another amount":               {format: events.NewestLogFormat, kind: billRefusesDuplicates, amount: needsApproval + 1},
		"duplicates may be approved":   {format: events.NewestLogFormat, kind: billRequiresDuplicateApproval, amount: needsApproval},
		"the operation has no key":     {format: events.NewestLogFormat, kind: billHasNoKey, amount: needsApproval},
		"it waited before the upgrade": {4, billRefusesDuplicates, needsApproval, func(w *billFixture, _ events.EffectID) { w.Upgrade() }, true},
		"the first has expired": {events.NewestLogFormat, billRefusesDuplicates, needsApproval,
			func(w *billFixture, id events.EffectID) { w.At = w.view(id).ExpiresAt }, false},
		"the first was denied": {events.NewestLogFormat, billRefusesDuplicates, needsApproval,
			func(w *billFixture, id events.EffectID) { w.mustDo(w.Deny(rehearsal.Approver, id)) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixtureInFormat(t, c.format)
			first := w.mustDo(w.newBillCommand(rehearsal.Producer, c.kind, needsApproval))
			if c.between != nil {
				c.between(w, first)
			}
			v := w.view(w.Do(w.newBillCommand(rehearsal.Producer, c.kind, c.amount)).EffectID)
			if !c.isRefused {
				if v.State != wire.StatePrepared {
					t.Errorf("state = %s (%s), want prepared", v.State, v.Reason)
				}
			} else if v.Reason != events.ReasonDuplicate || v.DuplicateOf != first || v.Advice != wire.AdviceStop {
				t.Errorf("reason = %q, duplicate of %q, advice %s; want a duplicate of %s, and stop", v.Reason, v.DuplicateOf, v.Advice, first)
			}
		})
	}
}

func TestTwinOfAnotherProducerIsNotNamed(t *testing.T) {
	w := newBillFixture(t)
	w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, needsApproval))
	d := w.Do(w.newBillCommand(rehearsal.Other, billRefusesDuplicates, needsApproval))
	wantRefusal(t, d, wire.DuplicateEffect)
	if got := w.State.DuplicateOf(rehearsal.Other, w.State.Effect(d.EffectID), w.At); got != "" {
		t.Errorf("duplicate of %s, want no ID", got)
	}
}

func TestApproverSeesEarlierDenialOfTheKey(t *testing.T) {
	w := newBillFixture(t)
	first := w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, needsApproval))
	second := w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, needsApproval+1))
	if d := w.pendingApproval(second).Denied; d != nil {
		t.Fatalf("denial = %+v before any, want none", d)
	}
	denial := w.Deny(rehearsal.Approver, first)
	denial.Reason = "not ordered"
	w.mustDo(denial)
	p := w.pendingApproval(second)
	if d := p.Denied; d == nil || d.EffectID != first || d.By != rehearsal.Approver.Actor() || d.Reason != "not ordered" || !strings.HasPrefix(p.Reason, "denied before") {
		t.Errorf("denial = %+v, reason %q; want the denial of %s first", d, p.Reason, first)
	}

	w.Tick(30 * 24 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	w.openTask("later", time.Hour)
	request := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "later", Operation: "bill",
		Payload: events.Raw(`{"account":"secret-7","amount":200}`), SealedContext: rehearsal.Sealed("later", "bill")})
	if d := w.pendingApproval(w.mustDo(request)).Denied; w.State.Effect(first) != nil || d == nil || d.EffectID != first || d.Reason != "" {
		t.Errorf("denial = %+v, want that of the collected effect %s, without its reason", d, first)
	}
}

func TestUnansweredApprovalIsRetryableSinceFormat5(t *testing.T) {
	for name, c := range map[string]struct {
		format  int
		isSwept bool
		want    wire.Advice
	}{
		"the expiry is in the log":     {5, true, wire.AdviceRetry},
		"the expiry is not logged yet": {5, false, wire.AdviceRetry},
		"prepared in this format":      {events.NewestLogFormat, true, wire.AdviceRetry},
		"prepared before the upgrade":  {4, true, wire.AdviceNewStep},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixtureInFormat(t, c.format)
			request := withRetry(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, needsApproval))
			first := w.mustDo(request)
			approval := w.Approve(rehearsal.Approver, first)
			w.Upgrade()
			w.At = w.view(first).ExpiresAt
			if c.isSwept {
				w.mustDo(aggregate.Sweep{Limit: 10})
			}
			w.wantAdvice(first, c.want)
			second := w.Do(request).EffectID
			if isNew := second != first; isNew != (c.want == wire.AdviceRetry) {
				t.Fatalf("the retry created an attempt = %v, want that only with the advice retry", isNew)
			} else if !isNew {
				return
			}
			approval.EffectID = second
			wantRefusal(t, w.Do(approval), wire.ApprovalInvalid)
			w.mustDo(w.Claim(w.mustDo(w.Approve(rehearsal.Approver, second))))
		})
	}
}

func TestRetryIsNotAdvisedWhileTwinWaits(t *testing.T) {
	w := newBillFixture(t)
	first := w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, needsApproval))
	w.At = w.view(first).ExpiresAt
	second := w.mustDo(w.newBillCommand(rehearsal.Producer, billRefusesDuplicates, needsApproval))
	w.wantAdvice(first, wire.AdviceStop)
	w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: second})
	w.wantAdvice(first, wire.AdviceRetry)
}
