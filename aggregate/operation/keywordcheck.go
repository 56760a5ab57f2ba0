package operation

import (
	"slices"
	"strings"
)

// JSON Schema silently ignores some keywords, such as a `format` with an unknown value or
// `maxLength` on a number. These keywords are rejected in a proposed contract, because the author
// would otherwise rely on a check that is never performed (invariant O2).

// validatedFormats lists the values of the `format` keyword that are validated.
var validatedFormats = []string{"date", "date-time", "duration", effectRefFormatName, "email", "hostname", "ipv4", "ipv6", "iri", "iri-reference", "json-pointer",
	"regex", "relative-json-pointer", "time", "uri", "uri-reference", "uri-template", "uuid"}

// supportedKeywordValues lists, for each of these schema keywords, the values that the validator
// supports.
var supportedKeywordValues = map[string][]string{
	"format": validatedFormats, "contentEncoding": {"base64"}, "contentMediaType": {"application/json"},
}

// keywordTypes lists the types that each keyword applies to. Other keywords apply to all types.
var keywordTypes = func() map[string][]string {
	out := map[string][]string{}
	for types, names := range map[string]string{
		"string":         "minLength maxLength pattern format contentEncoding contentMediaType contentSchema",
		"number integer": "multipleOf minimum maximum exclusiveMinimum exclusiveMaximum",
		"array":          "items prefixItems contains minContains maxContains minItems maxItems uniqueItems unevaluatedItems",
		"object": "properties patternProperties additionalProperties propertyNames minProperties maxProperties required " +
			"dependentRequired dependentSchemas unevaluatedProperties",
	} {
		for _, name := range strings.Fields(names) {
			out[name] = strings.Fields(types)
		}
	}
	return out
}()

// companionKeywords maps each keyword to the sibling keywords that it depends on. A keyword has no
// effect unless at least one of its companions is present.
var companionKeywords = map[string][]string{
	"if": {"then", "else"}, "then": {"if"}, "else": {"if"}, "minContains": {"contains"}, "maxContains": {"contains"},
	"contentSchema": {"contentMediaType"},
}

// checkIneffectiveKeywords reports an error for each keyword in schema that has no effect.
func (c *compiler) checkIneffectiveKeywords(schema *node) {
	types := schema.get("type").stringValues()
	for _, f := range schema.fields {
		fault := func(format string, args ...any) {
			c.errorAt(f.line, f.column, joinKey(schema.key, f.name), format, args...)
		}
		if can, known := supportedKeywordValues[f.name]; known && f.value.shape == stringNode && !slices.Contains(can, f.value.text) {
			fault("%q is not supported; expected one of %s", f.value.text, strings.Join(can, ", "))
		}
		if of, some := keywordTypes[f.name]; some && len(types) > 0 && !slices.ContainsFunc(of, func(t string) bool { return slices.Contains(types, t) }) {
			fault("this keyword has no effect on values of type %s; it applies only to type %s", strings.Join(types, " or "), strings.Join(of, " or "))
		}
		if needs, some := companionKeywords[f.name]; some && !slices.ContainsFunc(needs, func(name string) bool { return schema.get(name) != nil }) {
			fault("this keyword has no effect without %s", strings.Join(needs, " or "))
		}
	}
}

// stringValues returns the strings in n, which is either a string or a list.
func (n *node) stringValues() (out []string) {
	if n == nil {
		return nil
	}
	for _, item := range append(slices.Clone(n.items), n) {
		if item.shape == stringNode {
			out = append(out, item.text)
		}
	}
	return out
}
