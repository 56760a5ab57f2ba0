package aggregate

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file resolves the effects that a payload refers to, and tracks whether an effect relies on
// one that has since been revised (invariant A18).

// resolveReferences resolves the effects that the payload refers to, and returns the values that
// the contract reads from them. It fails if such an effect was collected or is not visible to the
// caller, or if the contract relies on it and it was revised. A retry reuses the values of the
// previous attempt.
func (tx *draft) resolveReferences(c Prepare, contract *operation.Contract) (events.References, *wire.Error) {
	if c.previous != nil {
		if tx.s.reliesOnRevised(c.previous) {
			return nil, RefusalError(events.ReasonConditionUnmet)
		}
		return c.previous.Prepared.Binding.References, nil
	}
	var all events.References
	relies := contract.ReliesOnReferences()
	for _, r := range contract.References(contract.Exposed(c.Payload)) {
		named := tx.s.Effect(r.Effect)
		if !tx.s.MaySee(c.Caller, named) {
			return nil, wire.FieldError(wire.UnknownEffect, "payload/"+r.Field, "the value does not refer to one of your "+
				"effects, or that effect has been garbage-collected")
		}
		if relies && named.isRevisedBy(c) {
			refusal := wire.FieldError(wire.ConditionUnmet, "payload/"+r.Field, "the value refers to an effect that has been "+
				"returned, replaced, contradicted or corrected, so the operation cannot rely on it")
			refusal.Obsolete = contract.Notice && named.isUndone()
			return nil, refusal
		}
		if why := tx.s.gapReferenceObstacle(contract, c.Request, named); why != "" && c.fromGap == nil {
			return nil, wire.FieldError(wire.ConditionUnmet, "payload/"+r.Field, why)
		}
		if !relies && !contract.ReadsReferences() {
			continue
		}
		if later := tx.s.RetriedAs(named.Tenant, named.Prepared.Context.RunID, named.Prepared.Context.CausalID); later != "" {
			return nil, wire.FieldError(wire.ConditionUnmet, "payload/"+r.Field, "the value refers to an attempt that had no "+
				"effect and has been retried; refer to the later attempt, "+string(later))
		}
		if all == nil {
			all = events.References{}
		}
		all[r.Field] = contract.BoundValues(r.Field, named.referenceValues())
	}
	return all, nil
}

// referenceValues returns every value that a contract can read from e.
func (e *Effect) referenceValues() events.Reference {
	r := events.Reference{EffectID: e.ID, Operation: e.Operation(), Resource: e.Prepared.Binding.Resource}
	if e.Settled == nil {
		return r
	}
	// The result is nil if it is stored encrypted.
	r.ProviderRef, r.Result = e.ProviderRef(), e.resultEvidence().Result
	if e.isSettledAsRetryable() {
		return r // another attempt can still perform the action, so neither outcome nor cost is final
	}
	r.Cost = events.Amounts{}
	if !e.Accepted() {
		r.Outcome = e.finalOutcome()
	}
	for unit := range e.Prepared.Binding.MaxCost {
		r.Cost[unit] = 0
	}
	for unit, amount := range e.currentCost() {
		if amount != 0 {
			r.Cost[unit] = amount
		}
	}
	return r
}

// isRevised reports whether the effect has been contradicted, corrected, returned or replaced. That never ends.
func (e *Effect) isRevised() bool {
	corrections := len(e.Corrections)
	if e.IsConfirmed {
		corrections--
	}
	return len(e.Contradicted)+corrections > 0 || e.Returned != nil || e.MayBeReturned || e.isReplaced()
}

// isReplaced reports whether the producer has replaced e, or an operator has reissued it.
func (e *Effect) isReplaced() bool { return e.ReplacedBy != "" || e.Reissued }

// isRevisedBy reports whether the effect will be revised once c has been accepted.
func (e *Effect) isRevisedBy(c Prepare) bool {
	isReplaced := c.replaced != nil && c.replaced.ID == e.ID
	return isReplaced || e.isRevised()
}

// maxReliedOnBy limits the length of [Effect.ReliedOnBy].
const maxReliedOnBy = 8

// markReliedOn notes the claim of e in the effects that it relies on, unless e is only a notice. Even without a
// condition, e may be the refund of an action whose reference it sends, which matters if that action can be returned.
func (s *State) markReliedOn(e *Effect) {
	references := e.Prepared.Binding.References
	if s.Format() < formatWithReliedOnMarks || len(references)+len(e.ReliesOn) == 0 {
		return
	}
	if op := s.contract(&e.Prepared.Binding); op != nil && op.Contract.Notice {
		return
	}
	mark := func(named *Effect) {
		named.ReliedOn = true
		if s.Format() >= formatWithServiceReturns && len(named.ReliedOnBy) < maxReliedOnBy && !slices.Contains(named.ReliedOnBy, e.ID) {
			named.ReliedOnBy = append(slices.Clone(named.ReliedOnBy), e.ID)
		}
	}
	for _, on := range e.ReliesOn {
		s.markEffect(on.EffectID, mark)
	}
	for _, r := range references {
		if named := s.Effect(r.EffectID); named != nil && r.ProviderRef != "" && s.hasReturnRule(named) {
			s.markEffect(named.ID, mark)
		}
	}
}

// canOverruleReliance reports whether an effect that relies on the ended effect e has been claimed, and an operator
// may continue e's step nevertheless (invariant A44).
func (s *State) canOverruleReliance(e *Effect) bool {
	return e.ReliedOn && e.hasEnded() && !e.IsCall() && s.Format() >= formatWithServiceReturns
}

// awaitsRelianceReview reports whether only an operator can continue e, the latest attempt of its step, because
// another effect relies on it. e may be nil.
func (s *State) awaitsRelianceReview(e *Effect, at events.Instant) bool {
	return e != nil && s.canOverruleReliance(e) && !s.wasDeadEnd(e) && s.replaceObstacleForOperator(e, at) == ""
}

// needsReopening reports whether e awaits that review, and only its producer has a request that can be sent.
func (s *State) needsReopening(e *Effect, at events.Instant) bool {
	return s.awaitsRelianceReview(e, at) && !s.canReissue(e, at)
}

// mayBeReliedOnUnmarked reports whether an effect that relies on e may have been claimed before log
// format 6, which does not mark that.
func (s *State) mayBeReliedOnUnmarked(e *Effect) bool {
	return s.isFromBeforeFormat6(e) &&
		slices.ContainsFunc(s.Operations(), func(o *Operation) bool {
			return o.Contract.Format < formatWithReliedOnMarks && o.Contract.ReliesOnReferences()
		})
}

// A reliance identifies an effect whose values another effect relies on. The run and causal ID lead
// to the [Causal] record, which outlives the effect.
type reliance struct {
	CausalID events.CausalID `json:"causal_id"`
	EffectID events.EffectID `json:"effect_id"`
	RunID    events.RunID    `json:"run_id"`
}

// reliances returns the effects that a newly prepared effect relies on. A retry inherits them,
// because they may have been collected since the first attempt.
func (s *State) reliances(b *events.Binding) (all []reliance) {
	if op := s.contract(b); len(b.References) == 0 || op == nil || !op.Contract.ReliesOnReferences() {
		return nil
	}
	if b.Retry != nil && !b.Retry.Replaces {
		if previous := s.Effect(b.Retry.Previous); previous != nil {
			return previous.ReliesOn
		}
	}
	for _, field := range slices.Sorted(maps.Keys(b.References)) {
		if named := s.Effect(b.References[field].EffectID); named != nil {
			all = append(all, reliance{named.Prepared.Context.CausalID, named.ID, named.Prepared.Context.RunID})
		}
	}
	return all
}

// reliesOnRevised reports whether e relies on an effect that has been revised.
// Collecting that effect does not change the result.
func (s *State) reliesOnRevised(e *Effect) bool {
	return s.wasOvertakenByReturn(e) || slices.ContainsFunc(e.ReliesOn, func(on reliance) bool {
		if named := s.Effect(on.EffectID); named != nil {
			return named.isRevised()
		}
		c := s.Causal(e.Tenant, on.RunID, on.CausalID)
		return c != nil && c.Revised
	})
}

// wasOvertakenByReturn reports whether e sends the provider reference of an action that has come back since e's
// request. Even without a condition, e may be its refund.
func (s *State) wasOvertakenByReturn(e *Effect) bool {
	for _, r := range e.Prepared.Binding.References {
		if r.ProviderRef == "" || e.isBeingPrepared() {
			continue
		}
		if named := s.Effect(r.EffectID); named != nil && named.Returned != nil && e.PreparedIn.Less(named.Returned.Position) {
			return true
		}
	}
	return false
}

// isObsoleteNotice reports whether e is a notice about an action that has been undone. Nobody has to be told of
// that action anymore, and its own step needs attention.
func (s *State) isObsoleteNotice(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.Notice && s.reliesOnRevised(e) && slices.ContainsFunc(slices.Collect(maps.Values(e.Prepared.Binding.References)), func(r events.Reference) bool {
		named := s.Effect(r.EffectID)
		return named != nil && named.isUndone()
	})
}

// noteRevision makes the sweep recheck the open effects, if any of them can rely on an effect that
// has just been revised.
func (s *State) noteRevision() {
	if slices.ContainsFunc(s.Operations(), func(o *Operation) bool { return o.Contract.ReliesOnReferences() }) {
		s.head.Retractions++
	}
}

// referencedViews returns views of the effects that the payload of e refers to.
func (s *State) referencedViews(e *Effect, contract *operation.Contract, at events.Instant) (out []wire.Referenced) {
	for _, r := range contract.References(contract.ExposedOf(e.Prepared)) {
		shown := wire.Referenced{Field: r.Field, EffectID: r.Effect}
		if named := s.Effect(r.Effect); named != nil {
			x := s.View(named, at)
			shown.State, shown.Operation, shown.Resource, shown.Outcome, shown.Cost, shown.ProviderRef = x.State, x.Operation, x.Resource, x.FinalOutcome(), x.Charged, x.ProviderRef
		}
		if bound := e.Prepared.Binding.References[r.Field].ProviderRef; bound != "" {
			// Show the value from the binding, because that is what will be sent.
			shown.ProviderRef = bound
		}
		out = append(out, shown)
	}
	return out
}
