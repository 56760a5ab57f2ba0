package aggregate

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Retries
//
// An effect is claimed only once, so trying again takes a new effect. A step is the list of these
// attempts. It is retried only if its previous attempt provably had no effect, with the same
// request and idempotency key, and no attempt is claimed while evidence puts the step in doubt
// (A10).
//
// For example, the service refuses the connection for the step "refund", which settles as
// no_effect. Its retry has the causal ID "refund#2", and must pass the policy and the budget again.
// After a timeout there would be no retry, because the outcome is unknown.
//
// This file has steps, the producer's retry, and the predicates that say whether an action
// happened. retry_keeptrying.go has the ledger's own retries and their delays, which never ask for
// an approval (A27). retry_operator.go has an operator's retry, which is decided as the producer's
// (A28). retry_reissue.go has the reissue, with which an operator requests a replaceable step again
// with the same payload (A33). See "Retries" and the next two headings in specification section 5.
//
// Replay: Apply reaches most of this file, including [State.hasRetryableOutcome],
// [State.canHaveNextAttempt] and [State.putsInDoubt]. In the other files, it reaches helpers such
// as [State.NotBefore], [State.withNewestVersion], [State.wasDeadEnd] and [State.recordUnadmitted].
// An edit there can change how existing logs are replayed. [State.attemptToRetry],
// [draft.keepTrying], [State.retryDelay], [State.retryObstacle] and [State.reissueObstacle] only
// serve new commands and views. aggregate/audit rechecks attempts and delays in its retry.go,
// keeptrying.go, operatorretry.go and reissue.go, which need the same change. It does not recheck
// maxAttemptsAfterAbsence or [State.laterStepObstacle].

// A step is the list of attempts that were requested under one causal ID, oldest first (invariant
// A10).
//
// The list itself is not stored. Instead, each retry's binding links to the first attempt, and the
// retry's [Causal] record preserves that link after the retry is collected. To rebuild the list,
// the ledger looks up each candidate attempt by the causal ID that it would have, and then checks
// that the candidate links to the first attempt.
type step []*Causal

// AttemptName returns the causal ID of a step's nth attempt, where n must be at least 2.
func AttemptName(first events.CausalID, n int) events.CausalID {
	return first + "#" + events.CausalID(strconv.Itoa(n))
}

// step returns all attempts of the step that c belongs to.
func (s *State) step(c *Causal) step {
	if c.Retry == nil {
		return s.readStep(c)
	}
	return recall(s, stepFact{name: "attempts", attempt: c.Retry.FirstEffectID}, func() step { return slices.Clip(s.readStep(c)) })
}

func (s *State) readStep(c *Causal) step {
	first := c
	if c.Retry != nil {
		first = s.Causal(c.Tenant, c.RunID, c.Retry.FirstCausalID)
		if first == nil {
			return step{c} // reading the record failed; State.Unread reports the error
		}
	}
	all := step{first}
	for s.Format() >= formatWithRetries && len(all) < events.MaxAttemptNumber {
		next := s.Causal(c.Tenant, c.RunID, AttemptName(first.CausalID, len(all)+1))
		if next == nil || next.Retry == nil || next.Retry.FirstEffectID != first.EffectID {
			break
		}
		all = append(all, next)
	}
	return all
}

// hasNextAttempt reports whether e is not its step's latest attempt, without reading the whole step.
func (s *State) hasNextAttempt(e *Effect) bool {
	link := e.nextRetry()
	next := s.Causal(e.Tenant, e.Prepared.Context.RunID, AttemptName(link.FirstCausalID, link.Number))
	return next != nil && next.Retry != nil && next.Retry.FirstEffectID == link.FirstEffectID
}

func (st step) latest() *Causal { return st[len(st)-1] }

// LatestAttempt returns the latest attempt of the step that has an attempt with the given name, or "".
func (s *State) LatestAttempt(tenant events.Tenant, run events.RunID, causal events.CausalID) events.EffectID {
	c := s.Causal(tenant, run, causal)
	if c == nil {
		return ""
	}
	return s.step(c).latest().EffectID
}

// RetriedAs returns the last of the attempts that the ledger or an operator has made directly after the
// named one, or "" if there is none. They have the same request, and their producer may not know of them.
func (s *State) RetriedAs(tenant events.Tenant, run events.RunID, causal events.CausalID) (last events.EffectID) {
	named := s.Causal(tenant, run, causal)
	if named == nil {
		return ""
	}
	for _, c := range s.step(named)[1:] {
		if c.Retry.By != "" && c.Retry.Previous == cmp.Or(last, named.EffectID) {
			last = c.EffectID
		}
	}
	return last
}

func (st step) has(id events.EffectID) bool {
	return slices.ContainsFunc(st, func(c *Causal) bool { return c.EffectID == id })
}

// currentRequest returns the latest replacement or, if there is none, the first attempt, and its retries.
func (st step) currentRequest() step {
	for i, c := range slices.Backward(st) {
		if c.isReplacement() {
			return st[i:]
		}
	}
	return st
}

// superseded returns the attempts before [step.currentRequest].
func (st step) superseded() step { return st[:len(st)-len(st.currentRequest())] }

// replaced returns the attempts before the latest one that replaces or reissues another.
func (st step) replaced() step {
	for i, c := range slices.Backward(st) {
		if c.isReplacement() || c.isReissue() {
			return st[:i]
		}
	}
	return nil
}

// HasSuperseded reports whether the step of c has the given attempt, and a replacement after it.
func (s *State) HasSuperseded(c *Causal, attempt events.EffectID) bool {
	return s.step(c).superseded().has(attempt)
}

// HasOutlived reports whether the step of c has outlived a request that was denied at the given time: its
// producer has since requested another attempt, or an operator has revoked or since dismissed it.
func (s *State) HasOutlived(c *Causal, denied events.Instant) bool {
	for _, attempt := range slices.Backward(s.step(c)) {
		switch e := s.Effect(attempt.EffectID); {
		case e == nil:
			n := findRecord(s, s.notDone, KindNotDone, string(attempt.EffectID))
			if n != nil && n.Revoked {
				return true
			}
		case e.isRevoked(), e.Dismissed != nil && e.Dismissed.At >= denied:
			return true
		case e.retriedBy() == "":
			return e.CreatedAt > denied
		}
	}
	return false
}

// withKeyOf returns the attempts that have the idempotency key of c.
func (st step) withKeyOf(c *Causal) step {
	return slices.DeleteFunc(slices.Clone(st), func(other *Causal) bool { return other.keyChanges() != c.keyChanges() })
}

// previousAttempt returns the attempt before e, or nil if there is none or it has been collected.
func (s *State) previousAttempt(e *Effect) *Effect {
	r := e.Prepared.Binding.Retry
	if r == nil {
		return nil
	}
	if previous := s.Effect(r.Previous); previous != nil && previous.PreparedIn.Less(e.PreparedIn) {
		return previous
	}
	return nil
}

func (c *Causal) isReplacement() bool { return c.Retry != nil && c.Retry.Replaces }

func (c *Causal) isReissue() bool { return c.Retry != nil && c.Retry.Reissues }

func (c *Causal) keyChanges() int {
	switch {
	case c.Retry != nil:
		return c.Retry.KeyChanges
	case c.FromGap != nil:
		return c.FromGap.KeyChanges
	}
	return 0
}

// isContradicted reports whether later evidence disputes any attempt of step p.
func (s *State) isContradicted(p step) bool {
	check := func() bool {
		return slices.ContainsFunc(p, func(c *Causal) bool { return s.putsInDoubt(c, p.latest()) })
	}
	if len(p) < 2 || p[0].Retry != nil { // a part of a step can have another answer
		return check()
	}
	return recall(s, stepFact{name: "doubt", attempt: p.latest().EffectID}, check)
}

// outlastsKey reports whether step p would still be in doubt under its next idempotency key.
func (s *State) outlastsKey(p step) bool {
	return slices.ContainsFunc(p, func(c *Causal) bool {
		return s.putsInDoubt(c, &Causal{Retry: &events.Retry{KeyChanges: p.latest().keyChanges() + 1}})
	})
}

// putsInDoubt reports whether an attempt puts its step in doubt. A dispute under the step's current key
// never ends. Under an earlier key, it ends if an operator records that the action was undone.
func (s *State) putsInDoubt(c, latest *Causal) bool {
	attempt, hasEarlierKey := s.Effect(c.EffectID), c.keyChanges() < latest.keyChanges()
	switch {
	case attempt != nil && hasEarlierKey:
		return attempt.mayHaveHappened()
	case attempt != nil:
		return attempt.isDisputed()
	case s.Format() >= formatWithDoubtFromEarlierAttempts && c != latest && s.hasUnapplied(c.EffectID):
		return true
	case hasEarlierKey && c.Undone:
		return false
	}
	return c.Contradicted
}

// stopStepIfInDoubt ends the latest attempt of a step that is in doubt, unless that attempt has been
// claimed. It is called after new evidence about the attempt c. All earlier attempts have already ended.
func (tx *draft) stopStepIfInDoubt(c *Causal) {
	attempts := tx.s.step(c)
	latest := tx.s.Effect(attempts.latest().EffectID)
	if !latest.isBeforeClaim() || !tx.s.isContradicted(attempts) {
		return
	}
	latest = tx.recordLapse(latest)
	if latest.isBeforeClaim() {
		tx.terminateEffect(latest, events.SystemActor, events.ReasonContradicted)
	}
}

// The next predicates say whether an action happened. The fold stores results that depend on each
// of them except hasComeToNothing, so they cannot be merged. Interfaces use [State.Verdict]
// instead.
//
//	                     reads the     reads         reads later   reads the step's
//	                     completion    corrections   evidence      other attempts
//	isHarmless           no            no            no            no
//	hasHarmlessOutcome   yes           no            no            no
//	failedWithoutCost    yes           yes           its cost      no
//	mayHaveHappened      yes           yes           yes           no
//	provablyDidNothing   yes           yes           yes           no
//	hasComeToNothing     yes           yes           yes           yes
//
// Only hasComeToNothing is true of an action that happened and was undone.

// isHarmless reports whether a settlement states that the action had no effect or failed at no cost.
func isHarmless(d *events.Settled) bool {
	isFreeFailure := d.Outcome == events.OutcomeFailed && !d.CostInvalid && isZeroCost(d.Cost)
	return d.Outcome == events.OutcomeNoEffect || isFreeFailure
}

// hasHarmlessOutcome reports whether the settled effect e finally had no effect, or failed at no cost.
func (e *Effect) hasHarmlessOutcome() bool {
	if c := e.Completion; c != nil {
		return c.Outcome == events.OutcomeNoEffect || c.ZeroCost
	}
	return isHarmless(e.Settled)
}

// failedWithoutCost reports whether the settled effect e failed, and nothing is charged for it.
func (e *Effect) failedWithoutCost() bool {
	return e.finalOutcome() == events.OutcomeFailed && isZeroCost(e.currentCost())
}

// isUnprovenAfterResubmission reports whether a late result of the original send settled e as
// no_effect, or as failed at no cost, after e had been resubmitted. That result proves nothing about
// the resubmission.
func (e *Effect) isUnprovenAfterResubmission() bool {
	d := e.Settled
	return d != nil && d.Late && d.AttemptID == "" && e.wasResubmitted() && isHarmless(d)
}

// mayHaveHappened reports whether something has come to light since an attempt was found not to stand.
func (e *Effect) mayHaveHappened() bool {
	if e.Settled == nil || e.isUndone() {
		return false
	}
	return e.isDisputed() || e.KeyState == keyKept || e.hasLateJob() || !isZeroCost(e.currentCost())
}

// provablyDidNothing reports whether the ended effect e was refused, had no effect or failed at no cost.
func (e *Effect) provablyDidNothing() bool {
	if e.Settled == nil {
		return true
	}
	isHarmless := e.finalOutcome() == events.OutcomeNoEffect || e.failedWithoutCost()
	return isHarmless && !e.mayHaveHappened() && !e.isUnprovenAfterResubmission()
}

// hasComeToNothing reports whether the log shows that the action of e, the latest attempt of its step, did
// not happen or was undone.
func (s *State) hasComeToNothing(e *Effect, attempts step) bool {
	if !e.hasEnded() {
		return false
	}
	if s.isStepUndone(e, attempts) {
		return !slices.ContainsFunc(attempts, s.mayStillStand)
	}
	return e.provablyDidNothing() && !s.isContradicted(attempts)
}

// hasCollectedComeToNothing is like [State.hasComeToNothing] for a latest attempt that has been collected.
func (s *State) hasCollectedComeToNothing(attempts step) bool {
	st := s.collectedStanding(attempts.latest(), attempts)
	return fateOfAdvice[st.advice()] == ""
}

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
	return s.Format() >= format5 && !e.PreparedIn.Less(s.head.Format5From)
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
	return !s.mayBeDoneInGap(e) && !s.isContradicted(p)
}

// Repeated returns the latest attempt of the request's step, or nil if the step is new. It also
// reports whether the request would create another attempt at the given time.
func (s *State) Repeated(c Prepare, at events.Instant) (latest *Causal, retries bool) {
	known := s.Causal(c.Tenant, *c.Request.RunID, *c.Request.CausalID)
	if known == nil {
		return nil, false
	}
	p := s.step(known)
	isFromGap := c.withLostAttemptResolved(s, p).findNextListedKey(s, p, at) != nil
	return p.latest(), isFromGap || s.attemptToReplace(c, p, at) != nil || s.attemptToRetry(c, p, at) != nil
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
func (c Prepare) retry(tx *draft, user events.User, previous *Effect, n int) *wire.Error {
	if refusal := tx.s.checkAttemptName(previous); refusal != nil {
		return refusal
	}
	name := AttemptName(previous.FirstCausalID(), n+1)
	c.previous = tx.recordLapse(previous)
	b := &previous.Prepared.Binding
	c.Request.CausalID, c.Request.Version = &name, b.OperationVersion
	// Reuse the digest, because the payload key may have been rotated.
	if previous.Prepared.PayloadRef != "" {
		c.Sealing.PayloadSHA256, tx.d.SealAs = b.PayloadSHA256, b.PayloadSHA256
	}
	return c.create(tx, user)
}

// nextRetry returns the [events.Retry] link for the attempt that follows e.
func (e *Effect) nextRetry() *events.Retry {
	next := &events.Retry{FirstEffectID: e.FirstID(), FirstCausalID: e.FirstCausalID(), Previous: e.ID, Number: 2}
	if r := e.Prepared.Binding.Retry; r != nil {
		next.Number, next.FirstClaimAt = r.Number+1, r.FirstClaimAt
		next.KeyChanges, next.KeyEffectID = r.KeyChanges, r.KeyEffectID
	} else if from := e.Prepared.Binding.FromGap; from != nil && from.KeyChanges > 0 {
		next.KeyChanges, next.KeyEffectID = from.KeyChanges, e.ID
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
