package aggregate_test

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
	w.upgradeLog()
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
