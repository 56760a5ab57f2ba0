package worldsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks that the work gets done: invariants X9 and X11.

// checkUnsent checks that the world knows a cause for the end of an admitted effect that was never
// claimed (invariant X9).
func (w *world) checkUnsent(e *effect, at time.Time) {
	if !w.confirmsReason(e, at) {
		w.violate("X9", "%v ended as %s after waiting for %v, want it sent: nobody stopped it, and it was to live for another %v",
			e, e.reason, at.Sub(e.admittedAt).Round(time.Second), e.expires.Sub(at).Round(time.Second))
	}
	if e.reason == events.ReasonExpired {
		w.countIf(e.expires.Equal(e.step.task.expires), taskExpired)
		w.countIf(w.traits.permitTTL > 0 && at.Sub(e.admittedAt).Round(time.Minute) == w.traits.permitTTL, permitExpired)
	}
}

// confirmsReason reports whether the cause that the ledger gives for e's end has really occurred.
func (w *world) confirmsReason(e *effect, at time.Time) bool {
	s := e.step
	switch e.reason {
	case events.ReasonExpired:
		return !at.Before(e.expires)
	case events.ReasonWithdrawn, events.ReasonRevoked:
		return s.isStopped || e.isSuperseded
	case events.ReasonSuperseded:
		return s.lastCorrected > e.prepared
	case events.ReasonReissued:
		return e.wasReissued
	case events.ReasonTokenRemoved:
		return w.hasLostToken(e)
	case events.ReasonTaskClosed:
		return e.hasLostTask() || s.producer.isGone || s.task.hasBeenClosed()
	case events.ReasonRunCancelled:
		return w.hasRunEnded(s)
	case events.ReasonOperationRetired:
		return w.rules.versions[e.version-1].isRetired
	case events.ReasonPolicyDenied:
		// A version names the approvers of duplicates, and a limit those of an excess.
		hasNewLimits := slices.ContainsFunc(s.task.chain(), func(t *task) bool { return t.limitsChanged > e.prepared })
		return hasNewLimits || max(w.rules.authorityChanged, w.rules.versionsChanged) > e.prepared
	case events.ReasonKeyOutdated:
		return w.rules.versionsChanged > e.prepared
	case events.ReasonCredentialChanged, events.ReasonUnsendable:
		_, hasSecret := w.site.secret(apiSecret)
		bound := slices.Index(s.attempts, e)
		for s.attempts[bound].retriedBy == events.SystemActor { // it inherits the secrets
			bound--
		}
		return !hasSecret || w.rules.secretChanged > s.attempts[bound].prepared || s.isShredded
	case events.ReasonLimitExceeded: // see "Clock offset" in specification section 4
		return w.setBack.Load() != 0
	case events.ReasonConditionUnmet:
		return s.invoice.isRefund() && (s.invoice.payment.isRevised || s.invoice.payment.mayBeReturned)
	case events.ReasonDuplicate, events.ReasonContradicted:
		return s.wasSentElsewhere() || len(s.invoice.handPayments) > 0 || slices.ContainsFunc(w.effects, func(other *effect) bool { return other.step.invoice == s.invoice && other.wasClaimed })
	}
	return false
}

// longestSilence exceeds every delay that a node may put between two sends to a healthy service.
const longestSilence = 31 * time.Minute

// drain waits until every admitted effect has been sent, and the service has reported on it
// (invariant X9).
func (w *world) drain() {
	for progressed := w.now(); ; w.pass(2 * sweepEvery) {
		for len(w.agenda) > 0 {
			w.pass(w.agenda[len(w.agenda)-1].at.Sub(w.now()))
			progressed = w.now()
		}
		waiting := append(filter(w.effects, w.isIn(wire.StateAdmitted)), filter(w.effects, w.isIn(wire.StateDispatched))...)
		if len(waiting) == 0 {
			return
		}
		if w.now().Sub(progressed) > longestSilence {
			w.violate("X9", "%v still wait although the faults have stopped, want them sent", waiting)
			return
		}
	}
}

// maxRounds bounds how often a producer follows the advice for a step once the faults have stopped.
// A step may need to be admitted, replaced and approved, and a long backlog may expire repeatedly.
const maxRounds = 20

// finishWork lets the producers follow the advice for their payments, with attentive approvers and
// ample budgets. Every payable invoice must then be paid (invariant X11).
func (w *world) finishWork() {
	w.tell("everybody follows the advice")
	w.makeRoom()
	for range maxRounds {
		before := w.observed
		for _, s := range filter(w.steps, (*step).isWanted) {
			if len(s.attempts) == 0 {
				w.replaceStep(s)
			} else if v := w.view(s.latest()); v != nil {
				w.follow(s, v)
			}
		}
		w.reviewReliances()
		w.reviewCarefully()
		w.drain()
		if w.settleRefusedKeys(); w.observed == before {
			break
		}
	}
	for _, s := range w.steps {
		if w.isPayable(s) && !w.isInvoicePaid(s.invoice) {
			w.violate("X11", "%s is unpaid, want the advice to get it paid: %s", s.invoice.id, w.describe(s))
		}
		w.countIf(s.taken() > 0 && s.origin != s && slices.ContainsFunc(s.origin.charges, (*charge).isReturned), returnRepaid)
	}
}

// settleRefusedKeys lets an operator settle a replacement as failed, so that the next one has a new
// key, if the service remembers a failed or returned attempt that was wrongly settled as having had
// no effect ("Replacements" in specification section 5).
func (w *world) settleRefusedKeys() {
	for _, e := range filter(w.effects, w.isIn(wire.StateUnknown)) {
		if slices.ContainsFunc(e.step.charges, func(c *charge) bool {
			isWronglySettled := !c.isLive() && c.effect.outcome == events.OutcomeNoEffect && c.effect.isWrittenOff
			return isWronglySettled && c.effect.key == e.key && c.effect.amount != e.amount
		}) {
			w.settle(e, wire.SettleRequest{Outcome: events.OutcomeFailed, Cost: events.Amounts{cents: 0}})
		}
	}
}

// makeRoom ends a hold, and lifts the budgets and limits.
func (w *world) makeRoom() {
	w.hasAmpleRoom = true
	w.resumeOperation()
	for _, t := range filter(w.tasks, w.isOpen) {
		if w.amend(t, wire.TaskAmendRequest{Budgets: events.Amounts{cents: ampleBudget}, Limits: &[]events.TaskLimit{}}) != nil {
			t.budget, t.limits = ampleBudget, nil
		}
	}
}

// isWanted reports whether a producer still wants the step to pay its invoice.
func (s *step) isWanted() bool {
	return !s.invoice.isRefund() && !s.isReplaced && !s.isStopped && !s.producer.isGone
}

// isPayable reports whether the advice for a step has to lead to a payment. It need not after a
// decision, a later rival or a collection ("Advice" in specification section 6).
func (w *world) isPayable(s *step) bool {
	if !s.isWanted() || s.wasSentElsewhere() || w.hasRunEnded(s) || w.hasCollected(s.invoice) || len(s.invoice.handPayments) > 0 {
		return false
	}
	if len(s.attempts) == 0 {
		return true
	}
	switch e := s.latest(); {
	case e.reason == events.ReasonPolicyDenied, e.reason == events.ReasonDuplicate, w.isDeniedSince(e), e.staysInDoubt():
		return false
	case w.hasReportedStep(s.invoice):
		// The invoice is paid, and a repeat of that step reveals its business key ("Keys that were
		// already sent" in specification section 16).
		return false
	case e.prepared < w.rules.gapDeclared:
		// The missing history may have paid the invoice ("Retries" in specification section 5).
		return false
	case e.reason == events.ReasonTaskClosed && slices.ContainsFunc(s.attempts, (*effect).wasWronglyRefused):
		// Somebody has decided against the retry, so the earlier attempt's release does not reopen
		// the step ("Corrections" in specification section 9).
		return false
	default:
		return !slices.ContainsFunc(w.rivalsOf(e), func(other *effect) bool { return other.supersedes(e) })
	}
}

// isDeniedSince reports whether an approver has denied a request for e's invoice since e was requested.
func (w *world) isDeniedSince(e *effect) bool {
	return slices.ContainsFunc(w.effects, func(other *effect) bool {
		return other.step.invoice == e.step.invoice && other.reason == events.ReasonApprovalDenied && other.ended > e.prepared
	})
}

// wasWronglyRefused reports whether e had no effect according to the service, which has said otherwise since.
func (e *effect) wasWronglyRefused() bool { return e.outcome == events.OutcomeNoEffect && e.isRevised }

func (w *world) isInvoicePaid(inv *invoice) bool {
	return slices.ContainsFunc(w.steps, func(s *step) bool { return s.invoice == inv && s.taken() > 0 })
}

// hasCollected reports whether the ledger has forgotten an effect of the invoice.
func (w *world) hasCollected(inv *invoice) bool {
	return slices.ContainsFunc(w.effects, func(e *effect) bool { return e.step.invoice == inv && w.isCollected(e) })
}

// describe returns what the ledger reports about a step that has not been collected.
func (w *world) describe(s *step) string {
	if len(s.attempts) == 0 {
		return s.String() + " was not accepted"
	}
	v := w.view(s.latest())
	return fmt.Sprintf("%v is %s (%s) with %d corrections, and the advice is %s", s.latest(), v.State, v.Reason, len(v.Corrections), v.Advice)
}

// checkAdviceAfterRelease checks that a returned payment is advised to be made again only until
// another effect has taken its key. A producer that restarts would otherwise pay twice (invariant
// X11).
func (w *world) checkAdviceAfterRelease(e *effect, advice wire.Advice) {
	if !e.isUndone() || !slices.ContainsFunc(w.rivalsOf(e), func(other *effect) bool { return other.keyTaken > e.released }) {
		return
	}
	w.countIf(advice == wire.AdviceStop, repaymentStopped)
	if advice == wire.AdviceNewStep {
		w.violate("X11", "the advice for %v is %s although another effect has taken its key, want %s", e, advice, wire.AdviceStop)
	}
}

// checkAdviceAfterLapse checks that e's producer is not invited to pay an invoice that a later effect has
// paid, once the business key no longer prevents that (invariant X11).
func (w *world) checkAdviceAfterLapse(e *effect, advice wire.Advice) {
	within := w.traits.contract.within
	if within == 0 || advice != wire.AdviceRetry && advice != wire.AdviceNewStep {
		return
	}
	for _, other := range w.rivalsOf(e) {
		hasPaid := other.outcome == events.OutcomeSucceeded && !other.isUnfinishedJob && !other.isRevised && !other.hasUnapplied
		if hasPaid && other.supersedes(e) && w.now().Sub(other.endedAt) > within {
			w.violate("X11", "the advice for %v is %s although %v has paid and its key has lapsed, want %s", e, advice, other, wire.AdviceStop)
		}
	}
}

// checkContradiction checks that the report of a return does not hold up the repayment that an
// operator has already allowed (invariant X11).
func (w *world) checkContradiction(e *effect, d events.Contradicted) {
	isReturn := d.Outcome == events.OutcomeFailed && len(e.step.charges) == 1 && e.step.charges[0].isReturned()
	if isReturn && e.isUndone() {
		w.violate("X11", "the return of %v raised an alarm, want it to agree with the operator's correction", e)
	}
}
