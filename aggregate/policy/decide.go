package policy

import (
	"slices"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"

	"github.com/effectd/effectd/events"
)

// A Request asks whether a principal may perform an action on an operation.
type Request struct {
	Action    string
	Tenant    events.Tenant
	Principal events.Principal
	Role      events.Role
	Operation events.OperationName
	Context   Context
}

// Context contains the attributes that a policy can read from the `context` variable.
type Context struct {
	Target  string         // the effect's resource
	Task    events.TaskID  // the task to which the effect is charged
	Version int64          // the operation's version
	MaxCost events.Amounts // the amounts to reserve
	Auth    events.Auth
	Subject string         // the party on whose behalf the producer claims to act; may be empty
	Payload map[string]any // the exposed fields, as JSON values
	// Exposed computes the exposed fields lazily, because few decisions need them. If Exposed is
	// nil, Payload is used instead.
	Exposed func() map[string]any
	// Lacks reports whether the named payload field is forbidden by every version of the operation.
	// Free reports whether no version of the operation has a cost in the named unit. The evaluator
	// uses these functions to recognize policies that were written for other operations (invariant
	// P3). A nil Lacks is treated as always false, and a nil Free as always true.
	Lacks, Free func(name string) bool
	// Supports lists the contract's guarantees in a fixed order. It is nil in log format 1, where
	// policies cannot read it.
	Supports []events.Guarantee
}

// A Decision is the result of evaluating a [Request]. The zero value denies the request.
type Decision struct {
	Allow bool
	// Determining lists the IDs of the policies that determined the result, in sorted order. It is
	// empty if no policy applies.
	Determining []string
	Failed      []events.PolicyError // policies that could not be evaluated, sorted by ID
}

func (d *Decision) recordFailure(policy cedar.PolicyID, message string) {
	d.Failed = append(d.Failed, events.PolicyError{Policy: string(policy), Says: message})
}

// Decide evaluates the policy for a request and returns the decision (invariants P1, P2 and P3).
func (p *Policy) Decide(r Request) Decision {
	out := Decision{Determining: []string{}}
	if p == nil {
		return out
	}
	readings := newViews(&r, p.hasUnnormalized)
	var permits, forbids []string
	for i := range p.policies {
		n := &p.policies[i]
		forbid := n.policy.Effect() == cedar.Forbid
		applies, f := readings.match(n, forbid)
		if f != nil && !f.foreign {
			out.recordFailure(n.id, f.message)
			applies = forbid
		}
		switch {
		case applies && forbid:
			forbids = append(forbids, string(n.id))
		case applies:
			permits = append(permits, string(n.id))
		}
	}
	switch {
	case len(forbids) > 0:
		out.Determining = forbids
	case len(permits) > 0:
		out.Allow, out.Determining = true, permits
	}
	return out
}

// DecideIn evaluates a request by the rules of the given log format, so that decisions recorded by
// earlier versions can be reproduced.
func (p *Policy) DecideIn(format int, r Request) Decision {
	if format < 2 {
		return p.DecideAsCedar(r)
	}
	return p.Decide(r)
}

// Failures returns the errors that occur while evaluating whether a prepared effect can be
// committed or approved. The errors are in the form in which they are stored in the log.
func (p *Policy) Failures(r Request) []events.PolicyError {
	var all []events.PolicyError
	for _, step := range p.Steps(r) {
		for _, e := range step.Failed {
			if !slices.Contains(all, e) {
				all = append(all, e)
			}
		}
	}
	return Loggable(all)
}

// Limits on the number and length of the errors that are stored in the log for one decision.
const (
	maxErrors      = 8
	maxErrorLength = 200 // bytes
)

// Loggable truncates the errors of a decision so that they fit into a log entry.
func Loggable(errors []events.PolicyError) []events.PolicyError {
	out := slices.Clone(errors[:min(len(errors), maxErrors)])
	for i := range out {
		out[i].Says = truncate(out[i].Says, maxErrorLength)
	}
	return out
}

// match reports whether a policy applies to the request. The policy is evaluated both with the
// original strings and with their normalized forms. A `forbid` applies if either evaluation
// matches, whereas a `permit` applies only if both do (invariant P8).
func (r *requestViews) match(n *namedPolicy, forbid bool) (applies bool, f *evalError) {
	decided := false
	r.forEach(func(q *requestEnv) bool {
		holds, failed := (&evaluation{q, forbid, forbid && n.singleOperation}).evalBool(n.condition)
		decided = failed == nil && holds == forbid
		f = moreSevereError(f, failed)
		return !decided
	})
	if decided {
		return forbid, nil
	}
	return !forbid && f == nil, f
}

// DecideAsCedar evaluates a request with plain Cedar semantics, as log format 1 does. Cedar skips
// policies that cannot be evaluated, and cannot compare a decimal with an integer.
func (p *Policy) DecideAsCedar(r Request) Decision {
	out := Decision{Determining: []string{}}
	if p == nil {
		return out
	}
	who := newPrincipalEntity(r)
	decision, diagnostic := cedar.Authorize(sortedPolicies(p.policies), who, cedar.Request{
		Principal: who.UID,
		Action:    types.NewEntityUID(typeAction, types.String(r.Action)),
		Resource:  types.NewEntityUID(typeOperation, types.String(r.Operation)),
		Context:   r.Context.toCedarRecord(),
	})
	out.Allow = decision == cedar.Allow
	for _, reason := range diagnostic.Reasons {
		out.Determining = append(out.Determining, string(reason.PolicyID))
	}
	for _, failed := range diagnostic.Errors {
		out.recordFailure(failed.PolicyID, "cannot be evaluated")
	}
	return out
}

// principalEntity is the entity store for a request. It contains only the principal, because no
// other entity has parents.
type principalEntity struct{ types.Entity }

// Get implements [cedar.EntityGetter].
func (p principalEntity) Get(uid types.EntityUID) (types.Entity, bool) { return p.Entity, uid == p.UID }

func newPrincipalEntity(r Request) principalEntity {
	principal, role, tenant := principalAndParents(&r)
	return principalEntity{types.Entity{UID: principal, Parents: types.NewEntityUIDSet(role, tenant)}}
}

func principalAndParents(r *Request) (principal, role, tenant types.EntityUID) {
	return types.NewEntityUID(typePrincipal, types.String(events.ActorOf(r.Tenant, r.Principal))),
		types.NewEntityUID(typeRole, types.String(r.Role)), types.NewEntityUID(typeTenant, types.String(r.Tenant))
}

// Fields returns the exposed fields of the payload.
func (c *Context) Fields() map[string]any {
	if c.Exposed != nil {
		c.Payload, c.Exposed = c.Exposed(), nil
	}
	return c.Payload
}

func (c *Context) toCedarRecord() types.Record {
	costs := make(types.RecordMap, len(c.MaxCost))
	for unit, amount := range c.MaxCost {
		costs[types.String(unit)] = types.Long(amount)
	}
	return types.NewRecord(types.RecordMap{
		"target":   types.String(c.Target),
		"task":     types.String(c.Task),
		"version":  types.Long(c.Version),
		"max_cost": types.NewRecord(costs),
		"auth":     types.NewRecord(types.RecordMap{"source": types.String(c.Auth.Source), "strength": types.String(c.Auth.Strength)}),
		"payload":  toCedarRecord(c.Fields()),
	})
}
