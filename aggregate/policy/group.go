package policy

import (
	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"
)

// A Coverage indicates whether a policy allows none, some or all of a group of requests.
type Coverage int

// The possible values of Coverage. The zero value is CoversNone, so nothing is allowed by default.
const (
	CoversNone Coverage = iota
	CoversSome          // each request must be decided separately
	CoversAll
)

// Coverage reports whether the policy allows r for none, some or all of the effects in a group. The
// group consists of all effects of one operation version or, if r specifies a task, of those
// effects that belong to that task. The context fields that vary from one effect to another are
// ignored. If a policy does not read any of those fields, its result is the same for every effect
// in the group.
func (p *Policy) Coverage(r Request) Coverage {
	if p == nil {
		return CoversNone
	}
	var permitted, mayPermit, mayForbid bool
	views := newViews(&r, p.hasUnnormalized)
	for i := range p.policies {
		n := &p.policies[i]
		forbid := n.policy.Effect() == cedar.Forbid
		applies, f := views.match(n, forbid)
		if f != nil && !f.foreign {
			applies = forbid
		}
		literal, folded := views.literal.checkAndResetVaryingReads(), views.folded.checkAndResetVaryingReads()
		switch {
		case literal || folded:
			mayForbid, mayPermit = mayForbid || forbid, mayPermit || !forbid
		case applies && forbid:
			return CoversNone
		case applies:
			permitted = true
		}
	}
	switch {
	case permitted && !mayForbid:
		return CoversAll
	case permitted || mayPermit:
		return CoversSome
	}
	return CoversNone
}

// checkAndResetVaryingReads reports whether, since the previous call, a policy has read any context
// field whose value can differ between the effects in a group. The receiver may be nil.
func (e *requestEnv) checkAndResetVaryingReads() bool {
	if e == nil {
		return false
	}
	varies := e.context != nil
	for name := range e.cache {
		varies = varies || !e.isConstantWithinGroup(name)
	}
	e.context = nil
	clear(e.cache)
	return varies
}

func (e *requestEnv) isConstantWithinGroup(member types.String) bool {
	return member == "version" || member == "supports" || member == "task" && e.request.Context.Task != ""
}
