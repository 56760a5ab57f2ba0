package aggregate_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// invoiceRequest returns a request for the step "INV-7" of the operation "bill".
func invoiceRequest(amount int, replaces events.EffectID, changes ...func(*wire.PrepareRequest)) aggregate.Prepare {
	r := wire.PrepareRequest{TaskID: "t", Operation: "bill", Payload: events.Raw(fmt.Sprintf(`{"account":"Secret-7","amount":%d}`, amount)),
		SealedContext: rehearsal.Sealed("run", "INV-7")}
	for _, change := range changes {
		change(&r)
	}
	c := rehearsal.PrepareAs(rehearsal.Producer, r)
	c.Admit, c.Replaces = true, replaces
	return c
}

func newInvoiceFixture(t *testing.T, kind int64) *billFixture {
	w := newBillFixture(t)
	w.govern(kind)
	return w
}

// end sends an admitted effect, and reports its outcome.
func (w *billFixture) end(id events.EffectID, o events.Outcome, cents int64) events.EffectID {
	w.t.Helper()
	return w.report(w.mustDo(w.Claim(id)), o, "ref of "+string(id), cents).EffectID
}

func (w *billFixture) declineInvoice() events.EffectID {
	w.t.Helper()
	return w.end(w.mustDo(invoiceRequest(9, "")), events.OutcomeFailed, 0)
}

// wantUnchanged checks that a request is refused without an event or a change of state.
func (w *billFixture) wantUnchanged(c aggregate.Prepare, code wire.Code, text string) *wire.Error {
	w.t.Helper()
	trial := w.State.Branch()
	d := trial.Decide(c, aggregate.Input{At: w.At, Seq: trial.Seq() + 1})
	if d.Refusal == nil || d.Refusal.Code != code || !strings.Contains(d.Refusal.Message, text) {
		w.t.Fatalf("refusal = %v, want %s with %q", d.Refusal, code, text)
	}
	if len(d.Events) > 0 || trial.Digest() != w.State.Digest() {
		w.t.Errorf("the refusal has %d events or has changed the state, want neither", len(d.Events))
	}
	return d.Refusal
}

// A release in log format 4 does not state that the action was undone, so its doubt does not end.
func TestUndoneAttemptIsNotReplacedWhileAnotherIsInDoubt(t *testing.T) {
	w := newBillFixtureInFormat(t, 4)
	w.govern(billRefusesDuplicates)
	first := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(invoiceRequest(9, ""))))))
	second := w.end(w.mustDo(rehearsal.Retry(w.State.Effect(first), "t")), events.OutcomeSucceeded, 9)
	w.mustDo(w.Correct(rehearsal.Operator, first, usdCents(9), false))
	w.release(first)
	w.Upgrade()
	w.release(second)
	w.wantStop(invoiceRequest(8, second), wire.BindingMismatch, "an earlier attempt")
}

// Invariant A25.
func TestOnlyAnAttemptThatDoesNotStandIsReplaced(t *testing.T) {
	type id = events.EffectID
	for name, c := range map[string]struct {
		then      func(*billFixture, id)
		obstacle  string
		hasNewKey bool
		stops     bool // the refused correction stops the request
	}{
		"admitted":  {then: func(*billFixture, id) {}},
		"withdrawn": {then: func(w *billFixture, e id) { w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e}) }},
		"throttled": {then: func(w *billFixture, e id) { w.mustDo(w.RateLimited(w.mustDo(w.Claim(e)))) }},
		"rejected":  {then: func(w *billFixture, e id) { w.end(e, events.OutcomeNoEffect, -1) }},
		"settled":   {then: func(w *billFixture, e id) { w.mustDo(w.Settle(rehearsal.Operator, w.lose(e), events.OutcomeNoEffect)) }},
		"declined":  {hasNewKey: true, then: func(w *billFixture, e id) { w.end(e, events.OutcomeFailed, 0) }},
		"returned":  {hasNewKey: true, then: func(w *billFixture, e id) { w.release(w.end(e, events.OutcomeSucceeded, 9)) }},
		"contradicted and returned": {hasNewKey: true, then: func(w *billFixture, e id) {
			w.report(w.end(e, events.OutcomeSucceeded, 9), events.OutcomeFailed, "", 0)
			w.release(e)
		}},
		"in flight": {obstacle: "being sent", stops: true, then: func(w *billFixture, e id) { w.mustDo(w.Claim(e)) }},
		"unknown":   {obstacle: "may have happened", stops: true, then: func(w *billFixture, e id) { w.lose(e) }},
		"paid":      {obstacle: "has happened", stops: true, then: func(w *billFixture, e id) { w.end(e, events.OutcomeSucceeded, 9) }},
		"accepted":  {obstacle: "accepted", stops: true, then: func(w *billFixture, e id) { w.acceptJob(w.mustDo(w.Claim(e))) }},
		"charged":   {obstacle: "may have happened", stops: true, then: func(w *billFixture, e id) { w.end(e, events.OutcomeFailed, 1) }},
		"revoked":   {obstacle: "revoked", then: func(w *billFixture, e id) { w.mustDo(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: e}) }},
		"open at gap": {obstacle: "may have happened", stops: true, then: func(w *billFixture, _ id) {
			w.loseHistory()
			w.mustDo(aggregate.LoseTrack{Limit: 1})
		}},
		"declined before a gap": {obstacle: "may have happened", stops: true, then: func(w *billFixture, e id) {
			w.end(e, events.OutcomeFailed, 0)
			w.loseHistory()
		}},
		"contradicted": {obstacle: "may have happened", stops: true, then: func(w *billFixture, e id) {
			w.report(w.end(e, events.OutcomeFailed, 0), events.OutcomeSucceeded, "", 9)
		}},
		"corrected without its key": {obstacle: "holds its business key", stops: true, then: func(w *billFixture, e id) {
			w.mustDo(w.Correct(rehearsal.Operator, w.end(e, events.OutcomeFailed, 1), usdCents(0), false))
		}},
		"paid by another step": {obstacle: "another effect", stops: true, then: func(w *billFixture, e id) {
			w.end(e, events.OutcomeFailed, 0)
			w.pay(billRefusesDuplicates)
			w.Tick(2 * rehearsal.BillWithin)
		}},
		"throttled in a canceled run": {obstacle: "run has ended", stops: true, then: func(w *billFixture, e id) {
			w.mustDo(w.RateLimited(w.mustDo(w.Claim(e))))
			w.mustDo(aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "run"})
		}},
		"its run has finished": {obstacle: "run has ended", stops: true, then: func(w *billFixture, e id) {
			w.end(e, events.OutcomeFailed, 0)
			w.mustDo(aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunRejected})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billRefusesDuplicates)
			first := w.mustDo(invoiceRequest(9, ""))
			c.then(w, first)
			if got := w.view(first).Replaceable; got != (c.obstacle == "") {
				t.Errorf("replaceable = %v, want %v", got, !got)
			}
			if c.obstacle != "" {
				d := w.Do(invoiceRequest(6, first))
				if d.Refusal == nil || !strings.Contains(d.Refusal.Message, c.obstacle) {
					t.Errorf("refusal = %v, want one with %q", d.Refusal, c.obstacle)
				}
				wantStop := c.stops
				if isStopped := len(d.Events) == 1 && d.Events[0].Type == events.TypeStepEnded; isStopped != wantStop || len(d.Events) > 1 {
					t.Errorf("the refusal has %d events, want a stop = %v and nothing else", len(d.Events), wantStop)
				}
				w.wantRepeat(noRevert(invoiceRequest(9, first)), first)
				return
			}
			second := w.mustDo(invoiceRequest(6, first))
			hasNewKey, hasNewID := w.view(second).IdempotencyKey != w.view(first).IdempotencyKey, w.State.Effect(second).SentID() != first
			if hasNewKey != c.hasNewKey || hasNewID != c.hasNewKey {
				t.Errorf("new key = %v, new effect_id = %v, want %v", hasNewKey, hasNewID, c.hasNewKey)
			}
			w.wantAdvice(w.mustDo(w.RateLimited(w.mustDo(w.Claim(second)))), wire.AdviceRetry)
			w.wantRepeat(invoiceRequest(6, first), second)
			third := w.end(w.mustDo(withRetry(invoiceRequest(6, first))), events.OutcomeSucceeded, 6)
			if got, want := w.view(third).IdempotencyKey, w.view(second).IdempotencyKey; got != want {
				t.Errorf("the retry's key = %s, want %s", got, want)
			}
			w.wantCharged(third, 6)
			if v := w.view(first); v.Advice != wire.AdviceDone || v.ReplacedBy != second || v.NotDone != nil || !v.State.Terminal() {
				t.Errorf("the first attempt = %+v, want it ended, replaced and unlisted, with the advice done", v)
			}
		})
	}
}

// A correction that is refused only stops its step, which then needs attention. A withdrawal would hide the step.
func TestRefusedReplacementWithdrawsNothing(t *testing.T) {
	payload := func(text string) func(*wire.PrepareRequest) {
		return func(r *wire.PrepareRequest) { r.Payload = events.Raw(text) }
	}
	for name, c := range map[string]struct {
		amount int
		change func(*wire.PrepareRequest)
		code   wire.Code
	}{
		"an invalid payload": {0, payload(`{}`), wire.InputSchemaViolation},
		"a duplicate":        {0, payload(`{"account":"b","amount":1}`), wire.DuplicateEffect},
		"above the budget":   {10_000, func(*wire.PrepareRequest) {}, wire.BudgetExceeded},
		"an unknown task":    {6, func(r *wire.PrepareRequest) { r.TaskID = "none" }, wire.UnknownTask},
		"a forbidden amount": {13, func(*wire.PrepareRequest) {}, wire.PolicyDenied},
	} {
		t.Run(name, func(t *testing.T) {
			w, _, open := newOpenInvoice(t)
			wantRefusal(t, w.Do(invoiceRequest(c.amount, open, c.change)), c.code)
			if got := w.State.LatestAttempt("main", "run", w.State.Effect(open).FirstCausalID()); got != open {
				t.Errorf("latest attempt = %s, want %s", got, open)
			}
			if got := w.view(open).Reason; got != events.ReasonSuperseded {
				t.Errorf("the open attempt ended as %q, want superseded", got)
			}
		})
	}
}

// A request that corrects nothing stops nothing, so its refusal must say that the open attempt remains.
func TestRefusedReplacementOfTheSamePayloadLeavesItOpen(t *testing.T) {
	w, _, open := newOpenInvoice(t)
	inUnknownTask := invoiceRequest(9_000, open, func(r *wire.PrepareRequest) { r.TaskID = "none" })
	if got := w.wantUnchanged(inUnknownTask, wire.UnknownTask, "can still be sent").NotReplaced; got != open {
		t.Errorf("not_replaced = %q, want %s", got, open)
	}
	w.wantUnchanged(invoiceRequest(9_000, open, func(r *wire.PrepareRequest) { r.Operation = "charge" }), wire.BindingMismatch, "cannot change its operation")
}

// newOpenInvoice returns a ledger with an open attempt that takes most of the budget, and another step.
func newOpenInvoice(t *testing.T) (w *billFixture, other, open events.EffectID) {
	w = newInvoiceFixture(t, billRefusesDuplicates)
	w.mustDo(aggregate.ChangePolicy{Text: `permit(principal, action, resource);
		@reason("unlucky") forbid(principal, action, resource) when { context.max_cost.usd_cents == 13 };`})
	other = w.mustDo(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"b","amount":1}`, "run", "INV-8"))
	return w, other, w.mustDo(invoiceRequest(9_000, ""))
}

func TestReplacementOfAnotherStepWithdrawsNothing(t *testing.T) {
	w, _, open := newOpenInvoice(t)
	w.wantUnchanged(invoiceRequest(6, open, func(r *wire.PrepareRequest) { r.SealedContext = rehearsal.Sealed("run", "INV-7b") }),
		wire.BindingMismatch, "not an attempt of this step")
	w.wantRepeat(invoiceRequest(9_000, open), open)

	w.mustDo(invoiceRequest(9_500, open)) // it fits only in place of the open attempt
	wantRefusal(t, w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: open}), wire.TooLate)

	w, other, _ := newOpenInvoice(t)
	wantRefusal(t, w.Do(invoiceRequest(6, other)), wire.BindingMismatch)
	w.mustDo(w.Claim(other))

	w, _, open = newOpenInvoice(t)
	wantRefusal(t, w.Do(invoiceRequest(6, open, func(r *wire.PrepareRequest) { r.Operation = "charge" })), wire.BindingMismatch)
}

func TestSupersededPayloadChangesNothing(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.declineInvoice()
	second := w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(invoiceRequest(6, first))))))
	lookedUp := invoiceRequest(9, second)
	lookedUp.NoRevert = true
	want := wire.Mismatch{Members: []string{"payload"}, Superseded: true, LatestAttempt: second, Advice: wire.AdviceRetry, Replaceable: true}
	for _, c := range []aggregate.Prepare{invoiceRequest(9, ""), noRevert(invoiceRequest(9, first)), withRetry(invoiceRequest(9, "")), lookedUp} {
		want.Reverts = c.Replaces != ""
		if got := w.wantUnchanged(c, wire.BindingMismatch, "superseded").Mismatch; !reflect.DeepEqual(*got, want) {
			t.Errorf("mismatch = %+v, want %+v", *got, want)
		}
	}
	w.wantStop(invoiceRequest(7, first), wire.BindingMismatch, "names an earlier attempt")
	if got := w.view(w.mustDo(invoiceRequest(9, second))).Replaces; got != second {
		t.Errorf("replaces = %q, want a deliberate return to replace %s", got, second)
	}
	if m := w.wantUnchanged(invoiceRequest(6, first), wire.BindingMismatch, "superseded").Mismatch; m.Reverts {
		t.Errorf("mismatch = %+v, want a late copy of the first correction not to revert", m)
	}
}

func TestMismatchNamesTheMembers(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	w.mustDo(invoiceRequest(9, "", func(r *wire.PrepareRequest) { r.ExpiresInMS = 60_000 }))
	got := w.wantUnchanged(invoiceRequest(6, "", func(r *wire.PrepareRequest) { r.TaskID = "2027" }), wire.BindingMismatch, `"payload" (amount)`)
	if want := []string{"expires_in_ms", "payload", "task_id"}; !slices.Equal(got.Mismatch.Members, want) {
		t.Errorf("members = %v, want %v", got.Mismatch.Members, want)
	}
}

func TestEvidenceForAReplacedAttemptStopsTheStep(t *testing.T) {
	for name, evidence := range map[string]func(*billFixture, events.EffectID){
		"a success": func(w *billFixture, id events.EffectID) { w.report(id, events.OutcomeSucceeded, "", 9) },
		"a charge": func(w *billFixture, id events.EffectID) {
			w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(9), false))
		},
		"a webhook after its collection": func(w *billFixture, _ events.EffectID) {
			w.mustDo(aggregate.Collect{Limit: 10})
			w.mustDo(aggregate.ReportUnapplied{Tenant: "main", RunID: "run", CausalID: "INV-7", Operation: "bill", Fingerprint: events.DigestBytes(nil)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHasNoKey)
			first := w.declineInvoice()
			w.Tick(48 * time.Hour)
			w.openTask("later", time.Hour)
			second := w.mustDo(invoiceRequest(6, first, func(r *wire.PrepareRequest) { r.TaskID = "later" }))
			evidence(w, first)
			if v := w.view(second); v.Reason != events.ReasonContradicted || !v.StepInDoubt || v.Replaceable {
				t.Errorf("reason = %q, in doubt = %v, replaceable = %v, want a contradicted step in doubt", v.Reason, v.StepInDoubt, v.Replaceable)
			}
		})
	}
}

func TestEvidenceBelongsToTheAttemptWithItsKey(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.declineInvoice()
	second := w.mustDo(w.Claim(w.mustDo(invoiceRequest(9, first))))
	for _, id := range []events.EffectID{first, second} {
		if got := w.State.KeyOwner(w.State.CausalOf(id)); got != id {
			t.Errorf("the key of %s identifies %s, want that attempt itself", id, got)
		}
	}
}

func TestLateFailureOfAReplacedAttemptSettlesNothing(t *testing.T) {
	w := newWebhookFixture(t, rehearsal.New())
	request := submitCharge("pay")
	request.Replaces = w.mustDo(w.Settle(rehearsal.Operator, w.lose(w.submit()), events.OutcomeNoEffect))
	second := w.lose(w.mustDo(request))
	wantRefusal(t, w.Do(aggregate.ReportWebhook{EffectID: second, Result: failedJob2}), wire.LedgerUnavailable)
	w.wantUnknown(second)
	w.deliver(second, paidJob1)
	w.wantAdvice(second, wire.AdviceDone)
	w.deliver(second, failedJob2)
	w.wantAlarms(second, 1)
}

func TestQueryWithoutTheKeyMayFindTheReplacedAttempt(t *testing.T) {
	w := newBillFixture(t)
	text := strings.Replace(rehearsal.Bill(1).Text, "${idempotency_key}", "${payload.account}", 1)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	first := w.end(w.mustDo(invoiceRequest(9, "")), events.OutcomeSucceeded, 9)
	w.release(first)
	second := w.lose(w.mustDo(invoiceRequest(9, first)))
	find := func(reference string) events.EffectID {
		w.mustDo(w.Start(rehearsal.Operator, second, events.MethodQuery))
		found := w.End(second, events.OutcomeSucceeded, false)
		found.Result.ProviderRef = reference
		return w.mustDo(found)
	}
	w.wantUnknown(find(w.view(first).ProviderRef))
	w.wantAdvice(find("another payment"), wire.AdviceDone)
}

func TestEveryKeyOfAStepIsRecognizedAsAlreadySent(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	backup, last := len(w.Entries), w.declineInvoice()
	for range events.MaxStepKeys - 1 {
		last = w.end(w.mustDo(invoiceRequest(9, last)), events.OutcomeFailed, 0)
	}
	w.wantStop(invoiceRequest(6, last), wire.BindingMismatch, "all 10 idempotency keys")
	sent := w.sentStep(last)
	w.Restore(backup)
	w.mustDo(sent)
	w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Allowed: []events.OperationName{"bill"}}})
	w.wantFromGap(w.Do(invoiceRequest(9, "")))
	w.wantAlreadySent(w.Do(w.billCommand(rehearsal.Producer, 0, 9)))
}

func TestReplacementMeetsReferences(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	fallback := strings.NewReplacer(`== "charge"`, `== "bill"`, `== "succeeded"`, `== "failed"`).Replace(rehearsal.Refund().Text)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(fallback)})
	w.mustDo(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	first := w.declineInvoice()
	unsent := w.mustDo(rehearsal.SubmitRefund(first, 0, "1"))
	second := w.end(w.mustDo(invoiceRequest(6, first)), events.OutcomeFailed, 0)
	if w.Do(w.Claim(unsent)).Claimed {
		t.Error("an effect that relies on the replaced attempt was claimed, want it stopped")
	}
	w.mustDo(w.Claim(w.mustDo(rehearsal.SubmitRefund(second, 0, "2"))))
	w.wantStop(invoiceRequest(5, second), wire.BindingMismatch, "relies on it")
}

func TestAttemptFromBeforeFormat6NeedsABusinessKey(t *testing.T) {
	for _, c := range []struct {
		kind           int64
		hadEnded, want bool
	}{{billHasNoKey, true, false}, {billHasNoKey, false, true}, {billRefusesDuplicates, true, true}} {
		w := newBillFixtureInFormat(t, 5)
		w.govern(c.kind)
		id := w.mustDo(invoiceRequest(9, ""))
		if !c.hadEnded {
			w.Upgrade()
		}
		w.end(id, events.OutcomeFailed, 0)
		w.Upgrade()
		w.mustDo(w.Correct(rehearsal.Operator, id, usdCents(0), false)) // a later event does not move its end
		if got := w.Do(invoiceRequest(6, id)).Refusal == nil; got != c.want {
			t.Errorf("%+v: replaced = %v, want %v", c, got, c.want)
		}
	}
}

func TestApproverSeesOtherRequestsForTheWork(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	first := w.mustDo(invoiceRequest(900, ""))
	approval := w.Approve(rehearsal.Approver, first)
	second := w.mustDo(invoiceRequest(600, first))
	wantRefusal(t, w.Do(approval), wire.Revoked)
	rival := w.mustDo(w.billCommand(rehearsal.Producer, 0, 500))
	other := func(id events.EffectID, cents int64, isNewer bool) wire.OtherRequest {
		return wire.OtherRequest{EffectID: id, Principal: rehearsal.Producer.Principal, Newer: isNewer, MaxCost: usdCents(cents),
			Changes: []wire.FieldChange{{Field: "amount", Value: events.Raw("600"), Other: events.Raw(fmt.Sprint(cents))}}}
	}
	p := w.pendingApproval(second)
	if got, want := append(p.Rivals, *p.Replaces), []wire.OtherRequest{other(rival, 500, true), other(first, 900, false)}; !reflect.DeepEqual(got, want) {
		t.Errorf("the approver sees %+v, want %+v", got, want)
	}
}

// Invariant A26.
func TestReplacingAWaitingDuplicateDoesNotOutwaitTheKey(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	waiting := w.mustDo(invoiceRequest(900, ""))
	w.pay(billRefusesDuplicates)
	w.Tick(2 * rehearsal.BillWithin)
	wantRefusal(t, w.Do(invoiceRequest(6, waiting)), wire.BindingMismatch)
	w.wantCause(waiting, aggregate.Wait{}, "superseded")
	w.wantUnchanged(invoiceRequest(6, waiting), wire.BindingMismatch, "another effect")
}

func TestEvidenceUnderASharedKeyProtectsEveryPayload(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	first := w.mustDo(w.Settle(rehearsal.Operator, w.lose(w.mustDo(invoiceRequest(9, ""))), events.OutcomeNoEffect))
	second := w.mustDo(invoiceRequest(0, first, func(r *wire.PrepareRequest) { r.Payload = events.Raw(`{"account":"b","amount":9}`) }))
	w.report(w.end(second, events.OutcomeNoEffect, -1), events.OutcomeSucceeded, "", 9)
	wantRefusal(t, w.Do(w.billCommand(rehearsal.Producer, 0, 9)), wire.DuplicateEffect)
}

func TestMistypedCorrectionLeavesTheStepReplaceable(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	w.mustDo(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"b","amount":1}`, "run", "INV-8"))
	declined := w.declineInvoice()
	mistyped := invoiceRequest(0, declined, func(r *wire.PrepareRequest) { r.Payload = events.Raw(`{"account":"b","amount":1}`) })
	w.wantStop(mistyped, wire.DuplicateEffect, "was not replaced")
	w.mustDo(invoiceRequest(6, declined))
}

func TestPauseHoldsACorrection(t *testing.T) {
	w := newBillFixture(t)
	w.govern(billHasNoKey)
	correction := invoiceRequest(6, w.mustDo(invoiceRequest(9, "")))
	w.mustDo(aggregate.Pause{Caller: rehearsal.Operator, Reason: "check"})
	queued := w.mustDo(w.queued(correction))
	wantRefusal(t, w.Do(w.Claim(queued)), wire.Paused)
	wantRefusal(t, w.Do(w.Claim(w.mustDo(invoiceRequest(5, queued)))), wire.Paused)
}

func TestSecondReplacementDoesNotHideAChange(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	id := w.mustDo(invoiceRequest(900, ""))
	for _, payload := range []string{`{"account":"b","amount":900}`, `{"account":"b","amount":901}`} {
		id = w.mustDo(invoiceRequest(0, id, func(r *wire.PrepareRequest) { r.Payload = events.Raw(payload) }))
	}
	if got := w.pendingApproval(id).Reason; !strings.Contains(got, "also differed in account") {
		t.Errorf("reason = %q, want it to name the account", got)
	}
}
