package aggregate

import (
	"maps"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file records the result of a call (invariant A31).

// sourceCaller is the source of the evidence that a producer reports.
const sourceCaller = "caller"

// FinishCall is the command with which a producer reports the result of a call.
type FinishCall struct {
	Caller
	EffectID events.EffectID
	// Nonce is the claim's secret. It is empty if the producer has only found the action at the service.
	Nonce string
	// Result has the outcome, the cost, the provider reference and the plain or sealed result.
	Result Result
	// Ending is how a call with an unknown outcome has ended, if its producer has stated that.
	Ending events.Ending
	// SearchedAt is set instead of Nonce if a search that began then has not found the action.
	SearchedAt events.Instant
}

func (c FinishCall) decide(t *draft) *wire.Error {
	if refusal := t.requireFormat(6, ""); refusal != nil {
		return refusal
	}
	user, refusal := t.requireUser(c.Caller, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	e := t.s.Effect(c.EffectID)
	if refusal := c.authorize(t.s, user, e); refusal != nil {
		return refusal
	}
	if refusal := c.checkCost(e); refusal != nil {
		return refusal
	}
	t.d.EffectID, t.d.Repeat = e.ID, true
	switch r := t.s.sanitizeResult(e, c.resultFor(e, t.in.At)); {
	case c.SearchedAt != 0:
		return c.recordNotFound(t, e)
	case c.Nonce == "":
		return c.recordFound(t, e, r)
	case r.Outcome != events.OutcomeUnknown:
		t.settleWithEvidence(e, c.Actor(), r, settleOptions{late: e.State == wire.StateUnknown})
	default:
		c.recordEnd(t, e, r)
	}
	return nil
}

func (c FinishCall) authorize(s *State, user events.User, e *Effect) *wire.Error {
	if e == nil || e.Tenant != c.Tenant {
		return wire.NoSuchEffect()
	}
	isFinder := c.Nonce == "" && e.IsCall() && s.isProducerOf(user, e.Operation())
	switch {
	case !isFinder && !s.MaySee(c.Caller, e):
		return wire.NoSuchEffect()
	case !e.IsCall():
		return wire.FieldError(wire.Unsupported, "effect_id", `the node sends this effect and records its result, because its operation does not have "kind: caller"`)
	case c.SearchedAt != 0: // see [State.notFoundObstacle]
		return nil
	case c.Nonce == "" && !s.trustsFinders(e.Operation()):
		return wire.FieldError(wire.Forbidden, "found", `the operation's file does not have "reconcile: {by_caller: true}", so only an operator `+
			"can settle the effect")
	case c.Nonce == "":
		return nil
	case e.Claim == nil, e.Claim.NonceSHA256 != DigestNonce(c.Nonce):
		return wire.FieldError(wire.Forbidden, "claim", "this secret has not claimed the effect; nothing was recorded")
	}
	return nil
}

// trustsFinders reports whether the current version of an operation has `by_caller`.
func (s *State) trustsFinders(name events.OperationName) bool {
	o := s.Operation(name, 0)
	return o != nil && o.Contract.Reconcile != nil && o.Contract.Reconcile.ByCaller
}

func (c FinishCall) checkCost(e *Effect) *wire.Error {
	cost := c.Result.Cost
	if c.Result.Outcome == events.OutcomeNoEffect && !isZeroCost(cost) {
		return wire.FieldError(wire.InvalidRequest, "cost", `the outcome "no_effect" cannot have a cost; omit the cost, or state another outcome`)
	}
	for _, u := range sortedUnits(cost) {
		if c.Nonce == "" && cost[u] != e.Prepared.Binding.MaxCost[u] {
			return wire.FieldError(wire.InvalidRequest, "cost", "an action that was found is charged its maximum cost; omit the cost, which an "+
				"operator can correct afterward")
		}
	}
	return e.checkCostUnits(cost)
}

// resultFor returns the result to record for e.
func (c FinishCall) resultFor(e *Effect, at events.Instant) Result {
	r := Result{Outcome: c.Result.Outcome, Reason: events.ReasonReported, Cost: c.Result.Cost, ProviderRef: c.Result.ProviderRef,
		Evidence: events.Evidence{Source: sourceCaller, Who: c.Actor(), At: at}}
	switch r.Outcome {
	case events.OutcomeSucceeded:
		r.Means, r.Evidence.Result, r.Evidence.ResultSealed = events.MeansCompleted, c.Result.Evidence.Result, c.Result.Evidence.ResultSealed
	case events.OutcomeFailed:
		r.Cost = events.Amounts{}
		for u := range e.Prepared.Binding.MaxCost {
			r.Cost[u] = 0
		}
		maps.Copy(r.Cost, c.Result.Cost)
	case events.OutcomeUnknown:
		r.Evidence.Detail = "the producer cannot tell whether its action was performed"
	}
	if c.Nonce == "" {
		r.Reason = events.ReasonReconciled
	}
	return r
}

// recordFound settles an unknown call whose action a producer has found.
func (c FinishCall) recordFound(t *draft, e *Effect, r Result) *wire.Error {
	switch {
	case r.Outcome != events.OutcomeSucceeded:
	case e.State == wire.StateUnknown:
		t.settleWithEvidence(e, c.Actor(), r, settleOptions{})
		return nil
	case e.finalOutcome() == events.OutcomeSucceeded:
		return nil
	case e.Unknown == nil:
	case t.s.hasLaterClaim(e):
		return t.answerStaleFinding(e)
	default:
		// The key was freed while the producer looked, and its next call would repeat the action.
		t.recordContradiction(e, c.Actor(), r)
		return wire.FieldError(wire.IllegalTransition, "found", "the effect has been settled with another outcome, so the step is now in doubt; "+
			"an operator must review it")
	}
	return wire.FieldError(wire.IllegalTransition, "found", "only an unknown effect can be found to have succeeded; nothing was recorded")
}

// isDeclinedCall reports whether the producer of the settled effect e has reported a decline.
func (e *Effect) isDeclinedCall() bool {
	return e.IsCall() && e.Settled.Outcome == events.OutcomeFailed && e.Settled.Evidence.Source == sourceCaller
}

// answerStaleFinding answers a producer who may have found the action of an attempt after e.
func (t *draft) answerStaleFinding(e *Effect) *wire.Error {
	attempts := t.s.step(e.causalRecord())
	latest := t.s.Effect(attempts.latest().EffectID)
	isSameRequest := latest != nil && latest.Prepared.Binding.PayloadSHA256 == e.Prepared.Binding.PayloadSHA256
	if isSameRequest && t.s.stepAdvice(attempts, t.in.At) == wire.AdviceDone {
		return nil
	}
	refusal := wire.FieldError(wire.IllegalTransition, "found", "the key has had another attempt since the search began; nothing was recorded")
	refusal.RetryAfterMS = time.Second.Milliseconds()
	return refusal
}

// hasLaterClaim reports whether an attempt after e has been claimed. Since log format 7, one that provably did
// nothing does not count, because it cannot explain an action that was found.
func (s *State) hasLaterClaim(e *Effect) (found bool) {
	for _, c := range s.step(e.causalRecord()) {
		attempt := s.Effect(c.EffectID)
		switch {
		case c.EffectID == e.ID:
			found = false
		case s.Format() >= 7 && attempt != nil && attempt.hasEnded() && attempt.provablyDidNothing():
		case c.Claimed, attempt != nil && attempt.Claim != nil:
			found = true
		}
	}
	return found
}

// markUnreported makes a call unknown whose deadline has passed.
func (t *draft) markUnreported(e *Effect) {
	t.markUnknown(e, events.Unknown{Reason: events.ReasonTimeout, Evidence: &events.Evidence{Source: "ledger", At: t.in.At,
		Detail: "the producer did not report a result before the deadline, and may still be running"}})
}

// cannotEndCall reports whether the service's evidence r could free the key of a call without proof. A
// failure, or a job that may yet fail, counts only once the producer has reported that its function has
// ended, and only if it cannot be that of an earlier function with the same idempotency key.
func (e *Effect) cannotEndCall(r Result) bool {
	if !e.IsCall() || e.Settled != nil {
		return false
	}
	if r.Outcome == events.OutcomeFailed || r.Means == events.MeansAccepted {
		return e.Unknown == nil || !e.Unknown.SendEnded || e.hasEarlierRequest()
	}
	return r.Outcome == events.OutcomeNoEffect
}
