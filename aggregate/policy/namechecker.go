package policy

import (
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"

	"github.com/effectd/effectd/events"
)

var roles = []string{string(events.RoleProducer), string(events.RoleApprover), string(events.RoleOperator), string(events.RoleAuditor), string(events.RoleExecutor)}

// A nameChecker verifies that every name used in a policy refers to something that exists (P4).
type nameChecker struct {
	text string
	// nil for a policy from the log, whose operations and attributes are not checked
	operations []Operation
	faults     Faults
}

// A policySpan pairs a policy with the end offset of the policy's source text.
type policySpan struct {
	*cedar.Policy
	end int
}

// check verifies every name in a policy whose source ends at offset end.
func (v *nameChecker) check(policy *cedar.Policy, end int) {
	p := policySpan{policy, end}
	tree := (*ast.Policy)(p.AST())
	v.checkScope(p, "principal", tree.Principal)
	v.checkScope(p, "action", tree.Action)
	v.checkScope(p, "resource", tree.Resource)
	for _, c := range tree.Conditions {
		ast.Inspect(ast.NewNode(c.Body), func(n ast.IsNode) bool {
			v.checkNames(p, n)
			if v.operations != nil {
				v.checkComparison(p, n)
				v.checkAttribute(p, n)
				v.checkGuarantee(p, n)
			}
			return true
		})
	}
}

// checkNames checks the entities and entity types in one node.
func (v *nameChecker) checkNames(p policySpan, n ast.IsNode) {
	switch n := n.(type) {
	case ast.NodeValue:
		if uid, ok := n.Value.(types.EntityUID); ok {
			v.checkEntity(p, uid)
		}
	case ast.NodeTypeIs:
		v.checkEntityType(p, n.EntityType)
	case ast.NodeTypeIsIn:
		v.checkEntityType(p, n.EntityType)
	default: // no entity
	}
}

// checkScope checks the constraint on one variable in a policy's scope.
func (v *nameChecker) checkScope(p policySpan, variable string, scope ast.IsScopeNode) {
	switch s := scope.(type) {
	case ast.ScopeTypeEq:
		v.checkEntity(p, s.Entity)
		v.checkEntityKind(p, variable, "==", s.Entity.Type, s.Entity.String())
	case ast.ScopeTypeIn:
		v.checkEntity(p, s.Entity)
		v.checkEntityKind(p, variable, "in", s.Entity.Type, s.Entity.String())
	case ast.ScopeTypeInSet:
		for _, e := range s.Entities {
			v.checkEntity(p, e)
			v.checkEntityKind(p, variable, "in", e.Type, e.String())
		}
	case ast.ScopeTypeIs:
		v.checkEntityType(p, s.Type)
		v.checkEntityKind(p, variable, "is", s.Type, string(s.Type))
	case ast.ScopeTypeIsIn:
		v.checkEntityType(p, s.Type)
		v.checkEntityKind(p, variable, "is", s.Type, string(s.Type))
		v.checkEntity(p, s.Entity)
		v.checkEntityKind(p, variable, "in", s.Entity.Type, s.Entity.String())
	case ast.ScopeTypeAll:
	}
}

func (v *nameChecker) checkEntityType(p policySpan, t types.EntityType) {
	switch t {
	case typePrincipal, typeRole, typeTenant, typeOperation, typeAction:
	default:
		v.faults.add(v.lineOf(p, string(t)), "unknown entity type %s; expected Principal, Role, Tenant, Operation or Action", t)
	}
}

func (v *nameChecker) checkEntity(p policySpan, uid types.EntityUID) {
	id := string(uid.ID)
	line := v.lineOf(p, uid.String())
	switch uid.Type {
	case typeAction:
		if !slices.Contains(actions, id) {
			v.faults.add(line, "unknown action %q; expected one of %s", id, strings.Join(actions, ", "))
		}
	case typeRole:
		if !slices.Contains(roles, id) {
			v.faults.add(line, "unknown role %q; expected one of %s", id, strings.Join(roles, ", "))
		}
	case typeOperation:
		if v.operations != nil && !slices.ContainsFunc(v.operations, func(o Operation) bool { return string(o.Name) == id }) {
			v.faults.add(line, "unknown operation %q", id)
		}
	case typeTenant:
		if !events.ValidToken(id) {
			v.faults.add(line, "%q is not a valid tenant name", id)
		}
	case typePrincipal:
		tenant, principal, _ := strings.Cut(id, "/")
		if !events.ValidToken(tenant) || !events.ValidToken(principal) {
			v.faults.add(line, "%q is not a valid principal name; expected TENANT/PRINCIPAL", id)
		}
	default:
		v.checkEntityType(p, uid.Type)
	}
}

// lineOf searches the policy for each of the given words in turn, and returns the line of the first
// match. If no word occurs, it returns the policy's first line.
func (v *nameChecker) lineOf(p policySpan, words ...string) int {
	begin := p.Position()
	if begin.Offset > p.end || p.end > len(v.text) {
		return begin.Line
	}
	text := v.text[begin.Offset:p.end]
	for _, w := range words {
		if i := strings.Index(text, w); i >= 0 {
			return begin.Line + strings.Count(text[:i], "\n")
		}
	}
	return begin.Line
}
