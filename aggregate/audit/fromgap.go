package audit

import (
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks "Effects from a gap" in section 9 of the specification.

func (e *effectRecord) isFromGap() bool { return e.Prepared.Binding.FromGap != nil }

// listedKey returns the record of an idempotency key that is recorded as already sent, or nil.
func (a *Audit) listedKey(o events.OperationName, key string) *keyRecord {
	if k := a.keys.get(qualifyKey(sentIdempotencyKeys, o, operation.KeyFingerprint(key))); k != nil && k.Sent != nil {
		return k
	}
	return nil
}

// listedStepKeys returns the numbers of changes after which e's step has a listed key, in order.
func (a *Audit) listedStepKeys(e *effectRecord) (all []int) {
	for changes := range events.MaxStepKeys {
		if a.listedKey(e.Prepared.Binding.Operation, string(a.stepKey(&e.Prepared.Context, e.link().FirstCausalID, changes))) != nil {
			all = append(all, changes)
		}
	}
	return all
}

// checkFromGap checks a new effect that stands for a send in a gap. It can then only become unknown.
func (a *Audit) checkFromGap(e *effectRecord) {
	from := e.Prepared.Binding.FromGap
	if from == nil {
		return
	}
	e.Astray, e.Gaps = true, -1 // it precedes every gap
	listed := a.listedStepKeys(e)
	a.check(ruleUnique, len(listed) > 0 && slices.Max(listed) == from.KeyChanges && from.KeyChanges == e.link().KeyChanges, IllegalTransition,
		"the effect is from a gap, but lacks its step's latest key that is recorded as already sent")
	a.check(ruleTransitions, from.Since > 0 && from.Since <= a.now, IllegalTransition, "the effect is from a gap that has not begun")
	a.check(ruleTransitions, !e.isCall() && !a.isReadOnly(e), IllegalTransition, "a call or a read cannot be from a gap")
	a.check(ruleTransitions, len(a.later) > 0 && a.later[0].EffectID == e.ID && isUnknownDueToGap(&a.later[0]), IllegalTransition,
		"the effect is from a gap, but its next event does not make it unknown")
	a.check(ruleAuthority, !a.isDenied(e), Unauthorized, "the policy recorded in the log denies the effect")
	isDuplicate, _ := a.businessKeyStatus(e)
	a.check(ruleUnique, !isDuplicate || a.businessKeySpec(e).Approval, DuplicateBusinessKey, "another effect holds the effect's business key")
}

// checkSuccessorFromGap checks that a gap can have sent e after `previous`, and completes the link that e must have.
func (a *Audit) checkSuccessorFromGap(e, previous *effectRecord, want *events.Retry) {
	changes, own := e.Prepared.Binding.FromGap.KeyChanges, want.KeyChanges
	isUndone := a.isKeyUndone(previous)
	hasNoAction := isUndone || previous.outcomeObstacle() == ""
	a.requireOfAttempt(previous.hasEnded() && hasNoAction, "the previous attempt may still stand")
	a.requireOfAttempt(e.Prepared.Binding.Operation == previous.Prepared.Binding.Operation, "the replacement has another operation than its step")
	hadEffect := previous.Settled != nil && previous.Settled.Outcome != events.OutcomeNoEffect
	reusesFreeKey := changes == own && !isUndone && !hadEffect && !previous.isFromGap()
	a.requireOfAttempt(changes > own || reusesFreeKey, "an earlier attempt accounts for the listed key")
	want.Replaces = true
	if changes > own {
		want.KeyChanges, want.KeyEffectID, want.FirstClaimAt = changes, e.ID, 0
	}
	a.markRevised(previous)
}

// needsOperator reports whether e is from a gap, and the service's evidence with the given outcome cannot settle it.
func (a *Audit) needsOperator(e *effectRecord, o events.Outcome) bool {
	if !e.isFromGap() {
		return false
	}
	b := &e.Prepared.Binding
	own := a.listedKey(b.Operation, string(b.IdempotencyKey))
	hasOtherKey := slices.ContainsFunc(a.listedStepKeys(e), func(changes int) bool { return changes != b.FromGap.KeyChanges })
	isReported := own != nil && own.IsReported
	return o != events.OutcomeSucceeded || hasOtherKey || isReported
}

func (e *effectRecord) hasStatedCost() bool {
	if e.Completed != nil && e.Completed.StatedCost != nil {
		return true
	}
	return e.Settled != nil && e.Settled.StatedCost != nil
}

// isConfirmedBy reports whether d is the first correction of an effect from a gap, and changes no stated cost.
func (e *effectRecord) isConfirmedBy(d events.Corrected) bool {
	replacesAssumption := !e.hasStatedCost() && !isFree(d.Cost)
	isHarmless := len(d.Charged)+len(d.Released) == 0 || replacesAssumption
	return e.isFromGap() && e.Corrections == 0 && !d.ReleaseKey && isHarmless
}

// checkRelianceOnGap checks that e is a notice or is never sent, if it relies on an effect from a gap whose cost
// nobody has stated.
func (a *Audit) checkRelianceOnGap(e *effectRecord, c *contract, named *effectRecord) {
	isProven := !named.isFromGap() || named.hasStatedCost() || named.Corrections > 0
	a.check(ruleContracts, isProven || c.Notice || e.isFromGap(), ContractMismatch, "the effect relies on one from a gap, whose cost is not proven")
}

// checkKeyReported checks that a webhook is logged under a listed key, with the outcome of a rule that is not for a success.
func (a *Audit) checkKeyReported(ev *events.Event, d events.KeyReported) {
	a.check(ruleAuthority, ev.Tenant == events.SystemTenant && ev.Actor == events.SystemActor, Unauthorized,
		"a webhook was logged by an actor other than the ledger")
	hasRule := slices.ContainsFunc(a.rules.versions[ev.Operation], func(c *operation.Contract) bool { return c.Webhook.Proves(d.Outcome) })
	a.check(ruleContracts, hasRule && d.Outcome != events.OutcomeSucceeded, ContractMismatch, "the outcome is a success, or no webhook rule has it")
	k := a.listedKey(ev.Operation, d.IdempotencyKey)
	if a.check(ruleTransitions, k != nil, IllegalTransition, "the webhook's key is not recorded as already sent") {
		k.IsReported = true
		a.keys.markChanged(qualifyKey(sentIdempotencyKeys, ev.Operation, operation.KeyFingerprint(d.IdempotencyKey)), k)
	}
}

// checkKeysDismissed checks that an operator gave up no key that was still to be listed.
func (a *Audit) checkKeysDismissed(ev *events.Event, d events.KeysDismissed) {
	a.check(rulePairs, ev.EffectID == "" && ev.Operation != "" && wire.AttentionCause(d.Cause).ConcernsKeys(), EnvelopeMismatch,
		"a dismissal of keys needs an operation and a cause that concerns keys, and cannot specify an effect")
	a.check(ruleTransitions, d.Through <= a.now, IllegalTransition, "the event dismisses future keys")
	a.checkBlindDismissal(ev)
}
