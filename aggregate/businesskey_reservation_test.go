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

// revokeStep revokes a live or collected step, even if that is too late for its attempt.
func (w *billFixture) revokeStep(id events.EffectID, releasesKey bool) aggregate.Decision {
	w.t.Helper()
	c := w.State.CausalOf(id)
	d := w.Do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id, RunID: c.RunID, CausalID: c.CausalID, ReleaseKey: releasesKey})
	if d.Refusal != nil && d.Refusal.Code != wire.TooLate {
		w.t.Fatalf("the revocation was refused: %v", d.Refusal)
	}
	return d
}

// requestAgain submits the invoice under a new step, in a new task.
func (w *billFixture) requestAgain(by aggregate.Caller) *wire.Effect {
	w.t.Helper()
	c := w.billCommand(by, 0, 5)
	c.Request.TaskID = events.TaskID(*c.Request.CausalID)
	task := w.OpenTask(rehearsal.Operator, c.Request.TaskID, "", usdCents(100), by)
	task.ExpiresAt = w.At.Add(time.Hour)
	w.mustDo(task)
	c = rehearsal.PrepareAs(by, c.Request)
	c.Admit = true
	return w.view(w.Do(c).EffectID)
}

func (w *billFixture) wantReservedBy(revoked events.EffectID) *wire.Effect {
	w.t.Helper()
	v := w.requestAgain(rehearsal.Producer)
	if v.Reason != events.ReasonDuplicate || !v.KeyReserved {
		w.t.Fatalf("a new step is %s (%s), want a duplicate of the revoked step", v.State, v.Reason)
	}
	if text := v.RefusalError().Message; !strings.Contains(text, "--release-key") || v.ReservedBy != "" && v.ReservedBy != revoked {
		w.t.Errorf("error = %q, want the flag that releases the key of %s", text, revoked)
	}
	w.wantCause(v.EffectID, aggregate.Wait{}, wire.AttentionKeyReserved)
	return v
}

func (w *billFixture) wantPayable() {
	w.t.Helper()
	if v := w.requestAgain(rehearsal.Producer); v.State != wire.StateAdmitted {
		w.t.Fatalf("a new step is %s (%s), want it admitted", v.State, v.Reason)
	}
}

func (w *billFixture) submitInvoice(amount int) events.EffectID {
	w.t.Helper()
	return w.mustDo(w.billCommand(rehearsal.Producer, 0, amount))
}

// Invariant A41.
func TestRevocationReservesTheKeyUntilItIsReleased(t *testing.T) {
	type id = events.EffectID
	admit := func(w *billFixture) id { return w.submitInvoice(5) }
	decline := func(w *billFixture) id { return w.end(admit(w), events.OutcomeFailed, 0) }
	deny := func(w *billFixture) id { return w.denyByMistake(w.billCommand(rehearsal.Producer, 0, 5)) }
	collected := func(begin func(*billFixture) id) func(*billFixture) id {
		return func(w *billFixture) id {
			e := begin(w)
			w.collectEverything(e)
			return e
		}
	}
	for name, c := range map[string]struct {
		before func(*billFixture) id
		after  func(*billFixture, id)
	}{
		"waits for approval":    {before: func(w *billFixture) id { return w.submitInvoice(needsApproval) }},
		"admitted":              {before: admit},
		"declined":              {before: decline},
		"denied by the policy":  {before: deny},
		"denied by an approver": {before: func(w *billFixture) id { return w.mustDo(w.Deny(rehearsal.Approver, w.submitInvoice(needsApproval))) }},
		"withdrawn": {before: func(w *billFixture) id {
			return w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: admit(w)})
		}},
		"undone": {before: func(w *billFixture) id {
			e := w.end(admit(w), events.OutcomeSucceeded, 5)
			w.release(e)
			return e
		}},
		"undone afterward": {func(w *billFixture) id { return w.end(admit(w), events.OutcomeSucceeded, 5) }, (*billFixture).release},
		"unknown, and then absent": {func(w *billFixture) id { return w.lose(admit(w)) }, func(w *billFixture, e id) {
			meanwhile := w.requestAgain(rehearsal.Producer).EffectID
			w.mustDo(w.Settle(rehearsal.Operator, e, events.OutcomeNoEffect))
			w.wantCause(meanwhile, aggregate.Wait{}, wire.AttentionKeyReserved)
		}},
		"in flight, and then declined": {func(w *billFixture) id { return w.mustDo(w.Claim(admit(w))) },
			func(w *billFixture, e id) { w.report(e, events.OutcomeFailed, "a", 0) }},
		"late evidence that is taken back": {decline, func(w *billFixture, e id) {
			w.report(e, events.OutcomeSucceeded, "b", 5)
			w.release(e)
		}},
		"collected after a decline": {before: collected(decline)},
		"collected after a denial":  {before: collected(deny)},
		"collected afterward":       {decline, (*billFixture).collectEverything},
		"a gap afterward":           {decline, func(w *billFixture, _ id) { w.loseHistory() }},
		"another key afterward":     {decline, func(w *billFixture, _ id) { w.changeKey(7, "bill") }},
		"another key, and collected": {decline, func(w *billFixture, e id) {
			w.changeKey(7, "bill")
			w.collectEverything(e)
		}},
		"another key before": {before: func(w *billFixture) id {
			e := decline(w)
			w.changeKey(7, "bill")
			return e
		}},
		"requested without a key": {before: func(w *billFixture) id {
			w.govern(billHasNoKey)
			e := decline(w)
			w.govern(billHoldsKeyForever)
			return e
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHoldsKeyForever)
			e := c.before(w)
			w.revokeStep(e, false)
			if d := w.revokeStep(e, false); len(d.Events) > 0 {
				t.Errorf("a repeat has %d events, want none", len(d.Events))
			}
			if c.after != nil {
				c.after(w, e)
			}
			refused := w.wantReservedBy(e)
			w.revokeStep(e, true)
			if d := w.revokeStep(e, true); len(d.Events) > 0 {
				t.Errorf("a repeated release has %d events, want none", len(d.Events))
			}
			w.wantCause(refused.EffectID, aggregate.Wait{}, wire.AttentionKeyReserved)
			w.wantPayable()
			w.wantCause(refused.EffectID, aggregate.Wait{}, "")
		})
	}
}

func TestRevocationLeavesTheKeyToAnotherStep(t *testing.T) {
	type id = events.EffectID
	withdraw := func(w *billFixture, e id) { w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e}) }
	for name, c := range map[string]struct {
		other func(*billFixture) id
		ends  func(*billFixture, id)
	}{
		"it waits for approval": {func(w *billFixture) id { return w.submitInvoice(needsApproval) }, withdraw},
		"it is permitted": {func(w *billFixture) id {
			c := w.billCommand(rehearsal.Producer, 0, 5)
			c.Admit = false
			return w.mustDo(c)
		}, withdraw},
		"it is admitted": {func(w *billFixture) id { return w.submitInvoice(5) }, withdraw},
		"it was paid":    {func(w *billFixture) id { return w.end(w.submitInvoice(5), events.OutcomeSucceeded, 5) }, (*billFixture).release},
		"it was revoked": {func(w *billFixture) id { return w.revokeStep(w.submitInvoice(5), false).EffectID },
			func(w *billFixture, e id) { w.revokeStep(e, true) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHoldsKeyForever)
			revoked := w.declineInvoice()
			other := c.other(w)
			if w.revokeStep(revoked, false); w.view(revoked).ReservedBy == revoked {
				t.Fatal("the revocation has reserved the key, want it left to the other step")
			}
			if c.ends(w, other); w.view(revoked).KeyReserved {
				t.Fatal("the key is reserved after the other step has ended, want it free")
			}
			w.revokeStep(revoked, false)
			w.wantReservedBy(revoked)
		})
	}
}

func TestOnlyAPlainRevocationReservesTheKey(t *testing.T) {
	w := newInvoiceFixture(t, billHoldsKeyForever)
	w.revokeStep(w.submitInvoice(5), true)
	w.mustDo(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: w.submitInvoice(5)})
	paid := w.end(w.submitInvoice(5), events.OutcomeSucceeded, 5)
	w.revokeStep(paid, true)
	if v := w.requestAgain(rehearsal.Producer); v.Reason != events.ReasonDuplicate || v.KeyReserved {
		t.Errorf("after the release of a paid step, a new one is %s, reserved: %v; want a plain duplicate", v.State, v.KeyReserved)
	}
}

func TestRevocationInFormat8ReservesNothing(t *testing.T) {
	w := &billFixture{retryFixture: retryFixture{rehearsal.NewIn(8), t}}
	t.Cleanup(func() { checkAuditAndDigest(t, w.World) })
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.govern(billHoldsKeyForever)
	for _, releasesKey := range []bool{true, false} {
		if d := w.revokeStep(w.submitInvoice(5), releasesKey); len(d.Events) != 1 {
			t.Errorf("the revocation has %d events, want only the effect's end", len(d.Events))
		}
	}
	collected := w.declineInvoice()
	w.collectEverything(collected)
	earlier := w.revokeStep(w.requestAgain(rehearsal.Producer).EffectID, false).EffectID
	w.Upgrade()
	w.revokeStep(w.requestAgain(rehearsal.Producer).EffectID, true)
	for _, id := range []events.EffectID{earlier, collected} {
		w.revokeStep(id, false)
		w.wantReservedBy(id)
		w.revokeStep(id, true)
	}
	w.wantPayable()
}

func TestReservedKeyLapsesLikeAPayment(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	earlier := w.declineInvoice()
	revoked := w.end(w.submitInvoice(5), events.OutcomeFailed, 0)
	w.Tick(2 * rehearsal.BillWithin)
	w.revokeStep(revoked, false)
	w.Tick(rehearsal.BillWithin / 2)
	w.wantReservedBy(revoked)
	w.Tick(rehearsal.BillWithin)
	w.wantAdvice(earlier, wire.AdviceStop)
	w.wantPayable()
}

func TestConfirmedClockRestoresAReservation(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	w.revokeStep(w.declineInvoice(), false)
	w.Tick(time.Hour) // by a wrong clock
	again := w.requestAgain(rehearsal.Producer).EffectID
	w.mustDo(aggregate.ConfirmClock{Offset: time.Hour})
	if w.Do(w.Claim(again)).Claimed {
		t.Error("the new step was claimed, want it ended as a duplicate")
	}
	w.wantCause(again, aggregate.Wait{}, wire.AttentionKeyReserved)
}

func TestReservationStopsEarlierStepsWithoutHidingThem(t *testing.T) {
	w := newInvoiceFixture(t, billHoldsKeyForever)
	revoked := w.end(w.submitInvoice(5), events.OutcomeFailed, 0)
	other := w.declineInvoice()
	w.revokeStep(revoked, false)
	w.wantCause(other, aggregate.Wait{}, wire.AttentionCause(wire.NotDoneFailed))
	flag := "effectd revoke " + string(revoked) + " --release-key"
	w.wantNotReissued(other, flag)
	if d := w.Do(invoiceRequest(9, other)); len(d.Events) > 0 {
		t.Errorf("the producer's replacement has %d events, want none", len(d.Events))
	}
	w.revokeStep(revoked, true)
	w.mustDo(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: other, Replace: true})
}

func TestApproverIsToldOfAReservation(t *testing.T) {
	w := newInvoiceFixture(t, billRequiresDuplicateApproval)
	revoked := w.revokeStep(w.declineInvoice(), false).EffectID
	again := w.requestAgain(rehearsal.Producer).EffectID
	if p := w.pendingApproval(again); !p.Duplicate.Revoked || p.Duplicate.EffectID != revoked || !strings.Contains(p.Reason, "done by hand") {
		t.Errorf("duplicate = %+v with the reason %q, want the revoked step", p.Duplicate, p.Reason)
	}
	w.end(w.mustDo(w.Approve(rehearsal.Approver, again)), events.OutcomeSucceeded, 5)
}

func TestRequestThatMeetsAReservationOutlivesItsCollection(t *testing.T) {
	w := newInvoiceFixture(t, billHoldsKeyForever)
	revoked := w.revokeStep(w.declineInvoice(), false).EffectID
	v := w.requestAgain(rehearsal.Other)
	if text := v.RefusalError().Message; !strings.Contains(text, "--release-key") || strings.Contains(text, string(revoked)) {
		t.Errorf("another producer's error = %q, want the flag without the revoked effect", text)
	}
	if w.State.ExplainClosed(rehearsal.Operator, w.State.Effect(v.EffectID), v, w.At); v.ReservedBy != revoked {
		t.Errorf("an operator sees the reservation of %q, want %s", v.ReservedBy, revoked)
	}
	w.collectEverything(v.EffectID)
	w.wantCause(v.EffectID, aggregate.Wait{}, wire.AttentionKeyReserved)
}
