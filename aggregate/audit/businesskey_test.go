package audit_test

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// businessKeyLog is a valid log with four effects that share a business key, and one effect that
// the policy refuses.
type businessKeyLog struct {
	*tamperedLog
	released, first, approved, refused, forbidden events.EffectID
}

func newBusinessKeyLog() businessKeyLog {
	w := rehearsal.New()
	w.Batch(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)}, w.RegisterBeside(rehearsal.Bill(2)),
		aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	bill := func(account string, version int64, admit bool) events.EffectID {
		cmd := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "t", Operation: "bill", Version: version,
			Payload: events.Raw(`{"account":"` + account + `","amount":5}`), SealedContext: rehearsal.Sealed("run", events.CausalID(fmt.Sprint(len(w.Entries))))})
		cmd.Admit = admit
		return w.Do(cmd).EffectID
	}
	var l businessKeyLog
	l.first = bill("a", 1, false)
	l.released = bill("a", 1, true)
	w.Do(w.Claim(l.released))
	w.Do(w.Report(l.released, events.OutcomeFailed, events.Amounts{"usd_cents": 0}))
	w.Do(w.Admit(rehearsal.Producer, l.first))
	w.Do(w.Claim(l.first))
	l.approved, l.refused, l.forbidden = bill("A", 2, true), bill("a ", 1, true), bill("forbidden", 1, true)
	w.Do(w.Approve(rehearsal.Approver, l.approved))
	l.tamperedLog = newTamperedLogFromStory(&sampleLog{World: w})
	return l
}

func TestAuditDetectsUnauthorizedDuplicates(t *testing.T) {
	if f := runAudit(newBusinessKeyLog().rebuildHashChain()).First; f != nil {
		t.Fatalf("finding in the valid log: %+v", *f)
	}
	// sign replaces the approval with a correctly signed statement that lists the given overrides.
	sign := func(l businessKeyLog, lifts *events.Lifts) events.Position {
		return editEvent(l.tamperedLog, l.approved, func(_ *event, d *events.Permitted) {
			signed := l.Signed(rehearsal.Approver, l.approved, "approve", func(s map[string]any) {
				if delete(s, "lifts"); lifts != nil {
					s["lifts"] = lifts
				}
			})
			p := &d.Permit
			p.Statement, p.Signature = signed.Statement, signed.Signature
			p.Authorization.Lifts, p.Authorization.StatementSHA256 = lifts, events.DigestBytes([]byte(signed.Statement))
		})
	}
	for _, c := range []struct {
		name  string
		code  audit.Code
		forge func(businessKeyLog) events.Position
	}{
		{"admitted while another effect is unknown", audit.DuplicateBusinessKey, func(l businessKeyLog) events.Position {
			i, j := findEvent[events.Settled](l.tamperedLog, l.released, 0)
			makeUnknown(&l.log[i].Events[j])
			return position(findEvent[events.Admitted](l.tamperedLog, l.first, 0))
		}},
		{"admitted after a success", audit.DuplicateBusinessKey, func(l businessKeyLog) events.Position {
			editEvent(l.tamperedLog, l.released, func(_ *event, d *events.Settled) { d.Outcome = events.OutcomeSucceeded })
			return position(findEvent[events.Admitted](l.tamperedLog, l.first, 0))
		}},
		{"admitted after a failure at a cost", audit.DuplicateBusinessKey, func(l businessKeyLog) events.Position {
			editEvent(l.tamperedLog, l.released, func(_ *event, d *events.Settled) { d.Cost, d.StatedCost = cents(1), cents(1) })
			return position(findEvent[events.Admitted](l.tamperedLog, l.first, 0))
		}},
		{"claimed after a contradiction", audit.DuplicateBusinessKey, func(l businessKeyLog) events.Position {
			i, j := findEvent[events.Settled](l.tamperedLog, l.released, 0)
			ev := l.log[i].Events[j]
			ev.Data = events.Contradicted{Outcome: events.OutcomeSucceeded, Differs: []events.Difference{events.DiffersInOutcome}, Cost: cents(5),
				Evidence: events.Evidence{Source: "query"}}
			admission, _ := findEvent[events.Admitted](l.tamperedLog, l.first, 0)
			l.appendEvent(admission, ev)
			return position(findEvent[events.Dispatched](l.tamperedLog, l.first, 0))
		}},
		{"approved without naming the first", audit.DuplicateBusinessKey, func(l businessKeyLog) events.Position { return sign(l, nil) }},
		{"approved naming a released effect", audit.DuplicateBusinessKey, func(l businessKeyLog) events.Position {
			return sign(l, &events.Lifts{DuplicateOf: l.released})
		}},
		{"lifts that nobody signed", audit.SignatureInvalid, func(l businessKeyLog) events.Position {
			sign(l, nil)
			return editEvent(l.tamperedLog, l.approved, func(_ *event, d *events.Permitted) {
				d.Permit.Authorization.Lifts = &events.Lifts{DuplicateOf: l.first}
			})
		}},
		{"the key left out", audit.ContractMismatch, func(l businessKeyLog) events.Position {
			return retryLog{tamperedLog: l.tamperedLog}.editBinding(l.refused, func(b *events.Binding) { b.BusinessKey = "" })
		}},
		{"refused although the key is free", audit.ReasonUnfounded, func(l businessKeyLog) events.Position {
			return editEvent(l.tamperedLog, l.forbidden, func(_ *event, d *events.Refused) { d.Reason, d.Refusal = events.ReasonDuplicate, nil })
		}},
		{"a refusal with another reason", audit.ReasonUnfounded, func(l businessKeyLog) events.Position {
			return editEvent(l.tamperedLog, l.forbidden, func(_ *event, d *events.Refused) {
				d.Refusal = &events.Refusal{Policies: d.Refusal.Policies, Reason: "made up"}
			})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newBusinessKeyLog()
			want := c.forge(l)
			wantFinding(t, runAudit(l.rebuildHashChain()).First, c.code, want)
		})
	}
}

// An audit finds a twin that was left waiting, and a refusal for which no twin was waiting. It also does
// so if it was saved while the first effect waited.
func TestAuditRecomputesTwins(t *testing.T) {
	// newLog returns a log in which the second effect is refused, unless its amount differs.
	newLog := func(t *testing.T, format, secondAmount int) (*tamperedLog, events.EffectID) {
		w := rehearsal.Reenact(t, format)
		w.Batch(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)}, aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
		w.Do(rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"a","amount":200}`, "monday", "bill"))
		second := w.Do(rehearsal.Submit(rehearsal.Producer, "bill", fmt.Sprintf(`{"account":"a","amount":%d}`, secondAmount), "tuesday", "bill")).EffectID
		w.Do(w.Approve(rehearsal.Approver, second))
		return newTamperedLogFromStory(&sampleLog{World: w}), second
	}
	t.Run("left waiting", func(t *testing.T) {
		l, second := newLog(t, 4, 200)
		if f := runAudit(l.rebuildHashChain()).First; f != nil {
			t.Fatalf("finding in log format 4 = %+v, want none", *f)
		}
		for i := range l.log {
			l.log[i].V = 5
		}
		opened := l.log[0].Events[0].Data.(events.LedgerOpened)
		opened.Format = 5
		l.log[0].Events[0].Data = opened
		log, want := l.rebuildHashChain(), position(findEvent[events.Permitted](l, second, 0))
		wantFinding(t, runAudit(log).First, audit.DuplicateBusinessKey, want)
		cut, _ := findEvent[events.Prepared](l, second, 0)
		wantFinding(t, saveAndResume(t, log[:cut], log[cut-1:]).First, audit.DuplicateBusinessKey, want)
	})
	t.Run("refused without a twin", func(t *testing.T) {
		l, second := newLog(t, events.NewestLogFormat, 201)
		i, j := findEvent[events.Permitted](l, second, 0)
		ev := &l.log[i].Events[j]
		ev.Type, ev.Actor, ev.Data = events.TypeRefused, events.SystemActor, events.Refused{Reason: events.ReasonDuplicate}
		wantFinding(t, runAudit(l.rebuildHashChain()).First, audit.ReasonUnfounded, position(i, j))
	})
}

// A resumed audit remembers the business keys that were acquired before the audit was saved.
func TestResumedAuditRemembersBusinessKeys(t *testing.T) {
	l := newBusinessKeyLog()
	editEvent(l.tamperedLog, l.released, func(_ *event, d *events.Settled) { d.Outcome = events.OutcomeSucceeded })
	log := l.rebuildHashChain()
	cut, index := findEvent[events.Admitted](l.tamperedLog, l.first, 0)
	wantFinding(t, saveAndResume(t, log[:cut], log[cut-1:]).First, audit.DuplicateBusinessKey, position(cut, index))
}

func TestPassportOfApprovedDuplicateVerifies(t *testing.T) {
	l := newBusinessKeyLog()
	x := newPassportIssuer(t, l.Entries)
	if r := audit.Passport(x.buildPassport(l.approved, false), x.key.Verifier); r.First != nil {
		t.Errorf("%+v", *r.First)
	}
}
