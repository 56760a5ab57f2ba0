package audit

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file checks the rules under "Returns" in section 9 of the specification. deferred.go checks what follows
// an unclear return of an effect that has no outcome.

const returnRetention = 90 * 24 * time.Hour

// A returnReport is what a service has stated about a return.
type returnReport struct {
	reference string
	fee       events.Amounts
	isInvalid bool // the evidence states an invalid cost
	hasKey    bool // a webhook has named the effect by its idempotency key
}

// checkReturnEvidence checks that a rule of e's version can report the return. `stated` supplies the amounts that
// the evidence does not show.
func (a *Audit) checkReturnEvidence(e *effectRecord, proof *events.Evidence, reference string, stated events.Amounts) returnReport {
	a.checkWebhook(e, events.OutcomeReturned, proof)
	a.checkReturnSource(e, proof, reference)
	_, terms, _ := a.checkVerdict(e, verdict{evidence: proof, outcome: events.OutcomeReturned, providerRef: &reference})
	return returnReport{reference: reference, fee: inferStatedCost(terms, stated), isInvalid: terms.invalid, hasKey: a.isByKey(e, proof)}
}

func (a *Audit) isByKey(e *effectRecord, proof *events.Evidence) bool {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	return proof.Source == aggregate.SourceWebhook && c != nil && c.Webhook != nil && !c.Webhook.ByReference
}

// checkReturnSource checks that a return comes from a webhook, or from a query that is certainly about e's request.
func (a *Audit) checkReturnSource(e *effectRecord, proof *events.Evidence, reference string) {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	isQuery := proof.Source == string(events.MethodQuery)
	isFromService := isQuery || proof.Source == aggregate.SourceWebhook
	if !a.check(ruleContracts, c != nil && c.HasReturnRule() && isFromService, OutcomeUnfounded, "only a rule of a webhook or a query can report a return") {
		return
	}
	if !isQuery || c.QueryRuleNamesEffect(proof.Rule) {
		return
	}
	isOwn := false
	for attempt := range a.attemptsUpTo(e) { // the result of a late query goes to the latest attempt with its key
		if attempt.link().KeyChanges == e.link().KeyChanges && attempt.hasReference(reference) {
			isOwn = true
		}
	}
	a.check(ruleContracts, isOwn, OutcomeUnfounded, "the query does not name the effect, and its return lacks the effect's provider reference")
}

// followingReturn returns the `returned` event for which the current one records a success, or nil.
func (a *Audit) followingReturn(e *effectRecord, proof *events.Evidence) *events.Returned {
	if len(a.later) == 0 || a.later[0].EffectID != e.ID {
		return nil
	}
	if d, ok := a.later[0].Data.(events.Returned); ok && isSameEvidence(&d.Evidence, proof) {
		return &d
	}
	return nil
}

func isSameEvidence(x, y *events.Evidence) bool {
	a, b := *x, *y
	a.Detail, b.Detail = "", "" // a contradiction adds why a return is unclear
	return events.DigestOf(&a) == events.DigestOf(&b)
}

// checkImpliedSuccess checks the settlement or completion s, which precedes the return d. The return must be clear
// without it, because s gives the effect the return's reference.
func (a *Audit) checkImpliedSuccess(e *effectRecord, s events.Settled, d *events.Returned) {
	isPlain := s.Outcome == events.OutcomeSucceeded && s.Means == events.MeansCompleted && s.Reason == events.ReasonReconciled
	a.check(ruleTransitions, isPlain && s.ProviderRef == d.ProviderRef, OutcomeUnfounded, "a return implies only a final success with its own reference")
	a.check(ruleBudget, len(s.StatedCost) == 0 && !s.CostInvalid, CostMismatch, "a return states no cost for the success that it implies")
	a.checkClear(e, a.checkReturnEvidence(e, &d.Evidence, d.ProviderRef, d.Cost))
}

// checkReturned checks that a return is clear and new, and lowers the effect's charge to the fee.
func (a *Audit) checkReturned(e *effectRecord, d events.Returned) {
	if !a.checkReturnable(e, d) {
		return
	}
	r := a.checkReturnEvidence(e, &d.Evidence, d.ProviderRef, d.Cost)
	a.checkClear(e, r)
	a.check(ruleTransitions, !e.hasRecorded(r), IllegalTransition, "the return has already been recorded, and has no higher fee")
	want := zeroAmounts(e.Charged)
	for u := range want {
		want[u] = max(r.fee[u], e.Fee[u])
		if e.KeyOverride == overrideUndone && r.fee[u] <= e.UnclearFee[u] {
			want[u] = max(e.Fee[u], e.Charged[u])
		} else if e.KeyOverride == overrideUndone && e.isFromGap() {
			want[u] = max(want[u], e.Charged[u])
		}
	}
	a.check(ruleBudget, maps.Equal(d.Cost, want), CostMismatch, "the cost of a return must be the highest fee that the service has stated, or an operator's if it states no new one")
	a.noteRelease(e)
	a.adjustCost(e, d.Charged, d.Released, overlay(e.Charged, d.Cost))
	e.ReturnedRef, e.Fee, e.ReturnedIn = d.ProviderRef, d.Cost, cmp.Or(e.ReturnedIn, a.at)
}

// checkReturnable has the checks of a return that need only the effect's own events. It reports whether the effect
// has a final outcome.
func (a *Audit) checkReturnable(e *effectRecord, d events.Returned) bool {
	outcome, _ := e.finalOutcome()
	a.check(ruleTransitions, outcome == events.OutcomeSucceeded || e.Corrections > 0, OutcomeUnfounded, "the effect was returned, but did not succeed")
	isValid := d.ProviderRef != "" && !slices.ContainsFunc(slices.Collect(maps.Values(d.Cost)), func(n int64) bool { return !isAmount(n) })
	a.check(ruleTransitions, isValid, OutcomeUnfounded, "the return lacks a provider reference, or has an invalid cost")
	return a.check(ruleTransitions, outcome != events.OutcomeUnknown, IllegalTransition, "the effect was returned, but has no final outcome")
}

// hasRecorded reports whether r repeats e's return without a higher fee.
func (e *effectRecord) hasRecorded(r returnReport) bool {
	return e.ReturnedRef != "" && e.hasReference(r.reference) && len(excess(r.fee, e.Fee)) == 0
}

// ownReferences returns the references of e's own action. A job's result can have another one than the job.
func (e *effectRecord) ownReferences() []string {
	if e.Settled == nil {
		return nil
	}
	all := []string{cmp.Or(e.Settled.ProviderRef, e.Corroborated, e.UnclearRef), e.ReturnedRef}
	if e.Completed != nil {
		all = append(all, e.Completed.ProviderRef)
	}
	return slices.DeleteFunc(all, func(reference string) bool { return reference == "" })
}

func (e *effectRecord) hasReference(reference string) bool {
	return slices.Contains(e.ownReferences(), reference)
}

func (a *Audit) checkClear(e *effectRecord, r returnReport) {
	why := a.whyUnclear(e, r)
	a.check(ruleTransitions, why == "", OutcomeUnfounded, "the return is unclear, and can free nothing, because "+why)
}

// checkUnclear checks a return that is recorded as a contradiction or as deferred evidence. The audit does not keep
// enough about a collected attempt to rule out a doubt.
func (a *Audit) checkUnclear(e *effectRecord, proof *events.Evidence, r returnReport) {
	a.checkReturnSource(e, proof, r.reference)
	r.hasKey = a.isByKey(e, proof)
	_, isWhole := parseNamedValues(proof.Named)
	_, collected := a.earlierAttempts(e)
	isCertain := isWhole && isRuleName(proof.Rule) && len(collected) == 0
	a.check(ruleTransitions, !isCertain || a.whyUnclear(e, r) != "", OutcomeUnfounded, "the return is clear, but was not applied")
}

// whyUnclear explains why the return r cannot undo e, or returns "".
func (a *Audit) whyUnclear(e *effectRecord, r returnReport) string {
	hasReference, isUndone := len(e.ownReferences()) > 0, e.KeyOverride == overrideUndone
	isReleased := isUndone && slices.Contains(e.DisputedRefs, r.reference) // the operator's release covers that action too
	outcome, _ := e.finalOutcome()
	earlier, _ := a.earlierAttempts(e)
	switch {
	case e.isCall(), a.isGuarded(e):
		return "the effect is a call, or is guarded"
	case r.reference == "", hasReference && !e.hasReference(r.reference) && !isReleased:
		return "it lacks the effect's provider reference"
	case r.isInvalid, !isFee(r.fee, e.returnableCharge()):
		return "its cost is invalid, or too high for a fee"
	case isUndone:
		return ""
	case e.Settled != nil && !e.isAccepted() && outcome != events.OutcomeSucceeded:
		return "the effect did not succeed"
	case !r.hasKey && slices.ContainsFunc(earlier, func(x *effectRecord) bool { return x.hasReference(r.reference) }):
		return "an earlier attempt has the same provider reference"
	case a.precedesGap(e):
		return "the effect is older than a gap in the ledger's history"
	case len(e.DisputedRefs) > 0, e.Settled == nil && len(e.Deferred) > 0, e.Unapplied, e.hasRunningJob(), e.KeyOverride == overrideKept:
		return "the effect has a contradiction, a late job or other evidence"
	case a.mayEarlierAttemptStand(e):
		return "the step is in doubt"
	case !hasReference && a.mayShareKey(e):
		return "another send with the effect's idempotency key may have been performed"
	}
	return ""
}

// earlierAttempts returns the attempts of e's step that precede it.
func (a *Audit) earlierAttempts(e *effectRecord) (live []*effectRecord, collected []*aggregate.Causal) {
	link := e.link()
	for n := 1; n < min(link.Number, events.MaxAttemptNumber); n++ {
		name := link.FirstCausalID
		if n > 1 {
			name = aggregate.AttemptName(name, n)
		}
		c := a.before.state.Causal(e.Tenant, e.Prepared.Context.RunID, name)
		if c == nil { // it was prepared in the current entry
			continue
		}
		if attempt := a.effects.get(string(c.EffectID)); attempt != nil {
			live = append(live, attempt)
		} else {
			collected = append(collected, c)
		}
	}
	return live, collected
}

// mayEarlierAttemptStand reports whether e's step is in doubt, or an earlier attempt has evidence that is still open.
func (a *Audit) mayEarlierAttemptStand(e *effectRecord) bool {
	live, _ := a.earlierAttempts(e)
	return a.isStepContradicted(e) || slices.ContainsFunc(live, func(earlier *effectRecord) bool {
		w := a.warnings.get(string(earlier.ID))
		hasWarning := w != nil && w.Open
		return hasWarning || earlier.Alarm || earlier.mayHaveHappened()
	})
}

// mayShareKey reports whether a send with e's idempotency key was resubmitted, collected, or settled by an operator.
func (a *Audit) mayShareKey(e *effectRecord) bool {
	live, collected := a.earlierAttempts(e)
	isResubmitting, changes := e.Running != "" && e.Method == events.MethodResubmitSameKey, e.link().KeyChanges
	return e.Resubmitted != 0 || isResubmitting ||
		slices.ContainsFunc(live, func(earlier *effectRecord) bool {
			isUnproven := earlier.Resubmitted != 0 || earlier.endReason() == events.ReasonOperatorEstablished
			return isUnproven && earlier.link().KeyChanges == changes
		}) ||
		slices.ContainsFunc(collected, func(c *aggregate.Causal) bool {
			return c.Claimed && cmp.Or(c.Retry, &events.Retry{}).KeyChanges == changes
		})
}

// returnableCharge returns the charge with which a fee is compared. For an undone effect, that is at least its
// charge without corrections and returns.
func (e *effectRecord) returnableCharge() events.Amounts {
	if e.Settled == nil {
		return e.Prepared.Binding.MaxCost
	}
	charge := zeroAmounts(e.Charged)
	for u := range charge {
		charge[u] = e.Charged[u]
		if e.KeyOverride == overrideUndone {
			charge[u] = max(charge[u], min(charge[u]+e.Lowered[u], e.highestActionCost(u)))
		}
	}
	return charge
}

// highestActionCost returns the most that any evidence lets the settled effect's action have cost.
func (e *effectRecord) highestActionCost(u events.Unit) int64 {
	cost := e.Settled.Cost[u]
	if c := e.Completed; c != nil {
		cost += c.Cost[u] - c.Released[u]
	}
	if outcome, _ := e.finalOutcome(); outcome != events.OutcomeSucceeded && !e.isAccepted() {
		cost = max(cost, e.Prepared.Binding.MaxCost[u])
	}
	return max(cost, e.DisputedCost[u])
}

// isFee reports whether an amount exceeds a charge in no unit, and is below it in its largest.
func isFee(fee, charge events.Amounts) bool {
	var largest int64
	for _, amount := range charge {
		largest = max(largest, amount)
	}
	for u, amount := range fee {
		isTooHigh := amount > charge[u] || amount == largest
		if u != aggregate.UnitEffects && amount != 0 && isTooHigh {
			return false
		}
	}
	return true
}

// adjustCost checks that a correction or a return changes e's charge to `total`, and applies the change.
func (a *Audit) adjustCost(e *effectRecord, more, less, total events.Amounts) {
	a.changeCost(e, more, less, excess(total, e.Charged), excess(e.Charged, total))
	e.Lowered = sumAmounts(e.Lowered, less)
	for u, amount := range more {
		e.Lowered[u] -= amount
	}
}

func (a *Audit) hasReturnRule(e *effectRecord) bool {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	return c != nil && c.HasReturnRule()
}

// noteReturnable starts the time for which e is kept for a return again. The event has not moved e's key yet.
func (a *Audit) noteReturnable(ev *events.Event, e *effectRecord) {
	switch ev.Type {
	case events.TypeSettled, events.TypeCompleted, events.TypeContradicted, events.TypeCorroborated, events.TypeCorrected, events.TypeReturned:
		setsOnlyFee := ev.Type == events.TypeReturned && e.KeyOverride == overrideUndone
		if !setsOnlyFee && a.hasReturnRule(e) {
			e.ReturnableUntil = a.now.Add(returnRetention)
		}
	}
}
