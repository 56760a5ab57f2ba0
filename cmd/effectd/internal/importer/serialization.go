package importer

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

var (
	errUnsupportedStyle = errors.New("uses an unsupported location (\"in\") or serialization style")
	listSeparators      = map[string]string{"form": ",", "spaceDelimited": " ", "pipeDelimited": "|"}
)

func isDeepObject(p object) bool { return p["style"] == "deepObject" }

func isStructured(schema object) bool {
	types := possibleTypes(schema)
	return slices.Contains(types, "array") || slices.Contains(types, "object")
}

// narrowText applies narrow with a [textNarrower], and reports what could not be narrowed.
func (r *requestBuilder) narrowText(wasLoosened bool, narrow func(*textNarrower)) {
	n := &textNarrower{repeatsLists: !r.indexed, keepsOpen: wasLoosened}
	if narrow(n); n.isInexact {
		r.note("parts of the input have no exact type and are sent as text; if you expose them, a policy must treat " +
			"1 and \"1\" alike there, and null or an empty list like a missing field")
	}
}

// serializeField returns what follows a field's CEL map entry so that the field is sent, in a query
// string or a form, as `declared` says. That is a Parameter Object or an Encoding Object. The
// field's schema must have been narrowed.
func (r *requestBuilder) serializeField(name string, schema, declared object) (string, error) {
	style, types := cmp.Or(stringValue(declared["style"]), "form"), possibleTypes(schema)
	isExploded := declared["explode"] == true || declared["explode"] != false && style == "form"
	isList, mediaType := slices.Contains(types, "array"), stringValue(declared["contentType"])
	if declared["allowReserved"] == true {
		r.note(fmt.Sprintf("%.100q declares allowReserved, but reserved characters are sent percent-encoded", name))
	}
	switch {
	case isDeepObject(declared):
		return "", nil
	case mediaType != "" && !strings.HasPrefix(mediaType, "text/plain") && declared["style"] == nil && declared["explode"] == nil:
		return "", fmt.Errorf("is sent as %.100q, which operations do not support within a form", mediaType)
	case listSeparators[style] == "" || slices.Contains(types, "object") || isList && isExploded && r.indexed:
		return "", errUnsupportedStyle
	case !isList || isExploded:
		return "", nil
	}
	for _, part := range structuralParts(schema) {
		items, ok := part["items"].(object)
		switch own := possibleTypes(items); {
		case !slices.Contains(possibleTypes(part), "array"):
		case !ok || own == nil || isStructured(items):
			return "", errUnsupportedStyle
		case slices.Contains(own, "string"):
			excludeSeparator(items, listSeparators[style])
		}
	}
	setTypes(schema, "array")
	r.note(fmt.Sprintf("the items of %.100q are joined with a percent-encoded %q, so an item cannot contain that character", name, listSeparators[style]))
	return ".optMap(items, items.map(item, string(item)).join(" + quote(listSeparators[style]) + "))", nil
}

// serializeForm narrows the schema of a form body, and returns the result of
// [requestBuilder.serializeField] for each member. It omits the optional members that cannot be sent
// as declared. If the members do not become payload fields, they cannot be joined.
func (r *requestBuilder) serializeForm(schema, styles object, wasLoosened, isFlat bool) (map[string]string, error) {
	members, _ := schema["properties"].(object)
	if isFlat {
		schema["additionalProperties"] = false
	}
	r.narrowText(wasLoosened, func(n *textNarrower) { n.narrowMembers(schema) })
	// A name with brackets would be sent like a member of another member.
	if schema["additionalProperties"] != false && !strings.ContainsAny(strings.Join(slices.Collect(maps.Keys(members)), ""), "[]") {
		mergeSchemas(schema, object{"propertyNames": object{"pattern": `^[^\[\]]+$`}})
	}
	excludeBracketedMembers(members)
	joins := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		member := members[name].(object)
		declared, _ := styles[name].(object)
		join, err := r.serializeField(name, member, declared)
		if join != "" && !isFlat {
			err = errUnsupportedStyle
		}
		switch {
		case err == nil:
			joins[name] = join
		case slices.Contains(extractStrings(schema["required"]), name):
			return nil, fmt.Errorf("the form field %.100q %w", name, err)
		default:
			r.note(fmt.Sprintf("the optional form field %.100q was omitted because it %v", name, err))
			members[name] = (object{"not": object{}})
			if isFlat {
				delete(members, name)
			}
		}
	}
	return joins, nil
}

// excludeBracketedMembers refuses the member k of a field m if there is also a field named m[k],
// because both are sent alike.
func excludeBracketedMembers(fields object) {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		outer, rest, hasBracket := strings.Cut(name, "[")
		inner, _, _ := strings.Cut(rest, "]")
		if schema, ok := fields[outer].(object); ok && hasBracket && slices.Contains(possibleTypes(schema), "object") {
			mergeSchemas(schema, object{"not": object{"type": "object", "required": []any{inner}}})
		}
	}
}

// separatePathParameters keeps two parameters in one path segment apart, where `between` is the
// text that separates them.
func (r *requestBuilder) separatePathParameters(first, second, between string) error {
	for _, name := range []string{first, second} {
		schema := r.fields[name].(object)
		types := possibleTypes(schema)
		if between == "" || strings.ContainsAny(between, "%0123456789") || between == "." && slices.Contains(types, "number") {
			return fmt.Errorf("the path parameters %.100q and %.100q cannot be told apart in the URL", first, second)
		}
		if slices.Contains(types, "string") {
			excludeSeparator(schema, between)
		}
	}
	return nil
}
