package audit_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

const (
	declinedBody = `{"error":"declined"}`
	paidInFull   = `{"state":"paid","id":"po_1","amount":100}`
)

func (p *payouts) decline(id events.EffectID) events.EffectID { return p.send(id, 402, declinedBody) }

func (p *payouts) replace(id events.EffectID, invoice string) events.EffectID {
	p.t.Helper()
	return p.do(replacement(p.State.Effect(id), `{"amount":100,"invoice":"`+invoice+`"}`))
}

// stepKey derives the key of an effect's step as the specification does.
func (p *payouts) stepKey(id events.EffectID, changes int) events.IdempotencyKey {
	body := map[string]any{"v": 2, "ledger_id": rehearsal.LedgerID, "tenant": "main", "run_id": "run", "causal_id": p.State.Effect(id).FirstCausalID()}
	if changes > 0 {
		body["key_changes"] = changes
	}
	return events.IdempotencyKey("ek_" + events.DigestOf(body))
}

// forgeReplacement turns a new step into the replacement of an attempt, with the given number of key changes.
func (p *payouts) forgeReplacement(id events.EffectID, changes int) (*tamperedLog, events.Position) {
	p.t.Helper()
	previous := p.State.Effect(id)
	link := events.Retry{FirstEffectID: previous.FirstID(), FirstCausalID: previous.FirstCausalID(), Previous: id, Number: 2, Replaces: true, KeyChanges: changes}
	if r := previous.Prepared.Binding.Retry; r != nil {
		link.Number = r.Number + 1
	}
	next := p.do(rehearsal.Submit(rehearsal.Producer, "payout", `{"amount":100,"invoice":"z"}`, "run", aggregate.AttemptName(link.FirstCausalID, link.Number)))
	if changes > 0 {
		link.KeyEffectID = next
	} else if previous.Claim != nil {
		link.FirstClaimAt = previous.Claim.At
	}
	l := retryLog{tamperedLog: p.tamper()}
	return l.tamperedLog, l.editBinding(next, func(b *events.Binding) { b.Retry, b.IdempotencyKey = &link, p.stepKey(id, changes) })
}

// relabel returns the valid log as one of another format.
func (p *payouts) relabel(format int) *tamperedLog {
	p.t.Helper()
	d := p.tamper()
	editEvent(d, "", func(_ *event, opened *events.LedgerOpened) { opened.Format = format })
	for i := range d.log {
		d.log[i].V = format
	}
	return d
}

// submitReceipt requests an effect that relies on a payout.
func (p *payouts) submitReceipt(payout events.EffectID) events.EffectID {
	return p.submitReliant(payout, "")
}

func (p *payouts) submitReliant(payout events.EffectID, sections string) events.EffectID {
	text := strings.Replace(refundContract, ", body: references.charge.provider_ref", "", 1)
	p.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(text + sections +
		"conditions: [{when: references.charge.operation == 'payout', message: Not a payout.}]\n")})
	return p.do(rehearsal.Submit(rehearsal.Producer, "refund", fmt.Sprintf(`{"charge":%q}`, payout), "run", "receipt"))
}

func (p *payouts) forceClaim(id events.EffectID) (*tamperedLog, events.Position) {
	return p.force(events.SystemActor, id, events.Dispatched{Receipt: p.State.Effect(id).Admission.Receipt})
}

func TestAuditDetectsUnfoundedReplacements(t *testing.T) {
	type id = events.EffectID
	after := func(name, about string, changes int, history func(*payouts, id)) forgery {
		return forgery{name, audit.RetryUnfounded, about, func(p *payouts) (*tamperedLog, events.Position) {
			first := p.submit("a")
			history(p, first)
			return p.forgeReplacement(p.State.LatestAttempt("main", "run", p.State.Effect(first).FirstCausalID()), changes)
		}}
	}
	runForgeries(t, 6, uniqueInvoice, []forgery{
		after("not withdrawn", "has not ended", 0, func(*payouts, id) {}),
		after("unknown", "has not ended", 0, func(p *payouts, e id) { p.send(e, 0, "") }),
		after("accepted", "has not ended", 1, func(p *payouts, e id) { p.send(e, 202, "{}") }),
		after("paid", "may have happened", 1, func(p *payouts, e id) { p.send(e, 201, paidInFull) }),
		after("contradicted", "may have happened", 1, func(p *payouts, e id) { p.webhook(p.decline(e), paidInFull) }),
		after("revoked", "revoked", 0, func(p *payouts, e id) { p.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: e}) }),
		after("its key is not released", "still holds", 1, func(p *payouts, e id) {
			p.webhook(p.send(e, 0, ""), `{"state":"lost"}`)
			p.correct(e, 1, cents(0), false)
		}),
		after("the key stays after a failure", "link", 0, func(p *payouts, e id) { p.decline(e) }),
		after("the key changes without a failure", "link", 1, func(p *payouts, e id) { p.send(e, 400, "{}") }),
		after("paid by another step", "another effect", 1, func(p *payouts, e id) {
			p.decline(e)
			p.submit("a")
		}),
		after("relied on", "relies on it", 1, func(p *payouts, e id) {
			receipt := p.submitReceipt(p.send(e, 201, paidInFull))
			p.do(p.Claim(receipt))
			p.correct(e, 1, cents(0), true)
		}),
		after("a later key was already sent", "already sent", 1, func(p *payouts, e id) {
			p.do(aggregate.RecordAlreadySent{Operation: "payout", IdempotencyKeys: []string{string(p.stepKey(p.decline(e), 3))}})
		}),
		after("an earlier key is in doubt", "contradicts", 2, func(p *payouts, e id) {
			p.decline(p.replace(p.decline(e), "b"))
			p.webhook(e, paidInFull)
		}),
		after("too many keys", "too many idempotency keys", events.MaxStepKeys, func(p *payouts, e id) {
			for range events.MaxStepKeys - 1 {
				e = p.replace(p.decline(e), "a")
			}
			p.decline(e)
		}),
		after("too many attempts", "too many attempts", 0, func(p *payouts, e id) {
			for n := range events.MaxAttemptNumber - 1 {
				e = p.replace(e, fmt.Sprint(n))
			}
			p.do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: e})
		}),
	})
	runForgeries(t, 5, "", []forgery{after("ended without a key before the upgrade", "another name", 1, func(p *payouts, e id) {
		p.decline(e)
		p.Upgrade()
	})})
}

func TestAuditDetectsForgeriesAroundAReplacement(t *testing.T) {
	edited := func(change func(*events.Binding)) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			second := p.replace(p.decline(p.submit("a")), "b")
			l := retryLog{tamperedLog: p.tamper()}
			return l.tamperedLog, l.editBinding(second, change)
		}
	}
	runForgeries(t, 6, uniqueInvoice, []forgery{
		{"a key that is not derived", audit.DigestMismatch, "idempotency_key", edited(func(b *events.Binding) { b.Retry.KeyChanges++ })},
		{"the earlier effect ID", audit.RetryUnfounded, "link", edited(func(b *events.Binding) { b.Retry.KeyEffectID = b.Retry.Previous })},
		{"references that the payload lacks", audit.ContractMismatch, "references", edited(func(b *events.Binding) {
			b.References = events.References{"invoice": {EffectID: b.Retry.Previous}}
		})},
		{"in log format 5", audit.UnknownVersion, "before log format 6", func(p *payouts) (*tamperedLog, events.Position) {
			second := p.replace(p.submit("a"), "b")
			d := p.relabel(5)
			return d, position(findEvent[events.Prepared](d, second, 0))
		}},
		{"a claim that relies on the replaced attempt", audit.Unauthorized, "condition_unmet", func(p *payouts) (*tamperedLog, events.Position) {
			first := p.submit("a")
			receipt := p.submitReceipt(first)
			p.replace(first, "b")
			return p.forceClaim(receipt)
		}},
		{"doubt after an undoing", audit.ReasonUnfounded, "contradicted", func(p *payouts) (*tamperedLog, events.Position) {
			first := p.decline(p.submit("a"))
			p.webhook(first, paidInFull)
			p.correct(first, 1, cents(0), true)
			p.send(p.submit("b"), 201, paidInFull)
			return p.force(events.SystemActor, p.replace(first, "b"), events.Refused{Reason: events.ReasonContradicted})
		}},
		{"settled by the earlier attempt's failure", audit.OutcomeUnfounded, "earlier attempt", func(p *payouts) (*tamperedLog, events.Position) {
			second := p.send(p.replace(p.send(p.submit("a"), 400, "{}"), "b"), 0, "")
			r := p.delivery(second, `{"state":"failed"}`).Result
			return p.force(events.SystemActor, second, events.Settled{Outcome: r.Outcome, Reason: r.Reason, Cost: r.Cost, StatedCost: r.Cost, Evidence: r.Evidence})
		}},
	})
}

// An earlier attempt that was never in doubt has not used up the idempotency key, even if it counts as undone.
func TestReleaseOfAnUndisputedAttemptKeepsTheIdempotencyKey(t *testing.T) {
	p := newPayouts(t, 4, uniqueInvoice)
	first := p.throttle()
	p.correct(first, 1, cents(0), true)
	second := p.do(rehearsal.Retry(p.State.Effect(first), "t"))
	p.Upgrade()
	p.correct(first, 2, cents(0), true)
	third := p.State.Effect(p.replace(second, "b"))
	if changes := third.Prepared.Binding.Retry.KeyChanges; changes != 0 {
		t.Errorf("the key changed %d times, want 0", changes)
	}
	if f := runAudit(p.Entries).First; f != nil {
		t.Errorf("finding %+v, want none", *f)
	}
}
