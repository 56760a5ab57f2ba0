package aggregate

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lets an operator retry a step without its producer (invariant A28). It also builds the
// next attempt for a reissue and for the ledger's own retry; see [retryPlan].

// RetryByOperator continues a step without its producer (invariant A28). It makes the next attempt
// where the advice is retry, and admits a submitted effect whose advice is repeat. An admitted effect whose
// secrets have changed is ended and retried in one entry.
type RetryByOperator struct {
	Caller
	// EffectID is the step's latest attempt, or one that only the ledger has retried since.
	EffectID      events.EffectID
	Credential    Credential // the current secrets, to which the new permit is bound
	IsPayloadGone bool       // the protected payload no longer exists
	TokenID       string     // see [Prepare.TokenID]

	// Replace and TaskID are as in [wire.RetryRequest].
	Replace bool
	TaskID  events.TaskID
	// Payload is the step's protected payload, without which Replace is refused if there is a newer version.
	Payload *operation.Payload
	// UnchangedSince is the position at which the operator reviewed the step, or zero.
	UnchangedSince events.Position
}

func (c RetryByOperator) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator)
	if refusal != nil {
		return refusal
	}
	e, refusal := tx.findOverseenEffect(user, c.EffectID, policy.ActionRetry)
	if refusal != nil {
		return refusal
	}
	attempts := tx.s.step(e.causalRecord())
	current := attempts[len(attempts)-len(attempts.ledgerRetries())-1:]
	e, refusal = tx.findOverseenEffect(user, attempts.latest().EffectID, policy.ActionRetry)
	if refusal != nil {
		return refusal
	}
	if !current.has(c.EffectID) {
		tx.d.Repeat = true
		return nil
	}
	if tx.s.hasChangedSince(attempts, c.UnchangedSince) {
		return wire.StaleReview()
	}
	if c.Replace {
		return c.reissue(tx, user, e)
	}
	return c.retry(tx, user, e)
}

// hasChangedSince reports whether a step has news after the position at which it was reviewed, apart from the
// ledger's own retries. A position from before a gap may be part of the history that was lost.
func (s *State) hasChangedSince(attempts step, since events.Position) bool {
	if since.IsZero() {
		return false
	}
	isBeforeGap := s.head.Gap != nil && since.Less(s.head.Gap.Position)
	if isBeforeGap || s.head.Last.Less(since) {
		return true
	}
	for i, attempt := range attempts {
		isRetriedByLedger := i+1 < len(attempts) && attempts[i+1].Retry.By == events.SystemActor
		if e := s.Effect(attempt.EffectID); e != nil && since.Less(e.lastNews(isRetriedByLedger)) {
			return true
		}
	}
	return false
}

// lastNews returns the position of e's last event that is not part of the ledger's retries.
func (e *Effect) lastNews(isRetriedByLedger bool) events.Position {
	hasNews := e.StepEnded != nil || e.Dismissed != nil || e.Unknown != nil || e.isRevised() || e.HasUnapplied
	isFinal := e.State.Terminal() && !e.isSettledAsRetryable()
	switch {
	case hasNews, isFinal:
		return e.Position
	case e.retriedBy() == events.SystemActor:
		return events.Position{}
	case isRetriedByLedger, e.loggedReason() == events.ReasonCredentialChanged: // an operator's retry would end it in the same way
		return e.PreparedIn
	}
	return e.Position
}

// retry decides a request without Replace. e is the latest attempt of its step.
func (c RetryByOperator) retry(tx *draft, user events.User, e *Effect) *wire.Error {
	if tx.requestCredential(c.Credential, tx.s.contract(&e.Prepared.Binding).Contract) {
		return nil
	}
	if why := tx.s.RetryObstacle(e, c.Credential.SHA256, tx.in.At); why != "" {
		return cannotRetry(why)
	}
	if refusal := cmp.Or(c.checkSendable(), pausedError(tx.s.PauseOf(e))); refusal != nil {
		return refusal
	}
	e = tx.recordLapse(e)
	switch e.State {
	case wire.StatePermitted:
		return tx.admitAs(e, c.Actor())
	case wire.StateAdmitted:
		e = tx.endForCredential(e)
	default: // it has ended
	}
	if why := tx.s.RetryObstacle(e, "", tx.in.At); why != "" {
		return wire.NewError(wire.IllegalTransition, "the effect has ended, and cannot be retried, because "+why)
	}
	c.Replace = false
	return c.makeNextAttempt(tx, user, e, tx.s.destinationOf(e))
}

func cannotRetry(why string) *wire.Error {
	return wire.NewError(wire.IllegalTransition, "the effect cannot be retried, because "+why)
}

// checkSendable refuses an attempt for which the node lacks a secret or the payload.
func (c RetryByOperator) checkSendable() *wire.Error {
	if name := c.Credential.Missing; name != "" {
		return cannotRetry("secret " + name + " is not available; put the secret back, and retry the effects that then still need attention")
	}
	if c.IsPayloadGone {
		return cannotRetry("its protected payload was shredded, removed after payload_keep, or lost; only its producer can request it again")
	}
	return nil
}

func (c RetryByOperator) makeNextAttempt(tx *draft, user events.User, previous *Effect, to destination) *wire.Error {
	link := previous.nextRetry()
	link.By, link.ByUserID, link.Reissues = c.Actor(), user.Identity(), c.Replace
	expires := min(tx.s.operatorExpiry(previous, to.contract, tx.in.At), tx.s.tokenExpiry(c.TokenID))
	plan, refusal := tx.planRetry(previous, link, to, expires, c.Credential)
	if refusal != nil {
		return refusal
	}
	e := tx.emitRetry(plan)
	tx.d.EffectID = e.ID
	// The failures that began the hold say nothing about the new secrets.
	if previous.loggedReason() == events.ReasonCredentialChanged && tx.s.isHeldBySameCredential(e, previous) && tx.s.PauseOf(previous) == nil {
		scope := pauseKey{e.Tenant, wire.PauseScope{Operation: e.Operation()}}
		tx.emit(scope.subject(c.Actor()), events.Resumed{Reason: "a retry with a new credential"})
	}
	if e.State == wire.StatePrepared {
		return nil
	}
	return tx.consumePermit(e, c.Actor())
}

// operatorExpiry returns the latest expiry of an operator's attempt after e, under the given version. It
// extends neither the producer's expiry, nor the validity of a precondition that the producer has observed.
func (s *State) operatorExpiry(e *Effect, next *operation.Contract, at events.Instant) events.Instant {
	b := &e.Prepared.Binding
	expires := min(at.Add(next.Lifetime(b.Precondition != nil)), cmp.Or(s.requestedExpiry(e), Never))
	for _, c := range []*operation.Contract{s.contract(b).Contract, next} {
		if b.Precondition != nil && c.Precondition != nil && c.Precondition.Validity > 0 {
			expires = min(expires, b.ExpiresAt)
		}
	}
	return expires
}

// Obstacles that several commands share.
const (
	wasCollected             = "it has been garbage-collected"
	stoppedByCorrection      = "its producer has corrected it, so the earlier request is never sent again"
	onlyByCallingAgain       = "only its producer can perform it, by calling the function again"
	onlyPrepared             = "its producer only prepared it, and never asked to send it"
	producersExpiryHasPassed = "the expiry or the precondition that its producer set has passed, so only the producer can retry it"
)

// RetryObstacle explains why [RetryByOperator] without Replace does not apply to e, the latest attempt of its
// step. It returns "" if it does. `credential` is the fingerprint of the current secrets, or "" if that is not
// known. The policy, a pause, a budget or a limit can still refuse the command. [State.Verdict] has those too.
func (s *State) RetryObstacle(e *Effect, credential events.Digest, at events.Instant) string {
	switch {
	case e == nil:
		return wasCollected
	case s.Format() < formatWithOperatorRetries:
		return "that requires log format 6"
	}
	why := s.retryObstacle(e, credential, at)
	if why == "" || s.isWaiting(e, at) {
		return why
	}
	if s.canReissue(e, at) || s.needsReopening(e, at) {
		return "it has ended in a way that needs \"replace\" (effectd retry --replace)"
	}
	return why
}

func (s *State) retryObstacle(e *Effect, credential events.Digest, at events.Instant) string {
	hasOldSecrets := e.State == wire.StateAdmitted && credential != "" && e.hasDifferentCredential(credential)
	switch advice := s.stepAdvice(s.step(e.causalRecord()), at); {
	case advice == wire.AdviceDone, advice == wire.AdviceAccepted:
		return "the service has performed or accepted its action"
	case advice == wire.AdviceAskOperator, advice == wire.AdviceCheckFirst, s.precedesGap(e):
		return "its action may have happened"
	case e.isStopped():
		return stoppedByCorrection
	case advice == wire.AdviceStop:
		return cmp.Or(s.reservationObstacle(e, at), "it was denied or revoked, or another effect may have performed its action")
	case e.IsCall():
		return onlyByCallingAgain
	case advice == wire.AdviceNewStep:
		return "its outcome is final, so only its producer can replace it"
	case advice == wire.AdviceWait && !hasOldSecrets:
		return "it has not ended"
	case s.isGuarded(e):
		return "only its guard can perform it"
	case !e.wasSubmitted():
		return onlyPrepared
	case s.operatorExpiry(e, s.contract(&e.Prepared.Binding).Contract, at) <= at:
		return producersExpiryHasPassed
	case s.hasFinishedRun(e):
		return "its run has finished"
	}
	return cmp.Or(s.laterStepObstacle(e, at), arithmeticObstacle(s.contract(&e.Prepared.Binding).Contract, e))
}

// wasSubmitted reports whether e's producer has asked to send it.
func (e *Effect) wasSubmitted() bool {
	return e.Prepared.OnPermit == events.OnPermitAdmit || e.Admission != nil || e.NotAdmitted != nil
}

func (s *State) hasFinishedRun(e *Effect) bool {
	run := s.Run(e.Tenant, e.Prepared.Context.RunID)
	return run == nil || run.Outcome != ""
}

// canReissue reports whether an operator could reissue e, perhaps in another task or after a change of the rules.
func (s *State) canReissue(e *Effect, at events.Instant) bool {
	if s.reissueObstacle(e, at) != "" {
		return false
	}
	return e.IsCall() || s.destinationObstacle(s.withNewestVersion(s.destinationOf(e), e, nil), e, at) == ""
}

// AwaitsOperatorRetry reports whether the ended effect e needs attention that [RetryByOperator] can give.
func (s *State) AwaitsOperatorRetry(e *Effect, at events.Instant) bool {
	c := s.EndedConcern(e.ID)
	if c == nil || s.IsTakenOver(c) {
		return false
	}
	return s.RetryObstacle(e, "", at) == "" || s.canReissue(e, at)
}

// findOverseenEffect returns an effect that the operator may observe, unless a policy forbids the action.
func (tx *draft) findOverseenEffect(user events.User, id events.EffectID, action string) (*Effect, *wire.Error) {
	e := tx.s.Effect(id)
	if !tx.s.MaySee(Caller{user.Tenant, user.Principal}, e) {
		return nil, wire.NoSuchEffect()
	}
	tx.d.EffectID = e.ID
	contract := tx.s.contract(&e.Prepared.Binding).Contract
	return e, tx.s.checkNotForbidden(action, user, contract, tx.s.policyContext(e, contract))
}

// StuckConcern returns nil unless a permitted or admitted effect will not be sent without a retry, because its
// admission was refused or its secrets have changed. Such an effect may not need attention yet.
func (s *State) StuckConcern(e *Effect, credential events.Digest, at events.Instant) *Concern {
	if s.retryObstacle(e, credential, at) != "" || s.HasLapsed(e, at) || e.Dismissed != nil || s.isExempt(e, at) {
		return nil
	}
	c := &Concern{Cause: wire.AttentionCause(events.ReasonCredentialChanged), From: at, Step: summarizeStep(e)}
	c.Step.Since = e.UpdatedAt
	if e.State == wire.StatePermitted {
		c.Cause = s.attentionCause(e, Wait{}, at)
	}
	return c
}

// Work is what two steps without a business key share if one probably repeats the other.
type Work struct {
	Operation events.OperationName
	Payload   events.Digest
	// Step is empty if the step ended while a new name was the usual remedy, so that any name counts.
	Step events.CausalID
}

// WorkOf returns the work that e requests.
func (s *State) WorkOf(e *Effect) Work {
	work := Work{Operation: e.Operation(), Payload: e.Prepared.Binding.PayloadSHA256}
	if !s.hasEndedBeforeFormat6(e) {
		work.Step = e.FirstCausalID()
	}
	return work
}

// A retryPlan is a retry that the ledger or an operator makes for the producer. It has passed every check
// before admission, and nothing has been emitted yet. It is built from the previous attempt's record,
// because a protected payload is not available.
type retryPlan struct {
	effect *Effect // its Permit is nil if it needs approval
	events []encodedEvent
}

// A destination is the version and the task of a step's next attempt. Only a reissue changes them.
type destination struct {
	contract *operation.Contract
	task     events.TaskID
	require  []events.Guarantee
	exposed  events.Raw // of a protected payload
	whyKept  string     // why the version is not the newest, or ""
}

func (s *State) destinationOf(e *Effect) destination {
	return destination{contract: s.contract(&e.Prepared.Binding).Contract, task: e.TaskID(), require: e.Prepared.Require, exposed: e.Prepared.Exposed}
}

func (to destination) isThatOf(e *Effect) bool {
	return to.contract.Digest == e.Prepared.Binding.OperationDigest && to.task == e.TaskID()
}

// describeNoChange explains why a waiting attempt that has this destination is not reissued.
func (to destination) describeNoChange() string {
	if to.whyKept != "" {
		return "it is waiting to be sent, and would keep its version: " + to.whyKept
	}
	return "it is waiting to be sent, and a new attempt would not differ"
}

// applyTo returns e's request as it would be at the destination.
func (to destination) applyTo(e *Effect) *Effect {
	p := *e.Prepared
	p.Require, p.Exposed = to.require, to.exposed
	b := &p.Binding
	b.OperationVersion, b.OperationDigest, b.Adapter, b.TaskID = to.contract.Version, to.contract.Digest, to.contract.Adapter(), to.task
	return &Effect{Tenant: e.Tenant, Principal: e.Principal, Prepared: &p}
}

// planRetry plans the attempt after `previous`, which must allow one. It expires no later than the given time.
func (tx *draft) planRetry(previous *Effect, link *events.Retry, to destination, expires events.Instant, credential Credential) (*retryPlan, *wire.Error) {
	producer, _ := tx.s.User(previous.Actor())
	contract, chain := to.contract, tx.s.taskWithAncestors(previous.Tenant, to.task)
	if refusal := tx.s.checkAttemptName(previous); refusal != nil {
		return nil, refusal
	}
	if refusal := tx.checkRecognized(contract); refusal != nil {
		return nil, refusal
	}
	expires = min(limitExpiry(expires, producer, chain), tx.s.Recognized(contract))
	if expires <= tx.in.At {
		return nil, RefusalError(events.ReasonExpired)
	}
	e := tx.copyAttempt(previous, link, to, expires)
	tx.verdict = tx.s.policyVerdict(producer, contract, tx.s.policyContext(e, contract))
	defer func() { tx.verdict = nil }()
	permit, approvalRequest, ends := tx.authorizeNew(e, producer, chain, credential)
	if ends != "" {
		return nil, RefusalError(ends)
	}
	return tx.encodeRetry(e, permit, approvalRequest)
}

// copyAttempt returns a new attempt with the request and the context of `previous`.
func (tx *draft) copyAttempt(previous *Effect, link *events.Retry, to destination, expires events.Instant) *Effect {
	e := to.applyTo(previous)
	p := e.Prepared
	p.Context.CausalID = AttemptName(link.FirstCausalID, link.Number)
	p.OnPermit, p.Preview, p.Previewed, p.RequestedExpiry = events.OnPermitAdmit, nil, nil, tx.s.requestedExpiry(previous)
	b := &p.Binding
	b.EffectID, b.Retry, b.ExpiresAt, b.FromGap = events.EffectID(tx.nextID()), link, expires, nil
	b.PolicyRevision, b.ContextSHA256 = tx.s.rules.revision, events.DigestOf(&p.Context)
	b.BusinessKey, _ = tx.s.currentKey(e)
	if link.Reissues {
		tx.s.changeSpentKey(b, previous)
	}
	e.ID, p.BindingDigest = b.EffectID, events.DigestOf(b)
	return e
}

func (tx *draft) encodeRetry(e *Effect, permit *events.Permit, approvalRequest *policy.Request) (*retryPlan, *wire.Error) {
	prepared, permitted := tx.encodeEvent(eventEnvelope{actor: e.retriedBy(), effect: e}, *e.Prepared), encodedEvent{}
	plan := &retryPlan{effect: e, events: []encodedEvent{prepared}}
	if permit != nil {
		permitted = tx.encodeEvent(eventEnvelope{actor: events.SystemActor, effect: e}, events.Permitted{Permit: *permit})
		plan.events = append(plan.events, permitted)
		e.Permit, e.PermitSHA256 = permit, events.DigestOf(permit)
	}
	return plan, cmp.Or(tx.checkCapacity(e, int64(len(prepared.encoded)), int64(len(permitted.encoded)), approvalRequest), tx.checkQuota(e, permit))
}

// emitRetry emits a plan, and returns the record of the new attempt.
func (tx *draft) emitRetry(plan *retryPlan) *Effect {
	for _, ev := range plan.events {
		tx.push(ev)
	}
	return tx.s.Effect(plan.effect.ID)
}

// requestedExpiry returns the expiry that e's producer set, or zero. Earlier log formats have only a digest
// of it, so the binding's expiry stands in unless that digest shows that there was none.
func (s *State) requestedExpiry(e *Effect) events.Instant {
	if !s.isFromBeforeFormat6(e) {
		return e.Prepared.RequestedExpiry
	}
	members, isKnown := Prepare{}.optionDifferences(e)
	if isKnown && !slices.Contains(members, "expires_at") && !slices.Contains(members, "expires_in_ms") {
		return 0
	}
	return e.Prepared.Binding.ExpiresAt
}
