package operation

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// minHiddenDigits is the minimum number of digits that a number must have in order to be scrubbed.
// Shorter numbers would match too much unrelated text.
const minHiddenDigits = 8

// Hidden returns the values of the payload fields that the contract does not expose, formatted as
// they might appear in a response. The result is sorted longest first, because one value can
// contain another. It omits strings shorter than four bytes and numbers shorter than eight digits.
func (c *Contract) Hidden(p Payload) []string {
	var out []string
	if fields, ok := p.value.(map[string]any); ok {
		for name, v := range fields {
			if !slices.Contains(c.Exposes, name) {
				out = appendHiddenValues(out, v)
			}
		}
	} else {
		out = appendHiddenValues(out, p.value)
	}
	slices.SortFunc(out, func(a, b string) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b)) })
	return slices.Compact(out)
}

func appendHiddenValues(out []string, v any) []string {
	switch v := v.(type) {
	case string:
		if len(v) >= minSecretLen {
			out = append(out, v)
		}
	case int64:
		if s := strconv.FormatInt(v, 10); len(s) >= minHiddenDigits {
			out = append(out, s)
		}
	case []any:
		for _, item := range v {
			out = appendHiddenValues(out, item)
		}
	case map[string]any:
		for _, item := range v {
			out = appendHiddenValues(out, item)
		}
	}
	return out
}

// checkPayloadMode refuses a file that would put fields which it does not expose into the log, without saying so.
func (x *examiner) checkPayloadMode() {
	if x.root.get("payload") != nil {
		return
	}
	fields, isClosed := findPossibleFields(x.schema, 0)
	slices.Sort(fields)
	hidden := slices.DeleteFunc(slices.Compact(fields), func(name string) bool { return slices.Contains(x.Exposes, name) })
	next := `add "payload: protected" to keep only the exposed fields in the log, or "payload: plain" if nothing in a payload will ever have to be erased`
	if !isClosed {
		hidden = append(hidden, "any field that the schema does not list")
	}
	if len(hidden) > 0 {
		x.add("payload", "missing, so these fields would stay in the log for good, although they are not exposed: "+strings.Join(hidden, ", "), next, false)
	}
}

// maxFieldSearchDepth ends the search in a schema whose alternatives refer to itself.
const maxFieldSearchDepth = 4

// findPossibleFields returns the top-level fields that a schema allows by name, and whether it forbids all others.
func findPossibleFields(schema *jsonschema.Schema, depth int) (fields []string, isClosed bool) {
	if depth > maxFieldSearchDepth {
		return nil, false
	}
	isFalse := func(s *jsonschema.Schema) bool { return s != nil && s.Bool != nil && !*s.Bool }
	all := withConjuncts(schema)
	forbidsUnevaluated, evaluatesOthers := false, false
	for _, s := range all {
		named := slices.DeleteFunc(slices.Collect(maps.Keys(s.Properties)), func(name string) bool { return isFalse(s.Properties[name]) })
		if s.AdditionalProperties == false && len(s.PatternProperties) == 0 || isFalse(s) {
			return named, true
		}
		if s.MaxProperties != nil && *s.MaxProperties == 0 {
			return nil, true
		}
		fields = append(fields, named...)
		forbidsUnevaluated = forbidsUnevaluated || isFalse(s.UnevaluatedProperties)
		evaluatesOthers = evaluatesOthers || s.AdditionalProperties != nil || len(s.PatternProperties)+len(s.DependentSchemas) > 0 || s.If != nil
		for _, alternatives := range [][]*jsonschema.Schema{s.AnyOf, s.OneOf} {
			areClosed := len(alternatives) > 0
			for _, alternative := range alternatives {
				more, closes := findPossibleFields(alternative, depth+1)
				fields, areClosed, evaluatesOthers = append(fields, more...), areClosed && closes, true
			}
			isClosed = isClosed || areClosed
		}
	}
	return fields, isClosed || forbidsUnevaluated && !evaluatesOthers
}
