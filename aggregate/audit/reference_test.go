package audit_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// A refundLog is a valid log with a charge of 100 cents, a refund of it that is sent, and finally a
// correction of the charge.
type refundLog struct {
	retryLog
	charge events.EffectID
}

func newRefundLog(t *testing.T) refundLog {
	w := rehearsal.New()
	must := func(c aggregate.Command) events.EffectID {
		t.Helper()
		d := w.Do(c)
		if d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
		return d.EffectID
	}
	must(aggregate.RegisterOperation{Contract: rehearsal.Refund()})
	must(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	var l refundLog
	l.charge = must(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":100}`, "run", "pay"))
	must(w.Report(must(w.Claim(l.charge)), events.OutcomeSucceeded, nil))
	l.refund = must(w.Claim(must(rehearsal.SubmitRefund(l.charge, 100, "refund"))))
	must(w.Correct(rehearsal.Operator, l.charge, events.Amounts{"usd_cents": 100}, false))
	l.tamperedLog = newTamperedLogFromStory(&sampleLog{World: w})
	return l
}

func (l refundLog) editReference(change func(*events.Reference)) events.Position {
	return l.editBinding(l.refund, func(b *events.Binding) {
		r := b.References["charge"]
		change(&r)
		b.References = events.References{"charge": r}
	})
}

// correctBefore moves the correction in front of the refund's event of type T.
func correctBefore[T events.Data](l refundLog) events.Position {
	last := len(l.log) - 1
	correction := l.log[last].Events[0]
	l.log = l.log[:last]
	entry, _ := findEvent[T](l.tamperedLog, l.refund, 0)
	l.appendEvent(entry-1, correction)
	return findEventPosition[T](l.retryLog, l.refund)
}

func TestAuditChecksConditions(t *testing.T) {
	if f := runAudit(newRefundLog(t).rebuildHashChain()).First; f != nil {
		t.Fatalf("finding in the valid log: %+v, want none", *f)
	}
	const mismatch = "references do not match"
	for name, c := range map[string]struct {
		code    audit.Code
		message string
		forge   func(refundLog) events.Position
	}{
		"a higher cost": {audit.ContractMismatch, mismatch, func(l refundLog) events.Position {
			return l.editReference(func(r *events.Reference) { r.Cost = events.Amounts{"usd_cents": 200} })
		}},
		"another resource": {audit.ContractMismatch, mismatch, func(l refundLog) events.Position {
			return l.editReference(func(r *events.Reference) { r.Resource = "account/b" })
		}},
		"a success that was a failure": {audit.ContractMismatch, mismatch, func(l refundLog) events.Position {
			editEvent(l.tamperedLog, l.charge, func(_ *event, s *events.Settled) { s.Outcome = events.OutcomeFailed })
			return findEventPosition[events.Prepared](l.retryLog, l.refund)
		}},
		"true values that do not meet a condition": {audit.ContractMismatch, "does not meet", func(l refundLog) events.Position {
			editEvent(l.tamperedLog, l.charge, func(_ *event, s *events.Settled) { s.Outcome = events.OutcomeFailed })
			return l.editReference(func(r *events.Reference) { r.Outcome = events.OutcomeFailed })
		}},
		"prepared after a correction": {audit.ContractMismatch, "contradicted or corrected", correctBefore[events.Prepared]},
		"claimed after a correction":  {audit.Unauthorized, "condition_unmet", correctBefore[events.Dispatched]},
		"ended without a correction": {audit.ReasonUnfounded, "condition_unmet", func(l refundLog) events.Position {
			i, j := findEvent[events.Dispatched](l.tamperedLog, l.refund, 0)
			ev := &l.log[i].Events[j]
			ev.Data = events.Settled{Outcome: events.OutcomeNoEffect, Reason: events.ReasonConditionUnmet, Cost: events.Amounts{},
				Evidence: events.Evidence{Source: "ledger", At: ev.Time}}
			ev.Type = ev.Data.Type()
			return position(i, j)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newRefundLog(t)
			want := c.forge(l)
			f := runAudit(l.rebuildHashChain()).First
			if wantFinding(t, f, c.code, want); f != nil && !strings.Contains(f.Message, c.message) {
				t.Errorf("message = %q, want it to contain %q", f.Message, c.message)
			}
		})
	}
}

func TestPassportChecksReferencedIDs(t *testing.T) {
	l := newRefundLog(t)
	x := newPassportIssuer(t, l.Entries)
	if f := audit.Passport(x.buildPassport(l.refund, false), x.key.Verifier).First; f != nil {
		t.Errorf("finding in the valid passport: %+v, want none", *f)
	}
	at := l.editReference(func(r *events.Reference) { r.EffectID = l.refund })
	forged := l.rebuildHashChain()
	x = newPassportIssuer(t, forged)
	wantFinding(t, audit.Passport(x.buildPassport(l.refund, false), x.key.Verifier).First, audit.DigestMismatch, at)
}
