package audit_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func (p *payouts) revokeAndRelease(id events.EffectID) events.EffectID {
	return p.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id, ReleaseKey: true})
}

func TestAuditDetectsForgedReservations(t *testing.T) {
	operator := rehearsal.Operator.Actor()
	reserve := func(by events.Actor, key string, history func(*payouts, events.EffectID)) forge {
		return func(p *payouts) (*tamperedLog, events.Position) {
			id := p.decline(p.submit("a"))
			history(p, id)
			return p.force(by, id, events.KeyReserved{By: by, Keys: []string{key}})
		}
	}
	released := func(p *payouts, id events.EffectID) { p.revokeAndRelease(id) }
	runForgeries(t, events.NewestLogFormat, uniqueInvoice, []forgery{
		{"without a revocation", audit.IllegalTransition, "only a revoked step", reserve(operator, "a", func(*payouts, events.EffectID) {})},
		{"by the producer", audit.Unauthorized, "role", reserve(rehearsal.Producer.Actor(), "a", released)},
		{"another key", audit.DuplicateBusinessKey, "keys of its step", reserve(operator, "b", released)},
		{"the key of a holder", audit.DuplicateBusinessKey, "holds or awaits", reserve(operator, "a", func(p *payouts, id events.EffectID) {
			released(p, id)
			p.submit("a")
		})},
		{"released by the producer", audit.Unauthorized, "role", func(p *payouts) (*tamperedLog, events.Position) {
			by := rehearsal.Producer.Actor()
			return p.force(by, p.revoke(p.submit("a")), events.KeyReleased{By: by, Keys: []string{"a"}})
		}},
		{"a revocation without its key", audit.DuplicateBusinessKey, "neither reserves nor releases", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(operator, p.decline(p.submit("a")), events.StepEnded{By: operator, Reason: events.ReasonRevoked})
		}},
		{"a payment under a reserved key", audit.DuplicateBusinessKey, "same business key", func(p *payouts) (*tamperedLog, events.Position) {
			first := p.revokeAndRelease(p.submit("a"))
			second, l := p.submit("a"), p.tamper()
			i, j := findEvent[events.KeyReleased](l, first, 0)
			ev := &l.log[i].Events[j]
			ev.Type, ev.Data = events.TypeKeyReserved, events.KeyReserved{By: operator, Keys: []string{"a"}}
			return l, position(findEvent[events.Permitted](l, second, 0))
		}},
	})
	p := newPayouts(t, 8, uniqueInvoice)
	l, at := reserve(operator, "a", released)(p)
	wantFinding(t, runAudit(l.rebuildHashChain()).First, audit.UnknownVersion, at)
}

func TestAuditDetectsForgedReservationsOfCollectedSteps(t *testing.T) {
	revokeCollected := func(p *payouts) events.EffectID {
		id := p.decline(p.submit("a"))
		p.Tick(30 * 24 * time.Hour)
		p.do(aggregate.Collect{Limit: 10})
		if p.State.Effect(id) != nil {
			p.t.Fatal("the effect is live, want it collected")
		}
		if p.State.Format() < events.NewestLogFormat {
			p.Upgrade()
		}
		c := p.State.CausalOf(id)
		return p.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id, RunID: c.RunID, CausalID: c.CausalID})
	}
	otherKey := forgery{"another key", audit.DuplicateBusinessKey, "keys of its step", func(p *payouts) (*tamperedLog, events.Position) {
		id, l := revokeCollected(p), p.tamper()
		return l, editEvent(l, id, func(_ *event, d *events.KeyReserved) { d.Keys = []string{"b"} })
	}}
	noKey := forgery{"no key", audit.DuplicateBusinessKey, "neither reserves nor releases", func(p *payouts) (*tamperedLog, events.Position) {
		id, l := revokeCollected(p), p.tamper()
		i, j := findEvent[events.KeyReserved](l, id, 0)
		l.log[i].Events = l.log[i].Events[:j]
		return l, position(findEvent[events.StepEnded](l, id, 0))
	}}
	runForgeries(t, 8, uniqueInvoice, []forgery{otherKey})
	runForgeries(t, events.NewestLogFormat, uniqueInvoice, []forgery{otherKey, noKey})
}

func TestAuditDetectsWorkThatOutlastsItsToken(t *testing.T) {
	shorten := func(p *payouts) *tamperedLog {
		l := p.tamper()
		editEvent(l, "", func(ev *event, d *events.TokenAdded) { d.Token.ExpiresAt = ev.Time.Add(time.Minute) })
		return l
	}
	t.Run("a binding", func(t *testing.T) {
		p := newPayouts(t, events.NewestLogFormat, "")
		id, _ := p.submitWithToken()
		l := shorten(p)
		wantFinding(t, runAudit(l.rebuildHashChain()).First, audit.Unauthorized, position(findEvent[events.Prepared](l, id, 0)))
	})
	t.Run("the retry of a request from format 8", func(t *testing.T) {
		p := newPayouts(t, 8, "keep_trying: true\nexpires: 1h\n")
		id, _ := p.submitWithToken()
		p.Upgrade()
		next, l := p.throttleAttempt(id), shorten(p)
		wantFinding(t, runAudit(l.rebuildHashChain()).First, audit.Unauthorized, position(findEvent[events.Prepared](l, next, 0)))
	})
	t.Run("the permit of a request from format 8", func(t *testing.T) {
		p := newPayouts(t, 8, "")
		p.do(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
		id, _ := p.submitWithToken()
		p.Upgrade()
		p.do(p.Approve(rehearsal.Approver, id))
		l := shorten(p)
		wantFinding(t, runAudit(l.rebuildHashChain()).First, audit.Unauthorized, position(findEvent[events.Permitted](l, id, 0)))
	})
}
