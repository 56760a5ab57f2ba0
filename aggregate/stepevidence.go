package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// This file decides which attempt of a step a piece of evidence is about.

// ClaimedWithKey returns the claimed attempts that have the idempotency key of the attempt c, latest first.
func (s *State) ClaimedWithKey(c *Causal) (claimed []events.EffectID) {
	for _, attempt := range slices.Backward(s.step(c).withKeyOf(c)) {
		e := s.Effect(attempt.EffectID)
		hasClaim := e != nil && e.Claim != nil
		if attempt.Claimed || hasClaim {
			claimed = append(claimed, attempt.EffectID)
		}
	}
	return claimed
}

// KeyOwner returns the attempt that the idempotency key of the attempt c identifies: the latest claimed
// attempt with that key or, if none was claimed, the latest one.
func (s *State) KeyOwner(c *Causal) events.EffectID {
	if claimed := s.ClaimedWithKey(c); len(claimed) > 0 {
		return claimed[0]
	}
	if attempts := s.step(c).withKeyOf(c); len(attempts) > 0 {
		return attempts.latest().EffectID
	}
	return c.EffectID // reading a record failed; State.Unread reports the error
}

// evidenceOwner returns the effect to which a late reconciliation result for e should be attributed. A
// result found under e's key belongs to the latest claimed attempt with that key, if that has sent the
// same request.
func (s *State) evidenceOwner(e *Effect, r Result) *Effect {
	if r.Outcome == events.OutcomeNoEffect {
		return e
	}
	owner := s.Effect(s.KeyOwner(e.causalRecord()))
	if owner == nil || owner.Claim == nil || !e.PreparedIn.Less(owner.PreparedIn) {
		return e
	}
	ours, theirs := &e.Prepared.Binding, &owner.Prepared.Binding
	if ours.OperationDigest != theirs.OperationDigest || ours.PayloadSHA256 != theirs.PayloadSHA256 || s.mayBeEarlierFailure(owner, r) || owner.cannotEndCall(r) {
		return e
	}
	return owner
}

// mayBeEarlierFailure reports whether r, which arrived unasked, may be the failure of a replaced attempt
// with e's key. Ending e with it would allow a third attempt, although e may have been performed.
func (s *State) mayBeEarlierFailure(e *Effect, r Result) bool {
	isFailure := r.Outcome == events.OutcomeFailed || r.Outcome == events.OutcomeNoEffect
	if !isFailure || e.Prepared.Binding.Retry == nil || e.hasEnded() || isSameReference(r.ProviderRef, e.ProviderRef()) {
		return false
	}
	own := e.causalRecord()
	return slices.ContainsFunc(s.step(own).replaced().withKeyOf(own), func(c *Causal) bool {
		if earlier := s.Effect(c.EffectID); earlier != nil {
			return earlier.Claim != nil && !earlier.isSettledAsRetryable()
		}
		return c.Claimed
	})
}

// mayBeAboutEarlierKey reports whether the result of a query for the unknown effect e may describe an
// attempt that has failed or was undone, because the query cannot tell the attempts apart.
func (s *State) mayBeAboutEarlierKey(e *Effect, r Result) bool {
	own := e.causalRecord()
	if own.keyChanges() == 0 || e.Settled != nil || r.Outcome == events.OutcomeUnknown {
		return false
	}
	if s.contract(&e.Prepared.Binding).Contract.Reconcile.IdentifiesAttempt() {
		return false
	}
	return slices.ContainsFunc(s.step(own), func(c *Causal) bool {
		wasClaimed, isUndone, reference := c.Claimed, c.Undone, ""
		if earlier := s.Effect(c.EffectID); earlier != nil {
			wasClaimed, isUndone, reference = earlier.Claim != nil, earlier.isUndone(), earlier.ProviderRef()
		}
		isOtherRequest := reference != "" && r.ProviderRef != "" && reference != r.ProviderRef
		if !wasClaimed || c.keyChanges() == own.keyChanges() || isOtherRequest {
			return false
		}
		return isUndone || r.Outcome != events.OutcomeSucceeded
	})
}

// withoutEarlierResult makes the result of a query inconclusive if it may be about another attempt.
func (s *State) withoutEarlierResult(e *Effect, c EndAttempt) Result {
	if c.endsResubmission(e) || !s.mayBeAboutEarlierKey(e, c.Result) {
		return c.Result
	}
	return c.Result.withoutProof("the result may be that of an earlier attempt of the step, because the query does not use the idempotency key")
}
