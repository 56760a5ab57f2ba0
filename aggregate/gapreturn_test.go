package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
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

// Even a payment from before the gap can have been returned in it, and replaced by its correction.
func TestLateCorrectionMayHaveBeenPaidOnlyAcrossAGap(t *testing.T) {
	type step func(*billFixture, events.EffectID)
	var (
		gap     step = func(w *billFixture, _ events.EffectID) { w.loseHistory(); w.Do(aggregate.LoseTrack{Limit: 10}) }
		pay     step = func(w *billFixture, id events.EffectID) { w.end(id, events.OutcomeSucceeded, 9) }
		correct step = func(w *billFixture, id events.EffectID) { w.Do(invoiceRequest(6, id)) }
		collect step = (*billFixture).collectEverything
		timeOut step = func(w *billFixture, id events.EffectID) {
			w.mustDo(w.Report(w.mustDo(w.Claim(id)), events.OutcomeUnknown, nil))
		}
		settle step = func(w *billFixture, id events.EffectID) {
			w.mustDo(w.SettleAt(rehearsal.Operator, id, events.OutcomeSucceeded, usdCents(9)))
		}
	)
	for name, c := range map[string]struct {
		story []step
		want  bool
	}{
		"no gap":                       {[]step{pay, correct}, false},
		"paid before the gap":          {[]step{pay, gap, correct}, true},
		"corrected before the gap":     {[]step{pay, correct, gap}, true},
		"settled before the gap":       {[]step{timeOut, settle, gap, correct}, true},
		"unsent at the gap":            {[]step{gap, settle, correct}, true},
		"unknown at the gap":           {[]step{timeOut, gap, settle, correct}, true},
		"settled between two gaps":     {[]step{gap, settle, gap, correct}, true},
		"collected after a settlement": {[]step{gap, settle, correct, collect}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHasNoKey)
			id := w.mustDo(invoiceRequest(9, ""))
			for _, next := range c.story {
				w.Tick(time.Second)
				next(w, id)
			}
			v := w.State.Verdict(id, aggregate.Conditions{}, w.At)
			if v.Fate != wire.FateDone || v.Superseded == nil {
				t.Fatalf("verdict = %+v, want a done step with a correction", v)
			}
			if got := words.LostCorrection(v); (got != "") != c.want {
				t.Errorf("advice = %q, want a lost correction = %v", got, c.want)
			}
		})
	}
}
