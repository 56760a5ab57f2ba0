package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
	for _, format := range []int{7, 8} {
		w := newBillFixtureInFormat(t, format)
		w.govern(billHasNoKey)
		first := w.mustDo(invoiceRequest(6, ""))
		correction, back := w.queued(invoiceRequest(9, first)), w.queued(invoiceRequest(6, first))
		for _, c := range []aggregate.Prepare{correction, back, correction, back} {
			w.mustDo(aggregate.Supersede{Prepare: c})
		}
		w.wantUnchanged(correction, wire.BindingMismatch, "superseded")
		if format == 7 {
			w.wantUnchanged(back, wire.BindingMismatch, "requires log format 8")
			w.wantCause(first, aggregate.Wait{}, "superseded")
			w.upgradeLog()
			back = invoiceRequest(6, first)
		}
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
