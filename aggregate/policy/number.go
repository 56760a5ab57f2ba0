package policy

import (
	"math/big"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
)

// JSON does not distinguish integers such as 20000 from fractions such as 20000.5, so policies
// compare numbers by value, regardless of their Cedar type. Every value has exactly one
// representation. An integer is a Long, a fraction is a Decimal if it fits in one, and any other
// number is a [bigNumber]. As a result, equality, sets and records work without special cases.

// A bigNumber is a number that no Cedar type can represent. String functions operate on its decimal
// representation.
type bigNumber struct {
	text
	exact *big.Rat // nil if this wraps a string that is being looked up in a set of numbers
}

type text = types.String

// Equal implements [types.Value].
func (n bigNumber) Equal(other types.Value) bool {
	switch o := other.(type) {
	case bigNumber:
		if n.exact == nil || o.exact == nil {
			return n.text == o.text
		}
		return n.exact.Cmp(o.exact) == 0
	case types.String:
		return n.text == o
	default:
		return false
	}
}

func valuesEqual(a, b types.Value) bool {
	if n, ok := b.(bigNumber); ok {
		return n.Equal(a)
	}
	return a.Equal(b)
}

// toRat returns the value of a number as a new big.Rat, or nil if v is not a number.
func toRat(v types.Value) *big.Rat {
	switch v := v.(type) {
	case types.Long:
		return new(big.Rat).SetInt64(int64(v))
	case types.Decimal:
		r, _ := new(big.Rat).SetString(v.String())
		return r
	case bigNumber:
		if v.exact == nil {
			return nil
		}
		return new(big.Rat).Set(v.exact)
	default:
		return nil
	}
}

// normalizeNumber converts an integral decimal to a Long, so 5.0 becomes 5.
func normalizeNumber(v types.Value) types.Value {
	if d, ok := v.(types.Decimal); ok && strings.HasSuffix(d.String(), ".0") {
		return types.Long(toRat(d).Num().Int64())
	}
	return v
}

// numberFromRat returns the canonical representation of r. It returns false if r is out of range.
func numberFromRat(r *big.Rat) (types.Value, bool) {
	if r.IsInt() {
		return types.Long(r.Num().Int64()), r.Num().IsInt64()
	}
	digits, _ := r.FloatPrec()
	exact := r.FloatString(digits)
	if d, err := types.ParseDecimal(exact); err == nil {
		return d, true
	}
	return bigNumber{text(exact), r}, len(exact) <= maxDigits
}

// maxDigits is the maximum length of an arithmetic result, in characters.
const maxDigits = 64

// orderedValue is implemented by Cedar's ordered types.
type orderedValue interface {
	LessThan(types.Value) (bool, error)
	LessThanOrEqual(types.Value) (bool, error)
}

// compare applies a comparison operator to two numbers, times or durations.
func compare(operator string, a, b types.Value) (types.Value, *evalError) {
	var less, equal bool
	m, whole := a.(types.Long)
	n, both := b.(types.Long)
	if whole && both {
		less, equal = m < n, m == n
	} else if m, n := toRat(a), toRat(b); m != nil && n != nil {
		less, equal = m.Cmp(n) < 0, m.Cmp(n) == 0
	} else {
		other, ok := a.(orderedValue)
		if !ok || m != nil || n != nil {
			return nil, newEvalError(describeValueType(a), " ", operator, " ", describeValueType(b), " is not a valid comparison")
		}
		below, err := other.LessThan(b)
		within, _ := other.LessThanOrEqual(b)
		if err != nil {
			return nil, newEvalError(describeValueType(a), " ", operator, " ", describeValueType(b), " is not a valid comparison")
		}
		less, equal = below, within && !below
	}
	switch operator {
	case "<":
		return types.Boolean(less), nil
	case "<=":
		return types.Boolean(less || equal), nil
	case ">":
		return types.Boolean(!less && !equal), nil
	default:
		return types.Boolean(!less), nil
	}
}

// evalArithmetic adds, subtracts or multiplies two numbers. As in Cedar, it fails if an integer
// result overflows 64 bits.
func evalArithmetic(operator string, a, b types.Value) (types.Value, *evalError) {
	m, n := toRat(a), toRat(b)
	if m == nil || n == nil {
		return nil, newEvalError(describeValueType(a), " ", operator, " ", describeValueType(b), " is not a valid arithmetic operation")
	}
	switch operator {
	case "+":
		m.Add(m, n)
	case "-":
		m.Sub(m, n)
	default:
		m.Mul(m, n)
	}
	out, ok := numberFromRat(m)
	if !ok {
		return nil, newEvalError("the result of an arithmetic operation is out of range")
	}
	return out, nil
}
