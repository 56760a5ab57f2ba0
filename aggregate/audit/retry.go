package audit

import (
	"bytes"
	"reflect"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// requireFormat3 records a finding if the named feature is used before log format 3.
func (a *Audit) requireFormat3(what string) {
	a.check(ruleLedger, a.head.Format >= 3, UnknownVersion, what+" is not allowed before log format 3")
}

// firstAttemptID returns the effect ID of the first attempt in e's step. If e is not a retry, that
// is e's own ID.
func (e *effectRecord) firstAttemptID() events.EffectID {
	if r := e.Prepared.Binding.Retry; r != nil {
		return r.FirstEffectID
	}
	return e.ID
}

// isRetryable reports whether the effect ended in a way that allows another attempt.
func (e *effectRecord) isRetryable() bool {
	if e.Stage == stageRefused {
		// Since log format 5, the effect may also have been waiting for approval.
		isEligible := e.Permit != nil || e.Format >= 5
		return e.Refused == events.ReasonExpired && isEligible
	}
	d := e.Settled
	if d == nil || d.Outcome != events.OutcomeNoEffect || e.Resubmitted != 0 && d.AttemptID == "" {
		return false
	}
	switch d.Reason {
	case events.ReasonNotSent, events.ReasonUnsendable, events.ReasonExpired, events.ReasonCredentialChanged, events.ReasonLimitExceeded:
		return true
	}
	return d.Retry
}

// isSettledLateAfterResubmission reports whether the effect was resubmitted, and then settled with a
// final outcome by the late response to its original send.
func (e *effectRecord) isSettledLateAfterResubmission() bool {
	d := e.Settled
	return d != nil && d.Means != events.MeansAccepted && d.Late && d.AttemptID == "" && e.Resubmitted != 0
}

// isStepContradicted reports whether any attempt of the effect's step was contradicted.
func (a *Audit) isStepContradicted(e *effectRecord) bool {
	r := a.lookupRun(e)
	return r != nil && r.Contradicted[e.firstAttemptID()]
}

// checkRetry checks that a retry follows the step's latest attempt, that the previous attempt
// provably had no effect, and that both attempts send the same request.
func (a *Audit) checkRetry(e *effectRecord) {
	b, link := &e.Prepared.Binding, e.Prepared.Binding.Retry
	if link == nil {
		return
	}
	a.requireFormat3("a retry")
	previous := a.effects.get(string(link.Previous))
	if !a.check(ruleTransitions, previous != nil, RetryUnfounded, "the previous attempt does not exist, or has been garbage-collected") {
		return
	}
	require := func(ok bool, message string) { a.check(ruleTransitions, ok, RetryUnfounded, message) }
	require(previous.Format >= 3 && previous.isRetryable() && !a.isReadOnly(previous), "the previous attempt did not end with a "+
		"retryable outcome")
	require(!previous.StepEnded, "the step was revoked or withdrawn")
	require(!previous.Retried, "the previous attempt has already been retried")
	require(!a.isStepContradicted(previous), "new evidence contradicts the recorded outcome of an earlier attempt of this step")
	require(previous.Gaps == a.head.Gaps, "the step cannot be retried, because it began before a gap in the ledger's history")
	previous.Retried, e.ReliesOn = true, previous.ReliesOn

	before := &previous.Prepared
	want := events.Retry{FirstEffectID: previous.ID, FirstCausalID: before.Context.CausalID, Number: 1}
	if r := before.Binding.Retry; r != nil {
		want = *r
	}
	want.Previous, want.Number = previous.ID, want.Number+1
	if want.FirstClaimAt == 0 {
		want.FirstClaimAt = previous.Claimed
	}
	require(*link == want && link.Number <= events.MaxStepAttempts, "the retry's link to the previous attempt is incorrect, "+
		"or the step has too many attempts")
	require(e.actor() == previous.actor() && a.isOwnedByCurrentUser(previous) && e.Prepared.Context.RunID == before.Context.RunID &&
		e.Prepared.Context.CausalID == aggregate.AttemptName(link.FirstCausalID, link.Number), "the retry has the wrong producer, run or "+
		"causal ID for its step")
	require(b.OperationDigest == before.Binding.OperationDigest && b.PayloadSHA256 == before.Binding.PayloadSHA256 &&
		b.IdempotencyKey == before.Binding.IdempotencyKey && bytes.Equal(b.Precondition, before.Binding.Precondition) &&
		reflect.DeepEqual(b.References, before.Binding.References), "the retry's request differs from the previous attempt's request")
}

// checkStepEnded checks that the step could still have been retried or, since log format 5, was revoked
// after it had expired. It also checks that the actor was allowed to revoke or withdraw it.
func (a *Audit) checkStepEnded(ev *events.Event, e *effectRecord, d events.StepEnded) {
	isSettledAsExpired := e.Settled != nil && e.Settled.Reason == events.ReasonExpired
	hasExpired := e.Refused == events.ReasonExpired || isSettledAsExpired
	isGivenUp := a.head.Format >= 5 && hasExpired && d.Reason == events.ReasonRevoked
	canEnd := e.isRetryable() || isGivenUp
	a.check(ruleTransitions, canEnd && !e.Retried && !e.StepEnded, IllegalTransition, "the event ends a step that could not be retried")
	if a.check(ruleTransitions, d.By == ev.Actor && (d.Reason == events.ReasonRevoked || d.Reason == events.ReasonWithdrawn), ReasonUnfounded,
		"a step can be ended only by the actor's revocation or withdrawal") {
		a.checkEndReason(ev, e, d.Reason)
	}
	e.StepEnded = true
}

// checkCollectedStepEnded checks that an operator revoked a collected effect, which log format 5 allows
// if the effect was its step's latest attempt and had no effect.
func (a *Audit) checkCollectedStepEnded(ev *events.Event, d events.StepEnded) {
	if !a.checkStep(ev, nil) {
		return
	}
	state := a.before.state
	step := state.Causal(ev.Tenant, ev.RunID, ev.CausalID)
	first, number := step.CausalID, 1
	if step.Retry != nil {
		first, number = step.Retry.FirstCausalID, step.Retry.Number
	}
	next := state.Causal(ev.Tenant, ev.RunID, aggregate.AttemptName(first, number+1))
	isRetried := next != nil && next.Retry != nil && next.Retry.Previous == ev.EffectID
	hadNoEffect := step.Outcome == events.OutcomeUnknown || step.Outcome == events.OutcomeNoEffect
	a.check(ruleTransitions, hadNoEffect && !isRetried, IllegalTransition, "the event ends a step that could not be retried")
	a.check(ruleTransitions, d.By == ev.Actor && d.Reason == events.ReasonRevoked, ReasonUnfounded,
		"the step of a collected effect can be ended only by the actor's revocation")
	a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator)
}

// doubtOutcome puts the step in doubt if its final outcome is not a success, although something
// else in the log suggests one. It reports whether that is new.
func (a *Audit) doubtOutcome(e *effectRecord) bool {
	outcome, _ := e.finalOutcome()
	isNew := !e.InDoubt && (e.Raised && outcome == events.OutcomeNoEffect ||
		(e.OtherSuccess || e.Unapplied) && outcome != events.OutcomeUnknown && outcome != events.OutcomeSucceeded)
	if isNew {
		a.putStepInDoubt(e)
	}
	return isNew
}

// putStepInDoubt records that the action of e's step may have been performed, whatever its attempts'
// outcomes are.
func (a *Audit) putStepInDoubt(e *effectRecord) {
	if r := a.lookupRun(e); r != nil && !e.InDoubt {
		r.Doubts++
		if r.Contradicted == nil {
			r.Contradicted = map[events.EffectID]bool{}
		}
		r.Contradicted[e.firstAttemptID()] = true
	}
	e.InDoubt = true
}
