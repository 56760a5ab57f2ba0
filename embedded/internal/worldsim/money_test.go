package worldsim

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks the invariants about the money that leaves: X1, X2, X6 and X7.

// checkDuplicates compares a new charge with the other charges of its invoice (invariant X1).
func (w *world) checkDuplicates(c *charge) {
	w.checkHandPayments(c)
	for _, other := range w.service.charges {
		if other == c || !other.isLive() || other.effect.step.invoice != c.effect.step.invoice {
			continue
		}
		first, second := other, c
		if second.moment < first.moment {
			first, second = second, first
		}
		switch {
		// The ledger has to believe an operator ("Operator settlement" in specification section 9),
		// and the service (specification section 18).
		case first.effect.isWrittenOff, first.effect.step.isPromiseBroken && !first.wasProvenBefore(second.departure):
		case first.effect.step == second.effect.step:
			w.violate("X1", "one step was charged twice: %v and %v", first, second)
		case first.effect.step.origin == second.effect.step.origin && !first.effect.step.isPromiseBroken:
			w.violate("X11", "following the advice paid %s twice: %v and %v", c.effect.step.invoice.id, first, second)
		// A key protects only what was sent under it, and only for `within` ("Business keys" in
		// specification section 7).
		case !first.terms.unique.isDeclared || !second.terms.unique.isDeclared || w.hasOutlivedKey(first, second.at):
		// The approver of a duplicate accepts that the original is still on its way, but not that
		// it is sent again ("Rivals" in specification section 7).
		case second.isApprovedBeside(first.effect), !second.isResubmission && first.isApprovedBeside(second.effect):
			w.count(duplicateApproved)
		default:
			w.violate("X1", "%s was charged again by %v, and no approval named %v", c.effect.step.invoice.id, second, first)
		}
	}
}

// wasProvenBefore reports whether the ledger knew of a charge when d left, although the service had
// broken a promise about it.
func (c *charge) wasProvenBefore(d *departure) bool {
	return c.provenAt != 0 && c.provenAt < d.moment && !slices.ContainsFunc(c.effect.step.attempts, func(e *effect) bool { return e.isWrittenOff })
}

// hasOutlivedKey reports whether the contract's `within` had passed for a charge at the given time.
func (w *world) hasOutlivedKey(c *charge, at time.Time) bool {
	paid := c.paidAt
	if c.effect.lowestStated != nil { // an operator may have declared the payment complete too early
		paid = c.at
	}
	return w.traits.contract.within > 0 && !paid.IsZero() && at.Sub(paid) >= w.traits.contract.within
}

// isApprovedBeside reports whether the right approvers had accepted d as a duplicate of e's step.
func (d *departure) isApprovedBeside(e *effect) bool {
	naming := filter(d.signatures, func(s signature) bool { return slices.ContainsFunc(e.step.attempts, s.names) })
	wasRefusable := d.effect.terms.unique.isDeclared && !d.effect.terms.unique.isApprovable
	return !wasRefusable && d.terms.unique.lifters.isMetBy(naming)
}

// accountable returns the part of a charge that the ledger had the means to count. It has to
// believe the service (specification section 18), and an operator ("Operator settlement" in
// specification section 9).
func (c *charge) accountable(u events.Unit) int64 {
	amount := c.taken()
	if u == cents {
		amount += c.firstFee
	}
	if c.effect.step.isPromiseBroken {
		return 0
	}
	if stated := c.effect.lowestStated; stated != nil {
		amount = min(amount, *stated)
	}
	if u == aggregate.UnitEffects {
		return min(amount, 1)
	}
	return amount
}

// checkBudgets checks the budgets that a new charge draws on (invariant X2).
func (w *world) checkBudgets(c *charge) {
	for _, t := range c.effect.step.task.chain() {
		var sum int64
		for _, other := range w.service.charges {
			if slices.Contains(other.effect.step.task.chain(), t) {
				sum += other.accountable(cents)
			}
		}
		if sum > t.budget {
			w.violate("X2", "%d has left %s with %v, want at most its budget of %d", sum, t.id, c, t.budget)
		}
	}
}

// checkLimits checks every window that contains a new charge (invariant X2). Limits change, so each
// payment is held to the limit at its admission, together with the payments admitted before it
// ("Limits over time" in specification section 10).
func (w *world) checkLimits(c *charge) {
	for _, last := range w.service.charges {
		if last.moment < c.moment {
			continue
		}
		for _, payment := range w.service.charges {
			for _, l := range payment.effect.terms.limits {
				if l.counts(payment, payment, last) && payment.accountable(l.Unit) > 0 {
					w.checkWindow(l, payment, last)
				}
			}
		}
	}
}

func (w *world) checkWindow(l limit, payment, last *charge) {
	var sum int64
	counted := filter(w.service.charges, func(c *charge) bool {
		return c.effect.admitted <= payment.effect.admitted && l.counts(c, payment, last) && c.accountable(l.Unit) > 0
	})
	for _, c := range counted {
		sum += c.accountable(l.Unit)
	}
	switch {
	case sum <= l.Max:
	case l.IsSoft() && payment.isApprovedAbove(l):
		w.count(softLimitLifted)
	default:
		slices.SortFunc(counted, func(a, b *charge) int { return cmp.Compare(a.moment, b.moment) })
		w.violate("X2", "%d left in one window of %v (soft: %v) of %s, and nobody allowed %v to exceed it: %v", sum, l.TaskLimit, l.IsSoft(), l.task.id, payment, counted)
	}
}

// counts reports whether c shares a counter of the limit with `payment`, and left in the window that
// ends with `last`.
func (l limit) counts(c, payment, last *charge) bool {
	s, other := c.effect.step, payment.effect.step
	if c.moment < l.since || c.moment > last.moment || !slices.Contains(s.task.chain(), l.task) ||
		l.Per == events.PerResource && s.invoice.vendor != other.invoice.vendor ||
		l.Per == events.PerPrincipal && s.producer.name != other.producer.name {
		return false
	}
	if l.Window == events.WindowHour {
		return c.countedAt.Truncate(time.Hour).Equal(last.at.Truncate(time.Hour))
	}
	return last.at.Sub(c.countedAt) < must(time.ParseDuration(string(l.Window)))
}

// isApprovedAbove reports whether the right approvers had allowed d to exceed a soft limit.
func (d *departure) isApprovedAbove(l limit) bool {
	var lifters quorum
	for _, current := range d.terms.limits {
		if current.task == l.task && current.countsLike(l.TaskLimit) {
			lifters = quorum{current.Approvers, current.Approvals}
		}
	}
	return lifters.isMetBy(filter(d.signatures, func(s signature) bool {
		return slices.ContainsFunc(s.lifts.Limits, func(x events.LiftedLimit) bool { return x.TaskID == l.task.id && l.countsLike(x.TaskLimit) })
	}))
}

func (w *world) hasPauseFor(s *step) bool {
	return slices.ContainsFunc(w.rules.pauses, func(scope wire.PauseScope) bool {
		return (scope.Principal == "" || scope.Principal == s.producer.name) && (scope.Operation == "" || scope.Operation == s.request.Operation) &&
			slices.ContainsFunc(s.task.chain(), func(t *task) bool { return scope.TaskID == "" || scope.TaskID == t.id })
	})
}

// checkAuthority checks that a request may leave (invariant X6). Nothing stops a request after its
// claim ("May this be sent?" in specification section 5).
func (w *world) checkAuthority(d *departure) {
	e, s, p := d.effect, d.effect.step, w.rules.policy
	wasClaimedInTime := !d.isResubmission && e.wasTaskOpenAtClaim // a paced request leaves a moment later
	wasClaimedBeforePause := !d.isResubmission && !e.wasPausedAtClaim
	wasClaimedByHolder := !d.isResubmission && e.wasTaskHeldAtClaim
	wasTooLate := e.isStoppedInFlight && !d.isResubmission
	if !d.isResubmission && e.wasClaimed {
		p = e.policyAtClaim
	}
	for _, objection := range []struct {
		applies bool
		text    string
	}{
		{e.wasSent && !d.isResubmission, "it had left before"},
		{e.admitted == 0, "it was never admitted"},
		{s.isStopped && !wasTooLate, "a person had stopped the step"},
		{e.isCorrected && d.isResubmission, "its producer had corrected it"},
		{!s.hasHolder() && !wasClaimedByHolder, "its producer no longer held the task"},
		{!w.isOpen(s.task) && !wasClaimedInTime, "its task had ended"},
		{!s.invoice.isRefund() && w.rules.versions[e.version-1].isRetired, "its version was retired"},
		{w.hasPauseFor(s) && !wasClaimedBeforePause, "it was paused"},
		{p.blockedVendor == s.invoice.vendor, "the policy blocked its vendor"},
		{p.above > 0 && e.amount > p.above && !p.approvers.isMetBy(d.signatures), "it lacked the approvers that the policy demands"},
	} {
		if objection.applies {
			w.violate("X6", "%v left although %s", d, objection.text)
		}
	}
	e.wasSent = true
}

// checkManager checks the authority of a user who has amended or closed a task (invariant X6).
func (w *world) checkManager(t *task, by *person) {
	if by.role == events.RoleProducer && !t.parent.isHeldBy(by) {
		w.violate("X6", "%s changed %s, although it no longer held the parent", by.name, t.id)
	}
}

// checkOutcome checks that a charged attempt is not recorded as having had no effect (invariant
// X7). A result of the original send proves nothing about a resubmission, and the step is then in
// doubt ("Retries" in specification section 5).
func (w *world) checkOutcome(e *effect) {
	if e.isProvenUnsent && e.taken() > 0 && !e.step.isPromiseBroken && (w.isCollected(e) || !w.view(e).StepInDoubt) {
		w.violate("X7", "%v is recorded as no_effect, although the service took %d", e, e.taken())
	}
}

// checkAdvice checks that following the advice cannot pay a step twice (invariant X7).
func (w *world) checkAdvice(s *step, advice wire.Advice) {
	w.checkAdviceAfterRelease(s.latest(), advice)
	w.checkAdviceAfterLapse(s.latest(), advice)
	if advice == wire.AdviceNewStep || advice == wire.AdviceRetry {
		w.checkUnpaid(s, "the advice "+string(advice))
	}
}

// checkOffers checks that no paid step can be replaced, even if no producer tries it (invariant X7).
func (w *world) checkOffers() {
	if w.offered == w.observed || w.traits.contract.isByCaller {
		return
	}
	w.offered = w.observed
	w.checkClearReturns()
	for _, s := range w.steps {
		if s.taken() > 0 && w.isReplaceable(s.latest()) {
			w.checkUnpaid(s, "the offer of a replacement")
		}
	}
}

// checkUnpaid checks that a step which gets an invitation to pay has not been paid (invariant X7).
// It has the same exceptions for false statements as [charge.accountable].
func (w *world) checkUnpaid(s *step, invitation string) {
	if s.isPromiseBroken {
		return
	}
	for _, c := range s.charges {
		if c.isLive() && !c.effect.isWrittenOff {
			w.violate("X7", "%v gets %s, although the service has the charge %v", s, invitation, c)
		}
	}
}
