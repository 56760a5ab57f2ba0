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

// billLog is a valid log with four effects that share a business key, and one effect that the
// policy refuses.
type billLog struct {
	*damaged
	released, first, approved, refused, forbidden events.EffectID
}

func newBillLog() billLog {
	w := rehearsal.New()
	w.Batch(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)}, aggregate.RegisterOperation{Contract: rehearsal.Bill(2)},
		aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	bill := func(account string, version int64, admit bool) events.EffectID {
		cmd := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "t", Operation: "bill", Version: version,
			Payload: events.Raw(`{"account":"` + account + `","amount":5}`), SealedContext: rehearsal.Sealed("run", events.CausalID(fmt.Sprint(len(w.Entries))))})
		cmd.Admit = admit
		return w.Do(cmd).EffectID
	}
	var l billLog
	l.first = bill("a", 1, false)
	l.released = bill("a", 1, true)
	w.Do(w.Claim(l.released))
	w.Do(w.Report(l.released, events.OutcomeFailed, events.Amounts{"usd_cents": 0}))
	w.Do(w.Admit(rehearsal.Producer, l.first))
	w.Do(w.Claim(l.first))
	l.approved, l.refused, l.forbidden = bill("A", 2, true), bill("a ", 1, true), bill("forbidden", 1, true)
	w.Do(w.Approve(rehearsal.Approver, l.approved))
	l.damaged = newDamagedFrom(&story{World: w})
	return l
}

func TestForcedDuplicatesAreFound(t *testing.T) {
	if f := runAudit(newBillLog().rechain()).First; f != nil {
		t.Fatalf("finding in the valid log: %+v", *f)
	}
	// sign replaces the approval with a correctly signed statement that lists the given overrides.
	sign := func(l billLog, lifts *events.Lifts) events.Position {
		return edit(l.damaged, l.approved, func(_ *event, d *events.Permitted) {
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
		forge func(billLog) events.Position
	}{
		{"admitted while another effect is unknown", audit.DuplicateBusinessKey, func(l billLog) events.Position {
			i, j := locate[events.Settled](l.damaged, l.released, 0)
			l.log[i].Events[j].Type, l.log[i].Events[j].Data = events.TypeUnknown, events.Unknown{Reason: events.ReasonTimeout}
			return position(locate[events.Admitted](l.damaged, l.first, 0))
		}},
		{"admitted after a success", audit.DuplicateBusinessKey, func(l billLog) events.Position {
			edit(l.damaged, l.released, func(_ *event, d *events.Settled) { d.Outcome = events.OutcomeSucceeded })
			return position(locate[events.Admitted](l.damaged, l.first, 0))
		}},
		{"admitted after a failure at a cost", audit.DuplicateBusinessKey, func(l billLog) events.Position {
			edit(l.damaged, l.released, func(_ *event, d *events.Settled) { d.Cost = events.Amounts{"usd_cents": 1} })
			return position(locate[events.Admitted](l.damaged, l.first, 0))
		}},
		{"claimed after a contradiction", audit.DuplicateBusinessKey, func(l billLog) events.Position {
			i, j := locate[events.Settled](l.damaged, l.released, 0)
			ev := l.log[i].Events[j]
			ev.Data = events.Contradicted{Outcome: events.OutcomeSucceeded, Evidence: events.Evidence{Source: "query"}}
			admission, _ := locate[events.Admitted](l.damaged, l.first, 0)
			l.insert(admission, ev)
			return position(locate[events.Dispatched](l.damaged, l.first, 0))
		}},
		{"approved without naming the first", audit.DuplicateBusinessKey, func(l billLog) events.Position { return sign(l, nil) }},
		{"approved naming a released effect", audit.DuplicateBusinessKey, func(l billLog) events.Position {
			return sign(l, &events.Lifts{DuplicateOf: l.released})
		}},
		{"lifts that nobody signed", audit.SignatureInvalid, func(l billLog) events.Position {
			sign(l, nil)
			return edit(l.damaged, l.approved, func(_ *event, d *events.Permitted) {
				d.Permit.Authorization.Lifts = &events.Lifts{DuplicateOf: l.first}
			})
		}},
		{"the key left out", audit.ContractMismatch, func(l billLog) events.Position {
			return retryLog{damaged: l.damaged}.editBinding(l.refused, func(b *events.Binding) { b.BusinessKey = "" })
		}},
		{"refused although the key is free", audit.ReasonUnfounded, func(l billLog) events.Position {
			return edit(l.damaged, l.forbidden, func(_ *event, d *events.Refused) { d.Reason, d.Refusal = events.ReasonDuplicate, nil })
		}},
		{"a refusal with another reason", audit.ReasonUnfounded, func(l billLog) events.Position {
			return edit(l.damaged, l.forbidden, func(_ *event, d *events.Refused) {
				d.Refusal = &events.Refusal{Policies: d.Refusal.Policies, Reason: "made up"}
			})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newBillLog()
			want := c.forge(l)
			wantFinding(t, runAudit(l.rechain()).First, c.code, want)
		})
	}
}

// A resumed audit remembers the business keys that were acquired before the audit was saved.
func TestResumedAuditKnowsKeys(t *testing.T) {
	l := newBillLog()
	edit(l.damaged, l.released, func(_ *event, d *events.Settled) { d.Outcome = events.OutcomeSucceeded })
	log := l.rechain()
	cut, index := locate[events.Admitted](l.damaged, l.first, 0)
	wantFinding(t, saveAndResume(t, log[:cut], log[cut-1:]).First, audit.DuplicateBusinessKey, position(cut, index))
}

func TestPassportOfApprovedDuplicateVerifies(t *testing.T) {
	l := newBillLog()
	x := newPassportIssuer(t, l.Entries)
	if r := audit.Passport(x.passport(l.approved, false), x.key.Verifier); r.First != nil {
		t.Errorf("%+v", *r.First)
	}
}
