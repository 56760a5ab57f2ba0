package aggregate

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// maxEarlierCalls and earlierCallWindow limit the earlier calls that an approver sees.
	maxEarlierCalls   = 3
	earlierCallWindow = 24 * time.Hour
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

// earlierCalls returns the recent calls that the pending effect e may be meant to correct: those of
// its own operation first, and then the newest. A corrected call may use another tool, so calls of
// other operations count if they belong to the same run.
func (s *State) earlierCalls(c Caller, e *Effect) (calls []wire.EarlierCall) {
	if s.contract(&e.Prepared.Binding).Contract.Kind != operation.KindMCP {
		return nil
	}
	var found []*Effect
	s.Longest(wire.StateUnknown, func(x *Effect, since events.Instant) bool {
		isRelated := x.Operation() == e.Operation() || x.Prepared.Context.RunID == e.Prepared.Context.RunID
		if isRelated && x.Actor() == e.Actor() && e.CreatedAt.Sub(since) < earlierCallWindow && s.allowsCorrectedCall(x) {
			found = append(found, x)
		}
		return true
	})
	rank := func(x *Effect) int {
		if x.Operation() == e.Operation() {
			return 0
		}
		return 1
	}
	slices.Reverse(found)
	slices.SortStableFunc(found, func(a, b *Effect) int { return cmp.Compare(rank(a), rank(b)) })
	for _, x := range found[:min(len(found), maxEarlierCalls)] {
		call := wire.EarlierCall{EffectID: x.ID, Operation: x.Operation(), At: x.Unknown.Since}
		if s.MaySee(c, x) {
			call.Exposed = exposedFields(s.policyContext(x, s.contract(&x.Prepared.Binding).Contract))
		}
		calls = append(calls, call)
	}
	return calls
}

// describeEarlierCalls returns one reason for each earlier call of a pending effect.
func describeEarlierCalls(p *wire.Pending) string {
	reasons := make([]string, len(p.Earlier))
	for i, x := range p.Earlier {
		reasons[i] = "an earlier call of " + string(x.Operation) + " (effect " + string(x.EffectID) + ") returned an error, and may have changed something"
	}
	return strings.Join(reasons, "; ")
}
