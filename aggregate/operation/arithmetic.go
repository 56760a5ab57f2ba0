package operation

import (
	"math"
	"math/big"
	"slices"
	"strconv"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/decls"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/stdlib"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
)

// JSON has a single number type, whereas CEL has both int and double and does not allow them to be
// mixed in arithmetic. This file adds operators for mixed operands and evaluates them in decimal,
// so that 19.99 * 100 is exactly 1999.
//
// Contracts that were registered in log format 1 must still get the same results as in standard CEL
// wherever standard CEL supports the operation. For those contracts, arithmetic on two doubles
// therefore uses binary floating point.

// An operator describes one of CEL's standard arithmetic operators. It holds the CEL trait that the
// left operand must have, along with three implementations: CEL's own for operands of the same
// type, one that uses floating point, and one that uses exact rational numbers.
type operator struct {
	trait    int
	sameType func(a, b ref.Val) ref.Val
	doubles  func(a, b float64) float64
	exact    func(z, a, b *big.Rat) *big.Rat
}

var operatorsByName = map[string]operator{
	operators.Add: {traits.AdderType, func(a, b ref.Val) ref.Val { return a.(traits.Adder).Add(b) },
		func(a, b float64) float64 { return a + b }, (*big.Rat).Add},
	operators.Subtract: {traits.SubtractorType, func(a, b ref.Val) ref.Val { return a.(traits.Subtractor).Subtract(b) },
		func(a, b float64) float64 { return a - b }, (*big.Rat).Sub},
	operators.Multiply: {traits.MultiplierType, func(a, b ref.Val) ref.Val { return a.(traits.Multiplier).Multiply(b) },
		func(a, b float64) float64 { return a * b }, (*big.Rat).Mul},
	operators.Divide: {traits.DividerType, func(a, b ref.Val) ref.Val { return a.(traits.Divider).Divide(b) },
		func(a, b float64) float64 { return a / b }, (*big.Rat).Quo},
	operators.Modulo: {0, func(a, b ref.Val) ref.Val {
		if m, ok := a.(traits.Modder); ok {
			return m.Modulo(b)
		}
		return types.MaybeNoSuchOverloadErr(a)
	}, math.Mod, remainder},
}

// mixedOperands lists the pairs of operand types for which CEL has no overloads.
var mixedOperands = [][]*cel.Type{
	{cel.IntType, cel.DoubleType}, {cel.DoubleType, cel.IntType}, {cel.UintType, cel.DoubleType}, {cel.DoubleType, cel.UintType},
}

// arithmeticOperators returns an option that redeclares CEL's standard arithmetic operators, adding
// the overloads for mixed operand types that CEL lacks.
func arithmeticOperators(exact bool) cel.EnvOption {
	var out []*decls.FunctionDecl
	for _, f := range stdlib.Functions() {
		op, ok := operatorsByName[f.Name()]
		if !ok {
			continue
		}
		// modulo (trait 0) always uses decimal, because CEL does not define it for doubles
		binary := !exact && op.trait != 0
		calculate := func(a, b ref.Val) ref.Val { return op.calculate(a, b, binary) }
		var opts []decls.FunctionOpt
		for _, o := range f.OverloadDecls() {
			opts = append(opts, decls.Overload(o.ID(), o.ArgTypes(), o.ResultType()))
		}
		pairs := mixedOperands
		if f.Name() == operators.Modulo {
			pairs = append(slices.Clip(pairs), []*cel.Type{cel.DoubleType, cel.DoubleType})
		}
		for _, pair := range pairs {
			opts = append(opts, decls.Overload(f.Name()+pair[0].String()+"_"+pair[1].String(), pair, cel.DoubleType))
		}
		declared, err := decls.NewFunction(f.Name(), append(opts, decls.SingletonBinaryBinding(calculate, op.trait))...)
		if err != nil {
			// programming error
			panic("operation: cannot declare a CEL arithmetic operator: " + err.Error())
		}
		out = append(out, declared)
	}
	return cel.FunctionDecls(out...)
}

// calculate applies the operator to a and b. If both operands are integers, it uses CEL's standard
// implementation. It does the same for two doubles if `binary` is true, which selects binary
// floating point instead of decimal arithmetic.
func (o operator) calculate(a, b ref.Val, binary bool) ref.Val {
	_, left := a.(types.Double)
	_, right := b.(types.Double)
	if left == right && (!left || binary) {
		return o.sameType(a, b)
	}
	x, ok := toFloat64(a)
	y, okB := toFloat64(b)
	if !ok || !okB {
		return types.MaybeNoSuchOverloadErr(b)
	}
	return types.Double(o.calculateDecimal(x, y))
}

func toFloat64(v ref.Val) (float64, bool) {
	switch v := v.(type) {
	case types.Double:
		return float64(v), true
	case types.Int:
		return float64(v), true
	case types.Uint:
		return float64(v), true
	default:
		return 0, false
	}
}

// calculateDecimal applies the operator using decimal arithmetic. It converts each operand to its
// shortest decimal representation, computes the exact result, and returns the nearest float64.
//
// It falls back to floating-point arithmetic if b is zero, or if an operand is far too large or too
// small to be a price or a measurement.
func (o operator) calculateDecimal(a, b float64) float64 {
	const minMagnitude, maxMagnitude = 1e-30, 1e30
	within := func(f float64) bool { return f == 0 || math.Abs(f) > minMagnitude && math.Abs(f) < maxMagnitude }
	if !within(a) || !within(b) || b == 0 {
		return o.doubles(a, b)
	}
	out, _ := o.exact(new(big.Rat), toExactDecimal(a), toExactDecimal(b)).Float64()
	return out
}

func toExactDecimal(f float64) *big.Rat {
	r, _ := new(big.Rat).SetString(strconv.FormatFloat(f, 'e', -1, 64))
	return r
}

// remainder sets z to a − b·n, where n is the integer part of a/b, and returns z.
func remainder(z, a, b *big.Rat) *big.Rat {
	q := new(big.Rat).Quo(a, b)
	whole := new(big.Rat).SetInt(new(big.Int).Quo(q.Num(), q.Denom()))
	return z.Sub(a, whole.Mul(whole, b))
}
