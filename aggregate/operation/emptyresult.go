package operation

import "slices"

// This file keeps a query's rule from taking an empty search result for the record of an action (invariant O13).
// The contract does not show whether its URL is a search, but the response does.

// mistakesEmptyResult reports whether r has found an action in an empty result, because it ignores the body.
func (r *rule) mistakesEmptyResult(verdict Verdict, v *scope) bool {
	if r.kind != ruleQuery || verdict.NotFound || verdict.isFailure() || r.when.readsBody() || r.providerRef.readsBody() || identifiesEffect(r.when) {
		return false
	}
	body, isJSON := decodeLenient(v.response.Body)
	return isJSON && (body == nil || isEmptyResult(body))
}

func (p *program) readsBody() bool {
	return p.readsPath("response", "json") || p.readsPath("response", "xml") || p.readsPath("response", "text")
}

// resultNames are the usual names of a search's list.
var resultNames = []string{"data", "items", "results", "result", "records", "entries", "hits", "value", "content"}

// isEmptyResult reports whether a value is an empty list, or an object that only wraps one. Such an object has no `id`
// and no list with items. Its empty list has one of the [resultNames], or has no text, object or true value beside it.
func isEmptyResult(value any) bool {
	if list, isList := value.([]any); isList {
		return len(list) == 0
	}
	object, isObject := value.(map[string]any)
	if !isObject || object["id"] != nil {
		return false
	}
	hasEmptyList, hasDetail := false, false
	for _, member := range object {
		switch member := member.(type) {
		case []any:
			if len(member) > 0 {
				return false
			}
			hasEmptyList = true
		case string, map[string]any:
			hasDetail = true
		case bool:
			hasDetail = hasDetail || member
		}
	}
	hasEmptyResult := slices.ContainsFunc(resultNames, func(name string) bool { return isEmptyResult(object[name]) })
	return hasEmptyResult || hasEmptyList && !hasDetail
}
