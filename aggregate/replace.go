package aggregate

import (
	"cmp"
	"fmt"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file corrects a step in place (invariant A25).

const olderThanGap = "it is older than a gap in the ledger's history, in which it may have been performed"

// replaceObstacle explains why e, the latest attempt of its step, cannot be replaced. It returns "" if
// e can be. `attempts` is as in [State.standingOf], which has returned st.
func (s *State) replaceObstacle(e *Effect, attempts step, st *standing, at events.Instant) string {
	if why := st.replaceObstacle(); why != "" && !s.isDeniedOnlyByPolicy(e, st, at) {
		return cmp.Or(s.callObstacle(e, st), s.denialObstacle(e, st), why)
	}
	switch {
	case s.precedesGap(e):
		return olderThanGap
	case st.undone != "" && s.outlastsKey(attempts):
		return "an earlier attempt of its step may have performed its action"
	case s.mayHaveOtherName(e):
		return "it is from before log format 6, and no business key shows whether its action was performed under another name"
	case s.isGuarded(e):
		return "it is a guarded call"
	case s.hasEndedRun(e):
		return "its run has ended"
	case !s.Owned(e) && !e.IsCall():
		return "it was requested by an earlier user with the same name"
	case e.ReliedOn:
		return "an effect that relies on it has been sent"
	case s.mayBeReliedOnUnmarked(e):
		return "an effect that relies on it may have been sent before log format 6"
	}
	if why := s.numberingObstacle(e, attempts); why != "" {
		return why
	}
	return s.keyObstacle(e, st, at)
}

func (s *State) hasEndedRun(e *Effect) bool {
	run := s.Run(e.Tenant, e.Prepared.Context.RunID)
	return run == nil || run.Cancelled || run.Outcome != ""
}

var callKeysUsedUp = fmt.Sprintf("its step has used all %d idempotency keys, one for each attempt that was declined or undone; "+
	"if customers may try more often, give each try its own ID, and use that as the key", events.MaxStepKeys)

// numberingObstacle is the part of [State.replaceObstacle] that concerns the next attempt's name and key.
func (s *State) numberingObstacle(e *Effect, attempts step) string {
	next := e.nextRetry()
	switch name := AttemptName(next.FirstCausalID, next.Number); {
	case next.Number > events.MaxAttemptNumber:
		return fmt.Sprintf("its step has used all %d attempts", events.MaxAttemptNumber)
	case next.KeyChanges+1 == events.MaxStepKeys && s.hasSpentKey(e, attempts) && e.IsCall():
		return callKeysUsedUp
	case next.KeyChanges+1 == events.MaxStepKeys && s.hasSpentKey(e, attempts):
		return fmt.Sprintf("its step has used all %d idempotency keys", events.MaxStepKeys)
	case len(name) > events.MaxID:
		return fmt.Sprintf("its step's name would exceed %d bytes with the attempt number appended", events.MaxID)
	case s.Causal(e.Tenant, e.Prepared.Context.RunID, name) != nil:
		return fmt.Sprintf("another step in the run already has the name that attempt %d would use", next.Number)
	}
	return ""
}

func (st *standing) replaceObstacle() string {
	switch advice := st.advice(); {
	case advice == wire.AdviceDone:
		return "its action has happened"
	case advice == wire.AdviceAccepted:
		return "the service has accepted its job"
	case advice == wire.AdviceAskOperator, advice == wire.AdviceCheckFirst:
		return "the step's action may have happened"
	case st.State == wire.StateDispatched:
		return "it is being sent"
	case st.collected:
		return wasCollected
	case advice == wire.AdviceStop:
		return "it was denied or revoked, or another effect may have performed its action"
	}
	return ""
}

// keyObstacle is the part of [State.replaceObstacle] that concerns the business key.
func (s *State) keyObstacle(e *Effect, st *standing, at events.Instant) string {
	switch {
	case e.AwaitsKeyRelease():
		return "it holds its business key until an operator releases it"
	case s.isAlreadySent(e):
		return "the ledger's owner has recorded its key as already sent"
	case s.hasRival(e, forNextAttempt, at), st.State.Terminal() && s.hasRival(e, forAdmission, at):
		return "another effect with its business key may have performed its action"
	}
	return ""
}

// AwaitsKeyRelease reports whether e is settled, and keeps its business key unless an operator releases it.
func (e *Effect) AwaitsKeyRelease() bool {
	return e.Settled != nil && e.BusinessKey() != "" && !e.releasesKey()
}

// mayHaveOtherName reports whether e ended while the only remedy was a new step, and the ledger would
// not have noticed such a step.
func (s *State) mayHaveOtherName(e *Effect) bool {
	if e.PreparedIn.IsZero() { // log formats 1 and 2 have neither attempts nor business keys
		return true
	}
	if !s.hasEndedBeforeFormat6(e) || e.Reopened {
		return false
	}
	return s.lacksBusinessKey(e)
}

func (s *State) hasEndedBeforeFormat6(e *Effect) bool {
	return s.isFromBeforeFormat6(e) && e.hasEnded() && !e.OpenInFormat6
}

// isFromBeforeFormat6 reports whether the log has been upgraded to format 6 since e was prepared.
func (s *State) isFromBeforeFormat6(e *Effect) bool { return e.PreparedIn.Less(s.head.Format6From) }

// latestReplaceObstacle is like [State.replaceObstacle] for the latest attempt of a step.
func (s *State) latestReplaceObstacle(attempts step, at events.Instant) string {
	if s.Format() < 6 {
		return "that requires log format 6"
	}
	st := s.latestStanding(attempts, at)
	if e := s.Effect(attempts.latest().EffectID); e != nil {
		return s.replaceObstacle(e, attempts, &st, at)
	}
	return st.replaceObstacle()
}

// howToStartOver tells the producer of the permitted effect e how to have the same request decided afresh.
func (s *State) howToStartOver(e *Effect, at events.Instant) string {
	if e.IsCall() {
		return "run effectd withdraw " + string(e.ID) + " and then call the function again"
	}
	if s.latestReplaceObstacle(s.step(e.causalRecord()), at) != "" {
		return "withdraw the effect and then submit the action under a new step"
	}
	return `withdraw the effect and then submit the same step with "replaces" (effectd submit --replace)`
}

// attemptToReplace returns the attempt that c replaces, or nil if c is decided as if it named none.
func (s *State) attemptToReplace(c Prepare, attempts step, at events.Instant) *Effect {
	latest := attempts.latest()
	if !c.namesLatestAttempt(s, attempts) || c.Decided || s.latestReplaceObstacle(attempts, at) != "" {
		return nil
	}
	e := s.Effect(latest.EffectID)
	switch {
	case e == nil:
		return s.replaceableCall(attempts)
	case e.Operation() != c.Request.Operation:
		return nil
	case c.NoRevert && c.hasSupersededPayload(s, attempts), c.hasLostToCorrection(s, e):
		return nil
	case e.isBeforeClaim() && !s.HasLapsed(e, at) && c.matchesRequestDigest(latest):
		return nil // it keeps its approvals and its place
	}
	return e
}

// checkNotWithdrawnSince refuses a queued replacement that its producer's withdrawal has overtaken.
func (c Prepare) checkNotWithdrawnSince(s *State, attempts step) *wire.Error {
	if s.Format() < 7 || c.Decided || !c.namesLatestAttempt(s, attempts) {
		return nil
	}
	if latest := attempts.latest().EffectID; c.wasQueuedBeforeWithdrawal(s.Effect(latest)) {
		return wire.FieldError(wire.BindingMismatch, "replaces", "effect "+string(latest)+" was withdrawn after this request had been queued, "+
			"so it was not replaced; if you still need the action, publish the request again")
	}
	return nil
}

// revivesStoppedRequest reports whether c would replace a stopped attempt with its own payload, and must not.
func (c Prepare) revivesStoppedRequest(s *State, attempts step, at events.Instant) bool {
	if c.Decided || !c.namesLatestAttempt(s, attempts) {
		return false
	}
	return c.hasLostToCorrection(s, s.Effect(attempts.latest().EffectID)) && s.latestReplaceObstacle(attempts, at) == ""
}

// replace prepares the attempt that replaces `previous`.
func (c Prepare) replace(t *draft, user events.User, previous *Effect) *wire.Error {
	name := AttemptName(previous.FirstCausalID(), previous.nextRetry().Number)
	stopsAnyway := t.s.attemptToStop(c, t.s.step(previous.causalRecord())) != nil
	c.Request.CausalID, c.replaced = &name, t.recordLapse(previous)
	// An open attempt's reservation and business key must be free for the new one, so its withdrawal comes
	// first. A refusal rolls everything back, because a refused attempt would end the step for a typo.
	rollBack, isOpen := t.savepoint(), c.replaced.isBeforeClaim()
	if isOpen {
		t.displaced = previous
		c.replaced = t.terminateEffectWithDetail(previous, c.Actor(), events.ReasonWithdrawn, "replaced by the next attempt")
		// If a pause refused the request, the open attempt would be sent when the pause ends.
		c.ignoresPause = c.Queued != 0 || t.s.Format() >= 7
	} else if c.Queued == 0 {
		c.ignoresPause = t.s.isReplaceableInPause(previous)
	}
	refusal := c.create(t, user)
	switch next := t.s.Effect(t.d.EffectID); {
	case next == nil:
	case next.State == wire.StateRefused:
		refusal = t.s.View(next, t.in.At).RefusalError()
	case refusal == nil, !isOpen:
		return refusal
	}
	rollBack()
	t.d.EffectID = ""
	if refusal == nil { // the decision asks for more input
		return nil
	}
	explained := *refusal
	explained.Effect = nil
	explained.Message += "; effect " + string(previous.ID) + " was not replaced"
	switch {
	case stopsAnyway:
	case isOpen:
		explained.NotReplaced = previous.ID
		explained.Message += ", and can still be sent unless you withdraw it"
	case t.s.Effect(previous.ID) == nil: // a collected call, of which only a stand-in remains
	case t.s.canReissue(c.replaced, t.in.At):
		explained.Message += ", and an operator can still request it again unless you withdraw it"
	case !previous.IsCall() && t.s.canHaveNextAttempt(t.s.step(previous.causalRecord()), c.replaced, t.in.At):
		explained.Message += ", and a retry can still send it unless you withdraw it"
	}
	return &explained
}

// isReplaceableInPause reports whether a pause only holds the direct replacement of the ended attempt e. A
// correction with a typo must not keep the right one from being applied.
func (s *State) isReplaceableInPause(e *Effect) bool {
	return s.Format() >= 8 && e.loggedReason() == events.ReasonSuperseded
}

// linkReplacement makes b the binding of the attempt that replaces `previous`.
func (s *State) linkReplacement(b *events.Binding, previous *Effect, at events.Instant) {
	link := previous.nextRetry()
	link.Replaces = true
	if b.Adapter.Kind == operation.KindCaller {
		link.DelayMS = callDelay(link.Number, previous, at).Milliseconds()
	}
	b.Retry, b.IdempotencyKey = link, previous.Prepared.Binding.IdempotencyKey
	s.changeSpentKey(b, previous)
}

// changeSpentKey gives the binding that follows `previous` a new idempotency key if it needs one.
func (s *State) changeSpentKey(b *events.Binding, previous *Effect) {
	if link := b.Retry; s.hasSpentKey(previous, s.step(previous.causalRecord())) {
		link.KeyChanges, link.KeyEffectID, link.FirstClaimAt = link.KeyChanges+1, b.EffectID, 0
		b.IdempotencyKey = s.stepKey(previous.Tenant, previous.Prepared.Context.RunID, link.FirstCausalID, link.KeyChanges)
	}
}

// hasSpentKey reports whether the service may answer the key of the replaceable attempt e with an earlier
// result: a failure, the acceptance of a job that came to nothing, or an action that was undone. In every
// other case the key stays, so that the service catches an attempt that was performed after all.
func (s *State) hasSpentKey(e *Effect, attempts step) bool {
	wasProcessed := e.Settled != nil && e.Settled.Outcome != events.OutcomeNoEffect
	return wasProcessed || s.isStepUndone(e, attempts)
}

// foreignAttemptError returns the refusal of a request whose `replaces` is no attempt of its step.
func (c Prepare) foreignAttemptError(s *State) *wire.Error {
	message := "the effect is not an attempt of this step, so nothing was replaced or stopped; check the ID, and use that effect's own \"run_id\" and \"causal_id\""
	if s.head.Gap != nil && !s.MaySee(c.Caller, s.Effect(c.Replaces)) {
		message += "; if they are right, the attempt may be in the part of the history that is missing, so ask an operator whether the action was performed"
	}
	return wire.FieldError(wire.BindingMismatch, "replaces", message)
}

// addReplacement fills in the members of a view that concern replacements.
func (s *State) addReplacement(e *Effect, v *wire.Effect, attempts step, st *standing, at events.Instant) {
	v.ReplacedBy = e.ReplacedBy
	if r := e.Prepared.Binding.Retry; r != nil && r.Replaces {
		v.Replaces = r.Previous
	}
	if s.Format() < 6 || v.LatestAttempt != "" {
		return
	}
	why := s.replaceObstacle(e, attempts, st, at)
	v.Replaceable = why == ""
	if v.Advice == wire.AdviceNewStep || v.Advice == wire.AdviceRetry || s.callObstacle(e, st) != "" {
		v.NotReplaceable = s.withGapRemedy(why, e, at)
	}
}
