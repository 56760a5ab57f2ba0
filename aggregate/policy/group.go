package policy

import (
	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"
)

// A Coverage specifies which requests of a group a policy allows.
type Coverage int

// The zero Coverage allows nothing.
const (
	CoversNone Coverage = iota
	CoversSome          // each request must be decided separately
	CoversAll
)

// Coverage decides r for all effects of one version of an operation and, if r has a task, of that
// task. It ignores the rest of the context. A policy that reads none of the rest has the same
// result for every effect.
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

// takeVaryingReads reports whether a member of the context that differs within a group has been
// read since the previous call. q may be nil.
func (q *requestEnv) takeVaryingReads() bool {
	if q == nil {
		return false
	}
	varies := q.context != nil
	for name := range q.cache {
		varies = varies || !q.isSharedByGroup(name)
	}
	q.context = nil
	clear(q.cache)
	return varies
}

func (q *requestEnv) isSharedByGroup(member types.String) bool {
	return member == "version" || member == "supports" || member == "task" && q.request.Context.Task != ""
}
