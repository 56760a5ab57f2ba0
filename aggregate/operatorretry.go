package aggregate

import (
	"cmp"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// RetryByOperator continues a step without its producer (invariant A28). It makes the next attempt
// where the advice is retry, and admits a submitted effect whose advice is repeat. An admitted effect whose
// secrets have changed is ended and retried in one entry.
type RetryByOperator struct {
	Caller
	// EffectID is the step's latest attempt, or one that only the ledger has retried since.
	EffectID      events.EffectID
	Credential    Credential // the current secrets, to which the new permit is bound
	IsPayloadGone bool       // the protected payload no longer exists
}

func (c RetryByOperator) decide(t *draft) *wire.Error {
	user, refusal := t.requireUser(c.Caller, events.RoleOperator)
	if refusal = cmp.Or(refusal, t.requireFormat(6, "")); refusal != nil {
		return refusal
	}
	e, refusal := t.findOverseenEffect(user, c.EffectID, policy.ActionRetry)
	if refusal != nil {
		return refusal
	}
	attempts := t.s.step(e.causalRecord())
	isCurrent := attempts[len(attempts)-len(attempts.ledgerRetries())-1:].has(e.ID)
	if e, refusal = t.findOverseenEffect(user, attempts.latest().EffectID, policy.ActionRetry); refusal != nil {
		return refusal
	}
	if !isCurrent {
		t.d.Repeat = true
		return nil
	}
	if t.requestCredential(c.Credential, t.s.contract(&e.Prepared.Binding).Contract) {
		return nil
	}
	if why := t.s.RetryObstacle(e, c.Credential.SHA256, t.in.At); why != "" {
		return wire.NewError(wire.IllegalTransition, "the effect cannot be retried, because "+why)
	}
	if name := c.Credential.Missing; name != "" {
		return wire.NewError(wire.IllegalTransition, "the effect cannot be retried, because secret "+name+" is not available; "+
			"put the secret back, and retry the effects that then still need attention")
	}
	if c.IsPayloadGone {
		return wire.NewError(wire.IllegalTransition, "the effect cannot be retried, because its protected payload was shredded, "+
			"removed after payload_keep, or lost; only its producer can request it again")
	}
	if refusal := pausedError(t.s.PauseOf(e)); refusal != nil {
		return refusal
	}
	switch e = t.recordLapse(e); e.State {
	case wire.StatePermitted:
		return t.admitAs(e, c.Actor())
	case wire.StateAdmitted:
		e = t.endForCredential(e)
	default: // it has ended
	}
	return c.makeNextAttempt(t, user, e)
}

func (c RetryByOperator) makeNextAttempt(t *draft, user events.User, previous *Effect) *wire.Error {
	if why := t.s.RetryObstacle(previous, "", t.in.At); why != "" {
		return wire.NewError(wire.IllegalTransition, "the effect has ended, and cannot be retried, because "+why)
	}
	link := previous.nextRetry()
	link.By, link.ByUserID = c.Actor(), user.Identity()
	plan, refusal := t.planRetry(previous, link, t.s.operatorExpiry(previous, t.in.At), c.Credential)
	if refusal != nil {
		return refusal
	}
	e := t.emitRetry(plan)
	t.d.EffectID = e.ID
	// The failures that began the hold say nothing about the new secrets.
	if previous.Settled != nil && previous.Settled.Reason == events.ReasonCredentialChanged && t.s.isHeldBySameCredential(previous) {
		scope := pauseKey{e.Tenant, wire.PauseScope{Operation: e.Operation()}}
		t.emit(scope.subject(c.Actor()), events.Resumed{Reason: "a retry with a new credential"})
	}
	if e.State == wire.StatePrepared {
		return nil
	}
	return t.consumePermit(e, c.Actor())
}

// isHeldBySameCredential reports whether e's operation is held after a send with the secrets of e's permit.
func (s *State) isHeldBySameCredential(e *Effect) bool {
	return s.IsHeld(e) && s.HoldOf(e.Operation()).Credential == e.Permit.CredentialSHA256
}

// operatorExpiry returns the latest expiry of an operator's attempt after e. It extends neither the
// producer's expiry, nor the validity of a precondition that the producer has observed.
func (s *State) operatorExpiry(e *Effect, at events.Instant) events.Instant {
	b := &e.Prepared.Binding
	contract := s.contract(b).Contract
	if b.Precondition != nil && contract.Precondition != nil && contract.Precondition.Validity > 0 {
		return b.ExpiresAt
	}
	return min(at.Add(contract.Expires), cmp.Or(s.requestedExpiry(e), Never))
}

// RetryObstacle explains why [RetryByOperator] does not apply to e, the latest attempt of its step. It
// returns "" if it does. `credential` is the fingerprint of the current secrets, or "" if that is not known.
// The policy, a pause, a budget or a limit can still refuse the command.
func (s *State) RetryObstacle(e *Effect, credential events.Digest, at events.Instant) string {
	hasOldSecrets := e.State == wire.StateAdmitted && credential != "" && e.hasDifferentCredential(credential)
	isSubmitted := e.Prepared.OnPermit == events.OnPermitAdmit || e.Admission != nil || e.NotAdmitted != nil
	switch advice := s.stepAdvice(s.step(e.causalRecord()), at); {
	case advice == wire.AdviceDone, advice == wire.AdviceAccepted:
		return "the service has performed or accepted its action"
	case advice == wire.AdviceAskOperator, advice == wire.AdviceCheckFirst, s.precedesGap(e):
		return "its action may have happened"
	case advice == wire.AdviceStop:
		return "it was denied or revoked, or another effect may have performed its action"
	case e.IsCall():
		return "only its producer can perform it, by calling the function again"
	case advice == wire.AdviceNewStep:
		return "its producer was given a final answer, so only the producer can replace it"
	case advice == wire.AdviceWait && !hasOldSecrets:
		return "it has not ended"
	case s.isGuarded(e):
		return "only its guard can perform it"
	case !isSubmitted:
		return "its producer only prepared it, and never asked to send it"
	case s.operatorExpiry(e, at) <= at:
		return "the expiry or the precondition that its producer set has passed, so only the producer can retry it"
	}
	if run := s.Run(e.Tenant, e.Prepared.Context.RunID); run == nil || run.Outcome != "" {
		return "its run has finished"
	}
	return ""
}

// AwaitsOperatorRetry reports whether the ended effect e needs attention that [RetryByOperator] can give.
func (s *State) AwaitsOperatorRetry(e *Effect, at events.Instant) bool {
	c := s.EndedConcern(e.ID)
	return c != nil && !s.IsTakenOver(c) && s.RetryObstacle(e, "", at) == ""
}

// findOverseenEffect returns an effect that the operator may observe, unless a policy forbids the action.
func (t *draft) findOverseenEffect(user events.User, id events.EffectID, action string) (*Effect, *wire.Error) {
	e := t.s.Effect(id)
	if !t.s.MaySee(Caller{user.Tenant, user.Principal}, e) {
		return nil, wire.NoSuchEffect()
	}
	t.d.EffectID = e.ID
	contract := t.s.contract(&e.Prepared.Binding).Contract
	return e, t.s.checkNotForbidden(action, user, contract, t.s.policyContext(e, contract))
}

// EachStuckEffect calls f for the effects that will not be sent without a retry, even if they do not need
// attention yet: those whose admission was refused, and the admitted ones whose secrets have changed.
func (s *State) EachStuckEffect(at events.Instant, credential func(*Effect) events.Digest, f func(*Concern)) {
	visit := func(e *Effect, _ events.Instant) bool {
		if s.RetryObstacle(e, credential(e), at) != "" || s.HasLapsed(e, at) || e.Dismissed != nil || s.isExempt(e, at) {
			return true
		}
		c := &Concern{Cause: wire.AttentionCause(events.ReasonCredentialChanged), From: at, Step: summarizeStep(e)}
		c.Step.Since = e.UpdatedAt
		if e.State == wire.StatePermitted {
			c.Cause = s.attentionCause(e, Wait{}, at)
		}
		f(c)
		return true
	}
	s.Longest(wire.StatePermitted, visit)
	s.Longest(wire.StateAdmitted, visit)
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
