package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// forceRefund returns a forgery's function, which pays 100 cents and then forces a correction to
// zero into the log, after `edit` has changed it.
func forceRefund(edit func(*payouts, events.EffectID, *events.Corrected)) func(*payouts) (*tamperedLog, events.Position) {
	return func(p *payouts) (*tamperedLog, events.Position) {
		id := p.send(p.submit("a"), 201, paidBody)
		d := p.correction(id, 1, cents(0), false)
		d.Released = cents(100)
		edit(p, id, &d)
		return p.force(rehearsal.Operator.Actor(), id, d)
	}
}

// forceCorrection is like [forceRefund] for a correctly signed correction of an effect that got the
// given response.
func forceCorrection(status int64, cost, charged, released events.Amounts, releaseKey bool) func(*payouts) (*tamperedLog, events.Position) {
	return func(p *payouts) (*tamperedLog, events.Position) {
		id := p.send(p.submit("a"), status, paidBody)
		d := p.correction(id, 1, cost, releaseKey)
		d.Charged, d.Released = charged, released
		return p.force(rehearsal.Operator.Actor(), id, d)
	}
}

func TestAuditDetectsForcedCorrection(t *testing.T) {
	valid, _ := forceRefund(func(*payouts, events.EffectID, *events.Corrected) {})(newPayouts(t, 4, uniqueInvoice))
	if f := runAudit(valid.rebuildHashChain()).First; f != nil {
		t.Fatalf("finding in the correction that the cases start from: %+v, want none", *f)
	}
	edit := func(f func(*events.Corrected)) func(*payouts) (*tamperedLog, events.Position) {
		return forceRefund(func(_ *payouts, _ events.EffectID, d *events.Corrected) { f(d) })
	}
	runForgeries(t, 4, uniqueInvoice, []forgery{
		{"unsigned", audit.SignatureInvalid, "correction", edit(func(d *events.Corrected) { d.Statement, d.Signature, d.PublicKey = "", "", "" })},
		{"a statement without a signature", audit.SignatureInvalid, "correction", edit(func(d *events.Corrected) { d.Signature = "" })},
		{"an altered cost", audit.SignatureInvalid, "correction", edit(func(d *events.Corrected) { d.Cost, d.Released = cents(40), cents(60) })},
		{"an added release of the key", audit.SignatureInvalid, "correction", edit(func(d *events.Corrected) { d.ReleaseKey = true })},
		{"an altered document", audit.DigestMismatch, "document", edit(func(d *events.Corrected) { d.Evidence.Named = events.Raw(`{"reference":"x"}`) })},
		{"an altered reference", audit.DigestMismatch, "reference", edit(func(d *events.Corrected) { d.Evidence.Reference = "x" })},
		{"too much is released", audit.CostMismatch, "releases", edit(func(d *events.Corrected) { d.Released = cents(101) })},
		{"nothing is released", audit.CostMismatch, "releases", edit(func(d *events.Corrected) { d.Released = nil })},
		{"an increase is not charged", audit.CostMismatch, "charges", forceCorrection(201, cents(150), nil, nil, false)},
		{"a stale statement", audit.RevisionGap, "number 3", forceRefund(func(p *payouts, id events.EffectID, _ *events.Corrected) {
			p.correct(id, 1, cents(0), false)
			p.correct(id, 2, cents(100), false)
		})},
		{"a stale statement, renumbered", audit.SignatureInvalid, "correction", forceRefund(func(p *payouts, id events.EffectID, d *events.Corrected) {
			p.correct(id, 1, cents(100), false)
			d.Number = 2
		})},
		{"without the policy action", audit.Unauthorized, "correct action", forceRefund(func(p *payouts, _ events.EffectID, _ *events.Corrected) {
			p.do(aggregate.ChangePolicy{Text: permitAll + `forbid(principal, action == Action::"correct", resource);`})
		})},
		{"by the producer", audit.Unauthorized, "role", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.send(p.submit("a"), 201, paidBody)
			return p.force(rehearsal.Producer.Actor(), id, p.correction(id, 1, cents(100), false))
		}},
		{"the key is released at a cost", audit.DuplicateBusinessKey, "still has a cost", forceCorrection(201, cents(40), nil, cents(60), true)},
		{"the key is released without naming the cost", audit.DuplicateBusinessKey, "still has a cost", forceCorrection(201, events.Amounts{}, nil, nil, true)},
		{"the key of an unfinished job", audit.DuplicateBusinessKey, "not finished", forceCorrection(202, cents(0), nil, cents(100), true)},
		{"an unknown effect", audit.IllegalTransition, "unknown", forceCorrection(0, cents(0), nil, nil, false)},
		{"another unit", audit.CostMismatch, "unit", forceCorrection(201, events.Amounts{"wires": 1}, events.Amounts{"wires": 1}, nil, false)},
		{"the count of effects", audit.CostMismatch, "unit", forceCorrection(201, events.Amounts{"effects": 0}, nil, events.Amounts{"effects": 1}, false)},
		{"an effect that was never sent", audit.CostMismatch, "never sent", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.submit("a")
			p.do(p.Abandon(id))
			d := p.correction(id, 1, cents(5), false)
			d.Charged = cents(5)
			return p.force(rehearsal.Operator.Actor(), id, d)
		}},
		{"a payment after a correction that kept the key", audit.DuplicateBusinessKey, "same business key", func(p *payouts) (*tamperedLog, events.Position) {
			id := p.send(p.submit("a"), 201, paidBody)
			p.correct(id, 1, cents(0), true)
			again := p.submit("a")
			d, kept := p.tamper(), p.correction(id, 1, cents(0), false)
			editEvent(d, id, func(_ *event, c *events.Corrected) {
				c.ReleaseKey, c.Statement, c.Signature = false, kept.Statement, kept.Signature
			})
			return d, position(findEvent[events.Permitted](d, again, 0))
		}},
	})
}

func TestAuditDetectsForgedOperatorCost(t *testing.T) {
	settle := func(edit func(*events.Settled)) func(*payouts) (*tamperedLog, events.Position) {
		return func(p *payouts) (*tamperedLog, events.Position) {
			id := p.send(p.submit("a"), 0, "")
			p.do(p.Settle(rehearsal.Operator, id, events.OutcomeFailed))
			d := p.tamper()
			return d, editEvent(d, id, func(_ *event, s *events.Settled) { edit(s) })
		}
	}
	runForgeries(t, 4, "", []forgery{
		{"a cost that was not signed", audit.SignatureInvalid, "settlement", settle(func(s *events.Settled) { s.Cost, s.StatedCost = cents(0), cents(0) })},
		{"a low cost without a statement", audit.SignatureInvalid, "settlement", settle(func(s *events.Settled) {
			s.Cost, s.StatedCost, s.Statement, s.Signature = cents(99), cents(99), "", ""
		})},
		{"a reference that was not signed", audit.SignatureInvalid, "settlement", settle(func(s *events.Settled) { s.ProviderRef = "po_9" })},
	})
}
