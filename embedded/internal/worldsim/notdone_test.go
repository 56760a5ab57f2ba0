package worldsim

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks that somebody is told about the work that was not done (invariant X10).

type expectation struct{ isListed, isDropped answer }

// An answer is open where it depends on the exact time for which another effect held a business
// key, or on whether a retry would be allowed.
type answer int

const (
	no answer = iota
	yes
	open
)

func (a answer) allows(got bool) bool { return a == open || got == (a == yes) }

func (w *world) listNotDone() { w.checkNotDone() }

// checkNotDone compares an operator's list with the world's, and returns the invoices on it.
func (w *world) checkNotDone() map[*invoice]bool {
	w.mustCommand(aggregate.Sweep{Limit: len(w.effects) + 1, Recheck: true})
	w.tell("an operator lists the steps that are not done")
	expected := map[events.EffectID]expectation{}
	for _, s := range filter(w.steps, (*step).isAccepted) {
		e := s.latest()
		w.checkAdvice(s, w.advice(e))
		expected[e.id] = expectation{w.isNotDone(e), w.isDropped(e)}
	}
	return w.compare(expected, w.list(wire.EffectFilter{NotDone: true}))
}

// isNotDone applies the definition to the latest attempt of a step ("Steps that are not done" in
// specification section 6).
func (w *world) isNotDone(e *effect) answer {
	switch {
	case e.isProvablyUndone() && e.wasClaimed && e.prepared < w.rules.gapDeclared:
		return open // it is listed with a warning if it was settled after the gap
	case !e.isProvablyUndone(), e.step.isBookedAsPaid(), w.mayHaveBeenRepeated(e):
		return no
	case e.wasCollectedInDoubt, e.waitsForRelease(): // it may have left no record, and the earlier attempt then needs attention instead
		return open
	case e.wasCorrected:
		return w.isStoppedAndNotDone(e)
	case e.isCorrected: // it needs attention instead
		return no
	case e.isRefused(), e.reason == events.ReasonDuplicate, w.isInDoubt(e):
		return no
	case w.isCalledOff(e) && slices.ContainsFunc(e.step.attempts, func(a *effect) bool { return a.isRevised }):
		return open // a revision may have ended the step before that
	case w.isCalledOff(e) && len(e.step.attempts) >= events.MaxStepAttempts:
		return open // it may have run out of attempts before that
	case w.isCalledOff(e):
		return no
	}
	return w.isResponsible(e)
}

// isInDoubt reports whether the advice leaves it to a query or an operator to find out what has happened.
func (w *world) isInDoubt(e *effect) bool {
	return w.isBeingQueried(e) || w.advice(e) == wire.AdviceAskOperator && !w.awaitsRelianceReview(e)
}

// isStoppedAndNotDone is [world.isNotDone] for an attempt that a correction has stopped.
func (w *world) isStoppedAndNotDone(e *effect) answer {
	switch {
	case e.step.wasSentElsewhere(), w.isInDoubt(e):
		return no
	case !e.isCorrected, w.isCollected(e): // a revocation removes it
		return open
	}
	return w.isResponsible(e)
}

// isProvablyUndone reports whether the attempt has ended, and the log shows that nothing came of
// it.
func (e *effect) isProvablyUndone() bool {
	switch e.outcome {
	case events.OutcomeNoEffect:
		return true
	case events.OutcomeFailed:
		return !e.isBookedAsPaid()
	case "":
		return e.reason != "" // refused
	}
	return e.released != 0
}

// waitsForRelease reports whether an earlier attempt may stand in e's way until an operator releases its key.
func (e *effect) waitsForRelease() bool {
	earlier := e.step.attempts[:slices.Index(e.step.attempts, e)]
	return slices.ContainsFunc(earlier, func(a *effect) bool { return a.needsRelease || a.hasUnapplied })
}

// mayHaveBeenRepeated reports whether a gap in the history may contain a retry or a repayment of e.
// Such a step is not listed ("Steps that are not done" in specification section 6).
func (w *world) mayHaveBeenRepeated(e *effect) bool {
	return e.prepared < w.rules.gapDeclared && w.isCollected(e) // before that, the advice reports it
}

// isRefused reports whether a person or the policy has decided against an attempt.
func (e *effect) isRefused() bool {
	return e.step.isStopped || e.step.wasSentElsewhere() || slices.Contains([]events.Reason{events.ReasonPolicyDenied, events.ReasonTaskClosed, events.ReasonRunCancelled}, e.reason)
}

// isCalledOff reports whether somebody has ended the task or run of a request that was still good.
func (w *world) isCalledOff(e *effect) bool {
	s := e.step
	hasEnded := e.hasLostTask() || s.task.hasBeenClosed() || w.endedRuns[*s.request.RunID] == events.RunOutcomeCancelled
	return e.isInterrupted && hasEnded
}

// isResponsible reports whether e's step is still the one that has to pay the invoice, because it
// duplicates no earlier effect and no later effect has taken its key.
func (w *world) isResponsible(e *effect) answer {
	result := yes
	if w.hasReportedStep(e.step.invoice) {
		result = open // a repeat of that step reveals the invoice as paid
	}
	if slices.ContainsFunc(w.effects, func(other *effect) bool { return other.mayHaveAdoptedKey && other.step.invoice == e.step.invoice }) {
		result = open
	}
	for _, other := range w.rivalsOf(e) {
		isPaidForGood := other.outcome == events.OutcomeSucceeded && other.released == 0 && w.traits.contract.within == 0
		switch {
		case !e.hasKey: // the owner has declared `unique` in another version
			result = open
		case isPaidForGood, other.supersedes(e):
			return no
		case other.isRevised, other.hasUnapplied, other.ended == 0, other.ended > e.prepared, !other.isProvablyUndone():
			result = open
		case w.advice(other) == wire.AdviceAskOperator: // its failure may not cover every resubmission
			result = open
		}
	}
	return result
}

// rivalsOf returns the effects of other steps that have had the business key of e's invoice.
func (w *world) rivalsOf(e *effect) []*effect {
	return filter(w.effects, func(other *effect) bool {
		return other.keyTaken != 0 && other.step != e.step && other.step.invoice == e.step.invoice
	})
}

// supersedes reports whether e took the business key after a rival had been requested or admitted.
func (e *effect) supersedes(rival *effect) bool {
	return e.keyTaken > max(rival.prepared, rival.keyTaken)
}

// isDropped reports whether a step that is not done also counts as dropped.
func (w *world) isDropped(e *effect) answer {
	switch {
	case e.isDismissed: // until there is news
		return open
	case e.wasCorrected:
		return no
	case e.reason == events.ReasonExpired:
		return yes
	case !e.isInterrupted, w.now().Sub(e.endedAt) < time.Minute, w.now().Sub(e.spooledAt) < time.Minute:
		return no
	case w.advice(e) == wire.AdviceRetry && !e.isRevised:
		return yes
	}
	return open
}

// listUnaccounted checks that no invoice is missing from the list, now that the faults have stopped.
func (w *world) listUnaccounted() {
	isListed := w.checkNotDone()
	for _, inv := range w.invoices {
		steps := filter(w.steps, func(s *step) bool { return s.invoice == inv && s.isAccepted() })
		if len(steps) > 0 && !isListed[inv] && !slices.ContainsFunc(steps, w.isAccountedFor) {
			w.violate("X10", "%s is not paid, refused or unknown when the faults have stopped, want it listed as not done", inv.id)
		}
	}
}

// isAccountedFor reports whether a step is paid, was refused by a person or a rule, or waits for a
// person. The list omits all of those ("Steps that are not done" in specification section 6).
func (w *world) isAccountedFor(s *step) bool {
	e := s.latest()
	isBelievedPaid := e.outcome == events.OutcomeSucceeded && e.released == 0 // the ledger has not heard otherwise
	isCharged := s.isBookedAsPaid()                                           // perhaps by an operator's mistake, and for an earlier attempt
	isOpen := w.isIn(wire.StatePrepared)(e) || w.isIn(wire.StatePermitted)(e)
	// Such a duplicate has taken the key, so neither it nor an earlier step is listed.
	hasTakenKey := slices.ContainsFunc(s.attempts, func(a *effect) bool { return a.admitted != 0 })
	isStoppedDuplicate := hasTakenKey && e.reason == events.ReasonDuplicate
	isDecided := e.isRefused() || e.isCorrected || w.isCalledOff(e) || isStoppedDuplicate
	isUnknown := w.isInDoubt(e) || w.mayHaveBeenRepeated(e)
	needsAttention := e.wasCollectedInDoubt || e.needsRelease || e.waitsForRelease() // see X19
	return s.taken() > 0 || isBelievedPaid || isCharged || isOpen || isDecided || isUnknown || needsAttention
}

func (w *world) compare(expected map[events.EffectID]expectation, got []*wire.Effect) map[*invoice]bool {
	rows, invoices := map[events.EffectID]bool{}, map[*invoice]bool{}
	for _, v := range got {
		e := w.byID[v.EffectID]
		switch want := expected[e.id]; {
		case rows[e.id] || !want.isListed.allows(true):
			w.violate("X10", "the list has an extra row for %v (%s), want only the steps that are not done, once each", e, v.NotDone.Reason)
		case !want.isDropped.allows(v.NotDone.Dropped):
			w.violate("X10", "the list has dropped=%v for %v (%s), want the opposite", v.NotDone.Dropped, e, v.NotDone.Reason)
		case v.MaxCost[cents] != e.amount:
			w.violate("X10", "the list has the amount %d for %v, want %d", v.MaxCost[cents], e, e.amount)
		}
		rows[e.id], invoices[e.step.invoice] = true, true
		w.count(listedAs(v.NotDone.Reason))
		w.countIf(v.NotDone.Collected, collectedStepListed)
		w.countIf(v.NotDone.Dropped && v.NotDone.Reason != events.ReasonExpired, retryDropped)
	}
	for _, e := range w.effects {
		if !rows[e.id] && expected[e.id].isListed == yes {
			w.violate("X10", "the list lacks %v (%s), want it listed as not done", e, e.reason)
		}
	}
	return invoices
}
