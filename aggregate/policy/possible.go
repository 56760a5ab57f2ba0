package policy

import (
	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"
)

// An unknownValue is a placeholder for an attribute whose value depends on the request.
type unknownValue struct {
	text
	optional bool // the attribute may be absent
}

// newUndecidedError returns the error for a condition that depends on an unknownValue.
func newUndecidedError() *evalError {
	return &evalError{message: "the result depends on request values that are not known yet", open: true}
}

// Possible reports whether the policy might allow at least one request for the operation in r. It
// ignores the request's target, task, payload and subject, and considers only which units the cost
// has, not the amounts. The analysis is conservative, so a result of false guarantees that every
// such request is denied.
func (p *Policy) Possible(r Request) bool {
	if p == nil {
		return false
	}
	q, permitted := newPartialEnv(r), false
	for i := range p.policies {
		n := &p.policies[i]
		holds, f := (&evaluation{q, true, n.singleOperation && n.policy.Effect() == cedar.Forbid}).evalBool(n.condition)
		depends := f != nil && f.open
		fails := f != nil && !f.open && !f.foreign
		switch forbid := n.policy.Effect() == cedar.Forbid; {
		case forbid && (f == nil && holds || fails):
			return false
		case !forbid && (f == nil && holds || depends):
			permitted = true
		}
	}
	return permitted
}

// newPartialEnv returns an environment in which the attributes that vary between requests are
// unknown.
func newPartialEnv(r Request) *requestEnv {
	q := newEnv(&r, &converter{})
	actual := q.conv.convertContext(&r.Context)
	context := types.RecordMap{
		"target": unknownValue{}, "task": unknownValue{}, "payload": unknownValue{}, "subject": unknownValue{optional: true},
	}
	for _, known := range []types.String{"version", "auth", "supports"} {
		context[known], _ = actual.Get(known)
	}
	costs := types.RecordMap{}
	for unit := range r.Context.MaxCost {
		costs[types.String(unit)] = unknownValue{}
	}
	context["max_cost"] = types.NewRecord(costs)
	q.context = types.NewRecord(context)
	return q
}
