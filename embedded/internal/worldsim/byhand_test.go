package worldsim

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the operators who pay an invoice by hand, and checks invariant X1 for those payments.

var (
	closedAfterPayment  = expect("a step was revoked after it had been paid by hand")
	handPaymentRepeated = expect("a request for an invoice that was paid by hand was refused")
	handPaymentBounced  = expect("the key of a payment by hand was released")
)

// A handPayment is a payment that the service does not know. It is recorded only if the revocation has to protect it.
type handPayment struct {
	step   *step
	moment int
	at     time.Time
}

// payByHand closes a step that did not happen, because somebody has done its work. The operator has the
// ID of any attempt.
func (w *world) payByHand() {
	s := pickRecent(w, filter(w.steps, (*step).isAccepted), func(s *step) bool {
		return s.latest().ended != 0 && w.remedy(s.latest(), wire.PermitRevoke, false) != nil
	})
	if s == nil {
		return
	}
	e := pick(w, s.attempts...)
	w.tell("an operator pays %s by hand, and revokes %v", s.invoice.id, e)
	reply, refusal := w.request(w.operator(), wire.PermitRevoke, wire.RevokeRequest{EffectID: e.id, Reason: "paid by check"})
	if refusal != nil {
		w.violate("X24", "%v could not be revoked, want its step closed", e)
		return
	}
	s.isStopped = true
	w.count(closedAfterPayment)
	if reply.(*wire.Effect).ReservedBy == s.latest().id || w.mustReserve(s) {
		s.invoice.handPayments = append(s.invoice.handPayments, handPayment{s, w.nextMoment(), w.now()})
		w.after(w.upTo(20*time.Second), func() { w.followHandPayment(s) })
	}
	w.repeatLater(s)
}

// mustReserve reports whether a revocation has no reason to leave the key free. Otherwise the operator has to read
// the reply, because another step may hold or await the key ("Revoking a step" in specification section 5).
func (w *world) mustReserve(s *step) bool {
	hasOtherStep := slices.ContainsFunc(w.steps, func(other *step) bool { return other != s && other.invoice == s.invoice })
	return w.node.ledger.State().Format() >= 9 && s.latest().hasKey && !hasOtherStep && !w.isCollected(s.latest())
}

// followHandPayment lets a producer request the invoice again, as next week's run does, or lets the check bounce.
func (w *world) followHandPayment(s *step) {
	switch {
	case w.isCalm, s.invoice.isRefund():
	case w.chance(0.3):
		w.tell("the check for %s bounces, and an operator releases the key of %v", s.invoice.id, s)
		w.request(w.operator(), wire.PermitRevoke, wire.RevokeRequest{EffectID: s.latest().id, Reason: "it bounced", ReleaseKey: true})
		s.invoice.handPayments = slices.DeleteFunc(s.invoice.handPayments, func(h handPayment) bool { return h.step == s })
		w.count(handPaymentBounced)
	default:
		again := w.startStep(s.invoice)
		w.countIf(again.isAccepted() && again.latest().reason == events.ReasonDuplicate, handPaymentRepeated)
	}
}

func (s *step) isPaidByHand() bool {
	return slices.ContainsFunc(s.invoice.handPayments, func(h handPayment) bool { return h.step == s })
}

// checkHandPayments compares a new charge with the payments by hand of its invoice (invariant X1).
func (w *world) checkHandPayments(c *charge) {
	within := w.traits.contract.within
	for _, h := range c.effect.step.invoice.handPayments {
		switch {
		case c.moment < h.moment: // the service has booked an earlier request late
		// A key protects only what was sent under it, and only for `within` ("Business keys" in
		// specification section 7).
		case !c.terms.unique.isDeclared, within > 0 && c.at.Sub(h.at) >= within:
		case c.isApprovedBeside(h.step.latest()):
			w.count(duplicateApproved)
		default:
			w.violate("X1", "%s was paid by hand, and was charged again by %v", c.effect.step.invoice.id, c)
		}
	}
}
