package importer

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
)

// A schemaLimit limits how much of a nested schema is converted. `depth` is the deepest level that
// is converted, and `described` is the deepest level whose descriptions are kept. Top-level payload
// fields are at level 1.
type schemaLimit struct{ depth, described int }

// schemaLimits are tried in order until the generated operation fits within the file size limit.
var schemaLimits = []schemaLimit{{14, 14}, {14, 1}, {5, 1}, {3, 1}, {2, 1}, {1, 1}, {1, -1}}

const (
	// schemaBudget limits the amount of work in one conversion attempt (invariant I4). Work is
	// measured roughly in bytes read or written.
	schemaBudget    = 4 * maxFileBytes
	stepCost        = 8
	maxRefChainLen  = 32
	maxPatternBytes = 1000
	maxLiteralDepth = 8
)

// A schemaConverter converts the schemas of one operation from OpenAPI 3, or from any draft of JSON
// Schema, to the dialect that operation files use. It inlines references. A subschema that cannot
// be converted is replaced by one that accepts any value.
type schemaConverter struct {
	limit    schemaLimit
	root     any
	budget   int      // the remaining work budget; negative once the conversion has exceeded it
	open     []string // the references that are being expanded
	loosened int      // the number of subschemas that became more permissive during conversion
	err      error
	// enclosing holds the outermost schema that is being converted at each depth. The others at that
	// depth are its parts.
	enclosing map[int]object
}

// spendBudget deducts n bytes from the budget, and reports whether the budget was sufficient.
func (s *schemaConverter) spendBudget(n int) bool {
	s.budget -= n
	return s.budget >= 0
}

// keywordsByType lists the keywords that apply to each type. Operation files reject all other
// keywords.
var keywordsByType = map[string][]string{
	"string":  {"minLength", "maxLength", "pattern", "format"},
	"number":  numberKeywords,
	"integer": numberKeywords,
	"array":   {"items", "prefixItems", "minItems", "maxItems", "uniqueItems"},
	"object":  {"properties", "additionalProperties", "required", "minProperties", "maxProperties", "propertyNames"},
	"boolean": nil, "null": nil,
}

var (
	numberKeywords   = []string{"minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"}
	supportedFormats = strings.Fields("date date-time duration email hostname ipv4 ipv6 time uri uri-reference uuid")
	// droppedKeywords lists the JSON Schema keywords that the converter does not support and
	// therefore drops.
	droppedKeywords = strings.Fields("if contains patternProperties dependencies dependentRequired dependentSchemas " +
		"unevaluatedProperties unevaluatedItems $dynamicRef $recursiveRef")
)

// convert converts the schema v, which describes a value at the given nesting depth in the payload.
func (s *schemaConverter) convert(v any, depth int) object {
	in, _ := v.(object)
	if s.enclosing == nil {
		s.enclosing = map[int]object{}
	}
	if s.enclosing[depth] == nil {
		s.enclosing[depth] = in
		defer delete(s.enclosing, depth)
	}
	switch {
	case !s.spendBudget(stepCost * (1 + len(in))):
		return object{}
	case v == false:
		return object{"not": object{}}
	case in["$ref"] != nil:
		return s.expandRef(in, depth)
	}
	out := object{}
	s.convertTypes(in, out)
	if text, ok := in["description"].(string); ok && text != "" && depth <= s.limit.described {
		out["description"] = truncate(text, maxDescriptionBytes/2)
		s.spendBudget(min(len(text), maxDescriptionBytes/2))
	}
	if depth > s.limit.depth {
		s.loosened++
		return out
	}
	for _, keyword := range keywordsForTypes(out["type"]) {
		if value, ok := in[keyword]; ok {
			s.convertTypeKeyword(in, out, keyword, value, depth)
		}
	}
	s.copyLiteralKeywords(in, out)
	if slices.ContainsFunc(droppedKeywords, func(keyword string) bool { return in[keyword] != nil }) {
		s.loosened++
	}
	return s.convertCombinators(in, out, depth)
}

func (s *schemaConverter) convertTypes(in, out object) {
	if items, _ := in["type"].([]any); !s.spendBudget(len(items)) {
		return
	}
	types := extractStrings(in["type"])
	if len(types) > 0 && in["nullable"] == true {
		types = append(types, "null")
	}
	slices.Sort(types)
	types = slices.Compact(types)
	switch {
	case slices.ContainsFunc(types, func(t string) bool { _, ok := keywordsByType[t]; return !ok }):
		s.loosened++
	case len(types) == 1:
		out["type"] = types[0]
	case len(types) > 1:
		out["type"] = toAnySlice(types)
	}
}

// keywordsForTypes returns the keywords that apply to the given types. The argument is the value of
// a schema's "type" keyword, and may be nil.
func keywordsForTypes(types any) (keywords []string) {
	for name, some := range keywordsByType {
		if types == nil || slices.Contains(extractStrings(types), name) {
			keywords = append(keywords, some...)
		}
	}
	slices.Sort(keywords)
	return slices.Compact(keywords)
}

// convertTypeKeyword converts a type-specific keyword, such as "properties" or "minimum".
func (s *schemaConverter) convertTypeKeyword(in, out object, keyword string, value any, depth int) {
	switch text, _ := value.(string); keyword {
	case "properties":
		out[keyword] = s.convertProperties(value, depth)
	case "required":
		s.convertRequired(in, out, depth)
	case "additionalProperties":
		switch {
		case in["patternProperties"] != nil:
			// The converter drops "patternProperties". Without it, "additionalProperties" would
			// reject valid properties, so that keyword is dropped too.
		case value == false || value == true:
			out[keyword] = value
		default:
			out[keyword] = s.convert(value, depth+1)
		}
	case "items", "prefixItems", "propertyNames":
		if tuple, ok := value.([]any); ok && keyword != "propertyNames" {
			if len(tuple) > 0 {
				out["prefixItems"] = s.convertList(tuple, depth+1)
			}
		} else if keyword != "prefixItems" {
			out[keyword] = s.convert(value, depth+1)
		}
	case "format":
		if slices.Contains(supportedFormats, text) {
			out[keyword] = text
		}
	case "pattern":
		if len(text) > maxPatternBytes || !s.spendBudget(len(text)) || !isSupportedPattern(text) {
			s.loosened++
		} else {
			out[keyword] = text
		}
	case "uniqueItems":
		out[keyword] = value == true
	default:
		n, ok := value.(float64)
		if exclusive := map[string]string{"minimum": "exclusiveMinimum", "maximum": "exclusiveMaximum"}[keyword]; exclusive != "" && in[exclusive] == true {
			keyword = exclusive // OpenAPI 3.0 marks a bound as exclusive with a boolean.
		}
		if ok && isExactlyRepresentable(n) {
			out[keyword] = n
		}
	}
}

func isSupportedPattern(text string) bool {
	_, err := regexp.Compile(text)
	return err == nil && truncate(text, len(text)) == text
}

// isExactlyRepresentable reports whether an operation file can represent n exactly.
func isExactlyRepresentable(n float64) bool { return math.Abs(n) <= float64(events.MaxAmount) }

// convertProperties converts the schemas of an object's properties. It omits properties that appear
// only in responses.
func (s *schemaConverter) convertProperties(value any, depth int) object {
	in, _ := value.(object)
	out := object{}
	if !s.spendBudget(stepCost * len(in)) {
		return out
	}
	for _, name := range slices.Sorted(maps.Keys(in)) {
		if !isResponseOnly(in[name]) && s.spendBudget(len(name)) {
			out[name] = s.convert(in[name], depth+1)
		}
	}
	return out
}

func isResponseOnly(property any) bool {
	schema, _ := property.(object)
	return schema["readOnly"] == true
}

func (s *schemaConverter) convertRequired(in, out object, depth int) {
	items, _ := in["required"].([]any)
	if !s.isWithinBudget(items, 0) {
		return
	}
	parts := append(s.listParts(s.enclosing[depth]), in)
	names := slices.DeleteFunc(extractStrings(items), func(name string) bool {
		return s.hasReadOnlyProperty(parts, name)
	})
	if slices.Sort(names); len(names) > 0 {
		out["required"] = toAnySlice(slices.Compact(names))
	}
}

func (s *schemaConverter) convertList(items []any, depth int) (out []any) {
	for _, item := range items {
		if s.budget >= 0 {
			out = append(out, s.convert(item, depth))
		}
	}
	return out
}

// copyLiteralKeywords copies the keywords that contain literal values instead of schemas.
func (s *schemaConverter) copyLiteralKeywords(in, out object) {
	for _, keyword := range []string{"enum", "const", "default"} {
		value, ok := in[keyword]
		items, _ := value.([]any)
		switch {
		case !ok:
		case !s.isWithinBudget(value, 0) || keyword == "enum" && len(items) == 0:
			s.loosened++
		case keyword == "enum" && in["nullable"] == true && !slices.ContainsFunc(items, func(item any) bool { return item == nil }):
			out[keyword] = append(slices.Clone(items), nil)
		default:
			out[keyword] = value
		}
	}
}

// isWithinBudget deducts the value's size from the budget, and reports whether the value can be
// included in an operation file.
func (s *schemaConverter) isWithinBudget(value any, depth int) bool {
	if !s.spendBudget(1) || depth > maxLiteralDepth {
		return false
	}
	switch v := value.(type) {
	case string:
		return s.spendBudget(len(v))
	case float64:
		return isExactlyRepresentable(v)
	case []any:
		return !slices.ContainsFunc(v, func(item any) bool { return !s.isWithinBudget(item, depth+1) })
	case object:
		if !s.spendBudget(len(v)) {
			return false
		}
		return !slices.ContainsFunc(slices.Sorted(maps.Keys(v)), func(name string) bool {
			return !s.spendBudget(len(name)) || !s.isWithinBudget(v[name], depth+1)
		})
	}
	return true
}

// convertCombinators converts the keywords that combine schemas, such as "anyOf". Conversion can
// make a subschema more permissive than the original, which would cause "not" and "oneOf" to reject
// valid values. In that case, those two keywords are relaxed.
func (s *schemaConverter) convertCombinators(in, out object, depth int) object {
	if in["not"] != nil {
		before := s.loosened
		if not := s.convert(in["not"], depth+1); s.loosened == before {
			out["not"] = not
		}
	}
	for _, keyword := range []string{"anyOf", "oneOf"} {
		before := s.loosened
		items, _ := in[keyword].([]any)
		if parts := s.convertList(items, depth+1); parts != nil && s.loosened == before {
			out[keyword] = parts
		} else if parts != nil {
			out["anyOf"] = parts
		}
	}
	// The subschemas of "allOf" describe the same value as their parent, so they do not increase
	// the depth. Their nesting is limited by maxRefChainLen instead.
	items, _ := in["allOf"].([]any)
	if len(items) > 0 && len(s.open) >= maxRefChainLen {
		s.loosened++
		return out
	}
	s.open = append(s.open, "")
	for _, part := range s.convertList(items, depth) {
		out = mergeSchemas(out, part.(object))
	}
	s.open = s.open[:len(s.open)-1]
	return out
}

// mergeSchemas returns a schema that accepts only values matching both a and b. It may modify a.
func mergeSchemas(a, b object) object {
	aFields, _ := a["properties"].(object)
	bFields, _ := b["properties"].(object)
	isSeparable := a["additionalProperties"] == nil && b["additionalProperties"] == nil || hasNoPropertyConstraints(a) || hasNoPropertyConstraints(b)
	for name := range bFields {
		isSeparable = isSeparable && aFields[name] == nil
	}
	for keyword, value := range b {
		switch _, inBoth := a[keyword]; keyword {
		case "properties", "required", "description", "default":
		default:
			isSeparable = isSeparable && (!inBoth || keyword == "type" && formatFlow(value) == formatFlow(a[keyword]))
		}
	}
	if !isSeparable {
		all, _ := a["allOf"].([]any)
		a["allOf"] = append(all, b)
		return a
	}
	for keyword, value := range b {
		switch _, inBoth := a[keyword]; {
		case !inBoth:
			a[keyword] = value
		case keyword == "properties":
			maps.Copy(aFields, bFields)
		case keyword == "required":
			a[keyword] = toAnySlice(slices.Compact(slices.Sorted(slices.Values(append(extractStrings(a[keyword]), extractStrings(value)...)))))
		}
	}
	return a
}

// hasNoPropertyConstraints reports whether a converted schema places no constraints on object
// properties.
func hasNoPropertyConstraints(schema object) bool {
	return schema["properties"] == nil && schema["additionalProperties"] == nil
}

// expandRef converts a schema that contains a $ref by inlining the target. A recursive reference
// becomes a schema that accepts any value.
func (s *schemaConverter) expandRef(in object, depth int) object {
	ref, _ := in["$ref"].(string)
	if !s.spendBudget(len(ref)) {
		return object{}
	}
	target, err := resolveRef(s.root, ref)
	if err != nil {
		s.err = err
	}
	if err != nil || slices.Contains(s.open, ref) || len(s.open) >= maxRefChainLen {
		s.loosened++
		return object{}
	}
	s.open = append(s.open, ref)
	defer func() { s.open = s.open[:len(s.open)-1] }()
	siblings := maps.Clone(in)
	delete(siblings, "$ref")
	if len(siblings) == 0 {
		return s.convert(target, depth)
	}
	return mergeSchemas(s.convert(siblings, depth), s.convert(target, depth))
}

var pointerUnescaper = strings.NewReplacer("~1", "/", "~0", "~")

// resolveRef returns the target of a reference, which must be a JSON Pointer into root.
func resolveRef(root any, ref string) (any, error) {
	pointer, err := url.PathUnescape(ref)
	if err != nil || pointer != "#" && !strings.HasPrefix(pointer, "#/") {
		return nil, fmt.Errorf("the reference %.100q does not point to a location within this document", ref)
	}
	v := root
	for _, token := range strings.Split(pointer, "/")[1:] {
		items, _ := v.([]any)
		members, _ := v.(object)
		if i, err := strconv.Atoi(token); err == nil && 0 <= i && i < len(items) {
			v = items[i]
		} else {
			v = members[pointerUnescaper.Replace(token)]
			if v == nil {
				return nil, fmt.Errorf("the target of the reference %.100q does not exist", ref)
			}
		}
	}
	return v, nil
}

// isPlainObjectSchema reports whether a converted schema describes an object whose fields are
// constrained only by the "properties" keyword.
func isPlainObjectSchema(schema object) bool {
	for keyword, value := range schema {
		switch keyword {
		case "properties", "required", "description", "default":
		case "type":
			if value != "object" {
				return false
			}
		default:
			if keyword != "additionalProperties" || value != false {
				return false
			}
		}
	}
	properties, _ := schema["properties"].(object)
	return (len(properties) > 0 || schema["additionalProperties"] == false) &&
		!slices.ContainsFunc(extractStrings(schema["required"]), func(name string) bool { return properties[name] == nil })
}
