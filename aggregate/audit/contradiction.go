package audit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// checkContradicted checks a contradiction and charges any additional cost as overrun.
func (a *Audit) checkContradicted(ev *events.Event, e *effectRecord, d events.Contradicted) {
	if e.Settled == nil {
		return // already reported as an illegal transition
	}
	a.checkWebhook(e, d.Outcome, &d.Evidence)
	v := verdict{evidence: &d.Evidence, outcome: d.Outcome}
	if a.head.Format >= 4 {
		v.means, v.providerRef = &d.Means, &d.ProviderRef
		a.checkDifferences(e, d)
	} else {
		disagrees := d.Outcome != e.Settled.Outcome || e.Completed != nil && d.Outcome != e.Completed.Outcome
		a.check(ruleTransitions, disagrees, IllegalTransition, "the evidence is recorded as a contradiction, but it matches the recorded outcome")
	}
	a.check(ruleTransitions, d.Outcome != events.OutcomeUnknown, IllegalTransition, "inconclusive evidence is recorded as a contradiction")
	if d.Evidence.Source == sourceOperator {
		a.checkOperator(ev, e, policy.ActionSettle)
	}
	_, terms, _ := a.checkVerdict(e, v)
	if d.Outcome == events.OutcomeReturned {
		a.checkUnclear(e, &d.Evidence, returnReport{reference: d.ProviderRef, fee: d.StatedCost, isInvalid: terms.invalid})
	}
	if d.Outcome == events.OutcomeReturned && len(e.ownReferences()) == 0 {
		e.UnclearRef = d.ProviderRef
	}
	if d.Outcome != events.OutcomeReturned {
		e.DisputedCost = sumAmounts(e.DisputedCost, excess(d.StatedCost, e.DisputedCost))
	} else {
		fee := maps.Clone(d.StatedCost)
		maps.DeleteFunc(fee, func(u events.Unit, n int64) bool { return n >= e.Prepared.Binding.MaxCost[u] })
		e.UnclearFee = sumAmounts(e.UnclearFee, excess(fee, e.UnclearFee))
	}
	if a.hasReturnRule(e) {
		e.DisputedRefs = append(e.DisputedRefs, d.ProviderRef)
	}
	a.changeCost(e, d.Cost, nil, excess(a.contradictedCost(e, d, terms), e.Charged), nil)
	e.LateSuccess = e.LateSuccess || d.Outcome == events.OutcomeSucceeded
	if d.Outcome == events.OutcomeSucceeded && d.ProviderRef != "" {
		e.ProvenRefs = append(e.ProvenRefs, d.ProviderRef)
	}
	e.noteJob(d)
	e.OtherSuccess = e.OtherSuccess || d.Outcome == events.OutcomeSucceeded && slices.Contains(d.Differs, events.DiffersInProviderRef)
	e.Alarm = true
	if d.PutsInDoubt() {
		a.putStepInDoubt(e)
	}
}

// contradictedCost returns the total cost up to which a contradiction charges.
func (a *Audit) contradictedCost(e *effectRecord, d events.Contradicted, terms costTerms) events.Amounts {
	if d.Outcome == events.OutcomeNoEffect {
		return nil
	}
	stated := d.StatedCost
	if a.head.Format < 4 {
		stated = inferStatedCost(terms, overlay(zeroAmounts(e.Prepared.Binding.MaxCost), sumAmounts(e.Charged, d.Cost)))
	}
	a.checkStatedCost(stated, nil, terms)
	switch {
	case !d.PutsInDoubt():
		return nil
	case len(d.Differs) > 0 && !slices.Contains(d.Differs, events.DiffersInOutcome):
		return stated
	case d.Outcome == events.OutcomeReturned: // it proves no cost beyond its fee
		return spentAmounts(d.Outcome, stated)
	}
	assumed := e.Prepared.Binding.MaxCost
	// The failure of the action that an operator has corrected does not restore the maximum.
	if was, _ := e.finalOutcome(); d.Outcome == events.OutcomeFailed && was != events.OutcomeNoEffect && !slices.Contains(d.Differs, events.DiffersInProviderRef) {
		assumed = overlay(assumed, zeroAmounts(e.CorrectedCost))
	}
	total := overlay(assumed, stated)
	total[aggregate.UnitEffects] = 1
	return total
}

// checkDifferences checks that a contradiction lists the values in which it differs from the
// effect's completion, or from its settlement if there is none or the evidence is not final.
func (a *Audit) checkDifferences(e *effectRecord, d events.Contradicted) {
	was, accepted := e.Settled, d.Means == events.MeansAccepted
	outcome, ref, stated := was.Outcome, cmp.Or(was.ProviderRef, e.Corroborated, e.UnclearRef, e.ReturnedRef), was.StatedCost
	if c := e.Completed; c != nil && !accepted {
		outcome, ref, stated = c.Outcome, cmp.Or(c.ProviderRef, ref), c.StatedCost
	}
	if !accepted && e.HasLateJob && !e.wasSentAgain() {
		ref = was.ProviderRef // the result of the only job may have its own reference
	}
	if c := e.Completed; c != nil && accepted && d.ProviderRef == c.ProviderRef && !slices.Contains(d.Differs, events.DiffersInProviderRef) {
		ref = c.ProviderRef // releases up to 0.9.0 compared the cost of a late acceptance that has the result's reference
	}
	// A job's acceptance can arrive after its result, with its own reference and an estimated cost.
	isLateAcceptance := accepted && was.Means != events.MeansAccepted && was.Outcome != events.OutcomeNoEffect
	isReordered := isLateAcceptance && (d.Evidence.Source == aggregate.SourceWebhook || was.Evidence.Source == aggregate.SourceWebhook)
	var want []events.Difference
	// Evidence that denies a success which a contradiction proved may differ from that contradiction.
	isReversal := d.Outcome != events.OutcomeSucceeded && slices.Contains(e.ProvenRefs, d.ProviderRef) && slices.Contains(d.Differs, events.DiffersInOutcome)
	isOtherOutcome := d.Outcome != outcome && !isReordered || isReversal
	isOtherRef := ref != "" && d.ProviderRef != "" && ref != d.ProviderRef && (e.wasSentAgain() || !isLateAcceptance)
	isReturned := e.ReturnedRef != "" && e.KeyOverride == overrideUndone
	mayBeReturn := a.hasReturnRule(e) || !isFree(e.Charged)
	hasComeBack := e.KeyOverride == overrideUndone && mayBeReturn
	isSecondAction := hasComeBack && isOtherRef && d.Outcome == events.OutcomeSucceeded
	if isOtherOutcome || isSecondAction {
		want = append(want, events.DiffersInOutcome)
	}
	if isOtherRef {
		want = append(want, events.DiffersInProviderRef)
	}
	// An amount that the earlier event does not record as stated may have been stated in an older
	// format or by the job's acceptance, so either reading of it is accepted.
	differs, mayDiffer := false, false
	for u, amount := range d.StatedCost {
		if earlier, known := stated[u]; known {
			differs = differs || amount != earlier
		} else {
			earlier = e.provenCost(u, accepted)
			differs, mayDiffer = differs || amount > earlier, mayDiffer || amount < earlier
		}
	}
	// A fee is not the action's cost, and the cost of an action that has come back no longer matters.
	mayBeSame := e.hasReference(d.ProviderRef) || len(stated) == 0
	isSameSuccess := isReturned && mayBeSame && len(want) == 0
	hasNoCost := d.Outcome == events.OutcomeReturned || isSameSuccess
	if !isLateAcceptance && !hasNoCost && (differs || mayDiffer && slices.Contains(d.Differs, events.DiffersInCost)) {
		want = append(want, events.DiffersInCost)
	}
	a.check(ruleTransitions, len(want) > 0 && slices.Equal(d.Differs, want), IllegalTransition,
		fmt.Sprintf("the contradiction lists the differences %v, but its evidence differs from the earlier evidence in %v", d.Differs, want))
}

// wasSentAgain reports whether the effect's step may have sent more than one request.
func (e *effectRecord) wasSentAgain() bool {
	return e.Prepared.Binding.Retry != nil && e.Prepared.Binding.Retry.FirstClaimAt != 0 || e.Resubmitted != 0
}

// provenCost returns what the settlement charged in a unit, together with the completion unless only
// the acceptance is wanted.
func (e *effectRecord) provenCost(u events.Unit, acceptance bool) int64 {
	if e.Completed == nil || acceptance {
		return e.Settled.Cost[u]
	}
	return e.Settled.Cost[u] + e.Completed.Cost[u]
}

// checkCorroborated checks that agreeing evidence gives the effect its first provider reference, or
// is the acceptance or the result of a job that followed an operator's settlement.
func (a *Audit) checkCorroborated(e *effectRecord, d events.Corroborated) {
	if e.Settled == nil {
		return // already reported as an illegal transition
	}
	a.check(ruleTransitions, e.ReturnedRef == "", IllegalTransition, "the effect was corroborated after its return")
	known, final := cmp.Or(e.Settled.ProviderRef, e.Corroborated), e.Settled.Outcome
	if c := e.Completed; c != nil {
		known, final = cmp.Or(known, c.ProviderRef), c.Outcome
	}
	isAcceptance := d.Means == events.MeansAccepted
	byOperator := e.Settled.Evidence.Source == sourceOperator
	opensJob, endsJob := isAcceptance && byOperator, !isAcceptance && byOperator && (e.HasLateJob || d.Evidence.Source == aggregate.SourceWebhook)
	a.check(ruleTransitions, known == "" && d.ProviderRef != "" || opensJob && !e.HasLateJob || endsJob, IllegalTransition, "the evidence has no provider "+
		"reference, or the effect already has one")
	if rule, _, named := a.checkVerdict(e, verdict{evidence: &d.Evidence, means: &d.Means, providerRef: &d.ProviderRef}); named {
		agrees := rule.Outcome == final
		if rule.Means == events.MeansAccepted {
			agrees = e.Settled.Means == events.MeansAccepted || opensJob && final != events.OutcomeNoEffect
		}
		a.check(ruleContracts, agrees, OutcomeUnfounded, "the evidence is recorded as a corroboration, but its rule gives another outcome")
	}
	e.Corroborated, e.HasLateJob = cmp.Or(d.ProviderRef, e.Corroborated), opensJob
}
