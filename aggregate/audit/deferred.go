package audit

import (
	"cmp"
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
)

// This file checks the evidence that waits for an operator after an unclear return, and the operator's settlement
// ("Returns" and "Corrections" in section 9 of the specification).

// checkDeferred checks that evidence is deferred only if it is an unclear return, cannot settle an effect from a gap,
// or follows such evidence.
func (a *Audit) checkDeferred(e *effectRecord, d events.EvidenceDeferred) {
	a.checkWebhook(e, d.Outcome, &d.Evidence)
	_, terms, _ := a.checkVerdict(e, verdict{&d.Evidence, d.Outcome, &d.Means, &d.ProviderRef})
	if d.Outcome != events.OutcomeNoEffect {
		a.checkStatedCost(d.StatedCost, &d.CostInvalid, terms)
	}
	if d.Outcome == events.OutcomeReturned {
		a.checkUnclear(e, &d.Evidence, returnReport{reference: d.ProviderRef, fee: d.StatedCost, isInvalid: d.CostInvalid})
	} else if e.isFromGap() && len(e.Deferred) == 0 {
		a.check(ruleTransitions, a.needsOperator(e, d.Outcome), IllegalTransition, "the evidence was deferred, although it settles the effect")
	}
	a.noteDeferred(e, d)
}

// noteDeferred has the checks of deferred evidence that need only the effect's own events, and records it.
func (a *Audit) noteDeferred(e *effectRecord, d events.EvidenceDeferred) {
	// A webhook is delivered again once the send has ended, but the result of an earlier attempt's query is not.
	canBegin := e.Stage == stageUnknown || d.Evidence.Source == string(events.MethodQuery)
	isFirst := canBegin && d.Outcome == events.OutcomeReturned
	a.check(ruleTransitions, isFirst || e.isFromGap() || len(e.Deferred) > 0, IllegalTransition, "the evidence was deferred, but no return of an unknown effect was unclear")
	a.check(ruleTransitions, d.Outcome != events.OutcomeUnknown && d.Evidence.Source != sourceOperator, IllegalTransition,
		"the deferred evidence is inconclusive, or an operator's")
	a.check(ruleTransitions, !slices.ContainsFunc(e.Deferred, func(known events.EvidenceDeferred) bool { return hasSameValues(known, d) }),
		IllegalTransition, "the evidence has already been deferred")
	e.Deferred, e.Acked = append(e.Deferred, d), false
}

func hasSameValues(x, y events.EvidenceDeferred) bool {
	return x.Outcome == y.Outcome && x.Means == y.Means && x.ProviderRef == y.ProviderRef && maps.Equal(x.StatedCost, y.StatedCost)
}

// appliesDeferred reports whether an event with the given evidence applies what was deferred, and was checked then.
func (a *Audit) appliesDeferred(e *effectRecord, proof *events.Evidence) bool {
	return e.EndedIn == a.at.Seq && slices.ContainsFunc(e.Deferred, func(d events.EvidenceDeferred) bool { return isSameEvidence(&d.Evidence, proof) })
}

// checkDeferredApplied checks that only an operator settles an effect with deferred evidence, and that the same entry
// records all of that evidence which is news.
func (a *Audit) checkDeferredApplied(e *effectRecord, s events.Settled) {
	if len(e.Deferred) == 0 {
		return
	}
	a.check(ruleAuthority, s.Reason == events.ReasonOperatorEstablished, Unauthorized, "only an operator can settle an effect that has deferred evidence")
	known := []events.EvidenceDeferred{{Outcome: s.Outcome, ProviderRef: s.ProviderRef, StatedCost: s.Cost}}
	isReturned := false
	for i := range a.later {
		if a.later[i].EffectID != e.ID {
			continue
		}
		switch d := a.later[i].Data.(type) {
		case events.Contradicted:
			cost := d.StatedCost
			if d.Outcome != events.OutcomeReturned {
				cost = overlay(e.Prepared.Binding.MaxCost, cost)
			}
			known = append(known, events.EvidenceDeferred{Outcome: d.Outcome, ProviderRef: d.ProviderRef, StatedCost: cost})
		case events.Corroborated:
			known[0].ProviderRef = cmp.Or(known[0].ProviderRef, d.ProviderRef)
		case events.Returned:
			known, isReturned = append(known, events.EvidenceDeferred{Outcome: events.OutcomeReturned, ProviderRef: d.ProviderRef, StatedCost: d.Cost}), true
			known[0].ProviderRef = cmp.Or(known[0].ProviderRef, d.ProviderRef)
		default:
		}
	}
	for _, d := range e.Deferred {
		if isReturned && d.Outcome == events.OutcomeSucceeded {
			d.StatedCost = nil // only its reference can be news
		}
		isFailure := d.Outcome == events.OutcomeFailed || d.Outcome == events.OutcomeNoEffect
		agreesWithReturn := isReturned && isFailure && isFree(d.StatedCost)
		isLateAcceptance := d.Means == events.MeansAccepted && s.Outcome != events.OutcomeNoEffect
		isKnown := slices.ContainsFunc(known, func(k events.EvidenceDeferred) bool { return covers(k, d) })
		a.check(ruleTransitions, isKnown || agreesWithReturn || isLateAcceptance, OutcomeUnfounded,
			"the settlement drops deferred evidence with the outcome "+string(d.Outcome))
	}
}

// covers reports whether d has no outcome, reference or cost beyond those that are known.
func covers(known, d events.EvidenceDeferred) bool {
	isOther := known.ProviderRef != "" && d.ProviderRef != "" && known.ProviderRef != d.ProviderRef
	isCovered := d.Means == events.MeansAccepted || len(excess(d.StatedCost, known.StatedCost)) == 0
	return known.Outcome == d.Outcome && !isOther && isCovered
}

// isSettledForRelease reports whether s is the success that a correction records before it releases the key of an
// unknown effect. The correction's signature covers the evidence of both.
func (a *Audit) isSettledForRelease(e *effectRecord, s events.Settled) bool {
	if a.head.Format < 9 || s.Reason != events.ReasonOperatorEstablished || e.Settled != nil {
		return false
	}
	return slices.ContainsFunc(a.later, func(ev events.Event) bool {
		d, ok := ev.Data.(events.Corrected)
		return ok && ev.EffectID == e.ID && d.ReleaseKey && isSameEvidence(&d.Evidence, &s.Evidence)
	})
}

// checkStatedReference checks that an operator's success has the reference by which a webhook would report its return.
func (a *Audit) checkStatedReference(e *effectRecord, s events.Settled) {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	if c == nil || !c.Webhook.FindsReturnsByReference() || s.Outcome != events.OutcomeSucceeded || a.isSettledForRelease(e, s) {
		return
	}
	a.check(ruleContracts, s.ProviderRef != "" || len(e.ownReferences()) > 0, ContractMismatch,
		"an operator's success lacks the provider reference by which a webhook would report its return")
}
