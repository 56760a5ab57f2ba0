package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

func (w *billFixture) collectEverything(id events.EffectID) {
	w.t.Helper()
	w.Tick(30 * 24 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	if w.State.Effect(id) != nil {
		w.t.Fatal("the effect is live, want it collected")
	}
}

func TestReturnedPaymentWithAListedKeyNeedsAttention(t *testing.T) {
	for name, story := range map[string]func(*billFixture, events.EffectID){
		"returned after the gap": func(w *billFixture, id events.EffectID) {
			w.loseHistory()
			w.mustDo(sentAccount)
			w.release(id)
		},
		"returned before the gap": func(w *billFixture, id events.EffectID) {
			w.release(id)
			w.loseHistory()
			w.mustDo(w.sentStep(id))
		},
		"collected before the gap": func(w *billFixture, id events.EffectID) {
			sent := w.sentStep(id)
			w.release(id)
			w.collectEverything(id)
			w.loseHistory()
			w.mustDo(sent)
		},
		"collected after the gap": func(w *billFixture, id events.EffectID) {
			w.loseHistory()
			w.mustDo(w.sentStep(id))
			w.release(id)
			w.collectEverything(id)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixture(t)
			id := w.pay(billRefusesDuplicates)
			story(w, id)
			w.wantCause(id, aggregate.Wait{}, "history_missing")
			w.mustDo(dismissal(id))
			w.wantCause(id, aggregate.Wait{}, "")
			w.wantAuditToPass()
		})
	}
}

func TestLateCorrectionMayHaveBeenPaidOnlyAcrossAGap(t *testing.T) {
	w := newInvoiceFixture(t, billHasNoKey)
	paid := w.end(w.mustDo(invoiceRequest(9, "")), events.OutcomeSucceeded, 9)
	wantLost := func(want bool) {
		t.Helper()
		if got := words.LostCorrection(w.State.Verdict(paid, aggregate.Conditions{}, w.At)); (got != "") != want {
			t.Errorf("advice = %q, want a lost correction = %v", got, want)
		}
	}
	w.Do(invoiceRequest(6, paid))
	wantLost(false)
	w.loseHistory()
	wantLost(true)
	w.collectEverything(paid)
	wantLost(true)
}
