package aggregate

import (
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// allowsCorrectedCall reports whether e is unknown only because its MCP tool returned an error, and
// its producer may look at what happened and request a corrected call. That is safe only if a
// person stands between the two calls, and neither money nor a business key is at stake.
func (s *State) allowsCorrectedCall(e *Effect) bool {
	if e.State != wire.StateUnknown || e.Permit == nil || e.wasResubmitted() {
		return false
	}
	op := s.contract(&e.Prepared.Binding)
	if op == nil || len(op.Contract.Units) > 0 || s.unique(e) != nil || e.BusinessKey() != "" {
		return false
	}
	u := e.Unknown
	if !u.isErrorResponse() {
		return false
	}
	if op.Contract.Guarded { // the guard asks a person before it repeats the call, even an allowed one
		return true
	}
	// A JSON-RPC error has the same reason and status, but no rule is applied to it.
	return op.Contract.Kind == operation.KindMCP && e.Permit.Authorization.Kind == events.AuthorizationApproval &&
		strings.HasPrefix(u.Evidence.Detail, operation.Verdict{}.NoMatch())
}

// IsGuardedToolError reports whether e is unknown only because a guarded tool returned an error.
// That is an everyday event which the agent handles, so it raises no alarm.
func (s *State) IsGuardedToolError(e *Effect) bool {
	return s.allowsCorrectedCall(e) && s.isGuarded(e)
}

// countToolError makes a guarded tool's error count toward limits only in the window of its claim. Such a
// call has ended, and is rarely settled. The caller must own the record e.
func (s *State) countToolError(e *Effect) {
	if s.isHeldToolError(e) {
		old := *e
		e.CountsAsSent = true
		s.countUsage(&old, e, events.Amounts{UnitEffects: 1}, nil)
	}
}

func (s *State) isHeldToolError(e *Effect) bool {
	if e.State != wire.StateUnknown || e.CountsAsSent || s.Format() < 6 {
		return false
	}
	return e.Unknown.isErrorResponse() && len(e.Prepared.Binding.MaxCost) == 0 && s.isGuarded(e)
}

// countEarlierToolErrors applies [State.countToolError] at the upgrade to log format 6.
func (s *State) countEarlierToolErrors() {
	s.Longest(wire.StateUnknown, func(e *Effect, _ events.Instant) bool {
		if s.isHeldToolError(e) {
			s.markEffect(e.ID, s.countToolError)
		}
		return true
	})
}

func (u *Unknown) isErrorResponse() bool {
	return u != nil && u.Reason == events.ReasonUnclassified && u.Evidence != nil && u.Evidence.Status == 1
}
