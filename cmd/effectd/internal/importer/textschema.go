package importer

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A textNarrower narrows converted schemas for values that are sent as text, in a URL, a header or
// a form. Text has no null, no empty list and no types, so without it a payload could pass a policy
// and be sent exactly like one that the policy refuses (invariant I6).
type textNarrower struct {
	repeatsLists bool // whether a list of one item is sent like that item
	// keepsOpen is set if the schema was loosened. A part without a type may then stand for any
	// structure, so it cannot be narrowed to a string.
	keepsOpen bool
	isInexact bool // whether a part could not be narrowed
}

var combinatorKeywords = []string{"anyOf", "oneOf", "allOf"}

// possibleTypes returns the JSON types that a converted schema accepts, or nil if it accepts any.
func possibleTypes(schema object) (types []string) {
	types = extractStrings(schema["type"])
	if types != nil {
		return types
	}
	values, _ := schema["enum"].([]any)
	if value, ok := schema["const"]; ok {
		values = []any{value}
	}
	for _, value := range values {
		types = append(types, typeOfValue(value))
	}
	for _, keyword := range combinatorKeywords {
		parts, _ := schema[keyword].([]any)
		if types != nil {
			break
		}
		for _, part := range parts {
			some := possibleTypes(part.(object))
			if some == nil && keyword != "allOf" {
				types = nil
				break
			}
			types = append(types, some...)
		}
	}
	slices.Sort(types)
	return slices.Compact(types)
}

func typeOfValue(value any) string {
	switch value.(type) {
	case nil:
		return "null"
	case string:
		return "string"
	case bool:
		return "boolean"
	case float64:
		return "number"
	case []any:
		return "array"
	}
	return "object"
}

// narrow changes a schema so that no two values which it accepts have the same text, and none has
// no text at all.
func (n *textNarrower) narrow(schema object) {
	declared := possibleTypes(schema)
	types := slices.DeleteFunc(slices.Clone(declared), func(t string) bool { return t == "null" })
	switch {
	case declared == nil && n.keepsOpen:
		n.isInexact = true
		return
	case len(types) == 0:
		types = []string{"string"}
	case n.repeatsLists && slices.Contains(types, "array"):
		types = []string{"array"}
	}
	if !slices.Equal(types, declared) {
		setTypes(schema, types...)
	}
	if slices.Contains(types, "string") {
		excludeLookalikes(schema, types)
	}
	parts := structuralParts(schema)
	if slices.Contains(types, "array") && slices.Contains(types, "object") {
		mergeSchemas(schema, object{"propertyNames": object{"pattern": "[^0-9]"}}) // a number would be sent like an index
	}
	for _, part := range parts {
		own := possibleTypes(part)
		if slices.Contains(own, "array") {
			n.narrowList(part)
		}
		if slices.Contains(own, "object") {
			if n.narrowMembers(part); part["required"] == nil {
				raiseMinimum(part, "minProperties")
			}
		}
	}
}

// setTypes restricts a schema to the given types, and removes what applied only to other types.
func setTypes(schema object, types ...string) {
	schema["type"] = toAnySlice(types)
	if len(types) == 1 {
		schema["type"] = types[0]
	}
	kept := keywordsForTypes(schema["type"])
	for _, keyword := range keywordsForTypes(nil) {
		if !slices.Contains(kept, keyword) {
			delete(schema, keyword)
		}
	}
	if schema["default"] == nil {
		delete(schema, "default")
	}
}

// structuralParts returns the alternatives of a schema that consists of alternatives, and otherwise
// the schema itself.
func structuralParts(schema object) (parts []object) {
	for _, keyword := range []string{"anyOf", "oneOf"} {
		items, _ := schema[keyword].([]any)
		if len(items) == 0 || schema["items"] != nil || !hasNoPropertyConstraints(schema) || possibleTypes(object{keyword: items}) == nil {
			continue
		}
		for _, item := range items {
			parts = append(parts, structuralParts(item.(object))...)
		}
		return parts
	}
	return []object{schema}
}

func isCombined(schema object) bool {
	return slices.ContainsFunc(combinatorKeywords, func(keyword string) bool { return schema[keyword] != nil })
}

func (n *textNarrower) narrowList(schema object) {
	raiseMinimum(schema, "minItems")
	if schema["prefixItems"] != nil || schema["items"] == nil && isCombined(schema) {
		n.isInexact = true
		return
	}
	n.narrow(ensureSubschema(schema, "items"))
}

// narrowMembers narrows the members of an object, including those that it does not list.
func (n *textNarrower) narrowMembers(schema object) {
	members, _ := schema["properties"].(object)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		n.narrow(members[name].(object))
	}
	if isCombined(schema) {
		n.isInexact = true // the other parts may declare more members
	} else if schema["additionalProperties"] != false {
		n.narrow(ensureSubschema(schema, "additionalProperties"))
	}
}

func ensureSubschema(schema object, keyword string) object {
	if _, ok := schema[keyword].(object); !ok {
		schema[keyword] = object{}
	}
	return schema[keyword].(object)
}

func raiseMinimum(schema object, keyword string) {
	least, _ := schema[keyword].(float64)
	schema[keyword] = max(least, 1)
}

// excludeLookalikes refuses the strings that spell a value of one of the schema's other types.
func excludeLookalikes(schema object, types []string) {
	const integer = `0|-?[1-9][0-9]{0,15}`
	spellings := map[string]string{"boolean": "true|false", "integer": integer, "number": integer + `|-?(0|[1-9][0-9]*)\.[0-9]*[1-9]`}
	var patterns []string
	for _, t := range types {
		if spellings[t] != "" {
			patterns = append(patterns, spellings[t])
		}
	}
	if pattern := "^(" + strings.Join(patterns, "|") + ")$"; patterns != nil && mayBeSpelled(schema, regexp.MustCompile(pattern)) {
		excludeStrings(schema, pattern)
	}
}

// mayBeSpelled reports whether a schema may accept a string that matches the pattern.
func mayBeSpelled(schema object, pattern *regexp.Regexp) bool {
	return slices.ContainsFunc(structuralParts(schema), func(part object) bool {
		if values, ok := part["enum"].([]any); ok {
			return slices.ContainsFunc(extractStrings(values), pattern.MatchString)
		}
		return slices.Contains(possibleTypes(part), "string")
	})
}

// excludeStrings makes a schema refuse the strings that match a pattern.
func excludeStrings(schema object, pattern string) {
	mergeSchemas(schema, object{"not": object{"type": "string", "pattern": pattern}})
}

// excludeSeparator makes a schema refuse the strings that contain a separator, or that could form
// one with the separator beside them.
func excludeSeparator(schema object, separator string) {
	quoted := regexp.QuoteMeta(separator)
	if len(separator) == 1 {
		mergeSchemas(schema, object{"pattern": "^[^" + quoted + "]*$"})
		return
	}
	edge := "[" + strings.ReplaceAll(quoted, "-", `\-`) + "]"
	excludeStrings(schema, quoted+"|^"+edge+"|"+edge+"$")
}
