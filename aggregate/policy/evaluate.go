package policy

import (
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
)

// Cedar skips any policy that it cannot evaluate, and it cannot compare integers with decimals. A
// request could exploit either behavior to bypass a `forbid`, so this package evaluates conditions
// itself. It compares numbers by value (see number.go). If one part of a `forbid` fails, it still
// evaluates the other parts that could determine the result. Extension functions are delegated to
// Cedar.

// An evaluation holds the state for evaluating one policy against one request. It uses either the
// original strings or their normalized forms.
type evaluation struct {
	*requestEnv
	forbid bool
	// singleOperation is true if the policy's scope explicitly names the operation being requested.
	singleOperation bool
}

// An evalError explains why a condition cannot be evaluated. It never includes a value from the
// request (invariant P6).
type evalError struct {
	message string
	// foreign is true if the condition reads an attribute that the operation cannot have. Such a
	// policy is meant for other operations.
	foreign bool
	// open is true if the result depends on a part of the request that is not known yet (see
	// possible.go).
	open bool
}

func newEvalError(words ...string) *evalError { return &evalError{message: strings.Join(words, "")} }

// moreSevereError returns the more severe of two errors. An error with the `open` flag is the most
// severe, and one with the `foreign` flag is the least severe. If both are equally severe, it
// returns the first.
func moreSevereError(a, b *evalError) *evalError {
	if a == nil || b != nil && (a.foreign || b.open) {
		return b
	}
	return a
}

// evalBool evaluates a condition.
func (x *evaluation) evalBool(n ast.IsNode) (bool, *evalError) {
	switch n := n.(type) {
	case ast.NodeTypeAnd:
		return x.evalLogical(n.BinaryNode, false)
	case ast.NodeTypeOr:
		return x.evalLogical(n.BinaryNode, true)
	case ast.NodeTypeNot:
		v, f := x.evalBool(n.Arg)
		return !v, f
	default: // not a logical operator
	}
	v, f := x.evalExpr(n)
	if f != nil {
		return false, f
	}
	b, ok := v.(types.Boolean)
	if !ok {
		return false, newEvalError("a condition is ", describeValueType(v), ", not a boolean")
	}
	return bool(b), nil
}

// evalLogical evaluates an `&&` or `||` expression. The `decides` argument is the operand value
// that short-circuits the expression, which is false for `&&` and true for `||`. In a `permit`, the
// operands are evaluated from left to right, as in Cedar. In a `forbid`, an error in one operand is
// ignored if the other operand determines the result.
func (x *evaluation) evalLogical(n ast.BinaryNode, decides bool) (bool, *evalError) {
	left, f := x.evalBool(n.Left)
	if f == nil && left == decides || f != nil && !x.forbid {
		return left, f
	}
	right, g := x.evalBool(n.Right)
	if g == nil && (f == nil || right == decides) {
		return right, nil
	}
	return false, moreSevereError(f, g)
}

// evalExpr evaluates an expression of any type and returns its value.
func (x *evaluation) evalExpr(n ast.IsNode) (types.Value, *evalError) {
	switch n := n.(type) {
	case ast.NodeValue:
		if s, ok := n.Value.(types.String); ok && x.folded {
			return types.String(normalizeText(string(s))), nil
		}
		return n.Value, nil
	case ast.NodeTypeVariable:
		return x.lookupVariable(string(n.Name)), nil
	case ast.NodeTypeAccess:
		return x.evalAttributeAccess(n)
	case ast.NodeTypeHas:
		return x.evalHas(n)
	case ast.NodeTypeAnd, ast.NodeTypeOr, ast.NodeTypeNot:
		v, f := x.evalBool(n)
		return types.Boolean(v), f
	case ast.NodeTypeIfThenElse:
		first, f := x.evalBool(n.If)
		if f != nil {
			return nil, f
		}
		if first {
			return x.evalExpr(n.Then)
		}
		return x.evalExpr(n.Else)
	case ast.NodeTypeIs:
		return x.evalIs(n)
	case ast.NodeTypeIsIn:
		if v, f := x.evalIs(n.NodeTypeIs); f != nil || v != types.True {
			return v, f
		}
		return x.evalIn(ast.BinaryNode{Left: n.Left, Right: n.Entity})
	case ast.NodeTypeIn:
		return x.evalIn(n.BinaryNode)
	case ast.NodeTypeLike:
		return x.evalLike(n)
	case ast.NodeTypeSet:
		return x.evalSetLiteral(n)
	case ast.NodeTypeRecord:
		return x.evalRecordLiteral(n)
	case ast.NodeTypeNegate:
		v, f := x.evalExpr(n.Arg)
		if f != nil {
			return nil, f
		}
		return evalArithmetic("-", types.Long(0), v)
	case ast.NodeTypeExtensionCall:
		return x.evalExtensionCall(n)
	case ast.NodeTypeHasTag, ast.NodeTypeGetTag:
		return nil, newEvalError("entity tags are not supported")
	case ast.NodeTypeIsEmpty:
		v, f := x.evalExpr(n.Arg)
		if f != nil {
			return nil, f
		}
		return evalSetMethod("isEmpty", v, nil)
	default:
		return x.evalBinary(n)
	}
}

// evalBinary evaluates a binary operator that does not short-circuit.
func (x *evaluation) evalBinary(n ast.IsNode) (types.Value, *evalError) {
	sides, operator := splitBinaryOperator(n)
	if operator == "" {
		return nil, newEvalError("this kind of expression is not supported")
	}
	a, f := x.evalExpr(sides.Left)
	if f != nil && !f.foreign {
		return nil, f
	}
	b, g := x.evalExpr(sides.Right)
	f = moreSevereError(f, g)
	if f != nil {
		return nil, f
	}
	switch operator {
	case "==":
		return types.Boolean(valuesEqual(a, b)), nil
	case "!=":
		return types.Boolean(!valuesEqual(a, b)), nil
	case "+", "-", "*":
		return evalArithmetic(operator, a, b)
	case "contains", "containsAll", "containsAny":
		return evalSetMethod(operator, a, b)
	default:
		return compare(operator, a, b)
	}
}

// splitBinaryOperator returns the operands and the symbol of a binary operator. The symbol is empty
// for any other node.
func splitBinaryOperator(n ast.IsNode) (sides ast.BinaryNode, operator string) {
	switch n := n.(type) {
	case ast.NodeTypeEquals:
		return n.BinaryNode, "=="
	case ast.NodeTypeNotEquals:
		return n.BinaryNode, "!="
	case ast.NodeTypeLessThan:
		return n.BinaryNode, "<"
	case ast.NodeTypeLessThanOrEqual:
		return n.BinaryNode, "<="
	case ast.NodeTypeGreaterThan:
		return n.BinaryNode, ">"
	case ast.NodeTypeGreaterThanOrEqual:
		return n.BinaryNode, ">="
	case ast.NodeTypeAdd:
		return n.BinaryNode, "+"
	case ast.NodeTypeSub:
		return n.BinaryNode, "-"
	case ast.NodeTypeMult:
		return n.BinaryNode, "*"
	case ast.NodeTypeContains:
		return n.BinaryNode, "contains"
	case ast.NodeTypeContainsAll:
		return n.BinaryNode, "containsAll"
	case ast.NodeTypeContainsAny:
		return n.BinaryNode, "containsAny"
	default:
		return sides, ""
	}
}
