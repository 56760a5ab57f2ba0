package aggregate

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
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

func (c FinishCall) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	e := tx.s.Effect(c.EffectID)
	if refusal := c.authorize(tx.s, user, e); refusal != nil {
		return refusal
	}
	if refusal := c.checkCost(e); refusal != nil {
		return refusal
	}
	tx.d.EffectID, tx.mayRepeat = e.ID, true
	switch r := tx.s.sanitizeResult(e, c.resultFor(e, tx.in.At)); {
	case c.SearchedAt != 0:
		return c.recordNotFound(tx, e)
	case c.Nonce == "":
		return c.recordFound(tx, e, r)
	case r.Outcome != events.OutcomeUnknown:
		tx.settleWithEvidence(e, c.Actor(), r, settleOptions{late: e.State == wire.StateUnknown})
	default:
		c.recordEnd(tx, e, r)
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
func (c FinishCall) recordFound(tx *draft, e *Effect, r Result) *wire.Error {
	switch {
	case r.Outcome != events.OutcomeSucceeded:
	case e.State == wire.StateUnknown:
		tx.settleWithEvidence(e, c.Actor(), r, settleOptions{})
		return nil
	case e.finalOutcome() == events.OutcomeSucceeded:
		return nil
	case e.Unknown == nil:
	case tx.s.hasLaterClaim(e):
		return tx.answerStaleFinding(e)
	default:
		// The key was freed while the producer looked, and its next call would repeat the action.
		tx.recordContradiction(e, c.Actor(), r)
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
func (tx *draft) answerStaleFinding(e *Effect) *wire.Error {
	attempts := tx.s.step(e.causalRecord())
	latest := tx.s.Effect(attempts.latest().EffectID)
	isSameRequest := latest != nil && latest.Prepared.Binding.PayloadSHA256 == e.Prepared.Binding.PayloadSHA256
	if isSameRequest && tx.s.stepAdvice(attempts, tx.in.At) == wire.AdviceDone {
		return nil
	}
	refusal := wire.FieldError(wire.IllegalTransition, "found", "the key has had another attempt since the search began; nothing was recorded")
	refusal.RetryAfterMS = time.Second.Milliseconds()
	return refusal
}

// hasLaterClaim reports whether an attempt after e has been claimed. One that provably did
// nothing does not count, because it cannot explain an action that was found.
func (s *State) hasLaterClaim(e *Effect) (found bool) {
	for _, c := range s.step(e.causalRecord()) {
		attempt := s.Effect(c.EffectID)
		switch {
		case c.EffectID == e.ID:
			found = false
		case attempt != nil && attempt.hasEnded() && attempt.provablyDidNothing():
		case c.Claimed, attempt != nil && attempt.Claim != nil:
			found = true
		}
	}
	return found
}

// markUnreported makes a call unknown whose deadline has passed.
func (tx *draft) markUnreported(e *Effect) {
	tx.markUnknown(e, events.Unknown{Reason: events.ReasonTimeout, Evidence: &events.Evidence{Source: "ledger", At: tx.in.At,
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

// The rest of this file has the rules for a call that ends without a proven outcome (invariant
// A31).

// mayBeRunning reports whether e is a call without an outcome whose work may still be going on.
func (e *Effect) mayBeRunning() bool {
	if !e.IsCall() {
		return false
	}
	if e.State == wire.StateUnknown {
		return !e.Unknown.SendEnded
	}
	return e.State == wire.StateDispatched
}

// AwaitsReport reports whether e is a call that may have begun, and whose producer has reported neither its
// outcome nor its end. An operator may have settled it. e may be nil.
func (e *Effect) AwaitsReport() bool {
	switch {
	case e == nil, !e.IsCall():
		return false
	case e.Settled != nil && e.Settled.Reason == events.ReasonReported:
		return false
	case e.Unknown != nil:
		return !e.Unknown.isEndReported()
	}
	return e.Claim != nil
}

func (u *Unknown) isEndReported() bool { return u.SendEnded || u.Ending != "" }

// CheckSignOfLife refuses a sign of life, unless it comes from the holder of the call's claim. If a gap has
// lost the claim, any secret of the call's producer passes.
func (s *State) CheckSignOfLife(c Caller, id events.EffectID, secret string) *wire.Error {
	e := s.Effect(id)
	if s.MaySee(c, e) && e.Claim == nil && e.AwaitsReport() {
		return nil
	}
	return FinishCall{Caller: c, Nonce: secret}.authorize(s, events.User{}, e)
}

// recordEnd records the report of an unknown outcome.
func (c FinishCall) recordEnd(tx *draft, e *Effect, r Result) {
	switch {
	case e.State == wire.StateDispatched:
		tx.markUnknown(e, events.Unknown{Reason: r.Reason, Evidence: &r.Evidence, Ending: c.Ending, SendEnded: c.Ending != events.EndingAbandoned})
	case e.State == wire.StateUnknown && e.AwaitsReport():
		tx.emitEffectEvent(e, c.Actor(), events.CallEnded{Ending: c.Ending})
	default:
		return
	}
	tx.hasAdvanced = true
}

func (e *Effect) foldCallEnded(d events.CallEnded, at events.Instant) {
	if e.Unknown == nil { // only in a damaged log
		return
	}
	ended := *e.Unknown
	ended.Ending, ended.SendEnded, ended.EndedAt = d.Ending, d.Ending != events.EndingAbandoned, at
	e.Unknown = &ended
}

// CallCheck returns what finding nothing would prove about the unknown call e, for a search by c that begins
// after the given time.
func (s *State) CallCheck(c Caller, e *Effect, at events.Instant) *wire.CallCheck {
	check := &wire.CallCheck{At: strconv.FormatInt(int64(at), 10), Obstacle: s.notFoundObstacle(c, e)}
	if check.Obstacle != "" {
		return check
	}
	window := s.Operation(e.Operation(), 0).Contract.Reconcile.SettlingWindow
	if rest := cmp.Or(e.Unknown.EndedAt, e.Unknown.Since).Add(window).Sub(at); rest > 0 {
		check.WaitMS = (rest + time.Millisecond - 1).Milliseconds()
		check.Obstacle = fmt.Sprintf("the operation's settling_window of %v has not passed since the call ended; it passes in %v",
			window, (rest + time.Second - 1).Truncate(time.Second))
	}
	return check
}

// notFoundObstacle explains why no search by c can prove that the unknown call e had no effect, or returns "".
func (s *State) notFoundObstacle(c Caller, e *Effect) string {
	current := s.Operation(e.Operation(), 0)
	switch {
	case !s.MaySee(c, e):
		return "another producer has made the call"
	case s.precedesGap(e):
		return "the call is older than a gap in the ledger's history"
	case !e.Unknown.isEndReported():
		return "the call has not reported its end, and may still be running"
	case e.Unknown.Ending == events.EndingAbandoned:
		return "the call was canceled or left work behind, which may still be running"
	case e.Unknown.Ending != events.EndingComplete:
		return "the call did not record whether it left work behind, which needs a library of 0.7.0 and log format 7"
	case e.HasUnapplied:
		return "the service has sent evidence about the call, which an operator must review"
	case current == nil:
		return "the operation has been retired"
	case current.Contract.Reconcile == nil, !current.Contract.Reconcile.CheckIsConclusive, current.Contract.Reconcile.SettlingWindow <= 0:
		return fmt.Sprintf(`the operation's file needs "by_caller: true", "not_found_is_conclusive: true" and a positive "settling_window" under `+
			`"reconcile", in a version after %d`, current.Contract.Version)
	}
	return ""
}

// recordNotFound settles an unknown call whose action its producer has not found at the service. If the call
// is no longer unknown, the search is out of date, and nothing is recorded.
func (c FinishCall) recordNotFound(tx *draft, e *Effect) *wire.Error {
	switch {
	case e.State == wire.StateSettled:
		return nil
	case e.State != wire.StateUnknown:
		return wire.FieldError(wire.IllegalTransition, "not_found_at", "only an unknown effect can be settled by a search; nothing was recorded")
	case c.SearchedAt > tx.in.At:
		return wire.FieldError(wire.IllegalTransition, "not_found_at", "the search cannot have begun at that time; repeat effect.begin, and search again")
	}
	if why := tx.s.CallCheck(c.Caller, e, c.SearchedAt).Obstacle; why != "" {
		return wire.FieldError(wire.IllegalTransition, "not_found_at", "finding nothing proves nothing, because "+why)
	}
	evidence := events.Evidence{Source: sourceCaller, Who: c.Actor(), At: c.SearchedAt, Detail: "the producer's check did not find the action"}
	tx.settleWithEvidence(e, c.Actor(), Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonReconciled, Evidence: evidence}, settleOptions{})
	return nil
}
