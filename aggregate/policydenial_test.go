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

// denyByMistake decides a command under a policy that denies it, and is then taken back.
func (w *billFixture) denyByMistake(c aggregate.Command) events.EffectID {
	w.t.Helper()
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal in Role::"producer", action, resource);`})
	d := w.Do(c)
	wantRefusal(w.t, d, wire.PolicyDenied)
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	return d.EffectID
}

func invoiceUnderAnotherName(amount int) aggregate.Prepare {
	return invoiceRequest(amount, "", func(r *wire.PrepareRequest) { r.SealedContext = rehearsal.Sealed("run", "other") })
}

// Invariant A33.
func TestStepWithABusinessKeySurvivesThePolicy(t *testing.T) {
	for name, next := range map[string]func(events.EffectID) aggregate.Command{
		"replaced": func(id events.EffectID) aggregate.Command { return noRevert(invoiceRequest(9, id)) },
		"reissued": func(id events.EffectID) aggregate.Command { return reissue(id) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billRefusesDuplicates)
			denied := w.denyByMistake(invoiceRequest(9, ""))
			if v := w.view(denied); v.Advice != wire.AdviceStop || !v.Replaceable || v.Verdict.Attention != "" {
				t.Errorf("view = %+v, want the advice stop, replaceable, and no attention", v)
			}
			w.wantUnchanged(withRetry(invoiceRequest(9, "")), wire.PolicyDenied, "")
			w.denyByMistake(next(denied))
			w.wantCharged(w.end(w.mustDo(next(denied)), events.OutcomeSucceeded, 9), 9)
			checkAuditAndDigest(t, w.World)
		})
	}
}

// Invariant A33.
func TestDeniedStepIsReissuedOnlyIfItIsStillWanted(t *testing.T) {
	type id = events.EffectID
	for obstacle, then := range map[string]func(*billFixture, id){
		"corrected it":    func(w *billFixture, e id) { w.denyByMistake(invoiceRequest(6, e)) },
		"withdrawn":       func(w *billFixture, e id) { w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e}) },
		"revoked":         func(w *billFixture, e id) { w.mustDo(revocation(e)) },
		"of another step": func(w *billFixture, _ id) { w.denyByMistake(invoiceUnderAnotherName(6)) },
		"no business key": func(w *billFixture, _ id) { w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Bill(8)}) },
		"may have performed": func(w *billFixture, e id) {
			w.end(w.mustDo(invoiceUnderAnotherName(9)), events.OutcomeSucceeded, 9)
			w.Tick(rehearsal.BillWithin + time.Minute)
			w.wantUnchanged(invoiceRequest(9, e), wire.PolicyDenied, "")
		},
	} {
		t.Run(obstacle, func(t *testing.T) {
			w := newInvoiceFixture(t, billRefusesDuplicates)
			denied := w.denyByMistake(invoiceRequest(9, ""))
			then(w, denied)
			w.wantNotReissued(denied, obstacle)
			if got := w.view(denied).Advice; got != wire.AdviceStop {
				t.Errorf("advice = %s, want stop", got)
			}
			checkAuditAndDigest(t, w.World)
		})
	}
}

func TestDeniedRequestDoesNotBlockAnAcceptedOne(t *testing.T) {
	w := newInvoiceFixture(t, billRefusesDuplicates)
	declined := w.declineInvoice()
	denied := w.denyByMistake(invoiceUnderAnotherName(9))
	again := w.mustDo(reissue(declined))
	w.wantNotReissued(denied, "may have performed")
	v := w.view(denied)
	w.State.ExplainClosed(rehearsal.Operator, w.State.Effect(denied), v, w.At)
	if got := v.Verdict.Instead; !strings.Contains(got, string(again)) || strings.Contains(got, "new step") {
		t.Errorf("instead = %q, want effect %s, and no new step", got, again)
	}
}

func TestOnlyTheProducerContinuesADenialOfLogFormat7(t *testing.T) {
	w := newBillFixtureInFormat(t, 7)
	w.govern(billRefusesDuplicates)
	denied := w.denyByMistake(invoiceRequest(9, ""))
	w.wantUnchanged(invoiceRequest(6, denied), wire.BindingMismatch, "requires log format 8")
	w.upgradeLog()
	w.wantNotReissued(denied, "only its producer")
	w.mustDo(invoiceRequest(6, denied))
	checkAuditAndDigest(t, w.World)
}
