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
	if u == nil || u.Reason != events.ReasonUnclassified || u.Evidence == nil || u.Evidence.Status != 1 {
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
