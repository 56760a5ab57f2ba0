package audit_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	callContract = "name: call\nversion: %d\nadapter: {kind: caller}\nexposes: [amount]\ncost: {usd_cents: payload.amount}\nreconcile: {by_caller: %v}\n" +
		"unique: {key: 'of/${payload.amount}'}\n"
	month = 31 * 24 * time.Hour
)

// calls builds a valid log of the key "k", whose latest attempt is id.
type calls struct {
	*payouts
	id events.EffectID
}

// newCalls returns a log in which the first attempt is admitted.
func newCalls(p *payouts) *calls {
	c := &calls{payouts: p}
	c.allowFinders(1, true)
	task := p.OpenTask(rehearsal.Operator, "long", "", cents(10_000), rehearsal.Producer, rehearsal.Other)
	task.ExpiresAt = p.At.Add(12 * month)
	p.do(task)
	return c.next()
}

func (c *calls) allowFinders(version int, isAllowed bool) *calls {
	c.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf(callContract, version, isAllowed))})
	return c
}

func (c *calls) begin(key events.CausalID, amount int, replaces events.EffectID) events.EffectID {
	r := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "long", Operation: "call", Payload: fmt.Appendf(nil, `{"amount":%d}`, amount),
		SealedContext: rehearsal.Sealed("once:call", key)})
	r.Admit, r.Replaces, r.NonceSHA256 = true, replaces, aggregate.DigestNonce("fresh")
	return c.do(r)
}

func (c *calls) next() *calls {
	c.id = c.begin("k", 100, c.id)
	return c
}

func (c *calls) claim() *calls {
	claim := c.Claim(c.id)
	claim.DeadlineMS = time.Minute.Milliseconds()
	c.do(claim)
	return c
}

func (c *calls) perform(o events.Outcome) *calls {
	c.claim().do(aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: c.id, Nonce: rehearsal.Nonce(c.id), Result: aggregate.Result{Outcome: o}})
	return c
}

func (c *calls) again() *calls { return c.perform(events.OutcomeNoEffect).next() }

func (c *calls) abandon() *calls {
	c.claim().Tick(time.Hour)
	c.do(aggregate.Sweep{Limit: 1})
	return c
}

func (c *calls) collect() *calls {
	c.Tick(month)
	c.do(aggregate.Collect{Limit: 10})
	return c
}

func (c *calls) forgeRequest(change func(*events.Prepared)) (*tamperedLog, events.Position) {
	l := c.tamper()
	return l, editEvent(l, c.id, func(ev *event, d *events.Prepared) {
		change(d)
		ev.RunID, ev.CausalID, d.Binding.ContextSHA256 = d.Context.RunID, d.Context.CausalID, events.DigestOf(&d.Context)
		step := ev.CausalID
		if d.Binding.Retry != nil {
			step = "k"
		}
		d.Binding.IdempotencyKey = events.IdempotencyKey("ek_" +
			events.DigestOf(map[string]any{"v": 2, "ledger_id": rehearsal.LedgerID, "tenant": "main", "run_id": ev.RunID, "causal_id": step}))
		d.BindingDigest = events.DigestOf(&d.Binding)
	})
}

// forgeSecondAttempt turns the call of another key into a replacement of the first attempt.
func (c *calls) forgeSecondAttempt() (*tamperedLog, events.Position) {
	link := &events.Retry{FirstEffectID: c.id, FirstCausalID: "k", Previous: c.id, Number: 2, Replaces: true}
	c.id = c.begin("z", 1, "")
	return c.forgeRequest(func(d *events.Prepared) { d.Context.CausalID, d.Binding.Retry = "k#2", link })
}

func (c *calls) forgeClaim(change func(*events.Dispatched)) (*tamperedLog, events.Position) {
	l := c.claim().tamper()
	return l, editEvent(l, c.id, func(_ *event, d *events.Dispatched) { change(d) })
}

func (c *calls) forgeReport(by aggregate.Caller, reason events.Reason, o events.Outcome, cost int64) (*tamperedLog, events.Position) {
	return c.force(by.Actor(), c.id, events.Settled{Outcome: o, Means: events.MeansCompleted, Reason: reason, Cost: cents(cost), StatedCost: cents(cost),
		Evidence: events.Evidence{Source: "caller", Who: by.Actor()}})
}

func (c *calls) forgeFinding() (*tamperedLog, events.Position) {
	return c.forgeReport(rehearsal.Other, events.ReasonReconciled, events.OutcomeSucceeded, 100)
}

func (c *calls) forgeEvidence(source string, o events.Outcome, m events.Means) (*tamperedLog, events.Position) {
	return c.force(events.SystemActor, c.id, events.Settled{Outcome: o, Means: m, Reason: events.ReasonReconciled, Evidence: events.Evidence{Source: source}})
}

func callForgery(name string, code audit.Code, about string, forge func(*calls) (*tamperedLog, events.Position)) forgery {
	return forgery{name, code, about, func(p *payouts) (*tamperedLog, events.Position) { return forge(newCalls(p)) }}
}

// Invariant A30.
func TestAuditDetectsForgedCalls(t *testing.T) {
	type log = *tamperedLog
	type at = events.Position
	runForgeries(t, 6, "", []forgery{
		callForgery("another run", audit.ContractMismatch, "operation's run", func(c *calls) (log, at) {
			return c.forgeRequest(func(d *events.Prepared) { d.Context.RunID = "mine" })
		}),
		callForgery("a submitted effect in the run", audit.Unauthorized, "share a run", func(c *calls) (log, at) {
			c.id = c.submit("a")
			return c.forgeRequest(func(d *events.Prepared) { d.Context.RunID = "once:call" })
		}),
		callForgery("the run ends", audit.IllegalTransition, "cannot be ended", func(c *calls) (log, at) {
			l, where := c.force(rehearsal.Producer.Actor(), "", events.RunCancelled{Principal: rehearsal.Producer.Principal})
			l.log[where.Seq-1].Events[0].RunID = "once:call"
			return l, where
		}),
		callForgery("a key like an attempt", audit.ContractMismatch, "another key", func(c *calls) (log, at) {
			return c.forgeRequest(func(d *events.Prepared) { d.Context.CausalID = "j#2" })
		}),
		callForgery("another resource", audit.ContractMismatch, "resource", func(c *calls) (log, at) {
			return c.forgeRequest(func(d *events.Prepared) { d.Binding.Resource = "j" })
		}),
		callForgery("admitted by its approval", audit.ContractMismatch, "approval alone", func(c *calls) (log, at) {
			return c.forgeRequest(func(d *events.Prepared) { d.OnPermit = events.OnPermitAdmit })
		}),
		callForgery("admitted by an operator", audit.Unauthorized, "the call was admitted", func(c *calls) (log, at) {
			l := c.tamper()
			return l, editEvent(l, c.id, func(ev *event, _ *events.Admitted) { ev.Actor = rehearsal.Operator.Actor() })
		}),
		callForgery("a retry", audit.RetryUnfounded, "must be a replacement", func(c *calls) (log, at) {
			return c.again().forgeRequest(func(d *events.Prepared) { d.Binding.Retry.Replaces = false })
		}),
		callForgery("a shorter delay", audit.RetryUnfounded, "link", func(c *calls) (log, at) {
			return c.again().again().forgeRequest(func(d *events.Prepared) { d.Binding.Retry.DelayMS-- })
		}),
		callForgery("claimed early", audit.PauseIgnored, "delay", func(c *calls) (log, at) {
			c.again().again()
			return c.force(events.SystemActor, c.id, events.Dispatched{Receipt: c.State.Effect(c.id).Admission.Receipt, DeadlineMS: 60_000})
		}),
		callForgery("a used secret", audit.DuplicateClaim, "secret", func(c *calls) (log, at) {
			used := aggregate.DigestNonce(rehearsal.Nonce(c.id))
			return c.again().perform(events.OutcomeFailed).collect().next().forgeClaim(func(d *events.Dispatched) { d.NonceSHA256 = used })
		}),
		callForgery("another deadline", audit.ClaimMismatch, "timeout", func(c *calls) (log, at) {
			return c.forgeClaim(func(d *events.Dispatched) { d.DeadlineMS-- })
		}),
		callForgery("replaced while unknown", audit.RetryUnfounded, "not ended", func(c *calls) (log, at) { return c.abandon().forgeSecondAttempt() }),
		callForgery("collected early", audit.CollectedEarly, "30 days", func(c *calls) (log, at) {
			c.perform(events.OutcomeSucceeded).Tick(29 * 24 * time.Hour)
			l, where := c.force(events.SystemActor, "", events.Collected{Effects: []events.EffectID{c.id}, Horizon: c.At})
			l.log[where.Seq-1].Events[0].Tenant = events.SystemTenant
			return l, where
		}),
		callForgery("a collected success is replaced", audit.RetryUnfounded, "garbage-collected", func(c *calls) (log, at) {
			return c.perform(events.OutcomeSucceeded).collect().forgeSecondAttempt()
		}),
		callForgery("collected, revoked and replaced", audit.RetryUnfounded, "garbage-collected", func(c *calls) (log, at) {
			c.perform(events.OutcomeNoEffect).collect().do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: c.id})
			return c.forgeSecondAttempt()
		}),
		callForgery("collected, overtaken and replaced", audit.RetryUnfounded, "another effect", func(c *calls) (log, at) {
			c.perform(events.OutcomeNoEffect).collect().begin("rival", 100, "")
			return c.forgeSecondAttempt()
		}),
	})
}

// Invariant A31.
func TestAuditDetectsForgedResultsOfCalls(t *testing.T) {
	type log = *tamperedLog
	type at = events.Position
	unknownAfter := func(d time.Duration, data events.Unknown) func(*calls) (log, at) {
		return func(c *calls) (log, at) {
			c.claim().Tick(d)
			return c.force(events.SystemActor, c.id, data)
		}
	}
	runForgeries(t, 6, "", []forgery{
		callForgery("lost with the node", audit.ReasonUnfounded, "deadline", unknownAfter(time.Hour, events.Unknown{Reason: events.ReasonDispatcherLost})),
		callForgery("an early timeout", audit.ReasonUnfounded, "deadline", unknownAfter(time.Minute, events.Unknown{Reason: events.ReasonTimeout})),
		callForgery("an unreported end", audit.ReasonUnfounded, "send_ended", unknownAfter(time.Hour, events.Unknown{Reason: events.ReasonTimeout, SendEnded: true})),
		callForgery("another producer's report", audit.Unauthorized, "holder", func(c *calls) (log, at) {
			return c.claim().forgeReport(rehearsal.Other, events.ReasonReported, events.OutcomeSucceeded, 100)
		}),
		callForgery("a partial result", audit.OutcomeUnfounded, "partial", func(c *calls) (log, at) {
			return c.claim().forgeReport(rehearsal.Producer, events.ReasonReported, events.OutcomePartial, 100)
		}),
		callForgery("a report of a submitted effect", audit.OutcomeUnfounded, "node sends", func(c *calls) (log, at) {
			c.id = c.do(c.Claim(c.submit("a")))
			return c.forgeReport(rehearsal.Producer, events.ReasonReported, events.OutcomeSucceeded, 100)
		}),
		callForgery("sent by the node", audit.OutcomeUnfounded, "neither", func(c *calls) (log, at) {
			return c.claim().forgeEvidence("adapter", events.OutcomeSucceeded, events.MeansCompleted)
		}),
		callForgery("absent at the service", audit.OutcomeUnfounded, "no effect", func(c *calls) (log, at) {
			return c.perform(events.OutcomeUnknown).forgeEvidence("query", events.OutcomeNoEffect, "")
		}),
		callForgery("failed while it runs", audit.OutcomeUnfounded, "running", func(c *calls) (log, at) {
			return c.abandon().forgeEvidence("query", events.OutcomeFailed, "")
		}),
		callForgery("a job while it runs", audit.OutcomeUnfounded, "running", func(c *calls) (log, at) {
			return c.abandon().forgeEvidence("query", events.OutcomeSucceeded, events.MeansAccepted)
		}),
		callForgery("an earlier attempt's failure", audit.OutcomeUnfounded, "earlier attempt", func(c *calls) (log, at) {
			return c.again().perform(events.OutcomeUnknown).forgeEvidence("query", events.OutcomeFailed, "")
		}),
		callForgery("found while it runs", audit.OutcomeUnfounded, "only an unknown", func(c *calls) (log, at) { return c.claim().forgeFinding() }),
		callForgery("found to have failed", audit.OutcomeUnfounded, "succeeded", func(c *calls) (log, at) {
			return c.abandon().forgeReport(rehearsal.Other, events.ReasonReconciled, events.OutcomeFailed, 100)
		}),
		callForgery("found at a lower cost", audit.CostMismatch, "maximum", func(c *calls) (log, at) {
			return c.abandon().forgeReport(rehearsal.Other, events.ReasonReconciled, events.OutcomeSucceeded, 1)
		}),
		callForgery("found without by_caller", audit.Unauthorized, "by_caller", func(c *calls) (log, at) {
			return c.abandon().allowFinders(2, false).forgeFinding()
		}),
		callForgery("found by a stranger", audit.Unauthorized, "no request", func(c *calls) (log, at) {
			c.abandon().do(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
			return c.forgeFinding()
		}),
	})
}

func TestResumedAuditRemembersACollectedCall(t *testing.T) {
	c := newCalls(newPayouts(t, events.NewestLogFormat, "")).perform(events.OutcomeFailed).collect()
	cut := len(c.Entries)
	c.next().perform(events.OutcomeSucceeded)
	if f := saveAndResume(t, c.Entries[:cut], c.Entries[cut-1:]).First; f != nil {
		t.Errorf("finding = %+v, want none", *f)
	}
}

func TestPassportShowsThatACallWasFreedWithoutProof(t *testing.T) {
	c := newCalls(newPayouts(t, events.NewestLogFormat, "")).abandon()
	l, want := c.forgeEvidence("query", events.OutcomeNoEffect, "")
	x := newPassportIssuer(t, l.rebuildHashChain())
	wantFinding(t, audit.Passport(x.buildPassport(c.id, false), x.key.Verifier).First, audit.OutcomeUnfounded, want)
}
