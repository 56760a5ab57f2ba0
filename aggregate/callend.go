package aggregate

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the rules for a call that ends without a proven outcome (invariant A31).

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

// recordEnd records the report of an unknown outcome. Before log format 7, only a report before the deadline
// is recorded, and without its ending.
func (c FinishCall) recordEnd(t *draft, e *Effect, r Result) {
	if t.s.Format() < 7 {
		c.Ending = ""
	}
	switch {
	case e.State == wire.StateDispatched:
		t.markUnknown(e, events.Unknown{Reason: r.Reason, Evidence: &r.Evidence, Ending: c.Ending, SendEnded: c.Ending != events.EndingAbandoned})
	case e.State == wire.StateUnknown && e.AwaitsReport() && t.s.Format() >= 7:
		t.emitEffectEvent(e, c.Actor(), events.CallEnded{Ending: c.Ending})
	default:
		return
	}
	t.d.Repeat = false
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
	case s.Format() < 7:
		return "this needs log format 7 at the time of the call; the ledger's owner can run effectd ledger upgrade"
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
	case current.Contract.Reconcile == nil, !current.Contract.Reconcile.CheckIsConclusive:
		return fmt.Sprintf(`the operation's file needs "by_caller: true", "not_found_is_conclusive: true" and a "settling_window" under `+
			`"reconcile", in a version after %d`, current.Contract.Version)
	}
	return ""
}

// recordNotFound settles an unknown call whose action its producer has not found at the service. If the call
// is no longer unknown, the search is out of date, and nothing is recorded.
func (c FinishCall) recordNotFound(t *draft, e *Effect) *wire.Error {
	if refusal := t.requireFormat(7, "not_found_at"); refusal != nil {
		return refusal
	}
	switch {
	case e.State == wire.StateSettled:
		return nil
	case e.State != wire.StateUnknown:
		return wire.FieldError(wire.IllegalTransition, "not_found_at", "only an unknown effect can be settled by a search; nothing was recorded")
	case c.SearchedAt > t.in.At:
		return wire.FieldError(wire.IllegalTransition, "not_found_at", "the search cannot have begun at that time; repeat effect.begin, and search again")
	}
	if why := t.s.CallCheck(c.Caller, e, c.SearchedAt).Obstacle; why != "" {
		return wire.FieldError(wire.IllegalTransition, "not_found_at", "finding nothing proves nothing, because "+why)
	}
	evidence := events.Evidence{Source: sourceCaller, Who: c.Actor(), At: c.SearchedAt, Detail: "the producer's check did not find the action"}
	t.settleWithEvidence(e, c.Actor(), Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonReconciled, Evidence: evidence}, settleOptions{})
	return nil
}
