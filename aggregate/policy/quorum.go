package policy

import (
	"slices"
	"strconv"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"

	"github.com/effectd/effectd/events"
)

// MaxApprovals is the maximum allowed value of @approvals.
const MaxApprovals = events.MaxApprovals

// A Quorum is the approval requirement that a `forbid` policy declares with @approvals and
// @approvers. An effect that matches the policy is permitted only after approval by Count distinct
// members of Group.
type Quorum struct {
	Policy string // ID of the `forbid` policy
	Count  int
	Group  string // if empty, every approver counts
}

// Includes reports whether a user's approval counts toward the quorum.
func (q Quorum) Includes(u events.User) bool {
	return q.Group == "" || slices.Contains(u.Groups, q.Group)
}

// HasQuorums reports whether any policy has an @approvals or @approvers annotation, even an invalid
// one.
func (p *Policy) HasQuorums() bool { return p != nil && len(p.quorums)+len(p.quorumFaults) > 0 }

// CheckQuorums returns a [Faults] error that lists the invalid uses of @approvals and @approvers,
// or nil if there are none. [Parse] does not reject such uses, because these annotations had no
// special meaning before log format 3.
func (p *Policy) CheckQuorums() error {
	if p == nil || len(p.quorumFaults) == 0 {
		return nil
	}
	return p.quorumFaults
}

// Quorums takes a decision on the "commit" action and returns the quorums of the `forbid` policies
// that caused it, sorted by policy ID. A `forbid` policy that could not be evaluated counts as a
// match, so its quorum is included too (invariant P3).
func (p *Policy) Quorums(commit Decision) (all []Quorum) {
	if !p.HasQuorums() || commit.Allow {
		return nil
	}
	for _, id := range commit.Determining {
		if q, ok := p.quorums[id]; ok {
			all = append(all, q)
		}
	}
	return all
}

// QuorumsFor returns the quorums of the policies whose scope includes an operation, whether or not
// their conditions hold.
func (p *Policy) QuorumsFor(operation events.OperationName) (all []Quorum) {
	if !p.HasQuorums() {
		return nil
	}
	for _, n := range p.policies {
		if q, ok := p.quorums[string(n.id)]; ok && scopeMatches((*ast.Policy)(n.policy.AST()).Resource, string(operation)) {
			all = append(all, q)
		}
	}
	return all
}

// UnmetQuorums checks the quorums against the given users. It returns a fault for each quorum that
// cannot be met because none of the tenants has enough approvers.
func (p *Policy) UnmetQuorums(users []events.User) (faults Faults) {
	for _, n := range p.policies {
		q, isQuorum := p.quorums[string(n.id)]
		if !isQuorum {
			continue
		}
		most, members := 0, map[events.Tenant]int{}
		for _, u := range users {
			if u.Role == events.RoleApprover && q.Includes(u) {
				members[u.Tenant]++
				most = max(most, members[u.Tenant])
			}
		}
		if most >= q.Count {
			continue
		}
		group, flag := "", ""
		if q.Group != "" {
			group, flag = " in the group "+q.Group, " --group "+q.Group
		}
		faults.add(n.policy.Position().Line, "too few approvers%s (%d required, %d available), so the effects covered by "+
			"this policy cannot be approved; to add an approver, run effectd user add NAME --role approver%s", group, q.Count, most, flag)
	}
	return faults.sortByLine()
}

// addQuorum records the quorum that a policy declares in its annotations. If the declaration is
// invalid, addQuorum records a fault instead.
func (p *Policy) addQuorum(id string, one parsedPolicy) {
	count, hasCount := one.Annotations()["approvals"]
	group, hasGroup := one.Annotations()["approvers"]
	if !hasCount && !hasGroup {
		return
	}
	q, line := Quorum{Policy: id, Count: 1, Group: string(group)}, one.Position().Line
	if hasCount {
		// if parsing fails, the range check below reports the error
		q.Count, _ = strconv.Atoi(string(count))
	}
	switch {
	case one.Effect() != cedar.Forbid || !coversCommit((*ast.Policy)(one.AST()).Action):
		p.quorumFaults.add(line, `@approvals and @approvers are only valid on a "forbid" policy for Action::"commit"; move them to the policy that makes the effect wait for approval`)
	case q.Count < 1 || q.Count > MaxApprovals || hasCount && strconv.Itoa(q.Count) != string(count):
		p.quorumFaults.add(line, `@approvals: must be a whole number from 1 to %d, such as @approvals("2")`, MaxApprovals)
	case hasGroup && !events.ValidToken(q.Group):
		p.quorumFaults.add(line, `@approvers: must be a single group name, such as @approvers("finance"); a name is 1 to 64 characters long and contains only a-z, 0-9, "-" and "_"`)
	default:
		if p.quorums == nil {
			p.quorums = map[string]Quorum{}
		}
		p.quorums[id] = q
	}
}

// coversCommit reports whether a policy's action scope includes the "commit" action.
func coversCommit(scope ast.IsActionScopeNode) bool {
	commit := types.NewEntityUID(typeAction, ActionCommit)
	switch s := scope.(type) {
	case ast.ScopeTypeEq:
		return s.Entity == commit
	case ast.ScopeTypeIn:
		return s.Entity == commit
	case ast.ScopeTypeInSet:
		return slices.Contains(s.Entities, commit)
	default:
		return true
	}
}
