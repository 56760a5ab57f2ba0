package policy

import (
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
)

// This file evaluates the operands of conditions: variables, attributes, entities, strings, sets
// and Cedar's extension functions.

func (x *evaluation) lookupVariable(name string) types.Value {
	switch name {
	case "principal":
		return x.principalUID
	case "action":
		return x.action
	case "resource":
		return x.resource
	default:
		return x.fullContext()
	}
}

// evalAttributeAccess evaluates an attribute access, and returns an error if the attribute is
// absent. If the attribute can never exist for this operation, the error's `foreign` flag is set.
func (x *evaluation) evalAttributeAccess(n ast.NodeTypeAccess) (types.Value, *evalError) {
	if isContext(n.Arg) {
		v, ok := x.requestEnv.contextField(n.Value)
		if _, depends := v.(unknownValue); depends {
			return nil, newUndecidedError()
		}
		if !ok {
			return nil, &evalError{message: "context." + string(n.Value) + " is absent"}
		}
		return v, nil
	}
	of, f := x.evalExpr(n.Arg)
	if f != nil && !f.open {
		return nil, f
	}
	if r, ok := of.(types.Record); ok {
		v, ok := r.Get(n.Value)
		if _, depends := v.(unknownValue); depends {
			return nil, newUndecidedError()
		}
		if ok {
			return v, nil
		}
	}
	path, _ := attributePath(n)
	foreign := len(path) == 3 && path[0] == "context" && x.isForeignAttribute(path[1], path[2])
	if f != nil && !foreign {
		return nil, f
	}
	return nil, &evalError{message: strings.Join(path, ".") + " is absent", foreign: foreign}
}

// isForeignAttribute reports whether the named attribute can never occur in a request for the
// operation.
func (x *evaluation) isForeignAttribute(of, name string) bool {
	switch {
	case x.singleOperation:
		return false
	case of == "max_cost":
		return x.free == nil || x.free(name)
	default:
		return of == "payload" && x.lacks != nil && x.lacks(name)
	}
}

// isContext reports whether n is the `context` variable.
func isContext(n ast.IsNode) bool {
	v, ok := n.(ast.NodeTypeVariable)
	return ok && v.Name == "context"
}

func (x *evaluation) evalHas(n ast.NodeTypeHas) (types.Value, *evalError) {
	if isContext(n.Arg) {
		v, ok := x.requestEnv.contextField(n.Value)
		if v, depends := v.(unknownValue); depends && v.optional {
			return nil, newUndecidedError()
		}
		return types.Boolean(ok), nil
	}
	of, f := x.evalExpr(n.Arg)
	if f != nil {
		return nil, f
	}
	switch of := of.(type) {
	case types.Record:
		v, ok := of.Get(n.Value)
		if v, depends := v.(unknownValue); depends && v.optional {
			return nil, newUndecidedError()
		}
		return types.Boolean(ok), nil
	case types.EntityUID:
		return types.False, nil
	default:
		return nil, newEvalError("the \"has\" operator cannot be applied to ", describeValueType(of))
	}
}

func (x *evaluation) evalEntity(n ast.IsNode) (types.EntityUID, *evalError) {
	v, f := x.evalExpr(n)
	if f != nil {
		return types.EntityUID{}, f
	}
	uid, ok := v.(types.EntityUID)
	if !ok {
		return uid, newEvalError(describeValueType(v), " is used where an entity is required")
	}
	return uid, nil
}

func (x *evaluation) evalIs(n ast.NodeTypeIs) (types.Value, *evalError) {
	uid, f := x.evalEntity(n.Left)
	return types.Boolean(uid.Type == n.EntityType), f
}

// evalIn evaluates Cedar's `in` operator, which tests whether an entity or one of its parents
// matches the right operand. In effectd, only the principal has parents.
func (x *evaluation) evalIn(n ast.BinaryNode) (types.Value, *evalError) {
	uid, f := x.evalEntity(n.Left)
	if f != nil {
		return nil, f
	}
	of, f := x.evalExpr(n.Right)
	if f != nil {
		return nil, f
	}
	within := func(parent types.EntityUID) bool {
		if uid == x.principal {
			return parent == uid || parent == x.role || parent == x.tenant
		}
		return parent == uid
	}
	switch of := of.(type) {
	case types.EntityUID:
		return types.Boolean(within(of)), nil
	case types.Set:
		found := false
		for item := range of.All() {
			parent, ok := item.(types.EntityUID)
			if !ok {
				return nil, newEvalError("the \"in\" operator cannot be applied to a set that contains ", describeValueType(item))
			}
			found = found || within(parent)
		}
		return types.Boolean(found), nil
	default:
		return nil, newEvalError("the \"in\" operator cannot be applied to ", describeValueType(of))
	}
}

func (x *evaluation) evalLike(n ast.NodeTypeLike) (types.Value, *evalError) {
	v, f := x.evalExpr(n.Arg)
	if f != nil {
		return nil, f
	}
	s, ok := asCedarString(v)
	if !ok {
		return nil, newEvalError("the \"like\" operator cannot be applied to ", describeValueType(v))
	}
	pattern := n.Value
	if x.folded {
		pattern = normalizePattern(pattern)
	}
	return types.Boolean(pattern.Match(s)), nil
}

func (x *evaluation) evalExprs(nodes []ast.IsNode) ([]types.Value, *evalError) {
	out := make([]types.Value, len(nodes))
	var worst *evalError
	for i, n := range nodes {
		v, f := x.evalExpr(n)
		out[i], worst = v, moreSevereError(worst, f)
	}
	return out, worst
}

func (x *evaluation) evalSetLiteral(n ast.NodeTypeSet) (types.Value, *evalError) {
	items, f := x.evalExprs(n.Elements)
	if f != nil {
		return nil, f
	}
	return types.NewSet(items...), nil
}

func (x *evaluation) evalRecordLiteral(n ast.NodeTypeRecord) (types.Value, *evalError) {
	out := make(types.RecordMap, len(n.Elements))
	for _, e := range n.Elements {
		v, f := x.evalExpr(e.Value)
		if f != nil {
			return nil, f
		}
		out[e.Key] = v
	}
	return types.NewRecord(out), nil
}

// evalSetMethod evaluates isEmpty, contains, containsAll or containsAny.
func evalSetMethod(operator string, in, arg types.Value) (types.Value, *evalError) {
	set, ok := in.(types.Set)
	if !ok {
		return nil, newEvalError(operator, " cannot be applied to ", describeValueType(in))
	}
	switch operator {
	case "isEmpty":
		return types.Boolean(set.Len() == 0), nil
	case "contains":
		return types.Boolean(setContains(set, arg)), nil
	}
	items, ok := arg.(types.Set)
	if !ok {
		return nil, newEvalError(operator, " requires a set as its argument, but got ", describeValueType(arg))
	}
	all, some := true, false
	for item := range items.All() {
		found := setContains(set, item)
		all, some = all && found, some || found
	}
	return types.Boolean(operator == "containsAll" && all || operator == "containsAny" && some), nil
}

func setContains(set types.Set, item types.Value) bool {
	s, isText := item.(types.String)
	return set.Contains(item) || isText && set.Contains(bigNumber{text: s})
}

// decimalComparisons maps Cedar's decimal comparison methods to the equivalent operators, so that
// the methods can be used on any kind of number.
var decimalComparisons = map[types.Path]string{"lessThan": "<", "lessThanOrEqual": "<=", "greaterThan": ">", "greaterThanOrEqual": ">="}

// evalExtensionCall evaluates an extension function. Decimal comparisons are evaluated here, and
// all other functions are delegated to Cedar.
func (x *evaluation) evalExtensionCall(n ast.NodeTypeExtensionCall) (types.Value, *evalError) {
	args, f := x.evalExprs(n.Args)
	if f != nil {
		return nil, f
	}
	if operator := decimalComparisons[n.Name]; operator != "" && len(args) == 2 {
		return compare(operator, args[0], args[1])
	}
	given := make([]ast.IsNode, len(args))
	for i, v := range args {
		if s, ok := asCedarString(v); ok {
			v = s
		}
		given[i] = ast.NodeValue{Value: v}
	}
	v, err := eval.Eval(ast.NodeTypeExtensionCall{Name: n.Name, Args: given}, eval.Env{})
	if err != nil { // drop Cedar's error, which may quote a request value (invariant P6)
		return nil, newEvalError(string(n.Name), " cannot be computed with the given arguments")
	}
	return normalizeNumber(v), nil
}

// asCedarString returns the content of a string, or the text of a bigNumber.
func asCedarString(v types.Value) (types.String, bool) {
	switch v := v.(type) {
	case types.String:
		return v, true
	case bigNumber:
		return v.text, true
	default:
		return "", false
	}
}

func describeValueType(v types.Value) string {
	switch v := v.(type) {
	case types.Boolean:
		return "a boolean"
	case types.Long, types.Decimal, bigNumber:
		return "a number"
	case types.String:
		return "a string"
	case types.Set:
		return "a set"
	case types.Record:
		return "a record"
	case types.EntityUID:
		return "an entity of type " + string(v.Type)
	case types.IPAddr:
		return "an IP address"
	case types.Datetime:
		return "a time"
	case types.Duration:
		return "a duration"
	default:
		return "another value"
	}
}
