package policy

import (
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
)

// These are the request attributes that a proposed policy may use. Any other attribute is an error,
// because a policy that reads an unknown attribute would never match, which is especially dangerous
// for a `forbid`.

var (
	contextAttributeNames = []string{"target", "task", "version", "max_cost", "auth", "subject", "payload", "supports"}
	authAttributeNames    = []string{"source", "strength"}
)

// comparableTypes lists the entity types that each variable can meaningfully be compared with, for
// each operator.
var comparableTypes = map[string]map[string][]types.EntityType{
	"principal": {"==": {typePrincipal}, "in": {typePrincipal, typeRole, typeTenant}, "is": {typePrincipal}},
	"action":    {"==": {typeAction}, "in": {typeAction}, "is": {typeAction}},
	"resource":  {"==": {typeOperation}, "in": {typeOperation}, "is": {typeOperation}},
}

// checkEntityKind rejects a comparison that is never true, such as principal == Role::"producer".
func (nc *nameChecker) checkEntityKind(p policySpan, variable, operator string, t types.EntityType, text string) {
	if nc.operations == nil || !slices.Contains([]types.EntityType{typePrincipal, typeRole, typeTenant, typeOperation, typeAction}, t) {
		return
	}
	allowed := comparableTypes[variable]
	if slices.Contains(allowed[operator], t) {
		return
	}
	message := variable + " " + operator + " " + text + " is never true"
	if operator == "==" && slices.Contains(allowed["in"], t) {
		message += "; use " + variable + " in " + text
	}
	nc.faults.add(nc.findLineNumber(p, variable+" "+operator+" "+text, text), "%s", message)
}

// checkComparison checks a condition that compares a variable with an entity.
func (nc *nameChecker) checkComparison(p policySpan, n ast.IsNode) {
	switch n := n.(type) {
	case ast.NodeTypeEquals:
		nc.checkOperands(p, n.Left, "==", n.Right)
		nc.checkOperands(p, n.Right, "==", n.Left)
	case ast.NodeTypeNotEquals:
		nc.checkOperands(p, n.Left, "==", n.Right)
		nc.checkOperands(p, n.Right, "==", n.Left)
	case ast.NodeTypeIn:
		nc.checkOperands(p, n.Left, "in", n.Right)
	case ast.NodeTypeIs:
		nc.checkIsOperator(p, n)
	case ast.NodeTypeIsIn:
		nc.checkIsOperator(p, n.NodeTypeIs)
		nc.checkOperands(p, n.Left, "in", n.Entity)
	default: // not an entity comparison
	}
}

func (nc *nameChecker) checkOperands(p policySpan, left ast.IsNode, operator string, right ast.IsNode) {
	variable, ok := left.(ast.NodeTypeVariable)
	if !ok || comparableTypes[string(variable.Name)] == nil {
		return
	}
	switch right := right.(type) {
	case ast.NodeValue:
		if uid, ok := right.Value.(types.EntityUID); ok {
			nc.checkEntityKind(p, string(variable.Name), operator, uid.Type, uid.String())
		}
	case ast.NodeTypeSet:
		for _, e := range right.Elements {
			nc.checkOperands(p, left, operator, e)
		}
	default: // the value depends on the request
	}
}

func (nc *nameChecker) checkIsOperator(p policySpan, n ast.NodeTypeIs) {
	if variable, ok := n.Left.(ast.NodeTypeVariable); ok && comparableTypes[string(variable.Name)] != nil {
		nc.checkEntityKind(p, string(variable.Name), "is", n.EntityType, string(n.EntityType))
	}
}

// checkAttribute checks the last element of a path such as context.payload.amount. The earlier
// elements are checked as separate nodes.
func (nc *nameChecker) checkAttribute(p policySpan, n ast.IsNode) {
	var tagged ast.IsNode
	switch n := n.(type) {
	case ast.NodeTypeHas:
		nc.checkAccess(p, n.StrOpNode)
	case ast.NodeTypeAccess:
		nc.checkAccess(p, n.StrOpNode)
	case ast.NodeTypeHasTag:
		tagged = n.Left
	case ast.NodeTypeGetTag:
		tagged = n.Left
	default: // not an attribute access
	}
	if path, ok := attributePath(tagged); ok {
		nc.faults.add(nc.findLineNumber(p, "hasTag", "getTag"), "%s has no tags", strings.Join(path, "."))
	}
}

func (nc *nameChecker) checkAccess(p policySpan, n ast.StrOpNode) {
	of, ok := attributePath(n.Arg)
	if !ok {
		return
	}
	owner, name := strings.Join(of, "."), string(n.Value)
	known, decidable := nc.possibleAttributes(of)
	if !decidable || slices.Contains(known, name) {
		return
	}
	hint := "expected one of " + strings.Join(known, ", ")
	if len(known) == 0 {
		hint = "it does not have any attributes"
	}
	line := nc.findLineNumber(p, owner+"."+name, owner+" has "+name, owner+`["`+name+`"]`, "."+name, name)
	nc.faults.add(line, "unknown attribute %s of %s; %s", name, owner, hint)
}

// possibleAttributes returns the names of the attributes that the value at the given path can have.
// It returns false if they cannot be determined. This happens for any path inside a payload field,
// and for `payload` and `max_cost` if there are no operations.
func (nc *nameChecker) possibleAttributes(of []string) (names []string, decidable bool) {
	if of[0] != "context" {
		return nil, true
	}
	switch strings.Join(of[1:], ".") {
	case "":
		return contextAttributeNames, true
	case "auth":
		return authAttributeNames, true
	case "target", "task", "version", "subject", "supports":
		return nil, true
	case "payload":
		return collectDistinctNames(nc.operations, func(o Operation) []string { return o.Exposes }), len(nc.operations) > 0
	case "max_cost":
		return collectDistinctNames(nc.operations, func(o Operation) []string { return asStrings(o.Units) }), len(nc.operations) > 0
	}
	return nil, false
}

func asStrings[T ~string](names []T) []string {
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = string(name)
	}
	return out
}

func collectDistinctNames(operations []Operation, of func(Operation) []string) []string {
	var out []string
	for _, o := range operations {
		out = append(out, of(o)...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// attributePath returns the attribute path that n selects, starting with the variable name.
func attributePath(n ast.IsNode) ([]string, bool) {
	switch n := n.(type) {
	case ast.NodeTypeVariable:
		return []string{string(n.Name)}, true
	case ast.NodeTypeAccess:
		path, ok := attributePath(n.Arg)
		return append(path, string(n.Value)), ok
	default:
		return nil, false
	}
}
