package operation

import (
	"maps"
	"math/big"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// This file finds the limits that a version's schema has tightened on the fields of an earlier version.

// A schemaComparison holds the pairs of schemas that have been compared, because a schema can refer to itself.
type schemaComparison map[[2]*jsonschema.Schema]bool

// findTightened names each field, at or below `path`, for which `earlier` allows a value that a limit of `newest` forbids.
func (seen schemaComparison) findTightened(path string, newest, earlier *jsonschema.Schema) (names []string) {
	pair := [2]*jsonschema.Schema{newest, earlier}
	if newest == nil || earlier == nil || seen[pair] {
		return nil
	}
	seen[pair] = true
	if isTightened(newest, earlier) {
		names = append(names, "the limits of "+path)
	}
	for _, n := range withConjuncts(newest) {
		for _, e := range withConjuncts(earlier) {
			for _, name := range slices.Sorted(maps.Keys(n.Properties)) {
				names = append(names, seen.findTightened(path+"."+name, n.Properties[name], e.Properties[name])...)
			}
			names = append(names, seen.findTightened(path+"[]", n.Items2020, e.Items2020)...)
		}
	}
	return slices.Compact(names)
}

func isTightened(newest, earlier *jsonschema.Schema) bool {
	old := withConjuncts(earlier)
	for _, e := range old {
		if values := listedValues(e); values != nil {
			return slices.ContainsFunc(values, func(v any) bool { return earlier.Validate(v) == nil && newest.Validate(v) != nil })
		}
	}
	for _, n := range withConjuncts(newest) {
		hasPattern := func(e *jsonschema.Schema) bool { return e.Pattern != nil && e.Pattern.String() == n.Pattern.String() }
		if listedValues(n) != nil || n.Pattern != nil && !slices.ContainsFunc(old, hasPattern) {
			return true
		}
		for i, limit := range upperBounds(n) {
			isKept := func(e *jsonschema.Schema) bool { own := upperBounds(e)[i]; return own != nil && own.Cmp(limit) <= 0 }
			if limit != nil && !slices.ContainsFunc(old, isKept) {
				return true
			}
		}
	}
	return false
}

// listedValues returns the only values that s allows, or nil if it does not list them.
func listedValues(s *jsonschema.Schema) []any {
	switch {
	case s.Const != nil:
		return []any{*s.Const}
	case s.Enum != nil:
		return s.Enum.Values
	}
	return nil
}

// upperBounds returns the limits of s, with the lower ones negated. An exclusive limit is moved inward: by one for an
// integer, and otherwise by less than any amount.
func upperBounds(s *jsonschema.Schema) [6]*big.Rat {
	step := big.NewRat(1, 1<<62)
	if s.Types != nil && slices.Contains(s.Types.ToStrings(), "integer") {
		step = big.NewRat(1, 1)
	}
	number := func(sign int64, inclusive, exclusive *big.Rat) (limit *big.Rat) {
		if exclusive != nil && (inclusive == nil || int64(inclusive.Cmp(exclusive)) != -sign) {
			limit = new(big.Rat).Mul(exclusive, big.NewRat(sign, 1))
			return limit.Sub(limit, step)
		}
		if inclusive != nil {
			limit = new(big.Rat).Mul(inclusive, big.NewRat(sign, 1))
		}
		return limit
	}
	size := func(sign int64, n *int) *big.Rat {
		if n == nil || sign < 0 && *n == 0 {
			return nil
		}
		return big.NewRat(sign*int64(*n), 1)
	}
	return [...]*big.Rat{number(1, s.Maximum, s.ExclusiveMaximum), number(-1, s.Minimum, s.ExclusiveMinimum),
		size(1, s.MaxLength), size(-1, s.MinLength), size(1, s.MaxItems), size(-1, s.MinItems)}
}
