package audit_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// asFormat4 returns the valid format 3 log so far, relabeled as format 4. This forces decisions into
// a format 4 log that only the rules of format 3 allow.
func (p *payouts) asFormat4() *tamperedLog {
	p.t.Helper()
	d := p.tamper()
	editEvent(d, "", func(_ *event, o *events.LedgerOpened) { o.Format = 4 })
	for i := range d.log {
		d.log[i].V = 4
	}
	return d
}

// forceResubmission starts a resubmission that the ledger did not decide.
func (p *payouts) forceResubmission(id events.EffectID) (*tamperedLog, events.Position) {
	p.t.Helper()
	operator := rehearsal.Operator.Actor()
	attempt := events.AttemptID((&tamperedLog{fresh: 1 << 20}).newID(p.At))
	return p.force(operator, id, events.ReconcileStarted{AttemptID: attempt, Method: events.MethodResubmitSameKey, AuthorizedBy: operator,
		Dispatcher: p.Dispatcher(), Deadline: p.At.Add(time.Second)})
}

func (p *payouts) addCommittee(without ...aggregate.Caller) {
	users := slices.DeleteFunc(rehearsal.Committee(), func(u events.User) bool {
		return slices.Contains(without, aggregate.Caller{Tenant: u.Tenant, Principal: u.Principal})
	})
	p.do(aggregate.ChangeAccess{Users: append(rehearsal.Users(), users...)})
}

func TestAuditDetectsForcedResubmission(t *testing.T) {
	lose := func(p *payouts) events.EffectID { return p.send(p.submit("a"), 0, "") }
	p := newPayouts(t, events.NewestLogFormat, uniqueInvoice)
	if valid, _ := p.forceResubmission(lose(p)); runAudit(valid.rebuildHashChain()).First != nil {
		t.Fatalf("finding in a valid resubmission: %+v, want none", *runAudit(valid.rebuildHashChain()).First)
	}
	afterRemovalOf := func(removed aggregate.Caller) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			p.addCommittee()
			p.do(aggregate.ChangePolicy{Text: permitAll + `@approvals("2") forbid(principal, action == Action::"commit", resource);`})
			id := p.submit("a")
			p.do(p.Approve(rehearsal.Ann, id))
			p.do(p.Approve(rehearsal.Ben, id))
			p.send(id, 0, "")
			p.addCommittee(removed)
			return p.forceResubmission(id)
		}
	}
	runForgeries(t, 4, uniqueInvoice, []forgery{
		{"the first approver was removed", audit.TooFewApprovers, "requires 2", afterRemovalOf(rehearsal.Ann)},
		{"the last approver was removed", audit.Unauthorized, "lost its authorization", afterRemovalOf(rehearsal.Ben)},
		{"its replacement was paid", audit.DuplicateBusinessKey, "later effect", func(p *payouts) (*tamperedLog, events.Position) {
			id, replacement := lose(p), p.submit("a")
			p.do(p.Approve(rehearsal.Approver, replacement))
			p.send(replacement, 201, paidBody)
			return p.forceResubmission(id)
		}},
		{"its replacement has a permit", audit.DuplicateBusinessKey, "later effect", func(p *payouts) (*tamperedLog, events.Position) {
			id := lose(p)
			p.do(p.Approve(rehearsal.Approver, p.do(rehearsal.Prepare(rehearsal.Producer, "payout", `{"amount":100,"invoice":"a"}`, "run", "again"))))
			return p.forceResubmission(id)
		}},
		{"history is missing", audit.RetryUnfounded, "older than a gap", func(p *payouts) (*tamperedLog, events.Position) {
			id := lose(p)
			p.Restore(len(p.Entries))
			return p.forceResubmission(id)
		}},
		{"an operator ignores it", audit.OutcomeUnfounded, "on its way", func(p *payouts) (*tamperedLog, events.Position) {
			id := lose(p)
			p.do(p.Start(rehearsal.Operator, id, events.MethodQuery))
			p.do(p.Settle(rehearsal.Operator, id, events.OutcomeNoEffect))
			d := p.tamper()
			editEvent(d, id, func(_ *event, s *events.ReconcileStarted) { s.Method = events.MethodResubmitSameKey })
			return d, position(findEvent[events.Settled](d, id, 0))
		}},
		{"its key is outdated", audit.DuplicateBusinessKey, "newest version", func(p *payouts) (*tamperedLog, events.Position) {
			id := lose(p)
			p.register(2, "unique: {key: 'invoice/${payload.invoice}'}\n")
			return p.forceResubmission(id)
		}},
	})
}

// Each log is valid in format 3, and must be rejected in format 4.
func TestAuditAppliesMoneyRulesOfTheEntrysFormat(t *testing.T) {
	daily := events.TaskLimit{Unit: "usd_cents", Max: 100, Window: events.WindowDay}
	soft := daily
	soft.Over = events.OverApproval
	admitsSecond := func(change func(*payouts)) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			p.setLimits(soft)
			p.send(p.submit("a"), 202, "")
			change(p)
			id := p.submit("b")
			d := p.asFormat4()
			return d, position(findEvent[events.Admitted](d, id, 0))
		}
	}
	runForgeries(t, 3, "", []forgery{
		{"an old version has no key", audit.ContractMismatch, "business key", func(p *payouts) (*tamperedLog, events.Position) {
			p.register(2, uniqueInvoice)
			id := p.do(rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "t", Operation: "payout", Version: 1,
				Payload: events.Raw(`{"amount":100,"invoice":"a"}`), SealedContext: rehearsal.Sealed("run", "old")}))
			d := p.asFormat4()
			return d, position(findEvent[events.Prepared](d, id, 0))
		}},
		{"a retry has no key", audit.ContractMismatch, "business key", func(p *payouts) (*tamperedLog, events.Position) {
			first := p.send(p.submit("a"), 429, "")
			p.register(2, uniqueInvoice)
			id := p.do(rehearsal.Retry(p.State.Effect(first), "t"))
			d := p.asFormat4()
			return d, position(findEvent[events.Prepared](d, id, 0))
		}},
		{"a claim without a key", audit.DuplicateBusinessKey, "newest version", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.submit("a")
			p.register(2, uniqueInvoice)
			p.do(p.Claim(id))
			d := p.asFormat4()
			return d, position(findEvent[events.Dispatched](d, id, 0))
		}},
		{"an approval names one of two holders", audit.DuplicateBusinessKey, "not approved", func(p *payouts) (*tamperedLog, events.Position) {
			p.register(2, uniqueInvoice)
			p.submit("a")
			second, third := p.submit("a"), p.submit("a")
			p.do(p.Approve(rehearsal.Approver, second))
			p.do(p.Approve(rehearsal.Approver, third))
			d := p.asFormat4()
			return d, position(findEvent[events.Permitted](d, third, 0))
		}},
		{"a soft limit is made hard", audit.LimitOverdrawn, "exceeded", admitsSecond(func(p *payouts) { p.setLimits(daily) })},
		{"a limit is removed and put back", audit.LimitOverdrawn, "exceeded", admitsSecond(func(p *payouts) {
			p.setLimits([]events.TaskLimit{}...)
			p.setLimits(soft)
		})},
		{"a backlog leaves with the next allowance", audit.LimitOverdrawn, "exceeded", func(p *payouts) (*tamperedLog, events.Position) {
			p.setLimits(events.TaskLimit{Unit: "usd_cents", Max: 100, Window: "5s"})
			held := p.submit("a")
			p.Tick(10 * time.Second)
			p.send(held, 202, "")
			id := p.submit("b")
			d := p.asFormat4()
			return d, position(findEvent[events.Admitted](d, id, 0))
		}},
		{"a key is reused after a resubmission of unknown fate", audit.DuplicateBusinessKey, "same business key", func(p *payouts) (*tamperedLog, events.Position) {
			p.register(2, uniqueInvoice)
			first := p.send(p.submit("a"), 0, "")
			p.do(p.Start(rehearsal.Operator, first, events.MethodResubmitSameKey))
			p.do(p.report(first, 400, ""))
			id := p.submit("a")
			d := p.asFormat4()
			return d, position(findEvent[events.Permitted](d, id, 0))
		}},
		{"a rejected run with a contradiction", audit.IllegalTransition, "in doubt", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.send(p.submit("a"), 400, "")
			p.webhook(id, `{"state":"lost"}`)
			p.do(aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunRejected})
			d := p.asFormat4()
			editEvent(d, id, func(_ *event, c *events.Contradicted) { c.Differs = []events.Difference{events.DiffersInOutcome} })
			return d, position(findEvent[events.RunFinished](d, "", 0))
		}},
	})
}

func TestAuditDetectsIgnoredApproversOfControl(t *testing.T) {
	// The log is valid for a limit that anyone can lift. The forgery names its approvers afterward.
	limit := func(group string, n int) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			p.addCommittee()
			p.setLimits(events.TaskLimit{Unit: "usd_cents", Max: 1, Window: events.WindowDay, Over: events.OverApproval})
			id := p.submit("a")
			p.do(p.Approve(rehearsal.Cal, id))
			d := p.tamper()
			editEvent(d, "", func(_ *event, a *events.TaskAmended) { (*a.Limits)[0].Approvers, (*a.Limits)[0].Approvals = group, n })
			return d, position(findEvent[events.Permitted](d, id, 0))
		}
	}
	runForgeries(t, 4, uniqueInvoice, []forgery{
		{"a limit's group", audit.Unauthorized, "groups", limit("finance", 0)},
		{"a limit's number", audit.TooFewApprovers, "the limit", limit("", 2)},
		{"a key's number", audit.TooFewApprovers, "the business key", func(p *payouts) (*tamperedLog, events.Position) {
			p.submit("a")
			id := p.submit("a")
			p.register(2, uniqueInvoice)
			p.do(p.Approve(rehearsal.Approver, id))
			d := p.tamper()
			text := fmt.Sprintf(payoutContract, 2, strings.Replace(uniqueInvoice, "approval}", "approval, approvals: 2}", 1))
			editNthEvent(d, "", len(rehearsal.Contracts())+1, func(_ *event, o *events.OperationRegistered) {
				o.Contract, o.Digest = text, rehearsal.Contract(text).Digest
			})
			return d, position(findEvent[events.Permitted](d, id, 0))
		}},
	})
}

func TestAuditDetectsLostAuthority(t *testing.T) {
	withAuth := func(auth events.Auth) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			id := p.submit("a")
			d := p.tamper()
			return d, editEvent(d, id, func(_ *event, x *events.Prepared) {
				auth.UserID = x.Context.Auth.UserID
				x.Context.Auth = auth
				x.Binding.ContextSHA256 = events.DigestOf(x.Context)
				x.BindingDigest = events.DigestOf(x.Binding)
			})
		}
	}
	withToken := func(owner aggregate.Caller, lifetime time.Duration) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			sha := events.DigestBytes([]byte("token"))
			user, _ := p.State.User(owner.Actor())
			p.do(aggregate.AddToken{UserID: user.Identity(), Token: events.Token{ID: events.TokenID(sha), SHA256: sha, User: owner.Actor(), ExpiresAt: p.At.Add(lifetime)}})
			p.Tick(time.Minute)
			return withAuth(events.Auth{Source: "token", Strength: "bearer", TokenID: events.TokenID(sha)})(p)
		}
	}
	runForgeries(t, 4, "", []forgery{
		{"a retry of a revoked step", audit.RetryUnfounded, "revoked", func(p *payouts) (*tamperedLog, events.Position) {
			first := p.send(p.submit("a"), 429, "")
			id := p.do(rehearsal.Retry(p.State.Effect(first), "t"))
			d := p.tamper()
			i, j := findEvent[events.Settled](d, first, 0)
			ev := d.log[i].Events[j]
			ev.Actor = rehearsal.Operator.Actor()
			ev.Data = events.StepEnded{By: ev.Actor, Reason: events.ReasonRevoked}
			d.appendEvent(i, ev)
			return d, position(findEvent[events.Prepared](d, id, 0))
		}},
		{"a step is withdrawn by another producer", audit.ReasonUnfounded, "withdrawn", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(rehearsal.Other.Actor(), p.send(p.submit("a"), 429, ""), events.StepEnded{By: rehearsal.Other.Actor(), Reason: events.ReasonWithdrawn})
		}},
		{"a paid step is ended", audit.IllegalTransition, "cannot be ended", func(p *payouts) (*tamperedLog, events.Position) {
			operator := rehearsal.Operator.Actor()
			return p.force(operator, p.send(p.submit("a"), 201, paidBody), events.StepEnded{By: operator, Reason: events.ReasonRevoked})
		}},
		{"a removed holder closes its subtask", audit.Unauthorized, "close the task", func(p *payouts) (*tamperedLog, events.Position) {
			p.do(p.OpenTask(rehearsal.Producer, "child", "t", cents(100), rehearsal.Other))
			p.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Holders: []events.Actor{rehearsal.Other.Actor()}}))
			d, at := p.force(rehearsal.Producer.Actor(), "", events.TaskClosed{})
			editEvent(d, "", func(ev *event, _ *events.TaskClosed) { ev.TaskID = "child" })
			return d, at
		}},
		{"another user's token", audit.Unauthorized, "token", withToken(rehearsal.Other, time.Hour)},
		{"an expired token", audit.Unauthorized, "token", withToken(rehearsal.Producer, time.Second)},
		{"a token that does not exist", audit.Unauthorized, "token", withAuth(events.Auth{Source: "token", Strength: "bearer", TokenID: "0123456789abcdef"})},
		{"a token without an ID", audit.Unauthorized, "token", withAuth(events.Auth{Source: "token", Strength: "bearer"})},
		{"a token that claims to be a key", audit.Unauthorized, "token", withAuth(events.Auth{Source: "nkey", Strength: "signature", TokenID: "0123456789abcdef"})},
	})
}

func TestAuditDetectsDroppedEvidence(t *testing.T) {
	operator, system := rehearsal.Operator.Actor(), events.SystemActor
	collect := func(p *payouts, id events.EffectID) (*tamperedLog, events.Position) {
		p.Tick(48 * time.Hour)
		return p.force(system, "", events.Collected{Effects: []events.EffectID{id}, Horizon: p.At})
	}
	editDiffers := func(all ...events.Difference) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			id := p.send(p.submit("a"), 201, paidBody)
			p.webhook(id, `{"state":"paid","id":"po_2","amount":120}`)
			d := p.tamper()
			return d, editEvent(d, id, func(_ *event, c *events.Contradicted) { c.Differs = all })
		}
	}
	runForgeries(t, 4, "", []forgery{
		{"an open contradiction is collected", audit.CollectedEarly, "contradiction", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.send(p.submit("a"), 400, "")
			p.webhook(id, paidWebhook)
			return collect(p, id)
		}},
		{"a job of an extended task is collected", audit.CollectedEarly, "accepted job", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.send(p.submit("a"), 202, "")
			p.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", ExpiresAt: p.At.Add(96 * time.Hour).String()}))
			return collect(p, id)
		}},
		{"a difference in cost is left out", audit.IllegalTransition, "differences", editDiffers(events.DiffersInProviderRef)},
		{"a difference in the reference is left out", audit.IllegalTransition, "differences", editDiffers(events.DiffersInCost)},
		{"no difference", audit.IllegalTransition, "differences", editDiffers()},
		{"a release that the rule does not state", audit.CostMismatch, "releases", editWebhookResult(202, `{"state":"lost"}`, func(c *events.Completed) { c.Released = cents(100) })},
		{"a release is left out", audit.CostMismatch, "releases", editWebhookResult(202, `{"state":"failed"}`, func(c *events.Completed) { c.Released = nil })},
		{"a second reference as a corroboration", audit.IllegalTransition, "already has one", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(system, p.send(p.submit("a"), 201, paidBody), events.Corroborated{ProviderRef: "po_2", Evidence: events.Evidence{Source: "query"}})
		}},
		{"a contradiction as a corroboration", audit.OutcomeUnfounded, "another outcome", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(system, p.send(p.submit("a"), 400, ""), events.Corroborated{Means: events.MeansCompleted, ProviderRef: "po_1", Evidence: events.Evidence{Source: "webhook",
				Rule: "webhook.rules[0]", Named: events.Raw(`{"cost":{"usd_cents":100},"provider_ref":"po_1"}`)}})
		}},
		{"nothing to acknowledge", audit.IllegalTransition, "acknowledged", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(operator, p.send(p.submit("a"), 201, paidBody), events.Acknowledged{By: operator, Reason: "seen"})
		}},
		{"an alarm is closed by the producer", audit.Unauthorized, "role", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.send(p.submit("a"), 400, "")
			p.webhook(id, paidWebhook)
			return p.force(rehearsal.Producer.Actor(), id, events.Acknowledged{By: rehearsal.Producer.Actor(), Reason: "seen"})
		}},
		{"unapplied although the effect exists", audit.ReasonUnfounded, "cause", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(system, p.send(p.submit("a"), 400, ""), events.EvidenceUnapplied{Cause: events.UnappliedCollected, Fingerprint: events.ZeroDigest})
		}},
		{"a finished effect is retained", audit.IllegalTransition, "retained", func(p *payouts) (*tamperedLog, events.Position) {
			return p.force(system, p.send(p.submit("a"), 201, paidBody), events.Retained{Until: p.State.Task("main", "t").ExpiresAt})
		}},
	})
}
