package audit_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newUpgradedPayouts returns a valid log that is upgraded from format 3 with effects in every state,
// and then uses every event of format 4. It also returns the effects.
func newUpgradedPayouts(t *testing.T) (*payouts, []events.EffectID) {
	p := newPayouts(t, 3, uniqueInvoice)
	p.setLimits(events.TaskLimit{Unit: "usd_cents", Max: 1000, Window: events.WindowDay})
	paid, declined := p.send(p.submit("paid"), 201, paidBody), p.send(p.submit("declined"), 402, `{"error":"declined"}`)
	failing, running := p.send(p.submit("failing"), 202, ""), p.send(p.submit("running"), 202, "")
	limited, lost, admitted := p.send(p.submit("limited"), 429, ""), p.send(p.submit("lost"), 0, ""), p.submit("admitted")
	waiting := p.submit("paid")
	p.webhook(declined, paidWebhook)

	p.Upgrade()
	operator := rehearsal.Operator
	p.do(aggregate.Acknowledge{Caller: operator, EffectID: declined, Reason: "seen"})
	p.do(p.Approve(rehearsal.Approver, waiting))
	p.send(waiting, 200, paidBody)
	p.webhook(paid, `{"state":"paid","id":"po_2","amount":100}`)
	p.webhook(paid, `{"state":"paid","id":"po_3","amount":130}`)
	p.correct(paid, 1, cents(200), false)
	p.correct(waiting, 1, cents(0), true)
	p.webhook(failing, `{"state":"failed"}`)
	p.do(aggregate.Revoke{Caller: operator, EffectID: limited})
	p.correct(limited, 1, cents(10), false)
	p.do(p.Settle(operator, lost, events.OutcomeSucceeded))
	p.webhook(lost, `{"state":"paid","id":"po_4","amount":100}`)
	p.send(admitted, 400, "")
	again := p.send(p.submit("failing"), 201, paidBody)

	p.do(rehearsal.Amend(operator, wire.TaskAmendRequest{TaskID: "t", ExpiresAt: p.At.Add(96 * time.Hour).String()}))
	step := p.State.Effect(admitted).Prepared.Context.CausalID
	p.Tick(48 * time.Hour)
	p.do(aggregate.Collect{Limit: 100})
	p.do(aggregate.ReportUnapplied{Tenant: "main", RunID: "run", CausalID: step, Operation: "payout", Fingerprint: events.ZeroDigest})
	p.do(aggregate.Acknowledge{Caller: operator, EffectID: admitted, Reason: "seen"})

	d := p.tamper()
	for _, want := range []events.Type{events.TypeCorrected, events.TypeCorroborated, events.TypeEvidenceUnapplied, events.TypeRetained, events.TypeStepEnded} {
		d.findFirstEvent(func(ev *event) bool { return ev.Type == want })
	}
	return p, []events.EffectID{paid, declined, failing, running, limited, lost, admitted, waiting, again}
}

func TestUpgradedLogVerifiesInEveryWay(t *testing.T) {
	p, effects := newUpgradedPayouts(t)
	for cut := 1; cut < len(p.Entries); cut++ {
		if f := saveAndResume(t, p.Entries[:cut], p.Entries[cut-1:]).First; f != nil {
			t.Errorf("resumed after entry %d: finding %+v, want none", cut, *f)
		}
		part := audit.New()
		part.Part()
		for _, e := range p.Entries[cut:] {
			part.Entry(e)
		}
		if f := part.Report().First; f != nil {
			t.Errorf("from entry %d: finding %+v, want none", cut+1, *f)
		}
	}
	x := newPassportIssuer(t, p.Entries)
	for i, id := range effects {
		if f := audit.Passport(x.buildPassport(id, false), x.key.Verifier).First; f != nil {
			t.Errorf("passport %d: finding %+v, want none", i, *f)
		}
	}
}

func TestPassportDetectsForgedCorrection(t *testing.T) {
	p, effects := newUpgradedPayouts(t)
	d := p.tamper()
	want := editEvent(d, effects[0], func(_ *event, c *events.Corrected) { c.Cost = cents(0) })
	x := newPassportIssuer(t, d.rebuildHashChain())
	wantFinding(t, audit.Passport(x.buildPassport(effects[0], false), x.key.Verifier).First, audit.SignatureInvalid, want)
}

// Both a whole and a partial audit report the first event of format 4 in an entry of format 3.
func TestFormat3EntryCannotUseFormat4(t *testing.T) {
	limits := []events.TaskLimit{{Unit: "usd_cents", Max: 1, Window: events.WindowDay, Over: events.OverApproval, Approvals: 2}}
	for name, data := range map[string]events.Data{
		"corrected":    events.Corrected{Cost: cents(0)},
		"corroborated": events.Corroborated{},
		"unapplied":    events.EvidenceUnapplied{},
		"config":       events.ConfigApplied{Revision: 1},
		"account":      events.AccountPinned{},
		"email":        events.AccessChanged{Users: []events.User{{Email: "ana@example.org"}}},
		"passkey":      events.PasskeysChanged{Passkeys: []events.Passkey{{SignInOnly: true}}},
		"retained":     events.Retained{},
		"step ended":   events.StepEnded{},
		"token":        events.Prepared{Context: events.Context{Auth: events.Auth{TokenID: "0123456789abcdef"}}},
		"holders":      events.Permitted{Permit: events.Permit{Authorization: events.Authorization{Lifts: &events.Lifts{Holders: []events.EffectID{"x"}}}}},
		"reference":    events.Prepared{Binding: events.Binding{References: events.References{"charge": {Outcome: events.OutcomeSucceeded}}}},
		"outdated key": events.Refused{Reason: events.ReasonKeyOutdated},
		"stated cost":  events.Settled{StatedCost: cents(0)},
		"released":     events.Completed{Released: cents(1)},
		"differs":      events.Contradicted{Differs: []events.Difference{events.DiffersInCost}},
		"opened":       events.TaskOpened{Limits: limits},
		"amended":      events.TaskAmended{Limits: &limits},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPayouts(t, 3, "")
			d, want := p.force(events.SystemActor, p.send(p.submit("a"), 202, ""), data)
			log := d.rebuildHashChain()
			wantFinding(t, runAudit(log).First, audit.UnknownVersion, want)
			part := audit.New()
			part.Part()
			for _, e := range log[1:] {
				part.Entry(e)
			}
			wantFinding(t, part.Report().First, audit.UnknownVersion, want)
		})
	}
}
