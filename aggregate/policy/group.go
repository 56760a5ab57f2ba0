package policy

import (
	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"
)

// A Coverage indicates whether a policy allows none, some or all of a group of requests.
type Coverage int

// The zero Coverage allows nothing.
const (
	CoversNone Coverage = iota
	CoversSome          // each request must be decided separately
	CoversAll
)

// Coverage evaluates r for a group of effects: all effects of one operation version, restricted to
// one task if r specifies a task. The other fields of r's context are ignored. A policy that reads
// none of those fields has the same result for every effect in the group.
func (p *Policy) Coverage(r Request) Coverage {
	if p == nil {
		return CoversNone
	}
	var permitted, mayPermit, mayForbid bool
	views := r.views(p.hasUnnormalized)
	for i := range p.policies {
		n := &p.policies[i]
		forbid := n.policy.Effect() == cedar.Forbid
		applies, f := n.appliesTo(views, forbid)
		if f != nil && !f.foreign {
			applies = forbid
		}
		literal, folded := views.literal.takeVaryingReads(), views.folded.takeVaryingReads()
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

// takeVaryingReads reports whether a context field that varies within a group has been read since
// the previous call. The receiver may be nil.
func (e *requestEnv) takeVaryingReads() bool {
	if e == nil {
		return false
	}
	varies := e.context != nil
	for name := range e.cache {
		varies = varies || !e.isSharedByGroup(name)
	}
	e.context = nil
	clear(e.cache)
	return varies
}

func (e *requestEnv) isSharedByGroup(member types.String) bool {
	return member == "version" || member == "supports" || member == "task" && e.request.Context.Task != ""
}
