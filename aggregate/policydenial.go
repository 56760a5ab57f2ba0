package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file decides which denials close a step, and which leave it open for a later policy (invariant A33).

// isClosed reports whether e has ended in a way after which nobody can send its request.
func (s *State) isClosed(e *Effect) bool {
	if e.wasDeniedOutright() && !s.survivesPolicyDenial(e) {
		return true
	}
	return e.isRevoked() || e.hasEndedAs(events.ReasonApprovalDenied) || e.hasEndedAs(events.ReasonDuplicate)
}

// wasDeniedOutright reports whether the policy denied e without ever having accepted it.
func (e *Effect) wasDeniedOutright() bool {
	return e.loggedReason() == events.ReasonPolicyDenied && e.Permit == nil && !e.IsUndecided
}

// survivesPolicyDenial reports whether e's step can have another attempt after the policy has denied it. That
// attempt passes the policy again, and the business key shows whether another step has done the work.
func (s *State) survivesPolicyDenial(e *Effect) bool {
	return s.Format() >= 8 && !s.lacksBusinessKey(e)
}

// wasDeniedBeforeFormat8 reports whether e was denied outright, and its key has no record of that. If the record
// has a later denial, [State.laterStepObstacle] applies instead.
func (s *State) wasDeniedBeforeFormat8(e *Effect) bool {
	if !e.wasDeniedOutright() {
		return false
	}
	k := s.keyRecord(e, e.BusinessKey())
	return k == nil || k.LastForbidden == nil || k.LastForbidden.Position.Less(e.PreparedIn)
}

// isDeniedOnlyByPolicy reports whether e's step is replaceable in spite of the advice `stop`. A call needs no
// business key for that, because a program cannot choose another key.
func (s *State) isDeniedOnlyByPolicy(e *Effect, st *standing, at events.Instant) bool {
	switch {
	case st.advice() != wire.AdviceStop, st.reason != events.ReasonPolicyDenied, st.undone != "":
		return false
	case !e.IsCall() && !s.survivesPolicyDenial(e):
		return false
	}
	return !s.hasRival(e, forAdvice, at) && !s.mayBeOvertakenUnseen(e, at)
}

// denialObstacle explains why the step of e cannot continue after the policy has denied it, or returns "" if
// the cause is a different one.
func (s *State) denialObstacle(e *Effect, st *standing) string {
	switch {
	case e.IsCall(), st.reason != events.ReasonPolicyDenied, !e.wasDeniedOutright():
		return ""
	case s.lacksBusinessKey(e):
		return "it was denied by the policy, and has no business key"
	case s.Format() < 8:
		return "it was denied by the policy, and a replacement by its producer requires log format 8 (effectd ledger upgrade)"
	}
	return "another effect with its business key may have performed its action, or was denied by an approver"
}
