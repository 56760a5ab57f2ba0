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

func (w *billFixture) queued(c aggregate.Prepare) aggregate.Prepare {
	w.Tick(time.Millisecond)
	c.Queued = w.At
	return c
}

func (w *billFixture) verdict(id events.EffectID) *wire.StepVerdict {
	return w.State.Verdict(id, aggregate.Conditions{}, w.At)
}

// wantStopped checks that a correction to the given amount has stopped a request for 9 cents.
func (w *billFixture) wantStopped(id events.EffectID, corrected int64) {
	w.t.Helper()
	v := w.verdict(id)
	if v.Superseded == nil || v.Superseded.Requested["usd_cents"] != 9 || v.Superseded.Corrected["usd_cents"] != corrected {
		w.t.Fatalf("superseded = %+v, want 9 corrected to %d", v.Superseded, corrected)
	}
}

func noRevert(c aggregate.Prepare) aggregate.Prepare {
	c.NoRevert = true
	return c
}

// wantStop checks that c is refused with the given code and text, and stops its step without creating an attempt.
func (w *billFixture) wantStop(c aggregate.Prepare, code wire.Code, text string) *wire.Error {
	w.t.Helper()
	latest := w.verdict(c.Replaces).Latest
	d := w.Do(c)
	if d.Refusal == nil || d.Refusal.Code != code {
		w.t.Fatalf("refusal = %v, want %s", d.Refusal, code)
	}
	if m := d.Refusal.Message; !strings.Contains(m, text) || !strings.Contains(m, "the correction is recorded") || strings.Contains(m, "can still") || d.Refusal.NotReplaced != "" {
		w.t.Errorf("refusal = %+v, want %q, the stop, and no warning about the earlier request", d.Refusal, text)
	}
	if v := w.verdict(latest); v.Latest != latest || v.Superseded == nil {
		w.t.Fatalf("verdict = %+v, want %s stopped", v, latest)
	}
	return d.Refusal
}

// wantOldRequestNeverSent tries every way to send the request for 9 cents again, apart from a deliberate return.
func (w *billFixture) wantOldRequestNeverSent(id events.EffectID) {
	w.t.Helper()
	latest := w.verdict(id).Latest
	for _, c := range []aggregate.Command{invoiceRequest(9, ""), withRetry(invoiceRequest(9, "")), noRevert(invoiceRequest(9, id)), noRevert(invoiceRequest(9, latest)),
		w.queued(noRevert(invoiceRequest(9, id))), retryByOperator(latest), reissue(latest), w.Start(rehearsal.Operator, latest, events.MethodResubmitSameKey)} {
		if d := w.Do(c); len(d.Events) > 0 {
			w.t.Errorf("%T has the event %s, want none", c, d.Events[0].Type)
		}
	}
}

func TestCorrectionActsOnTheLatestAttempt(t *testing.T) {
	w := newKeepTryingFixture(t)
	first := w.mustDo(invoiceRequest(9, ""))
	third := w.throttle(w.throttle(first))
	corrected := w.mustDo(invoiceRequest(6, first))
	if v := w.view(third); v.ReplacedBy != corrected || v.Reason != events.ReasonWithdrawn {
		t.Errorf("the waiting attempt is replaced by %q with the reason %q, want %s and withdrawn", v.ReplacedBy, v.Reason, corrected)
	}
	w.wantRepeat(invoiceRequest(6, first), corrected)
	w.wantStop(invoiceRequest(5, first), wire.BindingMismatch, "names an earlier attempt")
	w.wantStop(w.queued(invoiceRequest(4, third)), wire.BindingMismatch, "names an earlier attempt")
}

// Invariant A32.
func TestCorrectionStopsAnAttemptInFlight(t *testing.T) {
	w := newKeepTryingFixture(t)
	first := w.mustDo(w.claimWithOwnSecret(w.mustDo(invoiceRequest(9, ""))))
	d := w.Do(invoiceRequest(6, first))
	if wantRefusal(t, d, wire.WaitTimeout); d.AwaitsResult != first || d.EffectID != "" {
		t.Fatalf("the correction awaits %q and names %q, want it to await %s and name no effect", d.AwaitsResult, d.EffectID, first)
	}
	if d := w.Do(invoiceRequest(6, first)); len(d.Events) > 0 {
		t.Errorf("a repeat of the correction has %d events, want none", len(d.Events))
	}
	if later := w.view(w.mustDo(w.RateLimited(first))).LatestAttempt; later != "" {
		t.Fatalf("the ledger has made attempt %s, want none", later)
	}
	w.wantStopped(first, 6)
	w.wantCause(first, aggregate.Wait{}, "superseded")
	w.mustDo(dismissal(first))
	w.wantOldRequestNeverSent(first)
	w.wantCause(first, aggregate.Wait{}, "")
	w.wantCause(w.mustDo(invoiceRequest(6, first)), aggregate.Wait{}, "")
	if v := w.verdict(first); v.Superseded != nil || v.Fate != wire.FateUnderway {
		t.Errorf("verdict = %+v, want the step underway and not superseded", v)
	}
}

// Invariant A32.
func TestLateCorrectionNeedsAttention(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	paid := w.end(w.mustDo(invoiceRequest(9, "")), events.OutcomeSucceeded, 9)
	if m := w.Do(invoiceRequest(6, paid)).Refusal.Mismatch; !m.Stopped || m.Advice != wire.AdviceDone {
		t.Fatalf("mismatch = %+v, want stopped, with the advice done", m)
	}
	w.wantStopped(paid, 6)
	w.wantRepeat(w.queued(invoiceRequest(9, "")), paid)
	w.wantCause(paid, aggregate.Wait{}, "superseded")

	w.mustDo(dismissal(paid))
	w.Do(invoiceRequest(6, paid))
	w.wantCause(paid, aggregate.Wait{}, "")
	w.Do(invoiceRequest(5, paid))
	w.wantCause(paid, aggregate.Wait{}, "superseded")

	w.Tick(30 * 24 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	w.wantStopped(paid, 5)
	w.wantCause(paid, aggregate.Wait{}, "superseded")
	wantRefusal(t, w.Do(revocation(paid)), wire.TooLate)
	w.wantCause(paid, aggregate.Wait{}, "")
}

func TestReturnedPaymentIsRepeatedOnlyAsCorrected(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	paid := w.end(w.mustDo(invoiceRequest(9, "")), events.OutcomeSucceeded, 9)
	w.Do(invoiceRequest(6, paid))
	w.release(paid)
	w.wantOldRequestNeverSent(paid)
	w.mustDo(invoiceRequest(6, paid))
}

func TestUnknownAttemptIsNotResubmittedAfterACorrection(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	lost := w.lose(w.mustDo(invoiceRequest(9, "")))
	wantRefusal(t, w.Do(invoiceRequest(6, lost)), wire.BindingMismatch)
	w.wantOldRequestNeverSent(lost)
	w.Tick(aggregate.AttentionGrace)
	w.wantCause(lost, aggregate.Wait{}, wire.AttentionUnknown)
	w.mustDo(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: lost, Reason: "asked the bank"})
	w.wantCause(lost, aggregate.Wait{}, "superseded")
	w.mustDo(dismissal(lost))
	w.mustDo(w.Settle(rehearsal.Operator, lost, events.OutcomeNoEffect))
	w.wantCause(lost, aggregate.Wait{}, "superseded")
}

func TestStoppedStepNeedsAttentionAlthoughAnotherHasItsKey(t *testing.T) {
	w := newInvoiceFixture(t, billHoldsKeyForever)
	first := w.mustDo(invoiceRequest(9, ""))
	w.mustDo(aggregate.Supersede{Prepare: w.queued(invoiceRequest(6, first))})
	w.mustDo(invoiceRequest(9, "", underAnotherStep))
	w.wantCause(first, aggregate.Wait{}, "superseded")
}

func TestLastOfSeveralWaitingCorrectionsWins(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.mustDo(invoiceRequest(9, ""))
	queue := []aggregate.Prepare{w.queued(invoiceRequest(6, first)), w.queued(invoiceRequest(9, first)), w.queued(invoiceRequest(5, first))}
	for _, c := range slices.Concat(queue, queue) { // another leader reads them again
		w.mustDo(aggregate.Supersede{Prepare: c})
	}
	w.wantStopped(first, 5)
	for _, outdated := range queue[:2] {
		if m := w.wantUnchanged(outdated, wire.BindingMismatch, "superseded").Mismatch; !m.Superseded {
			t.Errorf("mismatch = %+v, want superseded", m)
		}
	}
	if got := w.view(w.mustDo(queue[2])).MaxCost["usd_cents"]; got != 5 {
		t.Errorf("amount = %d, want 5", got)
	}
}

func TestOnlyTheProducerStopsARequest(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	foreign := w.queued(invoiceRequest(6, w.mustDo(invoiceRequest(9, ""))))
	foreign.Caller = rehearsal.Other
	for _, c := range []aggregate.Command{foreign, aggregate.Supersede{Prepare: foreign}} {
		if d := w.Do(c); len(d.Events) > 0 {
			t.Errorf("%T of another producer has %d events, want none", c, len(d.Events))
		}
	}
}

// Invariant A32.
func TestCorrectionWithAnEarlierIDStopsTheStep(t *testing.T) {
	for _, last := range []int{7, 6} { // a new amount, and the first one
		for _, isQueued := range []bool{false, true} {
			t.Run(fmt.Sprintf("amount %d, queued %t", last, isQueued), func(t *testing.T) {
				w := newBillFixture(t)
				w.govern(billHasNoKey)
				first := w.mustDo(invoiceRequest(6, ""))
				applied, c := invoiceRequest(9, first), invoiceRequest(last, first)
				if isQueued {
					applied, c = w.queued(applied), w.queued(c)
				}
				second := w.mustDo(applied)
				if m := w.wantStop(c, wire.BindingMismatch, "name that one").Mismatch; m.Superseded || !m.Stopped || !m.Replaceable {
					t.Errorf("mismatch = %+v, want stopped and replaceable, and not superseded", m)
				}
				w.wantRepeat(applied, second)
				w.wantStopped(second, int64(last))
				w.wantCause(second, aggregate.Wait{}, "superseded")
				w.wantOldRequestNeverSent(second)
				w.mustDo(invoiceRequest(last, second))
				w.wantUnchanged(applied, wire.BindingMismatch, "superseded")
				checkAuditAndDigest(t, w.World)
			})
		}
	}
}

func TestStopDoesNotDenyASendInAGap(t *testing.T) {
	for _, isQueued := range []bool{false, true} {
		w := newInvoiceFixture(t, billHasNoKey)
		first := w.mustDo(invoiceRequest(9, ""))
		w.mustDo(aggregate.ConfirmPlace{HistoryMissing: true, Since: w.State.Head().Time, Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored"}})
		c := invoiceRequest(6, first)
		if isQueued {
			c = w.queued(c)
		}
		w.wantStop(c, wire.BindingMismatch, "may have happened")
		if got := w.view(first).State; got != wire.StateUnknown {
			t.Errorf("state = %s, want unknown", got)
		}
		checkAuditAndDigest(t, w.World)
	}
}

// These tests check that a correction that is faulty or blocked still stops the old request.

func TestCorrectionWithoutRoomSaysThatTheOldRequestStands(t *testing.T) {
	w := newKeepTryingFixture(t)
	old := w.mustDo(invoiceRequest(9, ""))
	full := wire.NewError(wire.CapacityExhausted, "the log is full")
	got := w.Do(aggregate.RefuseForRoom{Of: invoiceRequest(6, old), Why: full}).Refusal
	if got.Code != wire.CapacityExhausted || got.NotReplaced != old || !strings.Contains(got.Message, "can still be sent") {
		t.Errorf("refusal = %+v, want it to say that %s can still be sent", got, old)
	}
	if got := w.Do(aggregate.RefuseForRoom{Of: invoiceRequest(6, ""), Why: full}).Refusal; got.Message != "the log is full" {
		t.Errorf("the refusal of another request is %q, want it unchanged", got.Message)
	}
}

// Invariant A32.
func TestFaultyCorrectionStopsTheOldRequest(t *testing.T) {
	payload := func(text string) func(*wire.PrepareRequest) {
		return func(r *wire.PrepareRequest) { r.Payload = events.Raw(text) }
	}
	noTask := func(r *wire.PrepareRequest) { r.TaskID = "none" }
	for name, c := range map[string]struct {
		change    func(*wire.PrepareRequest)
		code      wire.Code
		corrected int64
		isQueued  bool
	}{
		"invalid":            {payload(`{"amount":"6"}`), wire.InputSchemaViolation, 0, false},
		"invalid and queued": {payload(`{"amount":"6"}`), wire.InputSchemaViolation, 0, true},
		"no task":            {noTask, wire.UnknownTask, 6, false},
		"no task and queued": {noTask, wire.UnknownTask, 6, true},
		"other operation":    {func(r *wire.PrepareRequest) { r.Operation = "blil" }, wire.BindingMismatch, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billRefusesDuplicates)
			first := w.mustDo(invoiceRequest(9, ""))
			correction := invoiceRequest(6, first, c.change)
			if c.isQueued {
				correction = w.queued(correction)
			}
			w.wantStop(correction, c.code, "")
			w.wantStopped(first, c.corrected)
			if v := w.view(first); v.Reason != events.ReasonSuperseded || !v.Replaceable || v.NotDone == nil {
				t.Errorf("reason = %q, replaceable = %v, not_done = %v; want superseded, true and a record", v.Reason, v.Replaceable, v.NotDone)
			}
			w.wantStop(invoiceRequest(5, first, noTask), wire.UnknownTask, "was not replaced")
			w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: first})
			w.wantOldRequestNeverSent(first)
			w.wantCause(first, aggregate.Wait{}, "superseded")
			w.mustDo(revocation(first))
			w.wantCause(first, aggregate.Wait{}, "")
			w.wantUnchanged(w.queued(invoiceRequest(5, first)), wire.BindingMismatch, "revoked")
		})
	}
}

// Invariant A32.
func TestBlockedCorrectionStopsWhatAnOperatorCouldSend(t *testing.T) {
	type id = events.EffectID
	decline := func(w *billFixture, e id) { w.end(e, events.OutcomeFailed, 0) }
	forbid := aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal in Role::"producer", action, resource);`}
	for name, c := range map[string]struct {
		block   func(*billFixture, id)
		unblock aggregate.Command
	}{
		"paused": {unblock: aggregate.Resume{Caller: rehearsal.Operator, Reason: "checked"}, block: func(w *billFixture, e id) {
			decline(w, e)
			w.mustDo(aggregate.Pause{Caller: rehearsal.Operator, Reason: "check"})
		}},
		"forbidden": {unblock: aggregate.ChangePolicy{Text: rehearsal.BillPolicy}, block: func(w *billFixture, e id) {
			decline(w, e)
			w.mustDo(forbid)
		}},
		"forbidden while waiting": {unblock: aggregate.ChangePolicy{Text: rehearsal.BillPolicy}, block: func(w *billFixture, _ id) { w.mustDo(forbid) }},
		"ended by policy":         {block: func(w *billFixture, e id) { w.endByPolicy(e) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHasNoKey)
			first := w.mustDo(invoiceRequest(9, ""))
			c.block(w, first)
			if refusal := w.Do(invoiceRequest(6, first)).Refusal; refusal == nil || !strings.Contains(refusal.Message, "the correction is recorded") {
				t.Fatalf("refusal = %v, want one that tells of the stop", refusal)
			}
			if c.unblock != nil {
				w.mustDo(c.unblock)
			}
			w.wantStopped(first, 6)
			w.wantOldRequestNeverSent(first)
			w.wantCharged(w.end(w.mustDo(invoiceRequest(6, first)), events.OutcomeSucceeded, 6), 6)
			checkAuditAndDigest(t, w.World)
		})
	}
}

// No operator can send these requests, but a worker that has not heard of the correction can (invariant A32).
func TestBlockedCorrectionStopsWhatTheProducerCouldRetry(t *testing.T) {
	type id = events.EffectID
	throttle := func(w *billFixture) id {
		return w.mustDo(w.RateLimited(w.mustDo(w.Claim(w.mustDo(invoiceRequest(9, ""))))))
	}
	requestKeyElsewhere := func(w *billFixture) id { return w.mustDo(w.billCommand(rehearsal.Producer, 0, 1)) }
	withdraw := func(w *billFixture, e id) { w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e}) }
	endings := map[string]func(*billFixture) id{
		"throttled": throttle,
		"only prepared": func(w *billFixture) id {
			old := invoiceRequest(9, "")
			old.Admit = false
			return w.expire(w.mustDo(old))
		},
		"followed by another step": func(w *billFixture) id {
			first := throttle(w)
			withdraw(w, requestKeyElsewhere(w))
			return first
		},
	}
	// Each of these blocks the correction, and returns what ends the block, apart from a second task.
	blocks := map[string]func(*billFixture) (unblock func()){
		"expired task": func(w *billFixture) func() {
			w.Tick(25 * time.Hour)
			return func() {}
		},
		"closed task": func(w *billFixture) func() {
			w.mustDo(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t"})
			return func() {}
		},
		"pause": func(w *billFixture) func() {
			w.mustDo(aggregate.Pause{Caller: rehearsal.Operator, Reason: "check"})
			return func() { w.mustDo(aggregate.Resume{Caller: rehearsal.Operator, Reason: "checked"}) }
		},
		"policy": func(w *billFixture) func() {
			w.mustDo(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
			return func() { w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy}) }
		},
		"rival": func(w *billFixture) func() {
			rival := requestKeyElsewhere(w)
			return func() { withdraw(w, rival) }
		},
	}
	for ending, end := range endings {
		for cause, block := range blocks {
			t.Run(ending+"/"+cause, func(t *testing.T) {
				w := newInvoiceFixture(t, billRefusesDuplicates)
				first := end(w)
				unblock := block(w)
				refusal := w.Do(invoiceRequest(6, first)).Refusal
				if refusal == nil || !strings.Contains(refusal.Message, "the correction is recorded") || strings.Contains(refusal.Message, "must name") {
					t.Fatalf("refusal = %v, want one that tells of the stop, and does not ask for `replaces`", refusal)
				}
				unblock()
				task := w.OpenTask(rehearsal.Operator, "second", "", events.Amounts{"usd_cents": 100}, rehearsal.Producer)
				task.ExpiresAt = w.At.Add(time.Hour)
				w.mustDo(task)
				inSecondTask := func(r *wire.PrepareRequest) { r.TaskID = "second" }
				if d := w.Do(withRetry(invoiceRequest(9, "", inSecondTask))); len(d.Events) > 0 {
					t.Fatalf("a retry of the old request appended %v, want nothing", d.Events)
				}
				w.wantOldRequestNeverSent(first)
				w.wantAdvice(w.end(w.mustDo(invoiceRequest(6, first, inSecondTask)), events.OutcomeSucceeded, 6), wire.AdviceDone)
				checkAuditAndDigest(t, w.World)
			})
		}
	}
}

// Such a request could otherwise be reissued under the next version (invariant A32).
func TestCorrectionStopsARequestWhoseOperationIsRetired(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.declineInvoice()
	w.mustDo(aggregate.RetireOperation{Name: "bill", Version: billHasNoKey})
	wantRefusal(t, w.Do(invoiceRequest(6, first)), wire.OperationRetired)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Bill(billHasNoKey + rehearsal.BillKinds)})
	w.wantOldRequestNeverSent(first)
	w.wantCharged(w.end(w.mustDo(invoiceRequest(6, first)), events.OutcomeSucceeded, 6), 6)
}

// An old script could otherwise replace such a request with the old amount, in the next task (invariant A32).
func TestCorrectionStopsADeclinedRequestInAClosedTask(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.declineInvoice()
	w.mustDo(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t"})
	wantRefusal(t, w.Do(invoiceRequest(6, first)), wire.TaskClosed)
	w.wantStopped(first, 6)
	w.wantUnchanged(noRevert(invoiceRequest(9, first)), wire.BindingMismatch, "superseded")
}

func TestSamePayloadWithAnotherOperationSaysThatTheOldRequestStands(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.mustDo(invoiceRequest(9, ""))
	mistyped := invoiceRequest(9, first, func(r *wire.PrepareRequest) { r.Operation = "blil" })
	if got := w.wantUnchanged(mistyped, wire.BindingMismatch, "can still be sent"); got.NotReplaced != first {
		t.Errorf("not_replaced = %q, want %s", got.NotReplaced, first)
	}
	w.mustDo(w.RateLimited(w.mustDo(w.Claim(first))))
	w.wantUnchanged(mistyped, wire.BindingMismatch, "was not stopped")
}

func TestFaultyReplacementWithTheSamePayloadWarnsOfARetry(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	old := invoiceRequest(9, "")
	old.Admit = false
	first := w.expire(w.mustDo(old))
	w.wantUnchanged(invoiceRequest(9, first, func(r *wire.PrepareRequest) { r.TaskID = "none" }), wire.UnknownTask, "a retry can still send it")
	w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: first})
	if d := w.Do(withRetry(invoiceRequest(9, ""))); len(d.Events) > 0 {
		t.Errorf("a retry after the withdrawal appended %v, want nothing", d.Events)
	}
}

func TestCorrectionDoesNotReviveADeadEnd(t *testing.T) {
	w := newBillFixtureInFormat(t, 6)
	w.govern(billHasNoKey)
	ended := w.endByPolicy(w.mustDo(invoiceRequest(9, "")))
	w.Upgrade()
	w.Do(w.queued(invoiceRequest(6, ended)))
	w.wantAdvice(ended, wire.AdviceStop)
	w.wantUnchanged(invoiceRequest(6, ended), wire.BindingMismatch, "cannot be replaced")
}

func TestTypoDuringAPauseCanBeCorrected(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.mustDo(invoiceRequest(9, ""))
	w.mustDo(aggregate.Pause{Caller: rehearsal.Operator, Reason: "amounts are wrong"})
	w.wantStop(invoiceRequest(6, first, func(r *wire.PrepareRequest) { r.TaskID = "typo" }), wire.UnknownTask, "")
	if n := w.view(first).NotDone; n == nil || n.Reason != events.ReasonSuperseded {
		t.Errorf("not_done = %+v, want the reason superseded", n)
	}
	wantRefusal(t, w.Do(w.Claim(w.mustDo(invoiceRequest(6, first)))), wire.Paused)
	if n := w.view(first).NotDone; n != nil {
		t.Errorf("not_done = %+v after the replacement, want none", n)
	}
	checkAuditAndDigest(t, w.World)
}

// These tests check that a producer can take a correction back, by withdrawing it or by returning to the old payload.

// Invariant A32.
func TestWithdrawalCancelsAWaitingCorrection(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.mustDo(w.Claim(w.mustDo(invoiceRequest(9, ""))))
	withdrawal := aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: first}
	var waiting []aggregate.Prepare
	for _, amount := range []int{7, 6} { // the producer changes its mind twice
		waiting = append(waiting, w.queued(invoiceRequest(amount, first)))
		wantRefusal(t, w.Do(waiting[len(waiting)-1]), wire.WaitTimeout)
		wantRefusal(t, w.Do(withdrawal), wire.TooLate)
	}
	w.mustDo(w.RateLimited(first))
	for _, c := range append(waiting, invoiceRequest(6, first)) { // a client repeats its request
		w.wantUnchanged(c, wire.BindingMismatch, "this correction was withdrawn")
	}
	w.wantStopped(first, 0)
	if d := w.Do(withdrawal); !d.Repeat || d.Refusal != nil {
		t.Errorf("another withdrawal has repeat = %v and the refusal %v, want true and none", d.Repeat, d.Refusal)
	}
	w.wantOldRequestNeverSent(first)
	w.mustDo(w.queued(invoiceRequest(5, first)))
	checkAuditAndDigest(t, w.World)
}

func TestWithdrawalOvertakesTheQueue(t *testing.T) {
	for name, end := range map[string]func(*billFixture, events.EffectID){
		"waiting":  func(*billFixture, events.EffectID) {},
		"declined": func(w *billFixture, id events.EffectID) { w.end(id, events.OutcomeFailed, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHasNoKey)
			first := w.mustDo(invoiceRequest(9, ""))
			end(w, first)
			queue := []aggregate.Prepare{w.queued(invoiceRequest(9, first)), w.queued(invoiceRequest(6, first))}
			w.Tick(time.Second)
			w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: first})
			for _, c := range queue {
				w.wantUnchanged(c, wire.BindingMismatch, "withdrawn after this request had been queued")
			}
			w.mustDo(w.queued(invoiceRequest(6, first)))
		})
	}
}

// Invariant A32.
func TestDeliberateReturnStopsAnAttemptInFlight(t *testing.T) {
	w := newKeepTryingFixture(t)
	first := w.mustDo(invoiceRequest(9, ""))
	second := w.mustDo(w.claimWithOwnSecret(w.mustDo(invoiceRequest(6, first))))
	oldScript := invoiceRequest(9, second)
	oldScript.NoRevert = true
	for _, c := range []aggregate.Prepare{oldScript, noRevert(invoiceRequest(9, first)), w.queued(invoiceRequest(9, ""))} {
		w.wantUnchanged(c, wire.BindingMismatch, "superseded")
	}
	wantRefusal(t, w.Do(invoiceRequest(9, second)), wire.WaitTimeout)
	if later := w.view(w.mustDo(w.RateLimited(second))).LatestAttempt; later != "" {
		t.Fatalf("the ledger has made attempt %s, want none", later)
	}
	if got := w.view(w.mustDo(invoiceRequest(9, second))).MaxCost["usd_cents"]; got != 9 {
		t.Errorf("amount = %d, want 9", got)
	}
	checkAuditAndDigest(t, w.World)
}

func TestOnlyTheSameReplacesMakesACopy(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.mustDo(invoiceRequest(6, ""))
	second := w.mustDo(invoiceRequest(7, first))
	w.mustDo(invoiceRequest(9, w.mustDo(invoiceRequest(8, second))))
	w.wantUnchanged(invoiceRequest(8, second), wire.BindingMismatch, "superseded")
	w.wantStop(invoiceRequest(8, first), wire.BindingMismatch, "names an earlier attempt")
}

func TestWaitingReturnWins(t *testing.T) {
	for _, format := range []int{7, events.NewestLogFormat} {
		w := newBillFixtureInFormat(t, format)
		w.govern(billHasNoKey)
		first := w.mustDo(invoiceRequest(6, ""))
		correction, back := w.queued(invoiceRequest(9, first)), w.queued(invoiceRequest(6, first))
		for _, c := range []aggregate.Prepare{correction, back, correction, back} {
			w.mustDo(aggregate.Supersede{Prepare: c})
		}
		if format == 7 {
			w.wantCause(first, aggregate.Wait{}, "superseded")
			w.Upgrade()
			back = invoiceRequest(6, first)
		}
		w.wantUnchanged(correction, wire.BindingMismatch, "superseded")
		second := w.mustDo(back)
		w.wantUnchanged(correction, wire.BindingMismatch, "superseded")
		w.wantCharged(w.end(second, events.OutcomeSucceeded, 6), 6)
		checkAuditAndDigest(t, w.World)
	}
}

func TestReturnWithdrawsALateCorrection(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	paid := w.end(w.mustDo(invoiceRequest(9, "")), events.OutcomeSucceeded, 9)
	w.wantStop(invoiceRequest(16, paid), wire.BindingMismatch, "has happened")
	w.mustDo(invoiceRequest(9, paid))
	w.wantUnchanged(invoiceRequest(16, paid), wire.BindingMismatch, "was withdrawn")
	w.wantCause(paid, aggregate.Wait{}, "")
	if v := w.verdict(paid); v.Superseded != nil || v.Fate != wire.FateDone {
		t.Errorf("verdict = %+v, want done and not superseded", v)
	}
	w.release(paid)
	w.wantCause(paid, aggregate.Wait{}, "superseded")
	w.wantOldRequestNeverSent(paid)
	w.wantCause(w.mustDo(invoiceRequest(9, paid)), aggregate.Wait{}, "")
	checkAuditAndDigest(t, w.World)
}

func TestCorrectionAfterAWaitingReturnStopsBoth(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.mustDo(invoiceRequest(9, ""))
	correction, back := w.queued(invoiceRequest(6, first)), w.queued(invoiceRequest(9, first))
	w.mustDo(aggregate.Supersede{Prepare: correction})
	w.mustDo(aggregate.Supersede{Prepare: back})
	w.wantStop(invoiceRequest(6, first), wire.BindingMismatch, "through the queue")
	w.wantUnchanged(invoiceRequest(6, first), wire.BindingMismatch, "was withdrawn")
	w.wantUnchanged(back, wire.BindingMismatch, "superseded")
	w.wantStopped(first, 6)
	w.wantCharged(w.end(w.mustDo(w.queued(invoiceRequest(6, first))), events.OutcomeSucceeded, 6), 6)
	checkAuditAndDigest(t, w.World)
}

func TestOldScriptDoesNotRepeatAWithdrawnCorrection(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	first := w.mustDo(invoiceRequest(9, ""))
	w.wantStop(invoiceRequest(1, first, func(r *wire.PrepareRequest) { r.TaskID = "typo" }), wire.UnknownTask, "")
	back := w.mustDo(invoiceRequest(9, first))
	w.wantUnchanged(noRevert(invoiceRequest(1, back)), wire.BindingMismatch, "superseded")
	w.mustDo(invoiceRequest(1, back))
}
