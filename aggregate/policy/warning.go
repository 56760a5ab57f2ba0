package policy

import (
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"golang.org/x/text/unicode/norm"
)

// Payload describes the payload schema of one operation.
type Payload interface {
	Lacks(field string) bool    // reports whether the schema rules out the field
	Requires(field string) bool // reports whether every payload must have the field
	// returns the field's JSON Schema type, or "" unless it has exactly one
	TypeOf(field string) string
}

// Warnings reports constructs in a valid policy that might not do what the author intended:
//
//   - strings that contain invisible or decomposed Unicode characters
//   - conditions that cannot be evaluated for some requests
//   - comparisons that are never true
//
// The two slices are parallel: payloads[i] is the payload schema of operations[i].
func (p *Policy) Warnings(operations []Operation, payloads []Payload) Faults {
	var out Faults
	for _, n := range p.policies {
		tree := (*ast.Policy)(n.policy.AST())
		line := n.policy.Position().Line
		forEachString(tree, func(s string) {
			if !norm.NFC.IsNormalString(s) {
				out.add(line, "%s contains the string \"%s\", which is not in composed form (Unicode NFC), so it may not "+
					"match typed text that looks identical", n.id, Legible(s))
			} else if Legible(s) != s {
				out.add(line, "%s contains the string \"%s\", which has invisible characters", n.id, Legible(s))
			}
		})
		for i, o := range operations {
			if scopeMatches(tree.Resource, string(o.Name)) {
				// whether any version of the operation allows the field
				had := func(field string) bool {
					return slices.ContainsFunc(payloads, func(p Payload) bool {
						return operations[slices.Index(payloads, p)].Name == o.Name && !p.Lacks(field)
					})
				}
				for _, message := range findUnsafeReads(tree, o, payloads[i], had) {
					out.add(line, "%s cannot be evaluated for %s %s; when evaluation fails, a \"forbid\" policy denies the request and a "+
						"\"permit\" policy is ignored", n.id, o.Name, message)
				}
				for _, m := range findTypeMismatches(tree, payloads[i]) {
					out.add(line, "%s compares %s, so the two values are never equal for operation %s", n.id, m.text, o.Name)
				}
			}
		}
	}
	slices.SortStableFunc(out, func(a, b Fault) int { return a.Line - b.Line })
	return slices.Compact(out)
}

// IneffectiveRules returns the parts of a policy that cannot do what they say, so that a request which
// they should stop or hold can be sent. [Parse] accepts them, because policies in the log may have them.
// The slices are as for [Policy.Warnings].
func (p *Policy) IneffectiveRules(operations []Operation, payloads []Payload) Faults {
	out := append(p.Misspellings(), p.DoubtfulAnnotations()...)
	for _, n := range p.policies {
		tree := (*ast.Policy)(n.policy.AST())
		var inScope []Payload
		for i, o := range operations {
			if scopeMatches(tree.Resource, string(o.Name)) {
				inScope = append(inScope, payloads[i])
			}
		}
		for _, payload := range inScope {
			for _, m := range findTypeMismatches(tree, payload) {
				t := payload.TypeOf(m.field)
				// The comparison may be meant for an operation or a version in which the field has another type.
				if !slices.ContainsFunc(inScope, func(other Payload) bool { return !other.Lacks(m.field) && other.TypeOf(m.field) != t }) {
					out.add(n.policy.Position().Line, "%s compares %s, so the two values are never equal; write the constant as a value of type %s", n.id, m.text, t)
				}
			}
		}
	}
	return slices.Compact(out.sortByLine())
}

// scopeMatches reports whether a policy's resource scope can match the operation.
func scopeMatches(scope ast.IsScopeNode, operation string) bool {
	is := func(uid types.EntityUID) bool { return uid.Type == typeOperation && string(uid.ID) == operation }
	switch s := scope.(type) {
	case ast.ScopeTypeEq:
		return is(s.Entity)
	case ast.ScopeTypeIn:
		return is(s.Entity)
	case ast.ScopeTypeInSet:
		return slices.ContainsFunc(s.Entities, is)
	default:
		return true
	}
}

// isSingleOperation reports whether a policy's resource scope specifies one operation.
func isSingleOperation(scope ast.IsScopeNode) bool {
	switch scope.(type) {
	case ast.ScopeTypeEq, ast.ScopeTypeIn:
		return true
	default:
		return false
	}
}

// findUnsafeReads returns a warning for each payload field that a policy reads without first
// testing it with `has`, and for each non-numeric field that the policy compares as if it were a
// number.
func findUnsafeReads(tree *ast.Policy, o Operation, payload Payload, had func(field string) bool) []string {
	var tested, out []string
	each := func(f func(ast.IsNode)) {
		for _, c := range tree.Conditions {
			ast.Inspect(ast.NewNode(c.Body), func(n ast.IsNode) bool { f(n); return true })
		}
	}
	each(func(n ast.IsNode) {
		if has, ok := n.(ast.NodeTypeHas); ok && isPayload(has.Arg) {
			tested = append(tested, string(has.Value))
		}
	})
	each(func(n ast.IsNode) {
		if field, ok := payloadFieldName(n); ok && !slices.Contains(tested, field) {
			switch {
			case payload.Lacks(field):
				if isSingleOperation(tree.Resource) || had(field) {
					out = append(out, "because the operation's payload does not have the field "+field)
				}
			case !slices.Contains(o.Exposes, field):
				out = append(out, "because the operation does not expose the field "+field)
			case !payload.Requires(field):
				out = append(out, "when the field "+field+" is absent (check for it with \"has\" first)")
			}
		}
		sides, operator := splitBinaryOperator(n)
		if !strings.ContainsAny(operator, "<>") {
			return
		}
		for _, side := range []ast.IsNode{sides.Left, sides.Right} {
			if field, ok := payloadFieldName(side); ok && !payload.Lacks(field) {
				if t := payload.TypeOf(field); t != "" && t != "number" && t != "integer" {
					out = append(out, "because "+field+" is of type "+t+", but the "+operator+" operator only compares numbers")
				}
			}
		}
	})
	return out
}

type mismatch struct{ field, text string }

// findTypeMismatches returns the payload fields that a policy compares with a constant of a different type.
func findTypeMismatches(tree *ast.Policy, payload Payload) (out []mismatch) {
	compare := func(a, b ast.IsNode) {
		field, ok := payloadFieldName(a)
		constant, is := b.(ast.NodeValue)
		if !ok || !is || payload.Lacks(field) {
			return
		}
		t := payload.TypeOf(field)
		if wants := jsonType(constant.Value); wants != "" && t != "" && t != wants && !(t == "integer" && wants == "number") {
			out = append(out, mismatch{field, field + " (of type " + t + ") with " + describeValueType(constant.Value)})
		}
	}
	for _, c := range tree.Conditions {
		ast.Inspect(ast.NewNode(c.Body), func(n ast.IsNode) bool {
			if sides, operator := splitBinaryOperator(n); operator == "==" || operator == "!=" {
				compare(sides.Left, sides.Right)
				compare(sides.Right, sides.Left)
			} else if set, ok := sides.Left.(ast.NodeTypeSet); ok && operator == "contains" {
				for _, item := range set.Elements {
					compare(sides.Right, item)
				}
			}
			return true
		})
	}
	return out
}

// jsonType returns the JSON Schema type of a constant, or "" if JSON has no such type.
func jsonType(v types.Value) string {
	switch v.(type) {
	case types.String:
		return "string"
	case types.Boolean:
		return "boolean"
	case types.Long, types.Decimal:
		return "number"
	default:
		return ""
	}
}

// payloadFieldName returns the payload field that an expression reads.
func payloadFieldName(n ast.IsNode) (string, bool) {
	access, ok := n.(ast.NodeTypeAccess)
	return string(access.Value), ok && isPayload(access.Arg)
}

func isPayload(n ast.IsNode) bool {
	path, ok := attributePath(n)
	return ok && strings.Join(path, ".") == "context.payload"
}
