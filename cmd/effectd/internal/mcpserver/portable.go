package mcpserver

import (
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// These constants bound the work done by [makePortableSchema]. A subschema that exceeds a limit is
// replaced by a schema that accepts any value. The ledger still validates the payload against the
// operation's original schema.
const (
	maxExpansions = 3    // maximum depth to which a recursive reference is expanded
	maxSubschemas = 2000 // maximum total number of subschemas
)

// makePortableSchema returns a copy of a JSON Schema in a form that LLM APIs accept as part of a
// tool's schema. The copy does not contain references or boolean subschemas. In addition, every
// object schema has a `properties` keyword, and every array schema has an `items` keyword. The copy
// accepts every value that the original accepts.
func makePortableSchema(root any) any {
	return (&schemaInliner{root: root, open: map[string]int{}}).inlineSchema(root)
}

type schemaInliner struct {
	root      any
	open      map[string]int // current expansion depth of each reference
	count     int            // number of subschemas visited so far
	truncated int            // number of subschemas replaced by a schema that accepts any value
}

func (n *schemaInliner) inlineSchema(v any) object {
	s, ok := v.(object)
	n.count++
	switch {
	case v == false:
		return object{"not": object{}}
	case !ok:
		return object{}
	case n.count > maxSubschemas:
		n.truncated++
		return object{}
	}
	out := object{}
	before := n.truncated
	for _, keyword := range slices.Sorted(maps.Keys(s)) {
		n.copyKeyword(out, keyword, s[keyword])
	}
	if ref, ok := s["$ref"].(string); ok {
		out = mergeSchemas(out, n.expand(ref))
	}
	if _, ok := s["$dynamicRef"]; ok {
		n.truncated++
	}
	// If a subschema was truncated, the fields and items that it declared are now undeclared.
	// Remove the keywords that would reject them.
	if n.truncated > before {
		delete(out, "unevaluatedProperties")
		delete(out, "unevaluatedItems")
	}
	if hasType(out, "object") && out["properties"] == nil {
		out["properties"] = object{}
	}
	if hasType(out, "array") && out["items"] == nil && out["unevaluatedItems"] == nil {
		out["items"] = object{}
	}
	return out
}

// copyKeyword copies a schema keyword and its value into `out`, inlining any subschemas in the
// value.
func (n *schemaInliner) copyKeyword(out object, keyword string, v any) {
	before := n.truncated
	switch keyword {
	case "$schema", "$id", "$anchor", "$dynamicAnchor", "$dynamicRef", "$ref", "$defs", "definitions", "$comment":
		return
	case "x-mcp-header":
		// Drop this keyword, because it would make a client copy the argument into an HTTP header.
		return
	case "properties", "patternProperties", "dependentSchemas":
		named, _ := v.(object)
		schemas := object{}
		for _, name := range slices.Sorted(maps.Keys(named)) {
			schemas[name] = n.inlineSchema(named[name])
		}
		v = schemas
	case "allOf", "anyOf", "oneOf", "prefixItems":
		list, _ := v.([]any)
		schemas := make([]any, len(list))
		for i := range list {
			schemas[i] = n.inlineSchema(list[i])
		}
		v = schemas
	case "additionalProperties", "unevaluatedProperties", "unevaluatedItems":
		if _, isBool := v.(bool); !isBool {
			v = n.inlineSchema(v)
		}
	case "items", "contains", "not", "if", "then", "else", "propertyNames", "contentSchema":
		v = n.inlineSchema(v)
	}
	// Truncation makes a subschema accept more values. Under the keywords below, that could cause
	// the enclosing schema to reject valid values, so the keyword is relaxed or dropped.
	switch loosened := n.truncated > before; {
	case loosened && keyword == "oneOf" && out["anyOf"] == nil:
		out["anyOf"] = v
	case loosened && slices.Contains([]string{"oneOf", "not", "if", "contains"}, keyword):
	default:
		out[keyword] = v
	}
}

// expand returns the schema that `ref` points to, with its own references inlined.
func (n *schemaInliner) expand(ref string) object {
	target, found := n.resolve(ref)
	if !found || n.open[ref] == maxExpansions {
		n.truncated++
		return object{}
	}
	n.open[ref]++
	defer func() { n.open[ref]-- }()
	return n.inlineSchema(target)
}

// resolve returns the value that `ref` points to. It only supports references that are JSON
// Pointers into the root schema.
func (n *schemaInliner) resolve(ref string) (any, bool) {
	pointer, err := url.PathUnescape(ref)
	if err != nil || pointer != "#" && !strings.HasPrefix(pointer, "#/") {
		return nil, false
	}
	v := n.root
	for _, token := range strings.Split(pointer, "/")[1:] {
		token = strings.NewReplacer("~1", "/", "~0", "~").Replace(token)
		list, _ := v.([]any)
		if i, err := strconv.Atoi(token); err == nil && 0 <= i && i < len(list) {
			v = list[i]
		} else if members, _ := v.(object); members[token] != nil {
			v = members[token]
		} else {
			return nil, false
		}
	}
	return v, true
}

// mergeSchemas combines a schema with the target of its $ref. A value must satisfy both to match
// the result.
func mergeSchemas(s, target object) object {
	for keyword := range s {
		if !slices.Contains([]string{"title", "description", "default", "examples"}, keyword) {
			all, _ := s["allOf"].([]any)
			s["allOf"] = append(all, target)
			return s
		}
	}
	maps.Copy(target, s)
	return target
}

func hasType(s object, name string) bool {
	types, _ := s["type"].([]any)
	return s["type"] == name || slices.Contains(types, any(name))
}
