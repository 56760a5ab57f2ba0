package audit_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	keepTrying = "keep_trying: true\nexpires: 64h\n"
	corrected  = `{"amount":90,"invoice":"a"}`
)

type forge = func(*payouts) (*tamperedLog, events.Position)

func stopEvent() events.StepEnded {
	return events.StepEnded{By: rehearsal.Producer.Actor(), Reason: events.ReasonSuperseded, PayloadSHA256: events.DigestBytes([]byte(corrected)), RequestedAt: rehearsal.Start}
}

// stop has the ledger read a queued correction of an attempt.
func (p *payouts) stop(id events.EffectID) events.EffectID {
	c := replacement(p.State.Effect(id), corrected)
	c.Queued = p.At
	p.do(aggregate.Supersede{Prepare: c})
	return id
}

func (p *payouts) revoke(id events.EffectID) events.EffectID {
	p.Do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: id}) // it may be too late
	return id
}

func (p *payouts) withdraw(id events.EffectID) events.EffectID {
	p.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id})
	return id
}

func (p *payouts) reissue(id events.EffectID) events.EffectID {
	p.t.Helper()
	return p.do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id, Replace: true})
}

func (p *payouts) loseHistory(allowed ...events.OperationName) {
	p.do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: allowed}, HistoryMissing: true, Since: p.At})
}

// denyLater has a new policy end an admitted effect, and then restores the policy.
func (p *payouts) denyLater(id events.EffectID) events.EffectID {
	p.do(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
	p.do(aggregate.Sweep{Limit: 10, Recheck: true})
	p.do(aggregate.ChangePolicy{Text: permitAll})
	return id
}

// denyOutright returns a payout that the policy has never accepted.
func (p *payouts) denyOutright() events.EffectID {
	p.do(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
	id := p.Do(rehearsal.Submit(rehearsal.Producer, "payout", `{"amount":100,"invoice":"a"}`, "run", "denied")).EffectID
	p.do(aggregate.ChangePolicy{Text: permitAll})
	return id
}

// forgeReissue appends the reissue of an attempt, with the given number of key changes.
func (p *payouts) forgeReissue(id events.EffectID, changes int) (*tamperedLog, events.Position) {
	p.t.Helper()
	previous := p.State.Effect(id)
	operator, _ := p.State.User(rehearsal.Operator.Actor())
	d, next := *previous.Prepared, p.do(rehearsal.Submit(rehearsal.Producer, "note", `{}`, "other", "spare"))
	link := events.Retry{FirstEffectID: id, FirstCausalID: previous.FirstCausalID(), Previous: id, Number: 2, Reissues: true, KeyChanges: changes,
		By: rehearsal.Operator.Actor(), ByUserID: operator.Identity()}
	if changes > 0 {
		link.KeyEffectID = next
	} else if previous.Claim != nil {
		link.FirstClaimAt = previous.Claim.At
	}
	d.Context.CausalID = aggregate.AttemptName(link.FirstCausalID, 2)
	b := &d.Binding
	l := p.tamper()
	return l, editEvent(l, next, func(ev *event, spare *events.Prepared) {
		b.EffectID, b.Retry, b.IdempotencyKey, b.ContextSHA256 = next, &link, p.stepKey(id, changes), events.DigestOf(&d.Context)
		b.PolicyRevision = spare.Binding.PolicyRevision
		d.BindingDigest = events.DigestOf(b)
		*spare = d
		ev.Actor, ev.Operation, ev.RunID, ev.CausalID = link.By, b.Operation, d.Context.RunID, d.Context.CausalID
	})
}

func TestAuditDetectsForgedEndsOfAStep(t *testing.T) {
	type id = events.EffectID
	producer, operator := rehearsal.Producer.Actor(), rehearsal.Operator.Actor()
	paid := func(p *payouts) id { return p.send(p.submit("a"), 201, paidInFull) }
	declined := func(p *payouts) id { return p.decline(p.submit("a")) }
	after := func(history func(*payouts) id, d events.StepEnded) forge {
		return func(p *payouts) (*tamperedLog, events.Position) { return p.force(d.By, history(p), d) }
	}
	stopWith := func(change func(*events.StepEnded)) events.StepEnded {
		d := stopEvent()
		change(&d)
		return d
	}
	revocation, withdrawal := events.StepEnded{By: operator, Reason: events.ReasonRevoked}, events.StepEnded{By: producer, Reason: events.ReasonWithdrawn}
	const illegal = "cannot be ended"
	runForgeries(t, 7, "", []forgery{
		{"revoked twice", audit.IllegalTransition, illegal, after(func(p *payouts) id { return p.revoke(paid(p)) }, revocation)},
		{"a replaced attempt is revoked", audit.IllegalTransition, illegal, after(func(p *payouts) id { e := declined(p); p.replace(e, "b"); return e }, revocation)},
		{"a payment is withdrawn", audit.IllegalTransition, illegal, after(paid, withdrawal)},
		{"a stop is withdrawn twice", audit.IllegalTransition, illegal, after(func(p *payouts) id { return p.withdraw(p.stop(declined(p))) }, withdrawal)},
		{"a revoked step is stopped", audit.IllegalTransition, illegal, after(func(p *payouts) id { return p.revoke(declined(p)) }, stopEvent())},
		{"a denied step is stopped", audit.IllegalTransition, illegal, after((*payouts).denyOutright, stopEvent())},
		{"a call is stopped", audit.IllegalTransition, illegal, after(func(p *payouts) id { return newCalls(p).claim().id }, stopEvent())},
		{"stopped twice", audit.ReasonUnfounded, "previous correction", after(func(p *payouts) id { return p.stop(paid(p)) }, stopEvent())},
		{"stopped by its own payload", audit.ReasonUnfounded, "payload of the attempt", after(paid, stopWith(func(d *events.StepEnded) {
			d.PayloadSHA256 = events.DigestBytes([]byte(`{"amount":100,"invoice":"a"}`))
		}))},
		{"stopped by an operator", audit.ReasonUnfounded, "superseded", after(paid, stopWith(func(d *events.StepEnded) { d.By = operator }))},
		{"a stop without a digest", audit.ReasonUnfounded, "digest", after(paid, stopWith(func(d *events.StepEnded) { d.PayloadSHA256 = "" }))},
		{"a revocation with a digest", audit.ReasonUnfounded, "digest", after(paid, stopWith(func(d *events.StepEnded) { d.By, d.Reason = operator, events.ReasonRevoked }))},
		{"superseded without a stop", audit.ReasonUnfounded, "same entry", func(p *payouts) (*tamperedLog, events.Position) {
			e, l := p.stop(p.submit("a")), p.tamper()
			dropEvent[events.StepEnded](l, e)
			return l, position(findEvent[events.Settled](l, e, 0))
		}},
		{"a revoked failure is replaced", audit.RetryUnfounded, "revoked", func(p *payouts) (*tamperedLog, events.Position) {
			return p.forgeReplacement(p.revoke(declined(p)), 1)
		}},
		{"a stopped request is retried", audit.RetryUnfounded, "superseded", func(p *payouts) (*tamperedLog, events.Position) {
			first := p.throttle()
			second, l := p.do(rehearsal.Retry(p.State.Effect(first), "t")), p.tamper()
			insertStop(l, first)
			return l, position(findEvent[events.Prepared](l, second, 0))
		}},
		{"a stopped request replaces itself", audit.RetryUnfounded, "has stopped", func(p *payouts) (*tamperedLog, events.Position) {
			first := declined(p)
			second, l := p.replace(first, "a"), p.tamper()
			insertStop(l, first)
			return l, position(findEvent[events.Prepared](l, second, 0))
		}},
		{"dismissed without a stop", audit.IllegalTransition, "superseded", func(p *payouts) (*tamperedLog, events.Position) {
			e := p.do(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: p.send(p.submit("a"), 0, ""), Reason: "seen"})
			return p.force(operator, e, events.Dismissed{})
		}},
		{"dismissed without an acknowledgement", audit.IllegalTransition, "acknowledged", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(operator, p.stop(p.send(p.submit("a"), 0, "")), events.Dismissed{})
		}},
	})
	runForgeries(t, 6, "", []forgery{
		{"a stop in format 6", audit.UnknownVersion, "before log format 7", after(paid, stopEvent())},
		{"a payment is revoked in format 6", audit.IllegalTransition, illegal, after(paid, revocation)},
		{"a failure is withdrawn in format 6", audit.IllegalTransition, illegal, after(declined, withdrawal)},
	})
}

// insertStop adds a stop to the entry that has settled an attempt.
func insertStop(l *tamperedLog, id events.EffectID) {
	i, j := findEvent[events.Settled](l, id, 0)
	ev := l.log[i].Events[j]
	ev.Actor, ev.Data = rehearsal.Producer.Actor(), stopEvent()
	l.appendEvent(i, ev)
}

func TestAuditDetectsUnfoundedReissues(t *testing.T) {
	type id = events.EffectID
	after := func(name, about string, changes int, history func(*payouts, id)) forgery {
		return forgery{name, audit.RetryUnfounded, about, func(p *payouts) (*tamperedLog, events.Position) {
			first := p.submit("a")
			history(p, first)
			return p.forgeReissue(first, changes)
		}}
	}
	runForgeries(t, 7, "", []forgery{
		after("unknown", "has not ended", 0, func(p *payouts, e id) { p.send(e, 0, "") }),
		after("paid", "may have happened", 1, func(p *payouts, e id) { p.send(e, 201, paidInFull) }),
		after("free, but not released", "may have happened", 1, func(p *payouts, e id) { p.correct(p.send(e, 201, paidInFull), 1, cents(0), false) }),
		after("undone, and charged again", "may have happened", 1, func(p *payouts, e id) {
			p.correct(p.send(e, 201, paidInFull), 1, cents(0), true)
			p.correct(e, 2, cents(5), false)
		}),
		after("revoked", "revoked", 1, func(p *payouts, e id) { p.revoke(p.decline(e)) }),
		after("denied later, and revoked", "revoked", 0, func(p *payouts, e id) { p.revoke(p.denyLater(e)) }),
		after("withdrawn", "withdrawn", 0, func(p *payouts, e id) { p.withdraw(e) }),
		after("withdrawn after its failure", "withdrawn", 1, func(p *payouts, e id) { p.withdraw(p.decline(e)) }),
		after("superseded", "corrected", 1, func(p *payouts, e id) { p.stop(p.decline(e)) }),
		after("the key stays after a failure", "link", 0, func(p *payouts, e id) { p.decline(e) }),
		after("its operation is not allowed after a gap", "not allowed", 1, func(p *payouts, e id) { p.decline(e); p.loseHistory("note") }),
		{"denied outright", audit.RetryUnfounded, "denied", func(p *payouts) (*tamperedLog, events.Position) { return p.forgeReissue(p.denyOutright(), 0) }},
	})
	runForgeries(t, 6, "", []forgery{
		after("denied before the upgrade", "another name", 0, func(p *payouts, e id) { p.denyLater(e); p.Upgrade() }),
		after("a gap before the upgrade", "another name", 1, func(p *payouts, e id) { p.decline(e); p.loseHistory("note", "payout"); p.Upgrade() }),
		after("free before the upgrade", "may have happened", 1, func(p *payouts, e id) {
			p.correct(p.send(e, 201, paidInFull), 1, cents(0), false)
			p.Upgrade()
			p.correct(e, 2, cents(0), true)
		}),
		{"in format 6", audit.UnknownVersion, "before log format 7", func(p *payouts) (*tamperedLog, events.Position) { return p.forgeReissue(p.decline(p.submit("a")), 1) }},
	})
}

func TestAuditDetectsAlteredReissues(t *testing.T) {
	operator := rehearsal.Operator.Actor()
	version := func(n int) func(*events.Prepared) {
		return func(d *events.Prepared) {
			d.Binding.OperationVersion, d.Binding.OperationDigest = int64(n), rehearsal.Contract(fmt.Sprintf(payoutContract, n, "")).Digest
		}
	}
	declined := func(p *payouts) events.EffectID { return p.reissue(p.decline(p.submit("a"))) }
	waiting := func(p *payouts) events.EffectID {
		id := p.submit("a")
		p.register(2, "")
		p.register(3, "")
		return p.reissue(id)
	}
	runForgeries(t, 7, "", []forgery{
		{"by the ledger", audit.RetryUnfounded, "only an operator", editedRetry(declined, func(d *events.Prepared) { d.Binding.Retry.By = events.SystemActor })},
		{"also a replacement", audit.RetryUnfounded, "link", editedRetry(declined, func(d *events.Prepared) { d.Binding.Retry.Replaces = true })},
		{"another payload", audit.RetryUnfounded, "request differs", editedRetry(declined, func(d *events.Prepared) {
			d.Payload, d.Binding.PayloadSHA256 = events.Raw(corrected), events.DigestBytes([]byte(corrected))
		})},
		{"another request digest", audit.RetryUnfounded, "request differs", editedRetry(declined, func(d *events.Prepared) { d.RequestSHA256 = events.ZeroDigest })},
		{"a lower cost", audit.RetryUnfounded, "maximum cost", editedRetry(declined, func(d *events.Prepared) { d.Binding.MaxCost = cents(1) })},
		{"a version in between", audit.RetryUnfounded, "newest", editedRetry(waiting, version(2))},
		{"nothing changes", audit.RetryUnfounded, "own version and task", editedRetry(waiting, version(1))},
		{"another resource", audit.RetryUnfounded, "another resource", editedRetry(waiting, func(d *events.Prepared) { d.Binding.Resource = "x" })},
		{"another business key", audit.RetryUnfounded, "business key", editedRetry(waiting, func(d *events.Prepared) { d.Binding.BusinessKey = "x" })},
		{"without a next attempt", audit.ReasonUnfounded, "same entry", func(p *payouts) (*tamperedLog, events.Position) {
			id, l := p.revoke(p.submit("a")), p.tamper()
			return l, editEvent(l, id, func(_ *event, d *events.Settled) { d.Reason = events.ReasonReissued })
		}},
		{"paused", audit.PauseIgnored, "prepared", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.decline(p.submit("a"))
			p.do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "payout"}, Reason: "incident"})
			return p.forgeReissue(id, 1)
		}},
		{"out of a closed task", audit.RetryUnfounded, "closed", func(p *payouts) (*tamperedLog, events.Position) {
			p.do(p.OpenTask(rehearsal.Operator, "u", "", cents(500), rehearsal.Producer))
			first := p.decline(p.submit("a"))
			second, l := p.do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: first, Replace: true, TaskID: "u"}), p.tamper()
			i, _ := findEvent[events.Settled](l, first, 0)
			l.appendEvent(i, event{Tenant: "main", Actor: operator, TaskID: "t", Data: events.TaskClosed{}})
			return l, position(findEvent[events.Prepared](l, second, 0))
		}},
	})
}

func TestAuditDetectsForgedReopenings(t *testing.T) {
	after := func(by aggregate.Caller, history func(*calls)) forge {
		return func(p *payouts) (*tamperedLog, events.Position) {
			c := newCalls(p)
			history(c)
			return p.force(by.Actor(), c.id, events.StepReopened{By: by.Actor()})
		}
	}
	operator := rehearsal.Operator
	lost := func(c *calls) { c.perform(events.OutcomeNoEffect).loseHistory("call") }
	runForgeries(t, 7, "", []forgery{
		{"without a gap", audit.IllegalTransition, "gap", after(operator, func(c *calls) { c.perform(events.OutcomeNoEffect) })},
		{"twice", audit.IllegalTransition, "gap", after(operator, func(c *calls) { lost(c); c.reissue(c.id) })},
		{"the attempt before the next", audit.IllegalTransition, "latest", after(operator, func(c *calls) { lost(c); c.begin("k", 100, c.reissue(c.id)) })},
		{"performed", audit.RetryUnfounded, "may have happened", after(operator, func(c *calls) { c.perform(events.OutcomeSucceeded).loseHistory("call") })},
		{"not allowed", audit.RetryUnfounded, "not allowed", after(operator, func(c *calls) { c.perform(events.OutcomeNoEffect).loseHistory() })},
		{"by its producer", audit.Unauthorized, "role", after(rehearsal.Producer, lost)},
	})
	runForgeries(t, 6, "", []forgery{{"in format 6", audit.UnknownVersion, "before log format 7", after(operator, lost)}})
}

// submitWithToken returns a payout that was requested with a bearer token, and the command that removes the token.
func (p *payouts) submitWithToken() (events.EffectID, aggregate.RemoveToken) {
	add := p.AddToken(rehearsal.Producer, "secret")
	p.do(add)
	c := rehearsal.Submit(rehearsal.Producer, "payout", `{"amount":100,"invoice":"a"}`, "run", "a")
	c.TokenID = add.Token.ID
	return p.do(c), aggregate.RemoveToken{User: add.Token.User, ID: add.Token.ID}
}

func (p *payouts) throttleAttempt(id events.EffectID) events.EffectID {
	p.t.Helper()
	p.At = max(p.At, p.State.NotBefore(p.State.Effect(id)))
	return p.State.LatestAttempt("main", "run", p.State.Effect(p.send(id, 429, "{}")).FirstCausalID())
}

func TestAuditDetectsForgedRetriesByTheLedgerInFormat7(t *testing.T) {
	removed := events.Settled{Outcome: events.OutcomeNoEffect, Reason: events.ReasonTokenRemoved, Evidence: events.Evidence{Source: "ledger"}}
	throttled := func(attempts int) func(*payouts) events.EffectID {
		return func(p *payouts) events.EffectID {
			p.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", ExpiresAt: p.At.Add(month).String()}))
			p.do(aggregate.ChangeLimits{Limits: withPermitTTL(p.State.Head().Limits, 24*time.Hour), Replaces: 1})
			id := p.submit("a")
			for range attempts - 1 {
				id = p.throttleAttempt(id)
			}
			return id
		}
	}
	runForgeries(t, 7, keepTrying, []forgery{
		{"the delay of format 6", audit.RetryUnfounded, "link", editedRetry(throttled(14), func(d *events.Prepared) { d.Binding.Retry.DelayMS = 1_800_000 })},
		{"claimed without its token", audit.Unauthorized, "token", func(p *payouts) (*tamperedLog, events.Position) {
			first, remove := p.submitWithToken()
			second := p.throttleAttempt(first)
			p.do(remove)
			return p.forceClaim(second)
		}},
		{"made without its token", audit.RetryUnfounded, "token", func(p *payouts) (*tamperedLog, events.Position) {
			first, remove := p.submitWithToken()
			second, l := p.throttleAttempt(first), p.tamper()
			i, _ := findEvent[events.Admitted](l, first, 0)
			l.appendEvent(i, event{Tenant: events.SystemTenant, Actor: events.SystemActor, Data: events.TokenRemoved{User: remove.User, ID: remove.ID}})
			return l, position(findEvent[events.Prepared](l, second, 0))
		}},
		{"its token exists", audit.ReasonUnfounded, "token_removed", func(p *payouts) (*tamperedLog, events.Position) {
			first, _ := p.submitWithToken()
			return p.force(events.SystemActor, p.throttleAttempt(first), removed)
		}},
		{"the producer's attempt loses its token", audit.ReasonUnfounded, "token_removed", func(p *payouts) (*tamperedLog, events.Position) {
			first, remove := p.submitWithToken()
			p.do(remove)
			return p.force(events.SystemActor, first, removed)
		}},
	})
	runForgeries(t, 6, keepTrying, []forgery{
		{"attempt 91", audit.RetryUnfounded, "left for people", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.submit("a")
			for n := range 89 {
				id = p.replace(id, strings.Repeat("b", n+1))
			}
			p.Restart()
			last, l := p.throttleAttempt(id), p.tamper()
			upgrade := editNthEvent(l, "", 1, func(_ *event, opened *events.LedgerOpened) { opened.Format = 7 })
			for i := int(upgrade.Seq) - 1; i < len(l.log); i++ {
				l.log[i].V = 7
			}
			return l, position(findEvent[events.Prepared](l, last, 0))
		}},
	})
}

func withPermitTTL(l events.Limits, ttl time.Duration) events.Limits {
	l.PermitTTLMS = ttl.Milliseconds()
	return l
}
