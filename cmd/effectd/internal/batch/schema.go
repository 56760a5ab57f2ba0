package batch

import (
	"encoding/json/v2"
	"slices"
	"strings"
)

// maxSchemaVisits ends the walk of a recursive schema.
const maxSchemaVisits = 10_000

// listFields returns the fields that a JSON Schema names, by their dotted paths.
func listFields(schema []byte) (map[string]*field, error) {
	var root any
	if err := json.Unmarshal(schema, &root); err != nil {
		return nil, err
	}
	type visit struct {
		node any
		path []string
	}
	fields, queue := map[string]*field{}, []visit{{node: root}}
	for i := 0; i < min(len(queue), maxSchemaVisits); i++ {
		node, path := asObject(queue[i].node), queue[i].path
		if len(path) > 8 {
			continue
		}
		name := strings.Join(path, ".")
		if fields[name] == nil {
			fields[name] = &field{name: name, path: path}
		}
		fields[name].types = append(fields[name].types, typesOf(node)...)
		for _, same := range slices.Concat(asList(node["allOf"]), asList(node["anyOf"]), asList(node["oneOf"]), asList(resolve(root, node["$ref"]))) {
			queue = append(queue, visit{same, path})
		}
		for member, child := range asObject(node["properties"]) {
			queue = append(queue, visit{child, append(slices.Clip(path), member)})
		}
	}
	delete(fields, "")
	return fields, nil
}

func typesOf(node map[string]any) (types []string) {
	for _, t := range asList(node["type"]) {
		name, _ := t.(string)
		types = append(types, name)
	}
	for _, value := range slices.Concat(asList(node["enum"]), asList(node["const"])) {
		switch value.(type) {
		case string:
			types = append(types, "string")
		case float64:
			types = append(types, "number")
		case bool:
			types = append(types, "boolean")
		}
	}
	return types
}

func resolve(node, ref any) any {
	text, _ := ref.(string)
	pointer, isLocal := strings.CutPrefix(text, "#/")
	if !isLocal {
		return nil
	}
	for member := range strings.SplitSeq(pointer, "/") {
		node = asObject(node)[member]
	}
	return node
}

func asObject(v any) map[string]any {
	object, _ := v.(map[string]any)
	return object
}

func asList(v any) []any {
	if list, isList := v.([]any); isList || v == nil {
		return list
	}
	return []any{v}
}
