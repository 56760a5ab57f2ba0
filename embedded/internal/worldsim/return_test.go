package worldsim

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks invariants X28 to X31. What came back, and for which fee, is known from the service alone.

var (
	returnedFree          = expect("a payment came back without a fee")
	returnedWithFee       = expect("a payment came back less a fee")
	returnedInFlight      = expect("a return arrived before the response")
	returnedUnknown       = expect("the webhook of a return settled an unknown payment")
	returnedJob           = expect("a return completed a job")
	returnQueried         = expect("a query found a return")
	returnRepeated        = expect("a return was reported again")
	returnOvertook        = expect("a success was reported after its return")
	feeRaised             = expect("a later report raised a fee")
	feeOvertook           = expect("a lower fee was reported after a higher one")
	returnAfterRepayment  = expect("a return was reported after the next attempt had been charged")
	retryReturned         = expect("a retry came back")
	replacementReturned   = expect("a replacement came back")
	returnedUnderPause    = expect("a return was recorded during a pause")
	returnedAcrossGap     = expect("a payment from before a gap came back")
	returnedWithoutRule   = expect("a payment came back whose version had no rule for that")
	returnedAfterMonths   = expect("a return was recorded after 89 days")
	returnedTooLate       = expect("a collected payment came back")
	invalidFeeReported    = expect("a return had an invalid fee")
	wholeFeeReported      = expect("a return had the whole amount as its fee")
	repaidWithoutOperator = expect("a returned invoice was paid again without an operator")
	repaymentApproved     = expect("a returned invoice was paid again after an approval")
	refundStoppedByReturn = expect("a refund was refused because its payment had come back")
	refundedAndReturned   = expect("a payment came back after its refund had been claimed")
	relianceOverruled     = expect("an operator continued a step that a refund relied on")
	relianceReopened      = expect("an operator let a producer replace a step that a refund relied on")
	releasedWithFee       = expect("an operator released a key with a fee")
	releasedUnknown       = expect("an operator recorded the success and the return of an unknown payment")
	waitedForQuery        = expect("a producer waited while the node queried")
)

// A returnRecord is what the log shows about the return of an attempt.
type returnRecord struct {
	isReturned      bool
	mayBeReturned   bool // its version has no rule for the return that was reported
	hasReference    bool
	lackedReference bool      // when a return was not applied
	settledAt       time.Time // of its settlement or completion
	settledAs       situation // what a return in the same entry amounts to
	isOverruled     bool      // an operator has let its producer replace it in spite of a refund
}

// noteReturnReport records that the ledger has received a fact about a charge that has come back.
func (w *world) noteReturnReport(f fact) {
	c, e := f.charge, f.charge.effect
	if f.status != statusReturned {
		w.countIf(f.status == statusPaid && e.isReturned, returnOvertook)
		return
	}
	w.countIf(c.toldAt != 0 && e.isReturned, returnRepeated)
	w.countIf(e.isReturned && e.step.taken() > 0, returnAfterRepayment)
	w.countIf(w.traits.hasReturns && e.prepared < w.rules.gapDeclared, returnedAcrossGap)
	w.countIf(w.returnRuleOf(e) == returnIsUnknown && e.hasUnapplied, returnedWithoutRule)
	if c.toldAt == 0 {
		c.toldAt = w.nextMoment()
		w.countIf(w.traits.hasReturns && w.hasClaimedRefund(e), refundedAndReturned)
	}
	switch fee, isNumber := f.fee.(int64); {
	case !isNumber, fee < 0:
		w.count(invalidFeeReported)
	case fee >= e.amount:
		w.count(wholeFeeReported)
	case fee > c.toldFee:
		c.toldFee, e.step.hasNewEvidence = fee, true
	default:
		w.countIf(fee < c.toldFee, feeOvertook)
	}
	w.offered = 0 // a report may have been dropped without an entry
}

// observeReturn follows the events about a return. It must see each event before the other observers.
func (w *world) observeReturn(e *effect, data events.Data, at time.Time) {
	switch d := data.(type) {
	case events.Settled:
		e.hasReference, e.settledAt, e.settledAs = d.ProviderRef != "", at, returnedUnknown
		if e.isInFlight {
			e.settledAs = returnedInFlight
		}
	case events.Completed:
		e.settledAt, e.settledAs = at, returnedJob
	case events.Corroborated:
		e.hasReference = e.hasReference || d.ProviderRef != ""
	case events.EvidenceDeferred, events.Contradicted:
		e.lackedReference = e.lackedReference || !e.hasReference
	case events.EvidenceUnapplied:
		e.mayBeReturned = e.mayBeReturned || d.Cause == events.UnappliedNoReturnRule
	case events.StepReopened:
		e.isOverruled = true
	case events.Returned:
		w.checkReturned(e, d)
		isQueried := d.Evidence.Source == string(events.MethodQuery)
		w.countIf(isQueried, returnQueried)
		w.countIf(!isQueried && e.settledAt.Equal(at) && e.reason != events.ReasonOperatorEstablished, e.settledAs)
		w.countIf(d.Cost[cents] == 0, returnedFree)
		w.countIf(d.Cost[cents] > 0, returnedWithFee)
		w.countIf(e.isReturned && d.Charged[cents] > 0, feeRaised)
		w.countIf(w.hasPauseFor(e.step), returnedUnderPause)
		w.countIf(e.key != e.step.attempts[0].key, replacementReturned)
		w.countIf(e != e.step.attempts[0] && e.key == e.step.attempts[0].key, retryReturned)
		e.isReturned, e.hasReference = true, true
		e.step.isFinished = e.step.isReplaced // its producer reads the change
	}
}

// checkReturned checks that the service has clearly reported the return that the ledger records (invariant X28).
func (w *world) checkReturned(e *effect, d events.Returned) {
	if !slices.ContainsFunc(e.step.charges, func(c *charge) bool {
		isNamed := c.ref == d.ProviderRef || e.step.isShredded
		return isNamed && c.effect.key == e.key && c.isReturned() && c.wasClear && d.Cost[cents] <= c.fee
	}) && !e.step.isMisstated {
		w.violate("X28", "%v is recorded as returned for %d, want that only after a clear report: %v", e, d.Cost[cents], e.step.charges)
	}
}

// checkRepayment checks a new attempt that follows a return (invariants X28 and X30).
func (w *world) checkRepayment(e, previous *effect, link *events.Retry) {
	if previous.isReturned && previous.isUndone() && (link.By == events.SystemActor || e.key == previous.key) {
		w.violate("X28", "%v follows the returned %v, want it requested by a user and under a new key", e, previous)
	}
	if link.Replaces && !previous.isOverruled && w.hasClaimedRefund(previous) {
		w.violate("X30", "%v replaces %v, whose refund was claimed, want that left to an operator", e, previous)
	}
}

// noteRepayment counts the situations in which a returned invoice is charged again.
func (w *world) noteRepayment(c *charge) {
	for _, earlier := range w.service.charges {
		if e := earlier.effect; e.isReturned && e.step.invoice == c.effect.step.invoice {
			w.countIf(e.lowestStated == nil && c.effect.retriedBy == "", repaidWithoutOperator)
			w.countIf(len(c.signatures) > 0, repaymentApproved)
		}
	}
}

// isStraightforward reports whether everybody has told the ledger the plain truth about a step. The other
// steps may need an operator ("Returns" in specification section 9).
func (w *world) isStraightforward(s *step) bool {
	if s.isPromiseBroken || s.isMisstated || s.wasSentElsewhere() {
		return false
	}
	for _, e := range s.attempts {
		maySharePayment := e.lackedReference && slices.ContainsFunc(s.attempts, func(a *effect) bool { return a.key == e.key && a.wasResubmitted })
		isSettledByHand := e.reason == events.ReasonOperatorEstablished
		if maySharePayment || isSettledByHand || e.isSettledInDoubt || e.prepared < w.rules.gapDeclared || w.isCollected(e) {
			return false
		}
	}
	return !slices.ContainsFunc(s.charges, func(c *charge) bool {
		return c.wasUnclear || c.isReturned() && w.returnRuleOf(c.effect) != returnIsReturn
	})
}

// checkClearReturns checks that a clear return is booked, and leaves nothing for an operator (invariant X29).
func (w *world) checkClearReturns() {
	for _, c := range w.service.charges {
		e := c.effect
		if c.toldAt == 0 || !w.isStraightforward(e.step) {
			continue
		}
		switch v := w.view(e); {
		case !v.Undone, e.booked < c.toldFee, e.booked > c.fee:
			w.violate("X29", "%v has undone=%v and costs %d, want it undone at the fee of %d", e, v.Undone, e.booked, c.toldFee)
		case w.hasAlarm(e):
			w.violate("X29", "%v has an alarm, want none for a clear return", e)
		case e == e.step.latest() && v.Advice != wire.AdviceNewStep && v.Advice != wire.AdviceStop && !w.hasClaimedRefund(e):
			w.violate("X29", "the advice for the returned %v is %s, want its producer to need nobody", e, v.Advice)
		}
	}
}

// returnWindow is how long the manual says that a payment is kept for its return.
const returnWindow = 90 * day

// checkKeptForReturn checks that a payment is not collected while it can come back (invariant X29).
func (w *world) checkKeptForReturn(e *effect) {
	if e.outcome == events.OutcomeSucceeded && w.returnRuleOf(e) == returnIsReturn && w.now().Sub(e.endedAt) < returnWindow {
		w.violate("X29", "%v was collected %v after its success, want it kept for %v", e, w.now().Sub(e.endedAt), returnWindow)
	}
}

// checkLateReturn checks that a return long after the end of its task is booked, or raises an alarm (invariant X29).
func (w *world) checkLateReturn(c *charge) {
	e := c.effect
	if w.isCollected(e) {
		if w.count(returnedTooLate); !slices.ContainsFunc(e.step.attempts, w.hasAlarm) {
			w.violate("X29", "the collected %v came back without an alarm, want one", e)
		}
		return
	}
	w.countIf(e.isReturned, returnedAfterMonths)
	w.repair(e)
	w.checkTotals()
}

func (w *world) refundsOf(payment *effect) []*effect {
	return filter(w.effects, func(e *effect) bool { return e.step.invoice.payment == payment })
}

// hasClaimedRefund includes a refund that a gap has made unknown, because another copy may have claimed it.
func (w *world) hasClaimedRefund(payment *effect) bool {
	return slices.ContainsFunc(w.refundsOf(payment), func(e *effect) bool { return e.wasClaimed })
}

// checkRefundAgainstReturn checks that a refund is not claimed or resubmitted once the ledger has received the
// return of its payment (invariant X30).
func (w *world) checkRefundAgainstReturn(refund *effect) {
	p := refund.step.invoice.payment
	if p == nil || p.step.isMisstated {
		return
	}
	for _, c := range p.step.charges {
		if c.effect == p && c.toldAt != 0 && p.step.taken() == 0 {
			w.violate("X30", "%v is sent although %v has come back, want the money given back once", refund, c)
		}
	}
}

// awaitsRelianceReview reports whether the reply asks for an operator, and names only a refund as the reason.
func (w *world) awaitsRelianceReview(e *effect) bool {
	v := w.view(e)
	return v != nil && v.Advice == wire.AdviceAskOperator && v.Fate != wire.FateUnknown && !v.StepInDoubt && w.hasClaimedRefund(e)
}

// reviewReliances lets an operator continue the steps whose producers have asked for that (invariant X30).
func (w *world) reviewReliances() {
	for _, s := range filter(w.steps, func(s *step) bool { return s.isAccepted() && s.isWanted() && w.awaitsRelianceReview(s.latest()) }) {
		e := s.latest()
		if w.traits.hasReturns && w.traits.contract.isProtected && w.chance(0.6) { // the recipient has asked for that
			w.shredPayload(e)
		}
		remedy := w.view(e).Verdict.Remedy(wire.EffectRetry, true)
		switch {
		case remedy == nil:
		case !slices.Contains(remedy.Risks, wire.RiskReliedOn):
			w.violate("X30", "the remedy for %v has the risks %v, want its refund shown", e, remedy.Risks)
		case slices.Contains(remedy.After, wire.AfterTask): // the world keeps a step in one task, so the operator asks for a new step
			w.replaceStep(s)
		default:
			w.reissue(e, "")
		}
		w.countIf(e.wasReissued, relianceOverruled)
		w.countIf(e.isOverruled, relianceReopened)
	}
}

// checkWait checks that a producer waits for an unknown effect only if the owner has enabled queries (invariant X31).
func (w *world) checkWait(e *effect) {
	if w.count(waitedForQuery); !w.traits.contract.isAutomatic {
		w.violate("X31", "the advice for the unknown %v is to wait, although nothing will query it", e)
	}
}

func (w *world) isBeingQueried(e *effect) bool {
	return w.isIn(wire.StateUnknown)(e) && w.advice(e) == wire.AdviceWait
}

// awaitQueries lets the producers wait for as long as they are advised to, which must end (invariant X31).
func (w *world) awaitQueries() {
	// After a gap, a query counts only once the effect has expired ("Queries" in specification section 9).
	isDue := func(e *effect) bool { return w.isBeingQueried(e) && e.prepared > w.rules.gapDeclared }
	for began := w.now(); slices.ContainsFunc(w.effects, isDue); w.pass(5 * time.Second) {
		if w.now().Sub(began) > autoQueriesTake {
			w.violate("X31", "the advice for %v is still to wait, want an outcome or a call for an operator", filter(w.effects, isDue))
			return
		}
	}
	w.drain()
}
