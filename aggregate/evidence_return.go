package aggregate

import (
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file records that a service has undone an action (invariant A43).
//
// For example, a bank pays USD 100, and sends it back a day later less a fee of USD 3. The payout stays
// succeeded, is charged USD 3, and releases its business key, so its producer can replace it.
//
// A return invites a second payment, so it counts only if it is clear: it is certainly about the effect's only
// action. An unclear return contradicts a settled effect, and is deferred for an unknown one.

// ReturnRetention is how long a success that can be returned is kept from collection.
const ReturnRetention = 90 * 24 * time.Hour

// A Return is the latest [events.Returned] of an effect, with the time and the position of the first.
type Return struct {
	events.Returned
	At       events.Instant  `json:"at"`
	Position events.Position `json:"position"`
}

func (r Result) isReturn() bool { return r.Outcome == events.OutcomeReturned }

// recordReturn applies the return r to an effect that may have been sent. `attempt` is the query that has found
// it, which must have ended, or "".
func (tx *draft) recordReturn(e *Effect, actor events.Actor, r Result, attempt events.AttemptID) {
	if e.hasRecordedReturn(r) {
		return
	}
	success := Result{Outcome: events.OutcomeSucceeded, Means: events.MeansCompleted, Reason: events.ReasonReconciled, Evidence: r.Evidence, ProviderRef: r.ProviderRef}
	switch why := tx.s.returnObstacle(e, r); {
	case why != "" && e.Settled == nil:
		tx.deferEvidence(e, actor, r, why)
		return
	case why != "":
		r.Evidence.Detail = "the return frees nothing, because " + why
		tx.recordContradiction(e, actor, r)
		return
	case e.Settled == nil:
		tx.settleWithEvidence(e, actor, success, settleOptions{attempt: attempt})
	case e.Accepted():
		tx.complete(e, actor, success, settleOptions{attempt: attempt})
	}
	e = tx.s.Effect(e.ID)
	d := events.Returned{Cost: e.keptCost(r), Evidence: r.Evidence, ProviderRef: r.ProviderRef}
	d.Charged, d.Released = costChange(e.currentCost(), d.Cost)
	tx.emitEffectEvent(e, actor, d)
	tx.hasAdvanced = true
}

// hasRecordedReturn reports whether r repeats e's return. Reports arrive in any order, and one may lack a valid
// fee, so only a higher cost is news.
func (e *Effect) hasRecordedReturn(r Result) bool {
	if e.Returned == nil || !e.hasSuccessWith(r.ProviderRef) {
		return false
	}
	more, _ := costChange(e.Returned.Cost, statedCost(r))
	return more == nil
}

// keptCost returns the total cost of the settled effect e after the clear return r. A report can lack the fee, so
// it never lowers that of an earlier report, and does not erase an operator's.
func (e *Effect) keptCost(r Result) events.Amounts {
	kept := e.currentCost()
	for u, charge := range kept {
		kept[u] = r.Cost[u]
		switch {
		case !e.isUndone():
		case kept[u] <= e.unclearFee(u):
			kept[u] = charge
		case e.IsFromGap(): // the fee of a webhook before the effect is not recorded
			kept[u] = max(kept[u], charge)
		}
		if e.Returned != nil {
			kept[u] = max(kept[u], e.Returned.Cost[u])
		}
	}
	return kept
}

// unclearFee returns the highest fee that an unclear return has stated, which an operator has therefore seen.
// The whole amount is not a fee.
func (e *Effect) unclearFee(u events.Unit) (fee int64) {
	for _, c := range e.Contradicted {
		if c.Outcome == events.OutcomeReturned && c.StatedCost[u] < e.Prepared.Binding.MaxCost[u] {
			fee = max(fee, c.StatedCost[u])
		}
	}
	return fee
}

// returnObstacle explains why the return r is unclear, or returns "".
func (s *State) returnObstacle(e *Effect, r Result) string {
	switch {
	case e.IsCall(), s.isGuarded(e):
		return "the node did not send the effect itself"
	case r.ProviderRef == "":
		return "its provider reference is too long to record"
	case r.CostInvalid:
		return "its cost is invalid"
	case !IsFee(statedCost(r), e.returnableCost()):
		return "its cost is not below the effect's, so it does not show that the action was undone"
	case e.isUndone() && e.ProviderRef() == "" && !e.hasReportedSuccess(), e.isUndone() && e.hasReportedSuccessWith(r.ProviderRef):
		return "" // it frees nothing
	case e.ProviderRef() != "" && !e.hasSuccessWith(r.ProviderRef):
		return "it has another provider reference than the effect"
	case e.isUndone():
		return ""
	case e.Settled != nil && e.finalOutcome() != events.OutcomeSucceeded:
		return "the effect did not succeed"
	case s.mayBeEarlierReturn(e, r):
		return "an earlier attempt of the step has the same provider reference"
	case s.precedesGap(e):
		return "the effect is older than a gap in the ledger's history"
	case s.hasOtherEvidence(e):
		return "other evidence has put the step in doubt"
	case e.ProviderRef() == "" && s.maySharePayment(e):
		return "another request with the same idempotency key may have been performed too"
	}
	return ""
}

// hasSuccessWith reports whether a provider reference is that of e's own action. A job can have two.
func (e *Effect) hasSuccessWith(reference string) bool {
	isOfResult := e.Completion != nil && isSameReference(reference, e.Completion.ProviderRef)
	return isOfResult || isSameReference(reference, e.ProviderRef()) || isSameReference(reference, e.returnedRef())
}

// hasStatedCost reports whether the evidence for e's final outcome has stated a cost. A return states only a fee.
func (e *Effect) hasStatedCost() bool {
	if e.Completion != nil {
		return e.Completion.StatedCost != nil
	}
	return e.Settled.StatedCost != nil
}

func (e *Effect) hasReportedSuccess() bool {
	return slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool { return c.ProviderRef != "" })
}

// hasReportedSuccessWith reports whether a contradiction has shown an action with the given provider reference.
func (e *Effect) hasReportedSuccessWith(reference string) bool {
	return slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool { return c.ProviderRef == reference })
}

func (e *Effect) returnedRef() string {
	if e.Returned == nil {
		return ""
	}
	return e.Returned.ProviderRef
}

// mayBeEarlierReturn reports whether r may repeat the return of an earlier attempt, because the service has reused
// its reference. Only a webhook that has e's idempotency key rules that out.
func (s *State) mayBeEarlierReturn(e *Effect, r Result) bool {
	if r.Evidence.Source == SourceWebhook && !e.FoundByReference {
		return false
	}
	for earlier := s.previousAttempt(e); earlier != nil; earlier = s.previousAttempt(earlier) {
		if earlier.hasSuccessWith(r.ProviderRef) {
			return true
		}
	}
	return false
}

// hasComeBack reports whether e is undone, and has kept a fee or has a version with a rule for a return.
func (s *State) hasComeBack(e *Effect) bool {
	if !e.isUndone() {
		return false
	}
	return s.hasReturnRule(e) || !isZeroCost(e.currentCost())
}

// hasOtherEvidence reports whether anything suggests a second action of e's step, or another outcome.
func (s *State) hasOtherEvidence(e *Effect) bool {
	hasOwn := len(e.Contradicted)+len(e.Deferred) > 0 || e.HasUnapplied || e.KeyState == keyKept || e.hasLateJob()
	attempts := s.step(e.causalRecord())
	return hasOwn || s.isContradicted(attempts) || slices.ContainsFunc(attempts, s.mayStillStand)
}

// maySharePayment reports whether a request other than e's own send may have been performed under e's key. The
// ledger cannot check an operator's settlement of such a request.
func (s *State) maySharePayment(e *Effect) bool {
	own := e.causalRecord()
	return e.wasResubmitted() || slices.ContainsFunc(s.step(own).withKeyOf(own), func(c *Causal) bool {
		other := s.Effect(c.EffectID)
		if other == nil {
			return c.Claimed
		}
		isUnproven := other.wasResubmitted() || other.loggedReason() == events.ReasonOperatorEstablished
		return other.ID != e.ID && isUnproven
	})
}

// returnableCost returns the charge that a return takes back. For an undone effect, that is the charge without
// its corrections and returns.
func (e *Effect) returnableCost() events.Amounts {
	if e.Settled == nil {
		return e.Prepared.Binding.MaxCost
	}
	cost := e.currentCost()
	if !e.isUndone() {
		return cost
	}
	uncorrected := *e
	uncorrected.Corrections, uncorrected.Refunded = nil, nil
	for u, amount := range uncorrected.currentCost() {
		cost[u] = max(cost[u], min(amount, uncorrected.actionCost(u)))
	}
	return cost
}

// actionCost returns the most that the evidence lets the settled effect's action have cost. The sum of its charges
// can be higher, because a contradiction charges again what a correction or a return has released.
func (e *Effect) actionCost(u events.Unit) int64 {
	undisputed := *e
	undisputed.Contradicted = nil
	most := undisputed.currentCost()[u]
	if e.finalOutcome() != events.OutcomeSucceeded {
		most = max(most, e.Prepared.Binding.MaxCost[u])
	}
	for _, c := range e.Contradicted {
		if c.Outcome != events.OutcomeReturned {
			most = max(most, c.StatedCost[u])
		}
	}
	return most
}

// IsFee reports whether a service can have kept `kept` of an action that it has undone. It must be less than the
// charge in the largest unit, or a unit that merely counts the calls would let the whole amount pass for a fee.
func IsFee(kept, charge events.Amounts) bool {
	if more, _ := costChange(charge, kept); more != nil {
		return false
	}
	largest := slices.Max(append(slices.Collect(maps.Values(charge)), 0))
	return largest == 0 || !slices.Contains(slices.Collect(maps.Values(kept)), largest)
}

// foldReturned applies a [events.Returned] event to the record e, which is a copy of `old`.
func (s *State) foldReturned(old, e *Effect, d events.Returned, at events.Instant, pos events.Position) {
	d.About = nil
	e.Returned, e.Refunded = &Return{Returned: d, At: at, Position: pos}, events.Amounts{}
	if old.Returned != nil {
		e.Returned.At, e.Returned.Position = old.Returned.At, old.Returned.Position
	}
	maps.Copy(e.Refunded, old.Refunded)
	for u := range d.Cost {
		e.Refunded[u] += d.Released[u] - d.Charged[u]
	}
	s.spend(e.Tenant, e.TaskID(), d.Charged, d.Charged)
	s.release(e.Tenant, e.TaskID(), d.Released)
	if slices.ContainsFunc(s.Operations(), func(o *Operation) bool { return len(o.Contract.ReferenceFields()) > 0 }) {
		s.head.Retractions++ // triggers a sweep that ends the waiting effects which refer to e
	}
	if old.isUndone() {
		e.UpdatedAt = old.UpdatedAt // it must still show when the attempt ended
	}
	s.foldRelease(old, e)
}

// CanBeReturned reports whether e has succeeded, and its version has a rule for a return.
func (s *State) CanBeReturned(e *Effect) bool {
	return e.finalOutcome() == events.OutcomeSucceeded && s.hasReturnRule(e)
}

func (s *State) hasReturnRule(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.HasReturnRule()
}

func (e *Effect) returnView() *wire.Return {
	if e.Returned == nil {
		return nil
	}
	return &wire.Return{ProviderRef: e.Returned.ProviderRef, Cost: e.Returned.Cost, Evidence: e.Returned.Evidence, At: e.Returned.At}
}

// hasSeveralDeferredActions reports whether the deferred evidence has more than one provider reference.
func (e *Effect) hasSeveralDeferredActions() bool {
	return slices.ContainsFunc(e.Deferred, func(d events.EvidenceDeferred) bool {
		return d.ProviderRef != "" && d.Means != events.MeansAccepted && d.ProviderRef != e.Deferred[0].ProviderRef
	})
}

// deferralCause explains why the conclusive result r cannot settle e without an operator, or returns "".
func (s *State) deferralCause(e *Effect, r Result) string {
	switch {
	case r.Evidence.Source == sourceOperator, e.Settled != nil:
		return ""
	case len(e.Deferred) > 0:
		return "earlier evidence has left the effect for an operator to settle"
	case e.IsFromGap() && r.Outcome != events.OutcomeSucceeded:
		return onlySuccessSettles
	}
	return s.doubtOfSuccess(e)
}

// deferEvidence records r for the operator who settles the unknown effect e, unless it is a redelivery.
func (tx *draft) deferEvidence(e *Effect, actor events.Actor, r Result, why string) {
	r.Evidence.Result, r.Evidence.ResultSealed = nil, ""
	d := events.EvidenceDeferred{CostInvalid: r.CostInvalid, Evidence: r.Evidence, Means: r.Means, Outcome: r.Outcome, ProviderRef: r.ProviderRef,
		StatedCost: statedCost(r), Why: why}
	if slices.ContainsFunc(e.Deferred, func(known events.EvidenceDeferred) bool {
		return known.Outcome == d.Outcome && known.Means == d.Means && known.ProviderRef == d.ProviderRef && maps.Equal(known.StatedCost, d.StatedCost)
	}) {
		return
	}
	tx.emitEffectEvent(e, actor, d)
	tx.hasAdvanced = true
}

// applyDeferred records the evidence that has waited for an operator's settlement, as if it had arrived afterward.
func (tx *draft) applyDeferred(id events.EffectID, deferred []events.EvidenceDeferred) {
	for _, d := range deferred {
		r := Result{Outcome: d.Outcome, Means: d.Means, Evidence: d.Evidence, Cost: d.StatedCost, CostInvalid: d.CostInvalid, ProviderRef: d.ProviderRef}
		if r.isReturn() {
			tx.recordReturn(tx.s.Effect(id), events.SystemActor, r, "")
		} else {
			tx.recordContradiction(tx.s.Effect(id), events.SystemActor, r)
		}
	}
}

// endWithReturn records a query that has found a return, and ends it unless it has already ended.
func (tx *draft) endWithReturn(e *Effect, c EndAttempt) {
	running := e.Running()
	if running == nil || running.AttemptID != c.AttemptID {
		if e.MayHaveBeenSent() {
			tx.recordReturn(tx.s.evidenceOwner(e, c.Result), events.SystemActor, c.Result, "")
		}
		return
	}
	evidence := trimInconclusive(c.Result).Evidence
	ended := events.ReconcileEnded{AttemptID: c.AttemptID, Result: events.AttemptConclusive, Evidence: &evidence}
	if why := tx.s.returnObstacle(e, c.Result); why != "" {
		ended.Result, evidence.Detail = events.AttemptInconclusive, "the service reports a return, which settles nothing, because "+why
	}
	tx.hasAdvanced = true
	tx.recordReturn(tx.emitEffectEvent(e, running.AuthorizedBy, ended), running.AuthorizedBy, c.Result, c.AttemptID)
}

// mayBeOtherReturn reports whether a query has found a return that nothing ties to e, such as that of an earlier
// payment of the same invoice.
func (s *State) mayBeOtherReturn(e *Effect, r Result) bool {
	return r.isReturn() && !e.hasSuccessWith(r.ProviderRef) && !s.contract(&e.Prepared.Binding).Contract.QueryRuleNamesEffect(r.Evidence.Rule)
}
