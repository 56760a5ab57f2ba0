package audit

import (
	"cmp"
	"iter"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// This file checks the rules under "Replacements" in section 5 of the specification.

// checkReplacement checks that e may replace `previous`, and completes the link that e must have.
func (a *Audit) checkReplacement(e, previous *effectRecord, want *events.Retry) {
	obstacle := cmp.Or(a.endingObstacle(previous), a.historyObstacle(previous), previous.relianceObstacle())
	if previous.isStopped() && previous.endReason() == events.ReasonPolicyDenied {
		obstacle = cmp.Or(obstacle, a.overruledObstacle(previous))
	}
	a.requireOfAttempt(obstacle == "", "the previous attempt cannot be replaced, because "+obstacle)
	a.requireOfAttempt(e.Prepared.Binding.Operation == previous.Prepared.Binding.Operation, "the replacement has another operation than its step")
	isRevived := a.head.Format < 8 && previous.isStopped() && e.Prepared.Binding.PayloadSHA256 == previous.Prepared.Binding.PayloadSHA256
	a.requireOfAttempt(!isRevived, "the replacement has the payload that a correction has stopped")
	isWithdrawn := previous.IsStopWithdrawn && e.Prepared.Binding.PayloadSHA256 == previous.StoppedBy
	a.requireOfAttempt(!isWithdrawn, "the replacement has the payload of a correction that was withdrawn")
	want.Replaces = true
	a.followReplaceable(e, previous, want)
}

// followReplaceable gives the link of a replacement or a reissue its idempotency key, and revises `previous`.
func (a *Audit) followReplaceable(e, previous *effectRecord, want *events.Retry) {
	wasProcessed := previous.Settled != nil && previous.Settled.Outcome != events.OutcomeNoEffect
	if wasProcessed || a.isKeyUndone(previous) {
		want.KeyChanges, want.KeyEffectID, want.FirstClaimAt = want.KeyChanges+1, e.ID, 0
	}
	a.requireOfAttempt(want.KeyChanges < events.MaxStepKeys, "the step has too many idempotency keys")
	a.markRevised(previous)
}

// replacesOpenAttempt reports whether e replaces an unclaimed attempt that has ended in the current entry.
// Since log format 8, an attempt that an earlier correction has ended counts too.
func (a *Audit) replacesOpenAttempt(e *effectRecord) bool {
	if !e.link().Replaces {
		return false
	}
	previous := a.effects.get(string(e.link().Previous))
	if previous == nil || previous.Claim != nil {
		return false
	}
	wasStopped := a.head.Format >= 8 && previous.endReason() == events.ReasonSuperseded
	return previous.EndedIn == a.at.Seq || wasStopped
}

// attemptsUpTo yields e and the attempts before it, latest first, until one has been collected.
func (a *Audit) attemptsUpTo(e *effectRecord) iter.Seq[*effectRecord] {
	return func(yield func(*effectRecord) bool) {
		attempt := e
		for range events.MaxAttemptNumber { // the links of a forged log may form a cycle
			if attempt == nil || !yield(attempt) || attempt.Prepared.Binding.Retry == nil {
				return
			}
			attempt = a.effects.get(string(attempt.link().Previous))
		}
	}
}

// isKeyUndone reports whether e, or a disputed attempt with its idempotency key, was undone.
func (a *Audit) isKeyUndone(e *effectRecord) bool {
	for _, d := range a.doubtsOf(e) {
		if d.KeyChanges == e.link().KeyChanges && d.Disputed && d.Undone {
			return true
		}
	}
	return e.KeyOverride == overrideUndone
}

// endReason returns why e was refused or settled, or "".
func (e *effectRecord) endReason() events.Reason {
	if e.Settled != nil {
		return e.Settled.Reason
	}
	return e.Refused
}

// hasEndedAs reports whether e or its step has ended for the given reason.
func (e *effectRecord) hasEndedAs(r events.Reason) bool {
	return e.StepEnded == r || e.endReason() == r
}

func (e *effectRecord) isStopped() bool { return e.StepEnded == events.ReasonSuperseded }

// isClosed reports whether e has ended in a way after which not even an operator can request it again.
func (a *Audit) isClosed(e *effectRecord) bool {
	isDeniedOutright := e.endReason() == events.ReasonPolicyDenied && !e.DeniedLater && !a.survivesPolicyDenial(e)
	return isDeniedOutright || slices.ContainsFunc([]events.Reason{events.ReasonApprovalDenied, events.ReasonRevoked, events.ReasonDuplicate}, e.hasEndedAs)
}

// survivesPolicyDenial reports whether e's step can continue although the policy has denied it.
func (a *Audit) survivesPolicyDenial(e *effectRecord) bool {
	return a.head.Format >= 8 && !a.lacksBusinessKey(e)
}

// endingObstacle explains why the way in which e ended rules out a replacement, or returns "".
func (a *Audit) endingObstacle(e *effectRecord) string {
	switch isDenied := e.endReason() == events.ReasonPolicyDenied; {
	case !e.hasEnded():
		return "it has not ended"
	case isDenied && e.isCall() && !e.hasEndedAs(events.ReasonRevoked): // a program cannot choose another key
		return ""
	case a.isClosed(e), isDenied && !e.isStopped() && !a.survivesPolicyDenial(e):
		return "it was denied, revoked or a duplicate"
	}
	return e.outcomeObstacle()
}

// outcomeObstacle explains why the outcome of the ended attempt e rules out a next one, or returns "".
func (e *effectRecord) outcomeObstacle() string {
	switch outcome, isHarmless := e.finalOutcome(); {
	case e.Settled == nil, e.KeyOverride == overrideUndone:
		return ""
	case outcome == events.OutcomeSucceeded, outcome == events.OutcomePartial, e.mayHaveHappened(), e.isSettledLateAfterResubmission() && isHarmless:
		return "its action may have happened"
	case e.Prepared.Binding.BusinessKey != "" && e.Key == keyHeld:
		return "it still holds its business key"
	}
	return ""
}

// historyObstacle explains why something else in the log rules out a replacement of e, or returns "".
func (a *Audit) historyObstacle(e *effectRecord) string {
	if e.Collected {
		return a.collectedCallObstacle(e)
	}
	b := &e.Prepared.Binding
	switch {
	case e.Format < 3, e.EndedInFormat < 6 && !e.Reopened && a.lacksBusinessKey(e):
		return "its action may have been performed under another name before log format 6"
	case a.isGuarded(e):
		return "it is a guarded call"
	case a.isAlreadySent(e):
		return "one of its keys is recorded as already sent"
	}
	// The replacement of an open attempt is itself a duplicate of the rivals that it meets.
	allowsNoRival := e.EndedIn != a.at.Seq && b.BusinessKey != ""
	for _, r := range a.rivals(e) {
		if allowsNoRival || r.key != a.newestKey(e) || a.holdEnd(r.keyHold) <= a.now {
			return "another effect may have performed its action"
		}
	}
	return ""
}

func (e *effectRecord) relianceObstacle() string {
	if e.ReliedOn {
		return "an effect that relies on it has been claimed"
	}
	return ""
}

// lacksBusinessKey reports whether another step could have performed e's action without a common key.
func (a *Audit) lacksBusinessKey(e *effectRecord) bool {
	b := &e.Prepared.Binding
	return b.BusinessKey == "" || slices.ContainsFunc(a.rules.versions[b.Operation], func(v *operation.Contract) bool {
		return v.Version > b.OperationVersion && v.Unique == nil
	})
}

func (a *Audit) isGuarded(e *effectRecord) bool {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	return c != nil && c.Guarded
}

// checkOwnResult checks that the event which gives e an outcome cannot be about a replaced or reissued attempt.
func (a *Audit) checkOwnResult(e *effectRecord, outcome events.Outcome, ref string, evidence *events.Evidence) {
	if e.Prepared.Binding.Retry == nil {
		return
	}
	isFailure := outcome == events.OutcomeFailed || outcome == events.OutcomeNoEffect
	isOwnJob := ref != "" && ref == e.referenceValues().ProviderRef
	isUnaskedFailure := evidence.Source == aggregate.SourceWebhook && isFailure && !isOwnJob
	isBlindQuery := outcome != events.OutcomeNoEffect && a.isConcludedByBlindQuery(e) // "not found" covers every attempt
	for earlier := range a.attemptsUpTo(e) {
		if earlier == e || earlier.Claim == nil {
			continue
		}
		isAmbiguous := isUnaskedFailure && !earlier.isRetryable()
		if earlier.link().KeyChanges != e.link().KeyChanges {
			theirs := earlier.referenceValues().ProviderRef
			canBeTheirs := theirs == "" || ref == "" || theirs == ref
			fitsTheirEnd := earlier.KeyOverride == overrideUndone || outcome != events.OutcomeSucceeded
			isAmbiguous = isBlindQuery && canBeTheirs && fitsTheirEnd
		}
		a.check(ruleTransitions, !isAmbiguous, OutcomeUnfounded, "the result may be that of an earlier attempt of the step")
	}
}

// isConcludedByBlindQuery reports whether the unknown effect e has a result from a query that cannot
// tell its step's attempts apart.
func (a *Audit) isConcludedByBlindQuery(e *effectRecord) bool {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	return c != nil && e.Settled == nil && e.Conclusive != "" && e.Method == events.MethodQuery && !c.Reconcile.IdentifiesAttempt()
}
