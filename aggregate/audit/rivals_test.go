package audit_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// onlyInFormat5 returns a forgery whose history is valid in log format 5. In format 6, the event T of the
// effect that it returns is not.
func onlyInFormat5[T events.Data](name, about string, history func(*payouts) events.EffectID) forgery {
	return forgery{name, audit.DuplicateBusinessKey, about, func(p *payouts) (*tamperedLog, events.Position) {
		id := history(p)
		d := p.relabel(6)
		return d, position(findEvent[T](d, id, 0))
	}}
}

func TestAuditDetectsOverlookedRivals(t *testing.T) {
	runForgeries(t, 5, uniqueInvoice, []forgery{
		onlyInFormat5[events.Permitted]("under a former key", "same business key", func(p *payouts) events.EffectID {
			p.send(p.submit("a"), 201, paidInFull)
			p.register(2, uniqueAmount)
			return p.submit("a")
		}),
		onlyInFormat5[events.Dispatched]("of an effect without a key", "belongs to another effect again", func(p *payouts) events.EffectID {
			first := p.decline(p.submit("a"))
			p.register(2, "")
			second := p.submit("a")
			p.webhook(first, paidInFull)
			return p.do(p.Claim(second))
		}),
	})
	runForgeries(t, 5, "", []forgery{
		onlyInFormat5[events.Permitted]("under an adopted key", "same business key", func(p *payouts) events.EffectID {
			first := p.decline(p.submit("a"))
			p.register(2, uniqueInvoice)
			p.webhook(first, paidInFull)
			return p.submit("a")
		}),
		onlyInFormat5[events.Dispatched]("under the step's second key", "already sent", func(p *payouts) events.EffectID {
			id := p.submit("a")
			p.do(aggregate.RecordAlreadySent{Operation: "payout", IdempotencyKeys: []string{string(p.stepKey(id, 1))}})
			return p.do(p.Claim(id))
		}),
	})
	runForgeries(t, 6, uniqueAmount, []forgery{
		{"whose key has lapsed", audit.DuplicateBusinessKey, "resubmitted", func(p *payouts) (*tamperedLog, events.Position) {
			unknown := p.send(p.submit("a"), 0, "")
			p.send(p.do(p.Approve(rehearsal.Approver, p.submit("a"))), 201, paidInFull)
			p.Tick(6 * time.Minute)
			p.do(p.Start(rehearsal.Operator, unknown, events.MethodQuery))
			d := p.tamper()
			return d, editEvent(d, unknown, func(_ *event, s *events.ReconcileStarted) { s.Method = events.MethodResubmitSameKey })
		}},
	})
}
