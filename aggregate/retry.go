package aggregate

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// hasRetryableOutcome reports whether e ended in a way that allows another attempt. An expired
// effect qualifies even if the log has not recorded the expiry yet.
func (s *State) hasRetryableOutcome(e *Effect, at events.Instant) bool {
	switch {
	case e.PreparedIn == (events.Position{}), s.isReadOnly(e):
		return false
	case e.Refused != nil:
		return e.Refused.Reason == events.ReasonExpired && s.canRetryExpiry(e)
	case e.isBeforeAdmission():
		return s.canRetryExpiry(e) && s.lapseReason(e, at) == events.ReasonExpired
	}
	return e.isSettledAsRetryable()
}

// canRetryExpiry reports whether e is retryable if it expires before its admission. Before log format
// 5, the advice after an unanswered approval was a new step, which may have replaced the effect.
func (s *State) canRetryExpiry(e *Effect) bool { return e.Permit != nil || s.isPreparedInFormat5(e) }

// isPreparedInFormat5 reports whether e was prepared in log format 5 or later.
func (s *State) isPreparedInFormat5(e *Effect) bool {
	return s.Format() >= 5 && !e.PreparedIn.Less(s.head.Format5From)
}

// isSettledAsRetryable reports whether e's settlement leaves its step open for another attempt.
func (e *Effect) isSettledAsRetryable() bool {
	switch {
	case e.Settled == nil || e.Settled.Outcome != events.OutcomeNoEffect:
		return false
	case e.Settled.AttemptID == "" && e.wasResubmitted():
		return false // A late result for the original send proves nothing about the resubmission.
	}
	switch e.Settled.Reason {
	case events.ReasonNotSent, events.ReasonUnsendable, events.ReasonExpired, events.ReasonCredentialChanged, events.ReasonLimitExceeded,
		events.ReasonReported, events.ReasonTokenRemoved:
		return true
	}
	return e.Settled.Retry
}

// wasResubmitted reports whether a resubmission may have reached the service.
func (e *Effect) wasResubmitted() bool {
	return slices.ContainsFunc(e.Attempts, func(a Attempt) bool {
		return a.Method == events.MethodResubmitSameKey && !a.Unanswered
	})
}

// canHaveNextAttempt reports whether the history of step p allows an attempt after e. That attempt
// is then checked like every new effect.
func (s *State) canHaveNextAttempt(p step, e *Effect, at events.Instant) bool {
	if p.latest().EffectID != e.ID || e.StepEnded != nil || !s.hasRetryableOutcome(e, at) {
		return false
	}
	hasUsedRetries := len(p.currentRequest()) >= events.MaxStepAttempts && !s.keepsTrying(e)
	if hasUsedRetries || len(p) == events.MaxAttemptNumber {
		return false
	}
	return !s.precedesGap(e) && !s.isContradicted(p)
}

// precedesGap reports whether e was prepared before a gap in the log's history, which may contain
// a later attempt. Only an operator's reissue continues such a step.
func (s *State) precedesGap(e *Effect) bool {
	began := e.PreparedIn
	if began.IsZero() && e.Claim != nil { // before log format 3; an effect is never claimed across a gap
		began = e.Claim.Position
	}
	return s.head.Gap != nil && began.Less(s.head.Gap.Position) && e.ReopenedIn.Less(s.head.Gap.Position)
}

// mayBeReplacedInGap reports whether the missing history may contain a new step for e's action.
func (s *State) mayBeReplacedInGap(e *Effect) bool {
	if gap := s.head.Gap; gap != nil && gap.Confirmed && e.CreatedAt > gap.Since {
		return false // before log format 3, an unclaimed effect has only its time to show that
	}
	return s.precedesGap(e)
}

// Repeated returns the latest attempt of the request's step, or nil if the step is new. It also
// reports whether the request would create another attempt at the given time.
func (s *State) Repeated(c Prepare, at events.Instant) (latest *Causal, retries bool) {
	known := s.Causal(c.Tenant, *c.Request.RunID, *c.Request.CausalID)
	if known == nil {
		return nil, false
	}
	p := s.step(known)
	return p.latest(), s.attemptToReplace(c, p, at) != nil || s.attemptToRetry(c, p, at) != nil
}

// retriesOtherStep reports whether c, whose step is new, names its producer's effect with the same
// request as the attempt to retry. Creating the step would perform that effect's action under a second name.
func (c Prepare) retriesOtherStep(s *State) bool {
	if c.RetryOf == "" {
		return false
	}
	named := s.Effect(c.RetryOf)
	if named == nil || named.Actor() != c.Actor() || named.Operation() != c.Request.Operation {
		return false
	}
	isProtected := named.Prepared.PayloadRef != "" // its digest is salted, so the payloads cannot be compared
	return isProtected || bytes.Equal(named.Prepared.Payload, c.Request.Payload)
}

// asksForRetry reports whether command c asks for a retry of the latest attempt of step p.
func (c Prepare) asksForRetry(p step) bool {
	if c.RetryOf != "" {
		return c.RetryOf == p.latest().EffectID
	}
	return c.Retry
}

// attemptToRetry returns the attempt that command c retries, or nil if c merely repeats an earlier
// request and does not create a new attempt.
func (s *State) attemptToRetry(c Prepare, p step, at events.Instant) *Effect {
	if !c.asksForRetry(p) || c.Decided {
		return nil
	}
	e := s.Effect(p.latest().EffectID)
	if e == nil || !s.Owned(e) || !s.canHaveNextAttempt(p, e, at) {
		return nil
	}
	if s.isAlreadySentAt(e, at) {
		return e // the new attempt is refused as a duplicate
	}
	// The new attempt is refused or approved as the duplicate of an effect that still holds its key.
	if s.isAlreadySent(e) || s.hasRival(e, forNextAttempt, at) {
		return nil
	}
	return e
}

// checkAttemptName checks that the attempt after `previous` can have its causal ID.
func (s *State) checkAttemptName(previous *Effect) *wire.Error {
	number := previous.nextRetry().Number
	name := AttemptName(previous.FirstCausalID(), number)
	if len(name) > events.MaxID {
		return wire.FieldError(wire.InvalidRequest, "causal_id",
			fmt.Sprintf("cannot retry the step: its name would exceed %d bytes with the attempt number appended", events.MaxID))
	}
	if s.Causal(previous.Tenant, previous.Prepared.Context.RunID, name) != nil {
		return wire.FieldError(wire.BindingMismatch, "causal_id",
			fmt.Sprintf("cannot retry the step: another step in the run already has the name that attempt %d would use", number))
	}
	return nil
}

// retry prepares the next attempt of a step. n is the number of the previous attempt.
func (c Prepare) retry(t *draft, user events.User, previous *Effect, n int) *wire.Error {
	if refusal := t.s.checkAttemptName(previous); refusal != nil {
		return refusal
	}
	name := AttemptName(previous.FirstCausalID(), n+1)
	c.previous = t.recordLapse(previous)
	b := &previous.Prepared.Binding
	c.Request.CausalID, c.Request.Version = &name, b.OperationVersion
	// Reuse the digest, because the payload key may have been rotated.
	if previous.Prepared.PayloadRef != "" {
		c.Sealing.PayloadSHA256, t.d.SealAs = b.PayloadSHA256, b.PayloadSHA256
	}
	return c.create(t, user)
}

// nextRetry returns the [events.Retry] link for the attempt that follows e.
func (e *Effect) nextRetry() *events.Retry {
	next := &events.Retry{FirstEffectID: e.FirstID(), FirstCausalID: e.FirstCausalID(), Previous: e.ID, Number: 2}
	if r := e.Prepared.Binding.Retry; r != nil {
		next.Number, next.FirstClaimAt = r.Number+1, r.FirstClaimAt
		next.KeyChanges, next.KeyEffectID = r.KeyChanges, r.KeyEffectID
	}
	if next.FirstClaimAt == 0 && e.Claim != nil {
		next.FirstClaimAt = e.Claim.At
	}
	return next
}

// allowsRetry reports whether a result proves that the effect did not happen, and whether the
// contract rule that matched the result allows a retry. It returns true only if both hold.
func (s *State) allowsRetry(e *Effect, r Result) bool {
	if !r.Retry || r.Outcome != events.OutcomeNoEffect || e.Claim == nil ||
		r.Reason != events.ReasonClassified && r.Reason != events.ReasonReconciled {
		return false
	}
	op := s.contract(&e.Prepared.Binding)
	return op != nil && !op.Contract.ReadOnly && op.Contract.RuleRetries(r.Evidence.Rule)
}
