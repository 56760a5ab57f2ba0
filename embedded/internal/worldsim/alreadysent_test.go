package worldsim

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
)

// This file checks invariant X16.

var alreadySentRefused = expect("a payment was stopped because the owner had reported it as sent")

// reportSend records that another copy of the ledger has paid a recent step, or a new invoice that a
// producer then requests.
func (w *world) reportSend() {
	s := pickRecent(w, w.steps, func(s *step) bool { return s.isAccepted() && !s.invoice.isRefund() && !s.latest().isInFlight })
	hasLastingKeys := w.rules.newest().unique.isDeclared && w.traits.contract.within == 0
	switch {
	case hasLastingKeys && w.chance(0.5):
		inv := w.newInvoice()
		w.tell("the owner reports %s as sent", inv.id)
		inv.isReported = true
		w.mustCommand(aggregate.RecordAlreadySent{Operation: payOperation, BusinessKeys: []string{"invoice/" + inv.id}})
		w.startStep(inv)
	case s != nil:
		w.tell("the owner reports %v as sent", s)
		s.isReported = true
		w.mustCommand(aggregate.RecordAlreadySent{Operation: payOperation, IdempotencyKeys: []string{string(s.attempts[0].key)}})
	}
}

func (s *step) wasSentElsewhere() bool { return s.isReported || s.invoice.isReported }

// hasReportedStep reports whether the owner has recorded the idempotency key of any step of an invoice.
func (w *world) hasReportedStep(inv *invoice) bool {
	return slices.ContainsFunc(w.steps, func(s *step) bool { return s.isReported && s.invoice == inv })
}
