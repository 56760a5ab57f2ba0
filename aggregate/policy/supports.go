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

// testedGuarantees returns the names that the expression n looks for in `context.supports`.
func testedGuarantees(n ast.IsNode) []string {
	sides, operator := splitBinaryOperator(n)
	if !strings.HasPrefix(operator, "contains") || !isContextSupports(sides.Left) {
		return nil
	}
	return collectStringLiterals(sides.Right)
}

// checkGuarantee rejects a condition that tests for an unknown guarantee, because no contract could
// satisfy the condition.
func (nc *nameChecker) checkGuarantee(p policySpan, n ast.IsNode) {
	for _, name := range testedGuarantees(n) {
		if known := events.Guarantees(); !slices.Contains(known, events.Guarantee(name)) {
			nc.faults.add(nc.findLineNumber(p, `"`+name+`"`), "unknown guarantee %q; expected one of %s", name, strings.Join(asStrings(known), ", "))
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
