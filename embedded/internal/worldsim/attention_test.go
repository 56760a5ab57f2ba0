package worldsim

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks invariant X19. It starts from the invoices that were requested and the service's
// charges, and uses neither the ledger's advice nor its definition of what needs attention.

// patience is how long unpaid work may stand still without a report. It covers the polling of a job.
const patience = 90 * time.Second

var (
	denialReported = expect("the denial of a queued request needed attention")
)

// checkAttention compares the reports with the world, and returns them.
func (w *world) checkAttention() []report {
	reports, isReported := w.readAttention(), map[*invoice]bool{}
	w.tell("attention: %v", reports)
	var denials int64
	for _, r := range reports {
		if r.Cause == wire.AttentionDenied {
			denials += r.Count
		}
		for _, v := range r.effects {
			e := w.byID[v.EffectID]
			isReported[e.step.invoice] = true
			if r.Absent != nil && *r.Absent {
				w.checkListedAsAbsent(e)
			}
			w.countIf(e.isCorrected && e.taken() > 0, paidBeforeCorrected)
			if w.isPlainlyPaid(e) && !e.wasCorrected {
				w.violate("X19", "%v needs attention as %s, want no item for the paid %s", e, r.Cause, e.step.invoice.id)
			}
		}
	}
	owed := filter(w.denials, func(d *denial) bool { return d.isOwed && !d.step.isAccepted() })
	for _, d := range owed {
		if denials >= int64(len(owed)) {
			isReported[d.step.invoice] = true
			w.count(denialReported)
		}
	}
	for _, s := range filter(w.steps, w.isOwed) {
		isCovered := slices.ContainsFunc(w.steps, func(other *step) bool { return other.invoice == s.invoice && w.covers(other) })
		if !isCovered && !isReported[s.invoice] {
			w.violate("X19", "%s is not paid, underway or refused, want it to need attention: %s", s.invoice.id, w.fateOf(s))
		}
	}
	return reports
}

// isOwed reports whether the node has taken on a step, and nobody has said no to it. The other
// steps are decided ("What needs attention" in specification section 6).
func (w *world) isOwed(s *step) bool {
	if !s.isAccepted() { // a direct request has got its refusal as a reply
		return slices.ContainsFunc(w.denials, func(d *denial) bool { return d.step == s && d.isOwed })
	}
	switch e := s.latest(); {
	case s.isStopped, w.isDeniedSince(e), w.endedRuns[*s.request.RunID] == events.RunOutcomeCancelled:
		return false
	case e.isDeniedLater():
		return true
	case e.reason == events.ReasonPolicyDenied, e.reason == events.ReasonDuplicate: // the original is owed instead
		return false
	case e.hasLostTask(), s.task.hasBeenClosed(), s.producer.isGone:
		return e.ended != 0 && e.reason != events.ReasonTaskClosed
	}
	return true
}

// isDeniedLater reports whether a new policy has ended a permitted attempt.
func (e *effect) isDeniedLater() bool {
	return e.reason == events.ReasonPolicyDenied && e.wasPermitted && !e.step.producer.isGone
}

// covers reports whether a step is a reason for nobody to be told about its invoice.
func (w *world) covers(s *step) bool {
	if s.taken() > 0 || s.wasSentElsewhere() {
		return true
	}
	if !s.isAccepted() {
		return false
	}
	isGivenUp := s.latest().isDismissed || s.latest().isStandInDismissed
	return w.isUnderway(s.latest()) || isGivenUp || slices.ContainsFunc(s.attempts, (*effect).isVouchedFor)
}

// isUnderway reports whether e is moving, or waits for an approver, its turn or the webhook of a
// job ("What needs attention" in specification section 6).
func (w *world) isUnderway(e *effect) bool {
	switch {
	case w.now().Sub(e.changedAt) < patience:
		return true
	case e.ended != 0:
		return e.isUnfinishedJob && !w.traits.contract.isAutomatic
	case !e.wasPermitted, e.admitted != 0:
		return !e.wasClaimed
	}
	return false
}

// isVouchedFor reports whether the last word from the service or an operator was that e needs
// nothing more. The ledger has to believe both (specification section 18, and "Operator settlement"
// in specification section 9).
func (e *effect) isVouchedFor() bool {
	isStatedAsPaid := e.lowestStated != nil && e.isBookedAsPaid()
	if e.isAcknowledged || isStatedAsPaid {
		return true
	}
	isStatedAsFree := e.lowestStated != nil && e.step.corrected() == 0 && e.released == 0 // a correction has only confirmed that
	return e.outcome == events.OutcomeSucceeded && !e.isUnfinishedJob && (!e.isRevised || isStatedAsFree)
}

// isPlainlyPaid reports whether the service has paid for e's step, or under its business key, and has told
// the ledger nothing else.
func (w *world) isPlainlyPaid(e *effect) bool {
	isPaid := false
	for _, other := range filter(w.effects, func(other *effect) bool { return other.step.invoice == e.step.invoice }) {
		if other.ended == 0 || other.isRevised || other.hasUnapplied || other.isUnfinishedJob || other.lowestStated != nil {
			return false
		}
		standsIn := e.hasKey && !e.wasClaimed && len(e.signatures) == 0 && other.supersedes(e)
		if other.taken() > 0 && other.outcome == events.OutcomeSucceeded {
			isPaid = isPaid || other.step == e.step || standsIn
		}
	}
	return isPaid
}

func (w *world) fateOf(s *step) string {
	switch {
	case !s.isAccepted():
		return s.String() + " was denied in the queue"
	case w.isCollected(s.latest()):
		return s.latest().String() + " was collected"
	}
	return w.describe(s)
}
