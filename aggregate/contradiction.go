package aggregate

import (
	"cmp"
	"maps"
	"slices"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
)

// A testimony is what one piece of evidence states about an effect.
type testimony struct {
	outcome     events.Outcome
	accepted    bool // the evidence shows only that a job was accepted
	providerRef string
	stated      events.Amounts // the cost that the evidence states
	defaulted   events.Amounts // the cost that was assumed in the other units
}

// statedCost returns the valid amounts that r states. It returns nil before log format 4, which
// does not record them.
func (s *State) statedCost(r Result) events.Amounts {
	if s.Format() < 4 || len(r.Cost) == 0 || r.Outcome == events.OutcomeNoEffect {
		return nil
	}
	stated := maps.Clone(r.Cost)
	maps.DeleteFunc(stated, func(u events.Unit, amount int64) bool {
		return u == UnitEffects || amount < 0 || amount > events.MaxAmount
	})
	return nilIfEmpty(stated)
}

// earlierTestimony returns the evidence with which r is compared: the completion of a job if r is
// final, and the settlement otherwise. Corrections are not evidence about the service.
func (s *State) earlierTestimony(e *Effect, r Result) testimony {
	ruleUnits := func(rule string) []events.Unit {
		if op := s.contract(&e.Prepared.Binding); op != nil {
			return op.Contract.StatedUnits(rule)
		}
		return nil
	}
	d := e.Settled
	was := testimony{d.Outcome, d.Means == events.MeansAccepted, cmp.Or(d.ProviderRef, e.corroboratedRef()), d.StatedCost, d.Cost}
	if was.stated == nil && !d.CostInvalid { // settled before log format 4, or without a stated cost
		was.stated = events.Amounts{}
		for _, u := range ruleUnits(d.Evidence.Rule) {
			was.stated[u] = d.Cost[u]
		}
	}
	if r.isFinal() && e.corroboratedJob() != jobNone && !e.hasEarlierRequest() {
		was.providerRef = d.ProviderRef // the result of the only job may have its own reference
	}
	c := e.Completion
	if c == nil {
		return was
	}
	if !r.isFinal() {
		if r.ProviderRef == c.ProviderRef { // a late acceptance may use the reference of the result
			was.providerRef = c.ProviderRef
		}
		return was
	}
	final := testimony{c.Outcome, false, cmp.Or(c.ProviderRef, was.providerRef), events.Amounts{}, events.Amounts{}}
	for _, amounts := range []events.Amounts{d.Cost, c.Cost} {
		for u, amount := range amounts {
			final.defaulted[u] += amount
		}
	}
	if c.Outcome != events.OutcomeNoEffect && len(ruleUnits(c.Evidence.Rule)) == 0 {
		maps.Copy(final.stated, was.stated)
	}
	maps.Copy(final.stated, c.StatedCost)
	return final
}

// valueDifferences compares the provider reference and the cost of new evidence with was. A value
// is compared only if both sides state it, except that a stated cost above a default differs too.
//
// A job's acceptance can arrive after its result, and can have its own reference and an estimated
// cost. Its reference is compared only if `retried` is set, because the step may then have started
// two jobs.
func (was testimony) valueDifferences(now testimony, retried bool) (all []events.Difference) {
	isLateAcceptance := now.accepted && !was.accepted && was.outcome != events.OutcomeNoEffect
	if was.providerRef != "" && now.providerRef != "" && was.providerRef != now.providerRef && (retried || !isLateAcceptance) {
		all = append(all, events.DiffersInProviderRef)
	}
	for u, amount := range now.stated {
		if earlier, stated := was.stated[u]; !isLateAcceptance && (stated && amount != earlier || !stated && amount > was.defaulted[u]) {
			return append(all, events.DiffersInCost)
		}
	}
	return all
}

// differences returns the values in which r differs from the evidence for the settled effect e. It
// returns nil if r agrees with that evidence or with an earlier contradiction.
func (s *State) differences(e *Effect, r Result) (all []events.Difference) {
	if !e.isConsistentWith(r) || s.Format() >= 4 && e.isReversedBy(r) {
		all = append(all, events.DiffersInOutcome)
	}
	now := testimony{outcome: r.Outcome, accepted: !r.isFinal(), providerRef: r.ProviderRef, stated: s.statedCost(r)}
	if s.Format() >= 4 {
		all = append(all, s.earlierTestimony(e, r).valueDifferences(now, e.hasEarlierRequest())...)
	}
	for _, c := range e.Contradicted {
		switch {
		case c.Outcome != r.Outcome, c.Means == events.MeansAccepted && r.isFinal():
		case isSameEvidence(c.Evidence, r.Evidence):
			return nil
		case len(c.Differs) == 0:
			if c.Evidence.Source == SourceWebhook && r.Evidence.Source == SourceWebhook &&
				(s.Format() < 4 || len(namedTestimony(c, e).valueDifferences(now, e.hasEarlierRequest())) == 0) {
				return nil
			}
		case c.ProviderRef == "" && c.Evidence.Source != sourceOperator && e.isDeniedBy(r):
			// The earlier contradiction may have been about another request. This one names the payment.
		case len(testimony{c.Outcome, c.Means == events.MeansAccepted, c.ProviderRef, c.StatedCost, e.Prepared.Binding.MaxCost}.valueDifferences(now, e.hasEarlierRequest())) == 0:
			return nil
		}
	}
	return all
}

// ReportsOtherJob reports whether r shows an accepted job under another provider reference than e's,
// which the log does not have yet. A poll is compared in nothing else, because the cost of a running
// job can change.
func (s *State) ReportsOtherJob(e *Effect, r Result) bool {
	return e.Accepted() && r.Means == events.MeansAccepted && !s.isReadOnly(e) && slices.Contains(s.differences(e, r), events.DiffersInProviderRef)
}

// namedTestimony returns what a contradiction from before log format 4 states. Such an event has its
// values only in its evidence.
func namedTestimony(c events.Contradicted, e *Effect) testimony {
	var named struct {
		ProviderRef string         `json:"provider_ref"`
		Cost        events.Amounts `json:"cost"`
	}
	_ = json.Unmarshal(c.Evidence.Named, &named) // a value that cannot be read counts as not stated
	return testimony{c.Outcome, false, named.ProviderRef, named.Cost, e.Prepared.Binding.MaxCost}
}

// isReversedBy reports whether r denies a success that a contradiction proved under the same provider
// reference, and that is still charged. Such evidence agrees with the settled outcome again, but it
// is news unless the service had given that outcome with a reference, which r may only repeat.
func (e *Effect) isReversedBy(r Result) bool {
	if r.ProviderRef == "" || r.Outcome == events.OutcomeSucceeded || r.Evidence.Source == sourceOperator || isZeroCost(e.currentCost()) {
		return false
	}
	source := e.Settled.Evidence.Source
	if e.Completion != nil {
		source = e.Completion.Evidence.Source
	}
	return (source == sourceOperator || e.ProviderRef() == "") && slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool {
		return c.Outcome == events.OutcomeSucceeded && c.ProviderRef == r.ProviderRef
	})
}

// isDeniedBy reports whether r names the reference of e's recorded success, which is still charged,
// and gives another outcome.
func (e *Effect) isDeniedBy(r Result) bool {
	return r.ProviderRef != "" && r.ProviderRef == e.ProviderRef() && r.Outcome != events.OutcomeSucceeded &&
		e.finalOutcome() == events.OutcomeSucceeded && !isZeroCost(e.currentCost())
}

// hasEarlierRequest reports whether e's step may have sent more than one request, because an earlier
// attempt was claimed or e was resubmitted.
func (e *Effect) hasEarlierRequest() bool {
	r := e.Prepared.Binding.Retry
	return r != nil && r.FirstClaimAt != 0 || e.wasResubmitted()
}

// recordContradiction compares new evidence with the evidence for a settled effect, and records it
// if it differs. Any additional cost that the evidence proves is charged as overrun.
func (t *draft) recordContradiction(e *Effect, actor events.Actor, r Result) {
	// A read changes nothing, so a late response to a read is never a contradiction.
	if t.s.isReadOnly(e) {
		return
	}
	d := events.Contradicted{Outcome: r.Outcome, Evidence: r.Evidence, Differs: t.s.differences(e, r)}
	if len(d.Differs) == 0 {
		t.corroborate(e, actor, r)
		return
	}
	cost := t.s.provenCost(e, r, d.Differs)
	if e.isUndone() && r.isFreeFailure(cost) {
		return // the service agrees with the correction
	}
	switch {
	case slices.Contains(d.Differs, events.DiffersInOutcome):
		d.Cost, _ = costChange(e.totalSpent(), spentAmounts(r.Outcome, cost))
	case d.PutsInDoubt():
		d.Cost, _ = costChange(e.totalSpent(), t.s.statedCost(r))
	}
	if t.s.Format() >= 4 {
		d.Means, d.ProviderRef, d.StatedCost = r.Means, r.ProviderRef, t.s.statedCost(r)
	} else {
		d.Differs = nil
	}
	t.emitEffectEvent(e, actor, d)
	t.d.Repeat = false
	t.stopStepIfInDoubt(e.causalRecord())
}

// provenCost returns the total cost up to which the contradicting evidence r charges e.
func (s *State) provenCost(e *Effect, r Result, differs []events.Difference) events.Amounts {
	cost, _, _ := chargedCost(e, r)
	// A failure proves no cost that it does not state. The maximum is then only an assumption, which
	// gives way to an operator's correction of the same action.
	if r.Outcome == events.OutcomeFailed && e.finalOutcome() != events.OutcomeNoEffect && !slices.Contains(differs, events.DiffersInProviderRef) {
		stated := s.statedCost(r)
		maps.DeleteFunc(cost, func(u events.Unit, _ int64) bool {
			_, isStated := stated[u]
			return !isStated && e.isCorrectedIn(u)
		})
	}
	return cost
}

// isDisputed reports whether the effect's action may have happened in spite of its outcome. Closing
// an alarm does not end the dispute.
func (e *Effect) isDisputed() bool {
	switch outcome := e.finalOutcome(); {
	case slices.ContainsFunc(e.Contradicted, events.Contradicted.PutsInDoubt):
		return true
	case outcome == events.OutcomeUnknown, outcome == events.OutcomeSucceeded:
		return false
	case outcome == events.OutcomeNoEffect && slices.ContainsFunc(e.Corrections, func(c Correction) bool { return len(c.Charged) > 0 }):
		return true
	}
	return e.HasUnapplied || e.hasOtherSuccess()
}

// hasOtherSuccess reports whether the service has reported a success, or an accepted job, under
// another reference than the effect's own. The failure of the effect's own job does not undo that.
func (e *Effect) hasOtherSuccess() bool {
	return slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool {
		return c.Outcome == events.OutcomeSucceeded && slices.Contains(c.Differs, events.DiffersInProviderRef)
	})
}

// OpenContradictions returns the number of the effect's contradictions that no operator has closed.
func (e *Effect) OpenContradictions() int {
	if e == nil {
		return 0
	}
	return len(e.Contradicted) - e.ContradictionsClosed
}

// EachContradicted calls f for every effect that has an open contradiction, oldest effect first. It
// stops when f returns false. These effects are always in memory.
func (s *State) EachContradicted(f func(*Effect) bool) {
	s.alarms.Scan(func(_ string, id events.EffectID) bool { return f(s.Effect(id)) })
}
