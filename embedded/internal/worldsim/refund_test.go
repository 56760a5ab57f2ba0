package worldsim

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the refunds, and checks invariant X8. To the service and to the other invariants, a
// refund is one more payment that leaves.

const (
	refundOperation = "refund"
	refundUnpaid    = "Only a successful payment can be refunded."
	refundTooLarge  = "A refund cannot be larger than its payment."
)

// refundUniqueness is the `unique` section of the refund operation's only version.
var refundUniqueness = uniqueness{isDeclared: true}

const refundConditions = `conditions:
  - when: references.payment.operation == "pay" && references.payment.outcome == "succeeded"
    message: ` + refundUnpaid + `
  - when: payload.amount <= references.payment.cost.usd_cents
    message: ` + refundTooLarge + "\n"

// addRefundOperation registers the refund operation, if the run has refunds.
func (w *world) addRefundOperation() {
	if !w.traits.hasRefunds || w.rules.allowsRefunds {
		return
	}
	v := version{unique: refundUniqueness, query: w.rules.versions[0].query, returns: w.rules.versions[0].returns}
	text := strings.NewReplacer("name: pay", "name: refund", "[invoice, vendor, amount]", "[invoice, vendor, amount, payment]",
		"properties: {", "properties: {payment: {type: string, format: effect-ref}, ").Replace(w.traits.contract.compile(1, v).Text)
	w.mustCommand(aggregate.RegisterOperation{Contract: must(operation.Compile("refund.yaml", []byte(text+refundConditions)))})
	w.rules.allowsRefunds = true
}

func (inv *invoice) isRefund() bool { return inv.payment != nil }

// requestRefund refunds a successful payment or, by mistake, too much of it or another effect.
func (w *world) requestRefund() {
	isCareless := w.chance(0.15)
	e := pickRecent(w, w.effects, func(e *effect) bool { return !e.step.producer.isGone && (isCareless || e.isPaid() && !e.isRevised) })
	if e != nil && w.rules.allowsRefunds {
		w.refund(e)
	}
}

func (w *world) refund(e *effect) {
	paid := e.step.invoice
	inv := &invoice{id: fmt.Sprint("refund-", len(w.invoices)+1), vendor: paid.vendor, payment: e,
		amount: pick(w, paid.amount, paid.amount, paid.amount/2, paid.amount/2, paid.amount+1)}
	w.invoices = append(w.invoices, inv)
	w.startStep(inv)
}

// isPaid reports whether the books show e as a payment that has finally succeeded.
func (e *effect) isPaid() bool {
	return !e.step.invoice.isRefund() && e.outcome == events.OutcomeSucceeded && !e.isUnfinishedJob
}

// correctRefundedPayment corrects a payment whose refund could still be sent. The refund's producer
// and the operators carry on without noticing.
func (w *world) correctRefundedPayment() {
	s := pickRecent(w, w.steps, func(s *step) bool {
		p := s.invoice.payment
		if p == nil || len(s.attempts) == 0 || p.isRevised || w.isCollected(p) || p.step.hasPendingCharge() || s.producer.isGone {
			return false
		}
		v := w.view(s.latest())
		return v != nil && (v.Retryable || v.Resubmittable || !v.State.Terminal() && w.chance(0.3))
	})
	if s == nil {
		return
	}
	before := w.view(s.latest())
	s.invoice.payment.step.isMisstated = s.invoice.payment.step.isMisstated || s.invoice.payment.taken() == 0 // it keeps the key
	w.correct(s.invoice.payment, s.invoice.payment.cost(), false)
	switch {
	case before.Retryable:
		w.tell("%s retries %v", s.producer.name, s)
		w.submit(s, true)
	case before.Resubmittable:
		w.reconcile(s.latest(), events.MethodResubmitSameKey)
	}
}

// objection returns what the owner has against a new refund, going by the books, or "" if nothing.
func (inv *invoice) objection() string {
	switch p := inv.payment; {
	case p.isRevised, p.mayBeReturned, p.isSuperseded, p.wasReissued:
		return "contradicted or corrected"
	case !p.isPaid():
		return refundUnpaid
	case inv.amount > p.booked:
		return refundTooLarge
	}
	return ""
}

// checkPreparedRefund checks that nobody can be asked to approve a refund that the owner objects to.
func (w *world) checkPreparedRefund(e *effect) {
	if objection := e.step.invoice.objection(); objection != "" {
		w.violate("X8", "%v was prepared, want it refused: %s", e, objection)
	}
}

// checkRefusedRefund checks that a refusal with condition_unmet is founded, and gives the reason.
func (w *world) checkRefusedRefund(s *step, refusal *wire.Error) {
	objection := s.invoice.objection()
	if p := s.invoice.payment; p != p.step.latest() && strings.Contains(refusal.Message, "refer to the later attempt") {
		return
	}
	if objection == "" || !strings.Contains(refusal.Message, objection) {
		w.violate("X8", "%v was refused with %q, want the objection %q", s, refusal.Message, objection)
	}
	w.countIf(s.invoice.payment.isReturned, refundStoppedByReturn)
	w.countIf(objection == refundUnpaid, unpaidRefundRefused)
	w.countIf(objection == refundTooLarge, largeRefundRefused)
	w.countIf(s.invoice.payment.isRevised && len(s.attempts) == 0, lateRefundRefused)
	w.countIf(len(s.attempts) > 0 && s.latest().isProvenUnsent && s.latest().wasSent, refundRetryRefused)
}

// checkLeavingRefund compares a refund with the service's record of its payment.
func (w *world) checkLeavingRefund(d *departure) {
	inv := d.effect.step.invoice
	p := inv.payment
	w.count(refundLeft)
	if p.isRevised {
		w.violate("X8", "%v left although its payment %v had been contradicted or corrected", d, p)
	}
	// The ledger has to believe an operator ("Operator settlement" in specification section 9).
	if p.lowestStated != nil {
		return
	}
	// A replacement shares its key with an attempt that the service denied having performed.
	// Without a stated cost, nothing shows which of the two a success belongs to ("Replacements" in
	// specification section 5).
	denied := filter(p.step.charges, func(c *charge) bool { return c.effect != p && c.effect.key == p.key && c.effect.isProvenUnsent })
	if len(denied) > 0 && !w.traits.contract.statesCost {
		return
	}
	if len(filter(p.step.charges, func(c *charge) bool { return !c.paidAt.IsZero() && c.amount >= inv.amount })) == 0 {
		w.violate("X8", "%v left with %d, but the service never took that much for %v: %v", d, inv.amount, p, p.step.charges)
	}
}
