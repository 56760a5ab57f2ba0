package importer

import "slices"

// maxSchemaParts limits the result of [schemaConverter.listParts], which ends reference cycles too.
const maxSchemaParts = 64

// listParts returns a schema, and the schemas that it includes through "$ref" and "allOf". All of
// them describe the same value.
func (s *schemaConverter) listParts(schema any) (parts []object) {
	for queue := []any{schema}; len(queue) > 0 && len(parts) < maxSchemaParts; queue = queue[1:] {
		part, ok := queue[0].(object)
		if !ok {
			continue
		}
		ref, _ := part["$ref"].(string)
		all, _ := part["allOf"].([]any)
		if !s.spendBudget(len(ref) + len(all)) {
			break
		}
		parts, queue = append(parts, part), append(queue, all...)
		if ref != "" {
			target, _ := resolveRef(s.root, ref) // expandRef reports the error
			queue = append(queue, target)
		}
	}
	return parts
}

// hasReadOnlyProperty reports whether one of an object's parts marks the property as read-only.
// OpenAPI requires such a property only in responses.
func (s *schemaConverter) hasReadOnlyProperty(parts []object, name string) bool {
	return slices.ContainsFunc(parts, func(part object) bool {
		properties, _ := part["properties"].(object)
		return slices.ContainsFunc(s.listParts(properties[name]), func(p object) bool { return isResponseOnly(p) })
	})
}
