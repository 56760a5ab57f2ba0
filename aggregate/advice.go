package aggregate

import (
	"cmp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A standing contains the facts about an attempt that determine the advice for its step.
type standing struct {
	Ending
	reason  events.Reason // why the attempt ended, or why it cannot be retried
	inDoubt bool
	free    bool // nothing is charged
	// unproven is set if the effect has a late job without a result, or keeps its business key in
	// spite of its outcome.
	unproven  bool
	retryable bool
	collected bool // too little of it remains for a next attempt
	// correctable is set if the producer may request a corrected call of an unknown effect.
	correctable bool
	overtaken   bool // another step may have performed the action, or was denied (invariant A21)
	// undone is the advice for an action that an operator has recorded as undone, or "".
	undone wire.Advice
}

// advice implements the table in specification section 6. The first case that fits applies.
func (st *standing) advice() wire.Advice {
	outcome := st.finalOutcome()
	switch {
	case st.undone != "":
		return st.undone
	case st.correctable && !st.inDoubt:
		return wire.AdviceCheckFirst
	case st.State == wire.StateUnknown, st.inDoubt, outcome == events.OutcomePartial, outcome == events.OutcomeFailed && !st.free,
		st.unproven && outcome != events.OutcomeSucceeded:
		return wire.AdviceAskOperator
	case st.Accepted:
		return wire.AdviceAccepted
	case outcome == events.OutcomeSucceeded:
		return wire.AdviceDone
	case st.State == wire.StatePermitted:
		return wire.AdviceRepeat
	case !st.State.Terminal():
		return wire.AdviceWait
	case st.retryable:
		return wire.AdviceRetry
	case st.collected, st.overtaken, st.reason == events.ReasonPolicyDenied, st.reason == events.ReasonApprovalDenied, st.reason == events.ReasonRevoked,
		st.reason == events.ReasonDuplicate:
		return wire.AdviceStop
	}
	return wire.AdviceNewStep
}

// standingOf returns the standing of a live effect. `attempts` is its step, and may be nil if the
// effect is the step's only attempt and cannot be retried.
func (s *State) standingOf(e *Effect, attempts step, at events.Instant) standing {
	return s.withOtherSteps(s.ownStanding(e, attempts, at), e, attempts, at)
}

// ownStanding is the part of [State.standingOf] that does not ask whether another step has done the work.
func (s *State) ownStanding(e *Effect, attempts step, at events.Instant) standing {
	st := standing{Ending: e.status(), correctable: s.allowsCorrectedCall(e)}
	switch {
	case e.Refused != nil:
		st.reason = e.Refused.Reason
	case e.Settled != nil:
		st.reason, st.free = e.Settled.Reason, e.failedWithoutCost()
		st.Accepted, st.unproven = st.Accepted || e.hasLateJob(), e.hasLateJob() || e.KeyState == keyKept
	case e.isBeforeAdmission():
		if st.reason = s.lapseReason(e, at); st.reason != "" {
			st.State = wire.StateRefused
		}
	}
	st.inDoubt = st.Disputed || s.precedesGap(e) && s.hasRetryableOutcome(e, at) || s.isContradicted(attempts)
	if e.isRevoked() {
		st.reason = events.ReasonRevoked
	} else if e.isStopped() && st.reason == events.ReasonPolicyDenied && !e.wasDeniedOutright() && !s.wasDeadEnd(e) {
		st.reason = events.ReasonSuperseded // the policy has not seen the correction
	} else if attempts != nil && s.canHaveNextAttempt(attempts, e, at) {
		st.reason = s.sendRefusal(e, byRetry, at)
		st.retryable = st.reason == ""
	}
	return st
}

// withOtherSteps completes the result of [State.ownStanding].
func (s *State) withOtherSteps(st standing, e *Effect, attempts step, at events.Instant) standing {
	if s.isStepUndone(e, attempts) {
		st.undone = s.undoneAdvice(e, at)
		st.inDoubt = st.undone == wire.AdviceAskOperator
	} else if advice := st.advice(); advice == wire.AdviceRetry || advice == wire.AdviceNewStep {
		// Both invite another request, which must not repeat what another step has done.
		st.inDoubt = s.mayBeReplacedInGap(e)
		st.overtaken = s.isAlreadySent(e) || s.hasRival(e, forAdvice, at) || s.mayBeOvertakenUnseen(e, at)
		st.retryable = st.retryable && !st.overtaken
	}
	return st
}

// collectedStanding returns the standing of a collected effect.
func (s *State) collectedStanding(c *Causal, attempts step) standing {
	st := standing{Ending: Ending{State: c.State, Outcome: c.Outcome, Completion: c.Completion, Accepted: c.Accepted}, free: c.Free, collected: true}
	if c.Call != nil && s.replaceableCall(attempts) != nil {
		st.collected = false
	}
	st.unproven = c.Free && s.wasCollectedUnproven(c.EffectID)
	hasUnapplied := s.hasUnapplied(c.EffectID)
	st.inDoubt = s.isContradicted(attempts) || hasUnapplied && st.finalOutcome() != events.OutcomeSucceeded
	switch {
	case c.Undone && hasUnapplied:
		st.undone, st.inDoubt = wire.AdviceAskOperator, true
	case c.Undone:
		st.undone = wire.AdviceStop
	}
	return st
}

// latestStanding returns the standing of a step's latest attempt.
func (s *State) latestStanding(attempts step, at events.Instant) standing {
	if e := s.Effect(attempts.latest().EffectID); e != nil {
		return s.standingOf(e, attempts, at)
	}
	return s.collectedStanding(attempts.latest(), attempts)
}

// stepAdvice returns the advice for a step, which is that of its latest attempt. An earlier attempt
// had no effect, but that is no reason for a new step.
func (s *State) stepAdvice(attempts step, at events.Instant) wire.Advice {
	st := s.latestStanding(attempts, at)
	return st.advice()
}

// addAdvice fills in the advice of an effect's view, and the members that it is derived from.
func (s *State) addAdvice(e *Effect, v *wire.Effect, at events.Instant) {
	var attempts step
	if r := e.Prepared.Binding.Retry; r != nil || e.isReplaced() || s.hasRetryableOutcome(e, at) {
		attempts, v.RetryNumber = s.step(e.causalRecord()), cmp.Or(r, &events.Retry{}).Number
	}
	st := s.standingOf(e, attempts, at)
	v.Advice, v.StepInDoubt, v.Retryable, v.Resubmittable = st.advice(), st.inDoubt, st.retryable, s.isResubmittable(e, at)
	v.Undone = e.isUndone()
	if v.Retryable && e.Settled != nil {
		v.RetryAfterMS = e.Settled.RetryAfterMS
	}
	if attempts != nil && attempts.latest().EffectID != e.ID {
		v.LatestAttempt, v.Advice = attempts.latest().EffectID, s.stepAdvice(attempts, at)
	}
	s.addReplacement(e, v, attempts, &st, at)
	s.addVerdict(e, v, attempts, &st, at)
}

// keepsOlderAdvice reports whether e keeps the advice of an earlier release although h has taken the
// given key. That is safe only if a new step would get that key, and h's hold has no end.
func (s *State) keepsOlderAdvice(e *Effect, key string, h keyHolder) bool {
	if s.isPreparedInFormat5(e) || h.Until != 0 {
		return false
	}
	own, newest := s.contract(&e.Prepared.Binding), s.Operation(e.Operation(), 0)
	return own != nil && newest != nil && newest.Contract.BusinessKeyOfRepeat(own.Contract, e.Prepared) == key
}

// mayBeOvertakenUnseen reports whether the key of a new step cannot be computed from e's record, and
// enough time has passed for another step's hold on that key to lapse.
func (s *State) mayBeOvertakenUnseen(e *Effect, at events.Instant) bool {
	within := s.keyRetention(e)
	return within > 0 && at >= e.CreatedAt.Add(within) && s.newestKey(e) == ""
}
