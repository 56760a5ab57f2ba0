package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestAuditDetectsRequestsThatAPauseRefuses(t *testing.T) {
	under := func(name string, scope wire.PauseScope, request func(*payouts) events.EffectID) forgery {
		return forgery{name, audit.PauseIgnored, "prepared", func(p *payouts) (*tamperedLog, events.Position) {
			p.do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "note"}, Reason: "check"})
			id := request(p)
			l := p.tamper()
			editEvent(l, "", func(ev *event, d *events.Paused) {
				ev.Operation, ev.TaskID, d.Principal = scope.Operation, scope.TaskID, scope.Principal
			})
			return l, position(findEvent[events.Prepared](l, id, 0))
		}}
	}
	submit := func(p *payouts) events.EffectID { return p.submit("a") }
	narrow := wire.PauseScope{Operation: "payout"}
	runForgeries(t, 7, keepTrying, []forgery{under("in format 7", narrow, submit)})
	runForgeries(t, 8, "", []forgery{under("without keep_trying", narrow, submit)})
	runForgeries(t, 8, keepTrying, []forgery{
		under("the tenant", wire.PauseScope{}, submit),
		under("the producer", wire.PauseScope{Principal: rehearsal.Producer.Principal}, submit),
		under("with a token", narrow, func(p *payouts) events.EffectID { id, _ := p.submitWithToken(); return id }),
		under("only prepared", narrow, func(p *payouts) events.EffectID {
			return p.do(rehearsal.Prepare(rehearsal.Producer, "payout", corrected, "run", "a"))
		}),
	})
}
