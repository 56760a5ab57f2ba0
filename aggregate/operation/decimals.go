package operation

import (
	"maps"
	"slices"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// coerceNumbers returns a copy of a JSON value in which every integer whose schema type is "number"
// has been converted to float64. This ensures that 20 and 20.5 behave the same way in arithmetic
// (invariant O10).
func coerceNumbers(v any, schemas ...*jsonschema.Schema) any {
	switch v := v.(type) {
	case int64:
		if hasNumberType(appliedSchemas(schemas)) {
			return float64(v)
		}
	case []any:
		all, out := appliedSchemas(schemas), make([]any, len(v))
		for i, item := range v {
			out[i] = coerceNumbers(item, itemSchemas(all, i)...)
		}
		return out
	case map[string]any:
		all, out := appliedSchemas(schemas), make(map[string]any, len(v))
		for name, member := range v {
			out[name] = coerceNumbers(member, memberSchemas(all, name)...)
		}
		return out
	}
	return v
}

// appliedSchemas returns the given schemas together with all subschemas that apply to the same
// value. It tolerates reference cycles.
func appliedSchemas(schemas []*jsonschema.Schema) (all []*jsonschema.Schema) {
	known := map[*jsonschema.Schema]bool{nil: true}
	for next := slices.Clone(schemas); len(next) > 0; {
		s := next[len(next)-1]
		next = next[:len(next)-1]
		if known[s] {
			continue
		}
		known[s], all = true, append(all, s)
		next = append(append(append(append(next, s.Ref, s.Then, s.Else), s.AllOf...), s.AnyOf...), s.OneOf...)
		next = slices.AppendSeq(next, maps.Values(s.DependentSchemas))
		if s.DynamicRef != nil {
			next = append(next, s.DynamicRef.Ref)
		}
	}
	return all
}

// hasNumberType reports whether at least one schema has the type "number" and none requires an
// integer.
func hasNumberType(schemas []*jsonschema.Schema) (number bool) {
	for _, s := range schemas {
		if s.Types == nil {
			continue
		}
		named := s.Types.ToStrings()
		if slices.Contains(named, "number") {
			number = true
		} else if slices.Contains(named, "integer") {
			return false
		}
	}
	return number
}

func itemSchemas(of []*jsonschema.Schema, i int) (out []*jsonschema.Schema) {
	for _, s := range of {
		if i < len(s.PrefixItems) {
			out = append(out, s.PrefixItems[i])
		} else {
			out = append(out, s.Items2020)
		}
	}
	return fallBackToUnevaluated(out, of, func(s *jsonschema.Schema) *jsonschema.Schema { return s.UnevaluatedItems })
}

// fallBackToUnevaluated returns the subschemas in `about` if any of them is non-nil. Otherwise it
// falls back to the `unevaluatedItems` or `unevaluatedProperties` schemas, which it gets by calling
// `rest` on each parent schema in `of`.
func fallBackToUnevaluated(about, of []*jsonschema.Schema, rest func(*jsonschema.Schema) *jsonschema.Schema) []*jsonschema.Schema {
	if slices.ContainsFunc(about, func(s *jsonschema.Schema) bool { return s != nil }) {
		return about
	}
	for _, s := range of {
		about = append(about, rest(s))
	}
	return about
}

func memberSchemas(of []*jsonschema.Schema, name string) (out []*jsonschema.Schema) {
	for _, s := range of {
		named, ok := s.Properties[name]
		out = append(out, named)
		for pattern, matching := range s.PatternProperties {
			if pattern.MatchString(name) {
				out, ok = append(out, matching), true
			}
		}
		if rest, others := s.AdditionalProperties.(*jsonschema.Schema); others && !ok {
			out = append(out, rest)
		}
	}
	return fallBackToUnevaluated(out, of, func(s *jsonschema.Schema) *jsonschema.Schema { return s.UnevaluatedProperties })
}

// decimalToStringOption returns an option that makes CEL's `string()` function format doubles the
// same way as JSON. Without it, CEL would format a number such as 1234567.5 in exponent notation.
func decimalToStringOption() cel.EnvOption {
	return cel.Function(overloads.TypeConvertString, cel.Overload(overloads.DoubleToString, []*cel.Type{cel.DoubleType}, cel.StringType,
		cel.UnaryBinding(func(v ref.Val) ref.Val {
			text, err := toTemplateText(v)
			if err != nil {
				return types.WrapErr(err)
			}
			return types.String(text)
		})))
}
