package aggregate

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Attention
//
// Work can come to nothing without anybody noticing, for example after its producer has exited. So
// everything that is not done, underway or decided needs attention, also after it has been
// collected (A29). [State.attentionFrom] applies that rule, and a cause only puts a name to the
// result.
//
// For example, a payout expires while it waits for approval. Nobody has said no, so it needs
// attention until, for instance, it is retried or an operator dismisses it. Had an approver denied
// it, it would be decided.
//
// Work is done if its action happened and still stands. It is underway while it follows its normal
// course, or has left it for less than a grace period. It is decided if a person or a rule has said
// no, or has accepted how it stands. A [Concern] describes work that needs attention. Another step
// takes it over by performing the same action, or by being denied.
//
// attention_notdone.go has the [NotDone] record of a step that ended without its action, and
// attention_dismiss.go has dismissals. collection.go keeps the concerns about collected effects.
// advice_remedies.go chooses the remedies, which aggregate/words and embedded/internal/attention
// put into words. See "What needs attention" and "Steps that are not done" in specification section 6.
//
// Replay: Apply reaches most of this chapter, because a collection stores an effect's concern and
// its [NotDone] record. That includes [State.attentionFrom] with its grace periods, the causes,
// [State.notDoneOf], [State.foldEnding] and [endsDismissal]. An edit there can change how existing
// logs are replayed. [State.IsTakenOver], [State.quietDoubtConcern], [State.isKeptForDoubt] and the
// dismissal commands only serve new commands and views. aggregate/audit rechecks only dismissals,
// in its dismiss.go, and does not compute what needs attention.

const (
	// AttentionGrace is how long work may wait for something that is not part of its normal course.
	AttentionGrace = time.Minute
	// jobGrace is how long a job that is never polled may wait for a webhook or an operator's query.
	jobGrace = 24 * time.Hour
	// Work is about to expire in the last fifth of its life, but for no longer than maxExpiryWarning.
	maxExpiryWarning = time.Hour
)

// A Wait is what only the dispatcher knows about an admitted effect.
type Wait struct {
	HeldBy wire.HeldBy    // "" if nothing is known to hold the effect
	Since  events.Instant // since when its operation has been held without progress
	// WillExpire is set if the effect's turn comes after its expiry, at the pace that is observed.
	WillExpire bool
	// HasOldSecrets is set if the service rejects the secrets of the permit, and they have been replaced,
	// or if their client certificate has expired. Waiting helps in neither case.
	HasOldSecrets bool
	// HeldResources are the resources of the effect's route whose own waits need attention. It is set for
	// their effects, and for a stand-in, whose other fields then describe the remaining effects.
	HeldResources interface{ Has(resource string) bool }
}

// A Concern is work that needs attention.
type Concern struct {
	Cause wire.AttentionCause
	// From is the time from which it needs attention, if nothing changes.
	From events.Instant
	// Step names the effect. Its Since is the time at which the trouble began.
	Step *NotDone
}

// attentionFrom returns the time from which a live effect needs attention, or [Never]. For an effect
// that has ended, it depends on neither the time nor the wait.
func (s *State) attentionFrom(e *Effect, wait Wait, at events.Instant) events.Instant {
	switch {
	case s.hasAlarm(e):
		return e.UpdatedAt
	case e.awaitsCorrection():
		return e.StepEnded.At
	case s.isDone(e):
		return Never
	case e.State.Terminal() && !e.StandsForStep && s.hasNextAttempt(e): // the latest attempt stands for the step
		return Never
	case s.isExempt(e, at), s.isDecided(e, at):
		return Never
	}
	return s.underwayUntil(e, wait, at)
}

// awaitsCorrection reports whether e needs attention because a correction has stopped it. The result of a
// send comes first, and so does the risk of an unknown one.
func (e *Effect) awaitsCorrection() bool {
	return e.isStopped() && e.Dismissed == nil && e.State != wire.StateDispatched && !e.isUnacknowledged() && !e.isDoneAsWanted()
}

func (e *Effect) isUnacknowledged() bool {
	return e.State == wire.StateUnknown && e.Acknowledged == nil
}

func (s *State) hasAlarm(e *Effect) bool {
	return e.OpenContradictions() > 0 || s.openWarning(e.ID) != nil
}

// isDone reports whether e's action happened, and still stands. The acceptance of a job counts if the
// contract has no way to learn of its success.
func (s *State) isDone(e *Effect) bool {
	if e.finalOutcome() != events.OutcomeSucceeded || e.isKeyReleasedByOperator() || e.isCorrectedToZero() {
		return false
	}
	return !e.Accepted() || !s.contract(&e.Prepared.Binding).Contract.CanConfirmJob()
}

// isCorrectedToZero reports whether corrections have taken back everything that was charged.
func (e *Effect) isCorrectedToZero() bool {
	return slices.ContainsFunc(e.Corrections, func(c Correction) bool { return len(c.Released) > 0 }) && isZeroCost(e.currentCost())
}

// isExempt reports whether e is a read or a guarded call, whose caller has been told, or ended before
// log format 6 and was not dropped at the upgrade.
func (s *State) isExempt(e *Effect, at events.Instant) bool {
	switch {
	case e.State == wire.StateUnknown:
		return s.IsGuardedToolError(e)
	case s.isReadOnly(e), s.isGuarded(e):
		return true
	}
	return e.State.Terminal() && e.Position.Less(s.head.Format6From) && !s.wasDroppedAtUpgrade(s.notDoneOf(e, at))
}

// wasDroppedAtUpgrade reports whether a step counted as dropped at the upgrade to log format 6, or was
// about to. n may be nil.
func (s *State) wasDroppedAtUpgrade(n *NotDone) bool {
	if n == nil || n.DroppedAt == 0 || n.DroppedAt.Add(DroppedFor) <= s.head.Format6At || s.IsSuperseded(n) {
		return false
	}
	return !slices.ContainsFunc(s.taskWithAncestors(n.Tenant, n.TaskID), func(t *Task) bool {
		return t.Closed != nil && t.Closed.At <= s.head.Format6At
	})
}

// isDecided reports whether a person or a rule has said no to e, or has accepted how it stands.
func (s *State) isDecided(e *Effect, at events.Instant) bool {
	switch {
	case e.Dismissed != nil, e.IsObsolete, e.isBeforeAdmission() && s.isObsoleteNotice(e):
		return true
	case e.State == wire.StateUnknown:
		return e.Acknowledged != nil
	case e.isKeyReleasedByOperator(), e.isCorrectedToZero() && !e.failedWithoutCost():
		return s.Format() >= formatWithStepRevocation && e.isRevoked()
	case isDecision(s.endingReason(e, at)) && !e.IsUndecided:
		return true
	case !e.State.Terminal():
		return false
	}
	if attempts := s.step(e.causalRecord()); s.isContradicted(attempts) {
		return !s.isTakenBack(e, attempts) // the alarm is reported instead, until an operator closes it
	}
	if !e.provablyDidNothing() {
		return s.hasExpectedJobFailure(e)
	}
	return e.StepEnded != nil || s.isExpected(e) || s.isRunCancelled(e.Tenant, e.Prepared.Context.RunID)
}

// isTakenBack reports whether an operator has since taken back the action that put e's step in doubt.
func (s *State) isTakenBack(e *Effect, attempts step) bool {
	return s.isStepUndone(e, attempts) || slices.ContainsFunc(attempts, func(c *Causal) bool {
		isCleared := c.Cleared || s.Effect(c.EffectID).isCleared()
		return isCleared && s.putsInDoubt(c, attempts.latest())
	})
}

// isCleared reports whether e has been corrected and costs nothing, or is undone and costs only a fee. e may be nil.
func (e *Effect) isCleared() bool {
	switch {
	case e == nil:
		return false
	case e.isUndone():
		return true
	}
	return len(e.Corrections) > 0 && isZeroCost(e.currentCost())
}

// endingReason returns why e was refused, was settled or has lapsed, or "".
func (s *State) endingReason(e *Effect, at events.Instant) events.Reason {
	if e.isBeforeAdmission() {
		return s.lapseReason(e, at)
	}
	return e.loggedReason()
}

// isExpected reports whether the rule that determined e's final outcome has `expected: true`, or e is a
// declined call of a version with `declines_expected: true`.
func (s *State) isExpected(e *Effect) bool {
	if e.Settled == nil {
		return false
	}
	if e.isDeclinedCall() {
		return s.contract(&e.Prepared.Binding).Contract.DeclinesExpected
	}
	rule := e.Settled.Evidence.Rule
	if e.Completion != nil {
		rule = e.Completion.Evidence.Rule
	}
	return s.contract(&e.Prepared.Binding).Contract.RuleIsExpected(rule)
}

// hasExpectedJobFailure reports whether e's job failed by a rule that expects the failure and states its
// cost. The rule has that meaning only in a contract that was registered in log format 7 or later.
func (s *State) hasExpectedJobFailure(e *Effect) bool {
	end := e.Completion
	if end == nil || end.Outcome != events.OutcomeFailed || end.CostInvalid {
		return false
	}
	c := s.contract(&e.Prepared.Binding).Contract
	return c.Format >= formatWithExpectedJobFailures && c.RuleIsExpected(end.Evidence.Rule) && len(c.StatedUnits(end.Evidence.Rule)) > 0
}

func (s *State) isRunCancelled(tenant events.Tenant, id events.RunID) bool {
	run := s.Run(tenant, id)
	if run == nil {
		return false
	}
	return run.Cancelled || run.Outcome == events.RunOutcomeCancelled
}

// underwayUntil returns the time until which e is underway if nothing changes.
func (s *State) underwayUntil(e *Effect, wait Wait, at events.Instant) events.Instant {
	switch {
	case s.HasLapsed(e, at):
		return min(at, e.ExpiresAt())
	case e.State == wire.StatePrepared:
		return e.nearExpiryAt()
	case e.State == wire.StatePermitted && e.NotAdmitted != nil && e.retriedBy() != "": // no producer waits to repeat it
		return e.CreatedAt
	case e.State == wire.StatePermitted && e.NotAdmitted != nil: // another refusal is no progress
		return min(e.CreatedAt.Add(AttentionGrace), e.nearExpiryAt())
	case e.State == wire.StatePermitted:
		return min(e.UpdatedAt.Add(AttentionGrace), e.nearExpiryAt())
	case e.State == wire.StateAdmitted && wait.WillExpire, e.State == wire.StateAdmitted && wait.HasOldSecrets:
		return e.UpdatedAt
	case e.State == wire.StateAdmitted:
		return min(s.heldTooLongAt(e, wait), e.nearExpiryAt())
	case e.State == wire.StateDispatched:
		return min(e.Claim.deadline().Add(AttentionGrace), e.retriedTooLongAt())
	case e.State == wire.StateUnknown && s.isQueriedAutomatically(e):
		return e.Unknown.Since.Add(AttentionGrace)
	case e.Accepted() && !e.isCorrectedToZero():
		return s.jobUnderwayUntil(e)
	case e.isSettledAsRetryable() && s.awaitsProducersRetry(e):
		return e.UpdatedAt.Add(time.Duration(e.Settled.RetryAfterMS)*time.Millisecond + AttentionGrace)
	}
	return e.UpdatedAt
}

func (e *Effect) nearExpiryAt() events.Instant { return NearExpiryAt(e.CreatedAt, e.ExpiresAt()) }

// NearExpiryAt returns the time from which a request is about to expire.
func NearExpiryAt(requested, expires events.Instant) events.Instant {
	return expires.Add(-min(expires.Sub(requested)/5, maxExpiryWarning))
}

// heldTooLongAt is [State.underwayUntil] for an admitted effect, apart from its expiry.
func (s *State) heldTooLongAt(e *Effect, wait Wait) events.Instant {
	isUnreachable := wait.HeldBy == wire.HeldByUnreachable && s.canTakeNewerVersion(e)
	switch {
	case isUnreachable, s.isHeldWithNewerVersion(e):
		return e.UpdatedAt
	case s.isPausedAutomatically(e): // no person has chosen this wait
		return s.PauseOf(e).Since.Add(AttentionGrace)
	case s.PauseOf(e) != nil:
		return Never
	case wait.HeldBy == wire.HeldByRate, wait.HeldBy == wire.HeldByConcurrency:
		return e.retriedTooLongAt()
	case wait.HeldBy != "" && wait.Since != 0:
		return min(wait.Since.Add(AttentionGrace), e.retriedTooLongAt())
	}
	return min(max(e.UpdatedAt, wait.Since).Add(AttentionGrace), e.retriedTooLongAt())
}

// isHeldWithNewerVersion reports whether e waits for a version that fails, although a reissue could move it.
func (s *State) isHeldWithNewerVersion(e *Effect) bool {
	return s.IsHeld(e) && s.canTakeNewerVersion(e)
}

func (s *State) canTakeNewerVersion(e *Effect) bool {
	return s.Format() >= formatWithReissues && !s.withNewestVersion(s.destinationOf(e), e, nil).isThatOf(e)
}

// retriedTooLongAt returns the time at which the delays of the ledger's own attempts add up to the grace
// period, or [Never]. The time that the attempts wait for their turn does not count.
func (e *Effect) retriedTooLongAt() events.Instant {
	left := AttentionGrace.Milliseconds() - e.EarlierDelaysMS
	if r := e.Prepared.Binding.Retry; r == nil || r.DelayMS < left {
		return Never
	}
	return e.CreatedAt.Add(time.Duration(left) * time.Millisecond)
}

func (s *State) isQueriedAutomatically(e *Effect) bool {
	r := s.contract(&e.Prepared.Binding).Contract.Reconcile
	return r != nil && r.Auto && len(e.Deferred) == 0
}

func (s *State) jobUnderwayUntil(e *Effect) events.Instant {
	switch r := s.contract(&e.Prepared.Binding).Contract.Reconcile; {
	case e.UnansweredSince != 0:
		return e.UnansweredSince.Add(AttentionGrace)
	case e.Polling != nil:
		return e.Polling.Until.Add(AttentionGrace)
	case r != nil && r.AutoFor > 0: // the last poll has started
		return e.SentAt().Add(r.AutoFor + AttentionGrace)
	}
	return e.SentAt().Add(jobGrace)
}

// awaitsProducersRetry reports whether the retryable attempt e is one that its producer usually retries.
func (s *State) awaitsProducersRetry(e *Effect) bool {
	return e.Claim != nil && !s.keepsTrying(e) && e.retriedBy() == "" && s.canHaveNextAttempt(s.step(e.causalRecord()), e, e.UpdatedAt)
}

// concernOf returns the concern about a live effect, or nil if it needs no attention by the time `by`.
func (s *State) concernOf(e *Effect, wait Wait, at, by events.Instant) *Concern {
	if c := s.quietDoubtConcern(e, at); c != nil {
		return c
	}
	return s.ownConcernOf(e, wait, at, by)
}

// ownConcernOf is the part of [State.concernOf] that a collection keeps.
func (s *State) ownConcernOf(e *Effect, wait Wait, at, by events.Instant) *Concern {
	if s.Format() < formatWithAttention || s.contract(&e.Prepared.Binding) == nil {
		return nil
	}
	from := s.attentionFrom(e, wait, at)
	if from == Never || from > by {
		return nil
	}
	c := &Concern{Cause: s.attentionCause(e, wait, at), From: from, Step: summarizeStep(e)}
	c.Step.Since = cmp.Or(e.stateEnteredAt(), e.UpdatedAt).Add(-time.Duration(e.EarlierDelaysMS) * time.Millisecond)
	if e.State.Terminal() || s.HasLapsed(e, at) {
		c.Step.Since = min(at, e.endedAt())
		s.addKeys(c.Step, e, s.step(e.causalRecord()))
	}
	if c.Cause == causeSuperseded && e.StepEnded != nil { // a replay can end between the two events of a stop
		c.Step.Since = e.StepEnded.At
	}
	return c
}

// ConcernAt returns the concern about a live or collected effect that needs attention now, or nil.
func (s *State) ConcernAt(id events.EffectID, wait Wait, at events.Instant) *Concern {
	var c *Concern
	if e := s.Effect(id); e != nil {
		c = s.concernOf(e, wait, at, at)
	} else {
		c = cmp.Or(s.unappliedConcern(id), s.collectedConcern(id))
	}
	if c == nil || c.From > at || s.IsTakenOver(c) {
		return nil
	}
	return c
}

// EndedConcern returns the concern about a refused, settled or collected effect without an alarm, or nil.
// It counts from c.From, unless [State.IsTakenOver] is true. Both results change only in the cases that
// [State.NotDone] and [State.IsSuperseded] list, so they can be indexed.
func (s *State) EndedConcern(id events.EffectID) *Concern {
	switch e := s.Effect(id); {
	case e == nil:
		return s.collectedConcern(id)
	case e.State.Terminal() && !s.hasAlarm(e):
		return s.concernOf(e, Wait{}, e.UpdatedAt, Never)
	}
	return nil
}

// IsTakenOver reports whether another step has performed the action of a step that is not done, is
// performing it, or was denied. Unlike in [State.IsSuperseded], a step that came to nothing does not count.
func (s *State) IsTakenOver(c *Concern) bool {
	switch {
	case !c.canBeTakenOver():
		return false
	case s.hasSentKeys(c.Step.Operation) && s.hasOwnSend(c.Step):
		return s.hasLoggedRival(c.Step, forAttention)
	}
	return s.hasRivalOfStep(c.Step, forAttention)
}

// hasOwnSend reports whether the service has performed or accepted an attempt of n's step, which no longer
// stands. The service's records then have its keys, so their listing as already sent proves no other action.
func (s *State) hasOwnSend(n *NotDone) bool {
	own := s.Causal(n.Tenant, n.RunID, n.CausalID)
	return own != nil && slices.ContainsFunc(s.step(own), func(c *Causal) bool {
		if e := s.Effect(c.EffectID); e != nil {
			return e.isUndone() || e.status().Outcome == events.OutcomeSucceeded
		}
		return c.Undone || c.Outcome == events.OutcomeSucceeded
	})
}

// canBeTakenOver excludes a superseded request, because the other step may have the earlier amount.
func (c *Concern) canBeTakenOver() bool { return c.Step.IsFree && c.Cause != causeSuperseded }

// causeHistoryMissing replaces the cause of a step that is not done, but is older than a gap.
const causeHistoryMissing = wire.AttentionCause(events.ReasonHistoryMissing)

// causeSuperseded is the cause of an attempt that a correction has stopped.
const causeSuperseded = wire.AttentionCause(events.ReasonSuperseded)

// attentionCause names the trouble of an effect that needs attention.
func (s *State) attentionCause(e *Effect, wait Wait, at events.Instant) wire.AttentionCause {
	switch {
	case e.isUnacknowledged():
		return wire.AttentionUnknown
	case s.hasAlarm(e):
		return wire.AttentionContradicted
	case e.awaitsCorrection():
		return causeSuperseded
	case e.State.Terminal(), s.HasLapsed(e, at):
		return s.endedCause(e, at)
	case e.State == wire.StatePrepared:
		return wire.AttentionExpiring
	case e.State == wire.StatePermitted && e.NotAdmitted != nil:
		return wire.AttentionCause(e.NotAdmitted.Code)
	case e.State == wire.StatePermitted:
		return wire.AttentionNotAdmitted
	}
	return s.waitCause(e, wait, at)
}

// waitCause names the trouble of an admitted or dispatched effect.
func (s *State) waitCause(e *Effect, wait Wait, at events.Instant) wire.AttentionCause {
	isMoving := wait.HeldBy == wire.HeldByRate || wait.HeldBy == wire.HeldByConcurrency
	switch {
	case e.State == wire.StateAdmitted && s.isHeldWithNewerVersion(e):
		return wire.AttentionCause(wire.HeldByFailing)
	case e.State == wire.StateAdmitted && s.isPausedAutomatically(e) && at < e.nearExpiryAt():
		return wire.AttentionCause(wire.HeldByPause)
	case e.State == wire.StateAdmitted && s.PauseOf(e) != nil:
		return wire.AttentionExpiring
	case wait.HeldBy != "" && !isMoving:
		return wire.AttentionCause(wait.HeldBy)
	case e.retriedTooLongAt() <= at:
		return wire.AttentionRetrying
	case wait.WillExpire, e.State == wire.StateAdmitted && e.nearExpiryAt() <= at:
		return wire.AttentionExpiring
	}
	return wire.AttentionStalled
}

func (s *State) endedCause(e *Effect, at events.Instant) wire.AttentionCause {
	isReleased, reason := e.isKeyReleasedByOperator(), s.endingReason(e, at)
	switch {
	case !isReleased && !e.provablyDidNothing():
		return e.causeOfDoubt()
	case s.mayBeReplacedInGap(e):
		return causeHistoryMissing
	case isReleased:
		return wire.AttentionCause(wire.NotDoneKeyReleased)
	case e.finalOutcome() == events.OutcomeFailed:
		return wire.AttentionCause(wire.NotDoneFailed)
	case reason == events.ReasonDuplicate && e.Duplicate != nil && e.Duplicate.Revoked:
		return wire.AttentionKeyReserved
	case reason == events.ReasonContradicted: // the attempt that stopped it has been taken back
		return wire.AttentionReturned
	case !e.MayHaveBeenSent():
		return wire.AttentionCause(reason)
	case e.TokenRemoved:
		return wire.AttentionCause(events.ReasonTokenRemoved)
	case e.isSettledAsRetryable():
		return wire.AttentionNotRetried
	}
	return wire.AttentionRejected
}

// causeOfDoubt names the trouble of a settled effect whose action happened in part, or may have.
func (e *Effect) causeOfDoubt() wire.AttentionCause {
	switch outcome := e.finalOutcome(); {
	case e.isCorrectedToZero():
		return wire.AttentionReturned
	case e.Accepted(), e.hasLateJob():
		return wire.AttentionUnfinished
	case outcome == events.OutcomePartial:
		return wire.AttentionPartial
	case outcome == events.OutcomeFailed && !e.failedWithoutCost():
		return wire.AttentionCharged
	}
	return wire.AttentionInDoubt
}

// ConcernView returns the API representation of a concern. `credential` is as in [State.RetryObstacle].
func (s *State) ConcernView(c *Concern, credential events.Digest, at events.Instant) *wire.Concern {
	id := c.Step.EffectID
	return &wire.Concern{Cause: c.Cause, Since: c.Step.Since, Absent: s.IsProvenAbsent(c.Step, c.Cause),
		NoRetry: s.RetryObstacle(s.Effect(id), credential, at), NoDismissal: s.dismissalObstacle(id, at)}
}

// The rest of this file reports a step that an earlier attempt's late job has put in doubt. Such a
// job agrees with an operator's settlement, so it raises no alarm, and the step's latest attempt
// needs attention instead.
//
// A collection must store the same records in every release, and none has this concern. The step is therefore
// not collected while it lasts.

// quietDoubtConcern returns that concern if e is the latest attempt of such a step, and has ended.
func (s *State) quietDoubtConcern(e *Effect, at events.Instant) *Concern {
	if e.Prepared.Binding.Retry == nil || !e.State.Terminal() || s.hasNextAttempt(e) {
		return nil
	}
	earlier := s.findQuietDoubt(s.step(e.causalRecord()))
	if earlier == "" {
		return nil
	}
	if own := s.ownConcernOf(e, Wait{}, at, Never); own != nil && !own.canBeTakenOver() {
		return nil // e has a trouble of its own, which no rival hides
	}
	c := &Concern{Cause: wire.AttentionInDoubt, From: e.UpdatedAt, Step: summarizeStep(e)}
	c.Step.doubtedBy = earlier
	return c
}

// earlierReleaseRemedies offer to record that an earlier attempt does not stand, if the step waits for that.
func (r *review) earlierReleaseRemedies() []wire.Remedy {
	if r.concern == nil {
		return nil
	}
	for _, c := range r.attempts[:len(r.attempts)-1] {
		e := r.s.Effect(c.EffectID)
		if e == nil || !r.s.putsInDoubt(c, r.attempts.latest()) {
			continue
		}
		isReturned := e.isCleared() && e.BusinessKey() != "" && !e.releasesKey() && !e.Accepted()
		canBeReleased := e.BusinessKey() != "" || r.s.canBeReopened(e)
		isDoubted := e.ID == r.concern.Step.doubtedBy && canBeReleased
		if isReturned || isDoubted {
			return []wire.Remedy{{Who: events.RoleOperator, Verb: wire.EffectCorrect, EffectID: e.ID, ReleaseKey: true, JobFinished: e.hasLateJob(),
				After: []wire.Prerequisite{wire.AfterProof}}}
		}
	}
	return nil
}

// findQuietDoubt returns an earlier attempt whose late job puts a step in doubt, or "". It omits a step
// whose latest attempt is done or dismissed.
func (s *State) findQuietDoubt(attempts step) events.EffectID {
	latest := s.Effect(attempts.latest().EffectID)
	if s.Format() < formatWithAttention || latest == nil || latest.Dismissed != nil || s.isDone(latest) {
		return ""
	}
	for _, c := range attempts[:len(attempts)-1] {
		if e := s.Effect(c.EffectID); e != nil && e.hasQuietEvidence() && s.putsInDoubt(c, attempts.latest()) {
			return e.ID
		}
	}
	return ""
}

// hasQuietEvidence reports whether e has a corroboration to which no alarm has drawn an operator's attention.
func (e *Effect) hasQuietEvidence() bool {
	if e.corroboratedJob() == jobRunning {
		return true
	}
	return e.Corroborated != nil && len(e.Contradicted) == 0 && !e.HasUnapplied
}

// isKeptForDoubt reports whether e must stay live, because its step needs attention or will when it ends.
func (s *State) isKeptForDoubt(e *Effect) bool {
	hasOtherAttempt := e.Prepared.Binding.Retry != nil || e.isReplaced()
	if !hasOtherAttempt {
		return false
	}
	attempts := s.step(e.causalRecord())
	return s.findQuietDoubt(attempts) != "" || s.isFailedJobInDoubt(e, attempts)
}

// isFailedJobInDoubt reports whether e is the latest attempt, its job has not succeeded, and a correction can
// still end an earlier attempt's doubt. Once e was collected, [State.isLastWitness] would take its acceptance
// for a success, and nothing would report the step.
func (s *State) isFailedJobInDoubt(e *Effect, attempts step) bool {
	latest := attempts.latest()
	if latest.EffectID != e.ID || e.Completion == nil || e.Completion.Outcome == events.OutcomeSucceeded {
		return false
	}
	return slices.ContainsFunc(attempts[:len(attempts)-1], func(c *Causal) bool {
		return s.Effect(c.EffectID) != nil && s.putsInDoubt(c, latest)
	})
}
