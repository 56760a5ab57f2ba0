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
	for _, format := range []int{7, 8} {
		for _, last := range []int{7, 6} { // a new amount, and the first one
			for _, isQueued := range []bool{false, true} {
				t.Run(fmt.Sprintf("format %d, amount %d, queued %t", format, last, isQueued), func(t *testing.T) {
					w := newBillFixtureInFormat(t, format)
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
