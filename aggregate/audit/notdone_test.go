package audit_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// expireApproval returns an effect that expired while it waited for approval.
func expireApproval(p *payouts) events.EffectID {
	p.do(aggregate.ChangePolicy{Text: permitAll + `forbid(principal, action == Action::"commit", resource == Operation::"wire");`})
	id := p.do(rehearsal.Submit(rehearsal.Producer, "wire", `{"account":"a","amount":5}`, "run", "waits"))
	p.Tick(2 * time.Hour)
	p.do(aggregate.Sweep{Limit: 8})
	return id
}

func collectAll(p *payouts) {
	p.Tick(49 * time.Hour)
	p.do(aggregate.Collect{Limit: 8})
}

func TestAuditAcceptsRevocationOfDroppedSteps(t *testing.T) {
	p := newPayouts(t, 4, "")
	throttled, expired, collected := p.send(p.submit("a"), 429, ""), expireApproval(p), p.submit("b")
	p.Upgrade()
	p.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: expired})
	p.Tick(time.Hour)
	p.do(aggregate.Sweep{Limit: 8})
	collectAll(p)
	p.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: throttled})
	p.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: collected})
	if f := runAudit(p.Entries).First; f != nil {
		t.Errorf("finding %+v, want none", *f)
	}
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
}

func TestAuditDetectsForgedRevocationOfDroppedStep(t *testing.T) {
	operator, producer := rehearsal.Operator.Actor(), rehearsal.Producer.Actor()
	// forgeCollected revokes a throttled effect after its collection, and lets f change the event.
	forgeCollected := func(f func(ev *event, d *events.StepEnded, paid *aggregate.Effect)) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			paid, id := p.State.Effect(p.send(p.submit("a"), 201, paidBody)), p.send(p.submit("b"), 429, "")
			collectAll(p)
			p.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id})
			d := p.tamper()
			editEvent(d, id, func(ev *event, ended *events.StepEnded) { f(ev, ended, paid) })
			return d, p.State.Head().Last
		}
	}
	runForgeries(t, 4, "", []forgery{
		{"an expired approval in format 4", audit.IllegalTransition, "cannot be ended", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(operator, expireApproval(p), events.StepEnded{By: operator, Reason: events.ReasonRevoked})
		}},
	})
	runForgeries(t, 5, "", []forgery{
		{"a collected payment", audit.IllegalTransition, "cannot be ended", forgeCollected(func(ev *event, _ *events.StepEnded, paid *aggregate.Effect) {
			ev.EffectID, ev.CausalID = paid.ID, paid.Prepared.Context.CausalID
		})},
		{"by a producer", audit.Unauthorized, "", forgeCollected(func(ev *event, d *events.StepEnded, _ *aggregate.Effect) { ev.Actor, d.By = producer, producer })},
		{"a withdrawal", audit.ReasonUnfounded, "revocation", forgeCollected(func(_ *event, d *events.StepEnded, _ *aggregate.Effect) { d.Reason = events.ReasonWithdrawn })},
	})
}
