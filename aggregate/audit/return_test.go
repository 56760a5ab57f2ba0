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
)

// returningContract is [payoutContract] with a last rule for a return, in its query and in its webhook.
var returningContract = strings.NewReplacer(
	"  resubmit_same_key:", `    - {when: response.json.state == "returned", outcome: returned, provider_ref: response.json.id, cost: {usd_cents: response.json.fee}}
  resubmit_same_key:`,
	"%s", `    - {when: request.json.state == "returned", outcome: returned, provider_ref: request.json.id, cost: {usd_cents: request.json.fee}}
%s`).Replace(payoutContract)

// returns builds a valid log of the payout `id`, whose service can report a return.
type returns struct {
	*payouts
	id events.EffectID
}

// newReturns returns a log in which the payout is admitted. `oldAndNew` edits its contract.
func newReturns(p *payouts, oldAndNew ...string) *returns {
	p.text = strings.NewReplacer(oldAndNew...).Replace(returningContract)
	p.register(2, uniqueInvoice)
	return &returns{p, p.submit("a")}
}

func returnBody(reference string, fee any) string {
	return fmt.Sprintf(`{"state":"returned","id":%q,"fee":%v}`, reference, fee)
}

func (r *returns) then(c aggregate.Command) *returns { r.do(c); return r }
func (r *returns) answer(status int64) *returns      { r.send(r.id, status, paidInFull); return r }
func (r *returns) pay() *returns                     { return r.answer(201) }
func (r *returns) lose() *returns                    { return r.answer(0) }

func (r *returns) giveBack(reference string, fee any) *returns {
	return r.then(r.delivery(r.id, returnBody(reference, fee)))
}

func (r *returns) confirm(reference string) *returns {
	return r.then(r.delivery(r.id, strings.Replace(paidInFull, "po_1", reference, 1)))
}

func (r *returns) settle(o events.Outcome) *returns {
	return r.then(r.Settle(rehearsal.Operator, r.id, o))
}

func (r *returns) undo(fee int64) *returns {
	return r.then(r.Correct(rehearsal.Operator, r.id, cents(fee), true))
}

func (r *returns) missRule() *returns {
	return r.then(aggregate.ReportUnapplied{Tenant: "main", RunID: "run", CausalID: r.State.CausalOf(r.id).CausalID, Operation: "payout",
		Fingerprint: events.ZeroDigest, IsReturn: true})
}

func (r *returns) refund() *returns { return r.then(r.Claim(r.submitReceipt(r.id))) }

func (r *returns) about() *events.About {
	return &events.About{Producer: rehearsal.Producer.Actor(), Step: r.State.Effect(r.id).FirstCausalID(), Resource: "payouts", BusinessKey: "a"}
}

// returned builds the event with which the ledger would record a clear return of the whole payout.
func (r *returns) returned(reference string, fee int64) events.Returned {
	d := events.Returned{About: r.about(), Cost: cents(fee), ProviderRef: reference, Evidence: r.delivery(r.id, returnBody(reference, fee)).Result.Evidence}
	if fee < 100 {
		d.Released = cents(100 - fee)
	}
	return d
}

// forceAll appends an entry with events that the ledger did not decide, and returns the position of the first.
func (r *returns) forceAll(actor events.Actor, first events.Data, more ...events.Data) (*tamperedLog, events.Position) {
	l, at := r.force(actor, r.id, first)
	for _, data := range more {
		ev := l.log[len(l.log)-1].Events[0]
		ev.Data = data
		l.appendEvent(len(l.log)-1, ev)
	}
	return l, at
}

// forceReturn records a return as clear, and first settles an unknown payout.
func (r *returns) forceReturn(reference string, fee int64) (*tamperedLog, events.Position) {
	d := r.returned(reference, fee)
	if r.State.Effect(r.id).Settled != nil {
		return r.forceAll(events.SystemActor, d)
	}
	return r.forceAll(events.SystemActor, events.Settled{About: d.About, Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted,
		Reason: events.ReasonReconciled, Evidence: d.Evidence, Cost: cents(100), ProviderRef: reference}, d)
}

func (r *returns) forceDeferred(body string) (*tamperedLog, events.Position) {
	v := r.delivery(r.id, body).Result
	return r.forceAll(events.SystemActor, events.EvidenceDeferred{Outcome: v.Outcome, Means: v.Means, ProviderRef: v.ProviderRef, StatedCost: v.Cost, Evidence: v.Evidence})
}

func (r *returns) forceCorrection(cost, charged, released events.Amounts, releaseKey bool) (*tamperedLog, events.Position) {
	d := r.correction(r.id, len(r.State.Effect(r.id).Corrections)+1, cost, releaseKey)
	d.Charged, d.Released = charged, released
	return r.forceAll(rehearsal.Operator.Actor(), d)
}

func (r *returns) forceReopening(by aggregate.Caller) (*tamperedLog, events.Position) {
	return r.forceAll(by.Actor(), events.StepReopened{By: by.Actor()})
}

func editReturns[T events.Data](r *returns, edit func(*T)) (*tamperedLog, events.Position) {
	l := r.tamper()
	return l, editEvent(l, r.id, func(_ *event, d *T) { edit(d) })
}

// dropBehindSettlement removes the first event of type T, and returns the position of the settlement.
func dropBehindSettlement[T events.Data](r *returns) (*tamperedLog, events.Position) {
	l := r.tamper()
	dropEvent[T](l, r.id)
	return l, position(findEvent[events.Settled](l, r.id, 0))
}

type returnForgery struct {
	name  string
	code  audit.Code
	about string
	forge func(*returns) (*tamperedLog, events.Position)
}

func runReturnForgeries(t *testing.T, all []returnForgery, oldAndNew ...string) {
	for _, c := range all {
		runForgeries(t, events.NewestLogFormat, uniqueInvoice, []forgery{{c.name, c.code, c.about, func(p *payouts) (*tamperedLog, events.Position) {
			return c.forge(newReturns(p, oldAndNew...))
		}}})
	}
}

func TestAuditDetectsUnclearReturns(t *testing.T) {
	after := func(name, about, reference string, fee int64, history func(*returns) *returns) returnForgery {
		return returnForgery{name, audit.OutcomeUnfounded, about, func(r *returns) (*tamperedLog, events.Position) { return history(r).forceReturn(reference, fee) }}
	}
	for _, history := range []func(*returns) *returns{(*returns).pay, (*returns).lose} {
		l, _ := history(newReturns(newPayouts(t, events.NewestLogFormat, uniqueInvoice))).forceReturn("po_1", 3)
		if f := runAudit(l.rebuildHashChain()).First; f != nil {
			t.Fatalf("finding in the return that the cases start from: %+v, want none", *f)
		}
	}
	runReturnForgeries(t, []returnForgery{
		after("another reference", "provider reference", "po_2", 3, (*returns).pay),
		after("the whole cost", "too high for a fee", "po_1", 100, (*returns).pay),
		after("more than the cost", "too high for a fee", "po_1", 101, (*returns).pay),
		after("the whole cost of an unknown payout", "too high for a fee", "po_1", 100, (*returns).lose),
		after("a failure", "did not succeed", "po_1", 0, func(r *returns) *returns { return r.answer(402) }),
		after("a corrected failure", "did not succeed", "po_1", 3, func(r *returns) *returns {
			return r.answer(402).then(r.Correct(rehearsal.Operator, r.id, cents(100), false))
		}),
		after("older than a gap", "gap", "po_1", 3, func(r *returns) *returns { r.pay().loseHistory(); return r }),
		after("after a second payment", "contradiction", "po_1", 3, func(r *returns) *returns { return r.pay().confirm("po_2") }),
		after("after unapplied evidence", "other evidence", "po_1", 3, func(r *returns) *returns { return r.pay().missRule() }),
		after("an earlier attempt was paid", "in doubt", "po_1", 3, func(r *returns) *returns {
			first := r.answer(402).id
			r.id = r.replace(first, "a")
			return r.pay().then(r.delivery(first, paidInFull))
		}),
		after("a resubmitted payout", "another send", "po_1", 3, func(r *returns) *returns {
			return r.lose().then(r.Start(rehearsal.Operator, r.id, events.MethodResubmitSameKey)).then(r.End(r.id, "", false))
		}),
		after("an operator has denied a send with its key", "another send", "po_1", 3, func(r *returns) *returns {
			r.id = r.replace(r.lose().settle(events.OutcomeNoEffect).id, "a")
			return r.lose()
		}),
		{"an invalid cost", audit.OutcomeUnfounded, "invalid", func(r *returns) (*tamperedLog, events.Position) {
			d := r.pay().returned("po_1", 0)
			d.Evidence = r.delivery(r.id, returnBody("po_1", `"x"`)).Result.Evidence
			return r.forceAll(events.SystemActor, d)
		}},
	})
	runReturnForgeries(t, []returnForgery{after("all of the largest unit", "too high for a fee", "po_1", 100, (*returns).pay)},
		"cost: {usd_cents: payload.amount}\nsecrets", "cost: {usd_cents: payload.amount, wires: \"1\"}\nsecrets")
	runReturnForgeries(t, []returnForgery{{"a query that does not name the effect", audit.OutcomeUnfounded, "does not name", func(r *returns) (*tamperedLog, events.Position) {
		l := r.lose().giveBack("po_1", 3).tamper()
		byQuery := r.queryResult(returnBody("po_1", 3)).Evidence
		editEvent(l, r.id, func(_ *event, d *events.Returned) { d.Evidence = byQuery })
		return l, editEvent(l, r.id, func(_ *event, d *events.Settled) { d.Evidence = byQuery })
	}}}, "?key=${idempotency_key}", "?amount=${payload.amount}")
}

func TestAuditDetectsAlteredReturns(t *testing.T) {
	edit := func(name string, code audit.Code, about string, f func(*events.Returned)) returnForgery {
		return returnForgery{name, code, about, func(r *returns) (*tamperedLog, events.Position) { return editReturns(r.pay().giveBack("po_1", 3), f) }}
	}
	implied := func(name string, code audit.Code, about string, f func(*events.Settled)) returnForgery {
		return returnForgery{name, code, about, func(r *returns) (*tamperedLog, events.Position) { return editReturns(r.lose().giveBack("po_1", 3), f) }}
	}
	runReturnForgeries(t, []returnForgery{
		edit("a lower fee", audit.CostMismatch, "highest fee", func(d *events.Returned) { d.Cost, d.Released = cents(0), cents(100) }),
		edit("the fee is released", audit.CostMismatch, "releases", func(d *events.Returned) { d.Released = cents(100) }),
		edit("the count of effects is released", audit.CostMismatch, "releases", func(d *events.Returned) { d.Released = events.Amounts{"usd_cents": 97, "effects": 1} }),
		edit("the rule of a payment", audit.OutcomeUnfounded, `gives "succeeded"`, func(d *events.Returned) { d.Evidence.Rule = "webhook.rules[0]" }),
		edit("an operator's evidence", audit.OutcomeUnfounded, "only a rule", func(d *events.Returned) { d.Evidence = events.Evidence{Source: "operator"} }),
		edit("no reference", audit.OutcomeUnfounded, "lacks a provider reference", func(d *events.Returned) { d.ProviderRef = "" }),
		implied("the success costs the fee", audit.CostMismatch, "maximum cost", func(d *events.Settled) { d.Cost = cents(3) }),
		implied("the success states a cost", audit.CostMismatch, "states no cost", func(d *events.Settled) { d.StatedCost = cents(100) }),
		implied("the success has another reference", audit.OutcomeUnfounded, "own reference", func(d *events.Settled) { d.ProviderRef = "po_2" }),
		implied("the success is a failure", audit.OutcomeUnfounded, "final success", func(d *events.Settled) { d.Outcome = events.OutcomeFailed }),
		{"a settlement without its return", audit.OutcomeUnfounded, `gives "returned"`, func(r *returns) (*tamperedLog, events.Position) {
			return dropBehindSettlement[events.Returned](r.lose().giveBack("po_1", 3))
		}},
		{"a completion without its return", audit.OutcomeUnfounded, `gives "returned"`, func(r *returns) (*tamperedLog, events.Position) {
			l := r.answer(202).giveBack("po_1", 3).tamper()
			dropEvent[events.Returned](l, r.id)
			return l, position(findEvent[events.Completed](l, r.id, 0))
		}},
		{"without a settlement", audit.IllegalTransition, "unknown", func(r *returns) (*tamperedLog, events.Position) {
			return r.lose().forceAll(events.SystemActor, r.returned("po_1", 3))
		}},
		{"an operator's fee is erased", audit.CostMismatch, "highest fee", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(r.pay().undo(3).giveBack("po_1", 0), func(d *events.Returned) { d.Cost, d.Released = cents(0), cents(3) })
		}},
		{"a repeat", audit.IllegalTransition, "already", func(r *returns) (*tamperedLog, events.Position) {
			return r.pay().giveBack("po_1", 3).forceReturn("po_1", 2)
		}},
		{"a clear return as a contradiction", audit.OutcomeUnfounded, "is clear", func(r *returns) (*tamperedLog, events.Position) {
			return r.pay().forceAll(events.SystemActor, events.Contradicted{Outcome: events.OutcomeReturned, ProviderRef: "po_1", StatedCost: cents(3),
				Differs: []events.Difference{events.DiffersInOutcome}, Evidence: r.returned("po_1", 3).Evidence})
		}},
		{"an unclear return charges the maximum", audit.CostMismatch, "charges", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(r.answer(402).giveBack("po_1", 3), func(d *events.Contradicted) { d.Cost = cents(100) })
		}},
		{"a second payment is not charged", audit.IllegalTransition, "differences", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(r.pay().giveBack("po_1", 3).confirm("po_2"), func(d *events.Contradicted) { d.Differs, d.Cost = d.Differs[1:], nil })
		}},
		{"a replacement after a second payment", audit.RetryUnfounded, "may have happened", func(r *returns) (*tamperedLog, events.Position) {
			return r.forgeReplacement(r.pay().giveBack("po_1", 3).confirm("po_2").id, 1)
		}},
		{"a replacement under the returned key", audit.RetryUnfounded, "link", func(r *returns) (*tamperedLog, events.Position) {
			return r.forgeReplacement(r.pay().giveBack("po_1", 3).id, 0)
		}},
		{"a missing rule for an unsent payout", audit.ReasonUnfounded, "cause", func(r *returns) (*tamperedLog, events.Position) {
			return r.forceAll(events.SystemActor, events.EvidenceUnapplied{Cause: events.UnappliedNoReturnRule, Fingerprint: events.ZeroDigest})
		}},
		{"a resubmission after a missing rule", audit.RetryUnfounded, "contradicted", func(r *returns) (*tamperedLog, events.Position) {
			return r.forceResubmission(r.lose().missRule().id)
		}},
		{"collected within 90 days", audit.CollectedEarly, "90 days", func(r *returns) (*tamperedLog, events.Position) {
			r.pay().Tick(89 * 24 * time.Hour)
			l, at := r.force(events.SystemActor, "", events.Collected{Effects: []events.EffectID{r.id}, Horizon: r.At})
			l.log[len(l.log)-1].Events[0].Tenant = events.SystemTenant
			return l, at
		}},
		{"the fee is left out of a limit", audit.LimitOverdrawn, "limit", func(r *returns) (*tamperedLog, events.Position) {
			r.setLimits(events.TaskLimit{Unit: "usd_cents", Max: 103, Window: events.WindowHour})
			r.id = r.replace(r.answer(402).id, "a")
			next, l := r.replace(r.pay().giveBack("po_1", 3).id, "a"), r.tamper()
			editEvent(l, "", func(_ *event, d *events.TaskAmended) {
				d.Limits = &[]events.TaskLimit{{Unit: "usd_cents", Max: 102, Window: events.WindowHour}}
			})
			return l, position(findEvent[events.Admitted](l, next, 0))
		}},
	})
}

func TestAuditDetectsForgedDeferrals(t *testing.T) {
	unclear := func(r *returns) *returns { return r.lose().giveBack("po_1", 100) }
	runReturnForgeries(t, []returnForgery{
		{"a clear return", audit.OutcomeUnfounded, "is clear", func(r *returns) (*tamperedLog, events.Position) { return r.lose().forceDeferred(returnBody("po_1", 3)) }},
		{"a payment without a return", audit.IllegalTransition, "no return", func(r *returns) (*tamperedLog, events.Position) { return r.lose().forceDeferred(paidInFull) }},
		{"for a settled effect", audit.IllegalTransition, "settled", func(r *returns) (*tamperedLog, events.Position) { return r.pay().forceDeferred(returnBody("po_2", 3)) }},
		{"a repeat", audit.IllegalTransition, "already", func(r *returns) (*tamperedLog, events.Position) {
			return unclear(r).forceDeferred(returnBody("po_1", 100))
		}},
		{"another cost", audit.CostMismatch, "stated cost", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(unclear(r), func(d *events.EvidenceDeferred) { d.StatedCost = cents(101) })
		}},
		{"settled by the service", audit.Unauthorized, "only an operator", func(r *returns) (*tamperedLog, events.Position) {
			return unclear(r).forceReturn("po_1", 3)
		}},
		{"resubmitted", audit.IllegalTransition, "deferred", func(r *returns) (*tamperedLog, events.Position) { return r.forceResubmission(unclear(r).id) }},
		{"the return is dropped", audit.OutcomeUnfounded, "outcome returned", func(r *returns) (*tamperedLog, events.Position) {
			return dropBehindSettlement[events.Contradicted](unclear(r).settle(events.OutcomeNoEffect))
		}},
		{"the return is dropped by a release", audit.OutcomeUnfounded, "outcome returned", func(r *returns) (*tamperedLog, events.Position) {
			return dropBehindSettlement[events.Contradicted](unclear(r).undo(3))
		}},
		{"a later payment is dropped", audit.OutcomeUnfounded, "outcome succeeded", func(r *returns) (*tamperedLog, events.Position) {
			l := unclear(r).confirm("po_2").settle(events.OutcomeNoEffect).tamper()
			i, j := findEvent[events.Contradicted](l, r.id, 1)
			l.log[i].Events = slices.Delete(l.log[i].Events, j, j+1)
			return l, position(findEvent[events.Settled](l, r.id, 0))
		}},
	})
}

func TestAuditDetectsForgedReturnsByAnOperator(t *testing.T) {
	runReturnForgeries(t, []returnForgery{
		{"the whole cost", audit.DuplicateBusinessKey, "too high for a fee", func(r *returns) (*tamperedLog, events.Position) {
			return r.pay().forceCorrection(cents(100), nil, nil, true)
		}},
		{"a fee that is not stated", audit.DuplicateBusinessKey, "too high for a fee", func(r *returns) (*tamperedLog, events.Position) {
			return r.pay().undo(3).forceCorrection(events.Amounts{}, nil, nil, true)
		}},
		{"a new fee without a release", audit.CostMismatch, "does not release", func(r *returns) (*tamperedLog, events.Position) {
			return r.pay().giveBack("po_1", 3).forceCorrection(cents(4), cents(1), nil, false)
		}},
	})
	// Only the release excuses an operator's success from what the contract requires of one.
	lacking := func(name, about string) []returnForgery {
		return []returnForgery{{name, audit.ContractMismatch, about, func(r *returns) (*tamperedLog, events.Position) {
			return dropBehindSettlement[events.Corrected](r.lose().undo(3))
		}}}
	}
	runReturnForgeries(t, lacking("a success without a reference", "provider reference"), "key: request.json.key", "provider_ref: request.json.id",
		"means: accepted}", "means: accepted, provider_ref: response.json.id}", "outcome: succeeded}", "outcome: succeeded, provider_ref: response.json.id}")
	runReturnForgeries(t, lacking("a success without the required evidence", "missing"),
		"secrets:", "audit: [receipt]\nsecrets:", "outcome: succeeded", `outcome: succeeded, audit: {receipt: '"r"'}`)
}

func TestAuditDetectsIgnoredReliance(t *testing.T) {
	refunded := func(r *returns) *returns { return r.pay().refund().giveBack("po_1", 3) }
	waiting := func(name string, revise func(*returns)) returnForgery {
		return returnForgery{name, audit.Unauthorized, "", func(r *returns) (*tamperedLog, events.Position) {
			refund := r.submitReceipt(r.pay().id)
			revise(r)
			return r.forceClaim(refund)
		}}
	}
	runReturnForgeries(t, []returnForgery{
		waiting("a refund after a return", func(r *returns) { r.giveBack("po_1", 3) }),
		waiting("a refund after a missing rule", func(r *returns) { r.missRule() }),
		{"replaced by the producer alone", audit.RetryUnfounded, "relies", func(r *returns) (*tamperedLog, events.Position) { return r.forgeReplacement(refunded(r).id, 1) }},
		{"reopened by the producer", audit.Unauthorized, "role", func(r *returns) (*tamperedLog, events.Position) {
			return refunded(r).forceReopening(rehearsal.Producer)
		}},
		{"reopened while it stands", audit.RetryUnfounded, "may have happened", func(r *returns) (*tamperedLog, events.Position) {
			return r.pay().refund().forceReopening(rehearsal.Operator)
		}},
		{"reopened without a reliance", audit.IllegalTransition, "relies on", func(r *returns) (*tamperedLog, events.Position) {
			return r.pay().giveBack("po_1", 3).forceReopening(rehearsal.Operator)
		}},
	})
}

func TestAuditAcceptsAStepThatIsPaidAgain(t *testing.T) {
	for name, next := range map[string]func(*returns) events.EffectID{
		"after a notice": func(r *returns) events.EffectID {
			return r.replace(r.then(r.Claim(r.submitReliant(r.id, "notice: true\n"))).giveBack("po_1", 3).id, "a")
		},
		"reissued after a refund": func(r *returns) events.EffectID { return r.reissue(r.refund().giveBack("po_1", 3).id) },
		"reopened after a refund": func(r *returns) events.EffectID {
			r.refund().giveBack("po_1", 3).do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: r.id, Replace: true, IsPayloadGone: true})
			return r.replace(r.id, "a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReturns(newPayouts(t, events.NewestLogFormat, uniqueInvoice)).pay()
			if id := r.send(next(r), 201, paidInFull); id == r.id {
				t.Fatal("the step has no second attempt, want one")
			}
			r.tamper()
		})
	}
}

// A producer's report is checked when it is deferred, because the ledger applies it in its own name.
func TestAuditAcceptsDeferredResultOfACall(t *testing.T) {
	p := newPayouts(t, events.NewestLogFormat, "")
	c := newCalls(p).perform(events.OutcomeNoEffect)
	_, webhook, _ := strings.Cut(fmt.Sprintf(returningContract, 2, ""), "webhook:")
	p.contract = rehearsal.Contract(fmt.Sprintf(callContract, 2, true) + "secrets: [HOOK]\nwebhook:" + webhook)
	p.do(aggregate.RegisterOperation{Contract: p.contract})
	id := c.next().abandon().id
	p.webhook(id, returnBody("po_1", 3))
	p.do(aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: id, Nonce: rehearsal.Nonce(id), Result: aggregate.Result{Outcome: events.OutcomeFailed}})
	p.do(p.Settle(rehearsal.Operator, id, events.OutcomeSucceeded))
	if n := len(p.State.Effect(id).Contradicted); n != 2 {
		t.Errorf("%d contradictions, want the return and the producer's failure", n)
	}
	p.tamper()
}

func TestAuditDetectsFalseAbout(t *testing.T) {
	other := &events.About{Producer: rehearsal.Producer.Actor(), Step: "other", Resource: "payouts", BusinessKey: "a"}
	settled := func(name string, edit func(*events.About)) returnForgery {
		return returnForgery{name, audit.EnvelopeMismatch, "does not match", func(r *returns) (*tamperedLog, events.Position) {
			about := r.about()
			edit(about)
			return editReturns(r.pay(), func(d *events.Settled) { d.About = about })
		}}
	}
	all := []returnForgery{
		settled("the producer", func(a *events.About) { a.Producer = rehearsal.Other.Actor() }),
		settled("the resource", func(a *events.About) { a.Resource = "refunds" }),
		settled("the business key", func(a *events.About) { a.BusinessKey = "" }),
	}
	for name, about := range map[string]*events.About{"missing": nil, "false": other} {
		add := func(event string, forge func(*returns) (*tamperedLog, events.Position)) {
			all = append(all, returnForgery{name + " in " + event, audit.EnvelopeMismatch, `"about"`, forge})
		}
		add("settled", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(r.pay(), func(d *events.Settled) { d.About = about })
		})
		add("unknown", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(r.lose(), func(d *events.Unknown) { d.About = about })
		})
		add("completed", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(r.answer(202).confirm("po_1"), func(d *events.Completed) { d.About = about })
		})
		add("returned", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(r.pay().giveBack("po_1", 3), func(d *events.Returned) { d.About = about })
		})
		add("refused", func(r *returns) (*tamperedLog, events.Position) {
			r.id = r.denyOutright()
			return editReturns(r, func(d *events.Refused) { d.About = about })
		})
	}
	runReturnForgeries(t, all)
}

func TestFormat8HasNoReturns(t *testing.T) {
	paid := func(name string, code audit.Code, about string, forge func(*returns) (*tamperedLog, events.Position)) forgery {
		return forgery{name, code, about, func(p *payouts) (*tamperedLog, events.Position) { return forge((&returns{p, p.submit("a")}).pay()) }}
	}
	forced := func(name string, data events.Data) forgery {
		return paid(name, audit.UnknownVersion, "log format 9", func(r *returns) (*tamperedLog, events.Position) { return r.forceAll(events.SystemActor, data) })
	}
	runForgeries(t, 8, uniqueInvoice, []forgery{
		forced("returned", events.Returned{}),
		forced("evidence-deferred", events.EvidenceDeferred{}),
		forced("key-reported", events.KeyReported{}),
		forced("keys-dismissed", events.KeysDismissed{}),
		forced("a contradiction", events.Contradicted{Outcome: events.OutcomeReturned}),
		forced("a missing rule", events.EvidenceUnapplied{Cause: events.UnappliedNoReturnRule}),
		paid("about", audit.UnknownVersion, "log format 9", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(r, func(d *events.Settled) { d.About = r.about() })
		}),
		paid("a fee", audit.DuplicateBusinessKey, "still has a cost", func(r *returns) (*tamperedLog, events.Position) {
			return r.forceCorrection(cents(3), nil, cents(97), true)
		}),
		paid("a reopening", audit.IllegalTransition, "reopened", func(r *returns) (*tamperedLog, events.Position) {
			return r.refund().undo(0).forceReopening(rehearsal.Operator)
		}),
		paid("a reissue", audit.RetryUnfounded, "relies", func(r *returns) (*tamperedLog, events.Position) { return r.forgeReissue(r.refund().undo(0).id, 1) }),
	})
}

func TestPassportDetectsForgedReturns(t *testing.T) {
	for _, c := range []returnForgery{
		{"a false about", audit.EnvelopeMismatch, "", func(r *returns) (*tamperedLog, events.Position) {
			return editReturns(r.pay().giveBack("po_1", 3), func(d *events.Returned) { d.About = &events.About{} })
		}},
		{"the return of a failure", audit.OutcomeUnfounded, "", func(r *returns) (*tamperedLog, events.Position) { return r.answer(402).forceReturn("po_1", 0) }},
		{"settled by the service", audit.Unauthorized, "", func(r *returns) (*tamperedLog, events.Position) {
			return r.lose().giveBack("po_1", 100).forceReturn("po_1", 3)
		}},
		{"dropped evidence", audit.OutcomeUnfounded, "", func(r *returns) (*tamperedLog, events.Position) {
			return dropBehindSettlement[events.Contradicted](r.lose().giveBack("po_1", 100).undo(3))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newReturns(newPayouts(t, events.NewestLogFormat, uniqueInvoice))
			l, want := c.forge(r)
			x := newPassportIssuer(t, l.rebuildHashChain())
			wantFinding(t, audit.Passport(x.buildPassport(r.id, false), x.key.Verifier).First, c.code, want)
		})
	}
}
