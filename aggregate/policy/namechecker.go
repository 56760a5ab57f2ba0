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

// A nameChecker verifies that every name used in a policy refers to something that exists
// (invariant P4).
type nameChecker struct {
	text string
	// operations is nil if the policy was read from the log. In that case, operation and attribute
	// names are not checked.
	operations []Operation
	faults     Faults
}

// A policySpan pairs a policy with the end offset of the policy's source text.
type policySpan struct {
	*cedar.Policy
	end int
}

// check verifies every name in a policy whose source ends at offset end.
func (nc *nameChecker) check(policy *cedar.Policy, end int) {
	p := policySpan{policy, end}
	tree := (*ast.Policy)(p.AST())
	nc.checkScope(p, "principal", tree.Principal)
	nc.checkScope(p, "action", tree.Action)
	nc.checkScope(p, "resource", tree.Resource)
	for _, c := range tree.Conditions {
		ast.Inspect(ast.NewNode(c.Body), func(n ast.IsNode) bool {
			nc.checkNames(p, n)
			if nc.operations != nil {
				nc.checkComparison(p, n)
				nc.checkAttribute(p, n)
				nc.checkGuarantee(p, n)
			}
			return true
		})
	}
}

// checkNames checks the names of any entities and entity types that appear in the AST node n.
func (nc *nameChecker) checkNames(p policySpan, n ast.IsNode) {
	switch n := n.(type) {
	case ast.NodeValue:
		if uid, ok := n.Value.(types.EntityUID); ok {
			nc.checkEntity(p, uid)
		}
	case ast.NodeTypeIs:
		nc.checkEntityType(p, n.EntityType)
	case ast.NodeTypeIsIn:
		nc.checkEntityType(p, n.EntityType)
	default: // other nodes do not refer to entities
	}
}

// checkScope checks the constraint on one variable in a policy's scope.
func (nc *nameChecker) checkScope(p policySpan, variable string, scope ast.IsScopeNode) {
	switch s := scope.(type) {
	case ast.ScopeTypeEq:
		nc.checkEntity(p, s.Entity)
		nc.checkEntityKind(p, variable, "==", s.Entity.Type, s.Entity.String())
	case ast.ScopeTypeIn:
		nc.checkEntity(p, s.Entity)
		nc.checkEntityKind(p, variable, "in", s.Entity.Type, s.Entity.String())
	case ast.ScopeTypeInSet:
		for _, e := range s.Entities {
			nc.checkEntity(p, e)
			nc.checkEntityKind(p, variable, "in", e.Type, e.String())
		}
	case ast.ScopeTypeIs:
		nc.checkEntityType(p, s.Type)
		nc.checkEntityKind(p, variable, "is", s.Type, string(s.Type))
	case ast.ScopeTypeIsIn:
		nc.checkEntityType(p, s.Type)
		nc.checkEntityKind(p, variable, "is", s.Type, string(s.Type))
		nc.checkEntity(p, s.Entity)
		nc.checkEntityKind(p, variable, "in", s.Entity.Type, s.Entity.String())
	case ast.ScopeTypeAll:
	}
}

func (nc *nameChecker) checkEntityType(p policySpan, t types.EntityType) {
	switch t {
	case typePrincipal, typeRole, typeTenant, typeOperation, typeAction:
	default:
		nc.faults.add(nc.findLineNumber(p, string(t)), "unknown entity type %s; expected Principal, Role, Tenant, Operation or Action", t)
	}
}

func (nc *nameChecker) checkEntity(p policySpan, uid types.EntityUID) {
	id := string(uid.ID)
	line := nc.findLineNumber(p, uid.String())
	switch uid.Type {
	case typeAction:
		if !slices.Contains(actions, id) {
			nc.faults.add(line, "unknown action %q; expected one of %s", id, strings.Join(actions, ", "))
		}
	case typeRole:
		if !slices.Contains(roles, id) {
			nc.faults.add(line, "unknown role %q; expected one of %s", id, strings.Join(roles, ", "))
		}
	case typeOperation:
		if nc.operations != nil && !slices.ContainsFunc(nc.operations, func(o Operation) bool { return string(o.Name) == id }) {
			nc.faults.add(line, "unknown operation %q", id)
		}
	case typeTenant:
		if !events.ValidToken(id) {
			nc.faults.add(line, "%q is not a valid tenant name", id)
		}
	case typePrincipal:
		tenant, principal, _ := strings.Cut(id, "/")
		if !events.ValidToken(tenant) || !events.ValidToken(principal) {
			nc.faults.add(line, "%q is not a valid principal name; expected TENANT/PRINCIPAL", id)
		}
	default:
		nc.checkEntityType(p, uid.Type)
	}
}

// findLineNumber searches the policy for each of the given words in turn, and returns the line of
// the first match. If no word occurs, it returns the policy's first line.
func (nc *nameChecker) findLineNumber(p policySpan, words ...string) int {
	begin := p.Position()
	if begin.Offset > p.end || p.end > len(nc.text) {
		return begin.Line
	}
	text := nc.text[begin.Offset:p.end]
	for _, w := range words {
		if i := strings.Index(text, w); i >= 0 {
			return begin.Line + strings.Count(text[:i], "\n")
		}
	}
	return begin.Line
}
