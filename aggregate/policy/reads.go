package policy

import (
	"github.com/cedar-policy/cedar-go/x/exp/ast"

	"github.com/effectd/effectd/events"
)

// LineThatReads returns the line of a policy that tests or reads an attribute with the given
// name, and whose scope includes the operation. It returns 0 if there is none.
func (p *Policy) LineThatReads(operation events.OperationName, attribute string) (line int) {
	for _, named := range p.policies {
		tree := (*ast.Policy)(named.policy.AST())
		for _, c := range tree.Conditions {
			ast.Inspect(ast.NewNode(c.Body), func(n ast.IsNode) bool {
				has, _ := n.(ast.NodeTypeHas)
				access, _ := n.(ast.NodeTypeAccess)
				if string(has.Value+access.Value) == attribute && scopeMatches(tree.Resource, string(operation)) {
					line = named.policy.Position().Line
				}
				return line == 0
			})
		}
	}
	return line
}
