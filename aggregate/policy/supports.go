package policy

import (
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"

	"github.com/effectd/effectd/events"
)

// isContextSupports reports whether n is the expression `context.supports`.
func isContextSupports(n ast.IsNode) bool {
	path, ok := attributePath(n)
	return ok && strings.Join(path, ".") == "context.supports"
}

func readsContextSupports(tree *ast.Policy) (reads bool) {
	for _, c := range tree.Conditions {
		ast.Inspect(ast.NewNode(c.Body), func(n ast.IsNode) bool {
			has, isHas := n.(ast.NodeTypeHas)
			reads = reads || isContextSupports(n) || isHas && has.Value == "supports"
			return true
		})
	}
	return reads
}

// checkGuarantee rejects a condition that tests for an unknown guarantee, because no contract could
// satisfy the condition.
func (nc *nameChecker) checkGuarantee(p policySpan, n ast.IsNode) {
	sides, operator := splitBinaryOperator(n)
	if !strings.HasPrefix(operator, "contains") || !isContextSupports(sides.Left) {
		return
	}
	for _, name := range collectStringLiterals(sides.Right) {
		if known := events.Guarantees(); !slices.Contains(known, events.Guarantee(name)) {
			nc.faults.add(nc.findLineNumber(p, `"`+name+`"`), "unknown guarantee %q; expected one of %s", name, joinGuarantees(known))
		}
	}
}

func collectStringLiterals(n ast.IsNode) (out []string) {
	switch n := n.(type) {
	case ast.NodeValue:
		if s, ok := n.Value.(types.String); ok {
			out = append(out, string(s))
		}
	case ast.NodeTypeSet:
		for _, e := range n.Elements {
			out = append(out, collectStringLiterals(e)...)
		}
	default: // not a literal, so its value is not known until a request is evaluated
	}
	return out
}

func joinGuarantees(all []events.Guarantee) string {
	out := make([]string, len(all))
	for i, g := range all {
		out[i] = string(g)
	}
	return strings.Join(out, ", ")
}
