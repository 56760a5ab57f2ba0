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

// throttle returns the latest attempt of a new step whose first attempt got a 429.
func (p *payouts) throttle() events.EffectID {
	return p.State.LatestAttempt("main", "run", p.State.Effect(p.send(p.submit("a"), 429, "{}")).FirstCausalID())
}

func (p *payouts) retryAsOperator() events.EffectID {
	return p.do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: p.throttle()})
}

func (p *payouts) forbid(action string) {
	p.do(aggregate.ChangePolicy{Text: permitAll + `forbid(principal, action == Action::"` + action + `", resource);`})
}

// editedRetry forges the `prepared` event of a retry, with a matching actor and matching digests.
func editedRetry(retry func(*payouts) events.EffectID, change func(*events.Prepared)) func(*payouts) (*tamperedLog, events.Position) {
	return func(p *payouts) (*tamperedLog, events.Position) {
		id := retry(p)
		l := p.tamper()
		return l, editEvent(l, id, func(ev *event, d *events.Prepared) {
			link := *d.Binding.Retry
			d.Binding.Retry = &link
			change(d)
			d.Binding.ContextSHA256 = events.DigestOf(&d.Context)
			ev.Actor, d.BindingDigest = link.By, events.DigestOf(&d.Binding)
		})
	}
}

func TestAuditDetectsForgedRetriesByTheLedger(t *testing.T) {
	retry := (*payouts).throttle
	runForgeries(t, 6, "keep_trying: true\nexpires: 10m\n", []forgery{
		{"a shorter delay", audit.RetryUnfounded, "link", editedRetry(retry, func(d *events.Prepared) { d.Binding.Retry.DelayMS-- })},
		{"a later expiry", audit.RetryUnfounded, "extends", editedRetry(retry, func(d *events.Prepared) { d.Binding.ExpiresAt++ })},
		{"another context", audit.RetryUnfounded, "context", editedRetry(retry, func(d *events.Prepared) { d.Context.Auth.TokenID = "x" })},
		{"a lower cost", audit.RetryUnfounded, "maximum cost", editedRetry(retry, func(d *events.Prepared) { d.Binding.MaxCost = cents(1) })},
		{"after an expiry", audit.RetryUnfounded, "only a claimed attempt", editedRetry(func(p *payouts) events.EffectID {
			id := p.submit("a")
			p.Tick(time.Hour)
			p.do(aggregate.Sweep{Limit: 1})
			return p.do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id})
		}, func(d *events.Prepared) { d.Binding.Retry.By = events.SystemActor })},
		{"not admitted", audit.RetryUnfounded, "same entry", func(p *payouts) (*tamperedLog, events.Position) {
			id, l := p.throttle(), p.tamper()
			dropEvent[events.Admitted](l, id)
			return l, position(findEvent[events.Prepared](l, id, 0))
		}},
		{"claimed early", audit.PauseIgnored, "delay", func(p *payouts) (*tamperedLog, events.Position) { return p.forceClaim(p.throttle()) }},
		{"resubmitted after a revocation", audit.RetryUnfounded, "revoked", func(p *payouts) (*tamperedLog, events.Position) {
			id, operator := p.send(p.submit("a"), 0, ""), rehearsal.Operator
			p.do(p.Start(operator, id, events.MethodResubmitSameKey))
			l := p.tamper()
			i, j := findEvent[events.Unknown](l, id, 0)
			ev := l.log[i].Events[j]
			ev.Actor, ev.Data = operator.Actor(), events.StepEnded{By: operator.Actor(), Reason: events.ReasonRevoked}
			l.appendEvent(i, ev)
			return l, position(findEvent[events.ReconcileStarted](l, id, 0))
		}},
	})
}

func TestAuditDetectsForgedRetriesByAnOperator(t *testing.T) {
	retry := (*payouts).retryAsOperator
	by := func(actor events.Actor) func(*events.Prepared) {
		return func(d *events.Prepared) { d.Binding.Retry.By = actor }
	}
	despiteForbid := func(action string) func(*payouts) (*tamperedLog, events.Position) {
		return editedRetry(func(p *payouts) events.EffectID {
			p.forbid(action)
			return p.do(rehearsal.Retry(p.State.Effect(p.throttle()), "t"))
		}, by(rehearsal.Operator.Actor()))
	}
	runForgeries(t, 6, "", []forgery{
		{"by the ledger", audit.RetryUnfounded, "keep_trying", editedRetry(retry, by(events.SystemActor))},
		{"by an auditor", audit.Unauthorized, "role", editedRetry(retry, by(rehearsal.Auditor.Actor()))},
		{"another identity", audit.RetryUnfounded, "link", editedRetry(retry, func(d *events.Prepared) { d.Binding.Retry.ByUserID = "x" })},
		{"forbidden", audit.Unauthorized, "forbids", despiteForbid("retry")},
		{"hidden", audit.Unauthorized, "observe", despiteForbid("observe")},
		{"past the producer's expiry", audit.ContractMismatch, "requested", editedRetry(retry, func(d *events.Prepared) { d.RequestedExpiry = d.Binding.ExpiresAt - 1 })},
		{"another expiry for the producer", audit.RetryUnfounded, "producer set", editedRetry(retry, func(d *events.Prepared) { d.RequestedExpiry = d.Binding.ExpiresAt })},
		{"only prepared", audit.RetryUnfounded, "only prepared", func(p *payouts) (*tamperedLog, events.Position) {
			c := rehearsal.Submit(rehearsal.Producer, "payout", `{"amount":100,"invoice":"a"}`, "run", "a")
			c.Admit = false
			id, l := p.do(p.Admit(rehearsal.Producer, p.do(c))), p.tamper()
			return l, editEvent(l, id, func(ev *event, _ *events.Admitted) { ev.Actor = rehearsal.Operator.Actor() })
		}},
		{"in log format 5", audit.UnknownVersion, "before log format 6", func(p *payouts) (*tamperedLog, events.Position) {
			id, l := p.retryAsOperator(), p.relabel(5)
			return l, position(findEvent[events.Prepared](l, id, 0))
		}},
	})
}

func TestAuditDetectsForgedDismissals(t *testing.T) {
	type id = events.EffectID
	operator := rehearsal.Operator.Actor()
	after := func(actor events.Actor, history func(*payouts, id)) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			e := p.submit("a")
			history(p, e)
			return p.force(actor, e, events.Dismissed{Cause: string(wire.NotDoneFailed)})
		}
	}
	runForgeries(t, 6, "", []forgery{
		{"unknown", audit.IllegalTransition, "unknown", after(operator, func(p *payouts, e id) { p.send(e, 0, "") })},
		{"contradicted", audit.IllegalTransition, "contradiction", after(operator, func(p *payouts, e id) { p.webhook(p.decline(e), paidInFull) })},
		{"replaced", audit.IllegalTransition, "latest", after(operator, func(p *payouts, e id) { p.replace(e, "b") })},
		{"forbidden", audit.Unauthorized, "forbids", after(operator, func(p *payouts, e id) { p.decline(e); p.forbid("dismiss") })},
		{"by the producer", audit.Unauthorized, "role", after(rehearsal.Producer.Actor(), func(p *payouts, e id) { p.decline(e) })},
		{"future denials", audit.IllegalTransition, "future", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(operator, "", events.DenialsDismissed{Through: p.At + 1})
		}},
		{"forbidden for denials", audit.Unauthorized, "forbids", func(p *payouts) (*tamperedLog, events.Position) {
			p.forbid("dismiss")
			return p.force(operator, "", events.DenialsDismissed{Through: p.At})
		}},
	})
}
