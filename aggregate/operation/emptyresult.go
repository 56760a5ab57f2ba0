package operation

import (
	"bytes"
	"slices"
)

// This file keeps a query's rule from taking a search result for the record of an action if that result is empty, or
// has only other effects (invariant O13). The contract does not show whether its URL is a search, but the response does.

// mistakesResult reports whether r has found an action in such a result, because it ignores the items.
func (c *Contract) mistakesResult(r *rule, verdict Verdict, v *scope) bool {
	if r.kind != ruleQuery || verdict.NotFound || verdict.isFailure() || !r.when.readsOnlyEnvelope() || r.providerRef.readsBody() || identifiesEffect(r.when) {
		return false
	}
	body, isJSON := decodeLenient(v.response.Body)
	namesEffect := slices.ContainsFunc([]string{string(c.KeySent(v.IdempotencyKey)), string(v.EffectID), v.ProviderRef}, func(name string) bool {
		return name != "" && bytes.Contains(v.response.Body, []byte(name))
	})
	if !isJSON {
		return false
	}
	listsOnlyOthers := isResultList(body) && c.Reconcile.IdentifiesAttempt() && !namesEffect
	return body == nil || isEmptyResult(body) || listsOnlyOthers
}

// readsOnlyEnvelope reports whether p reads no more of the body than whether it has a result, or reports a success.
func (p *program) readsOnlyEnvelope() bool {
	return !slices.ContainsFunc(p.uses, func(u variableUse) bool {
		isOutsideBody := len(u.path) > 1 && slices.Contains([]string{"status", "headers"}, u.path[1])
		if u.path[0] != "response" || isOutsideBody {
			return false
		}
		if len(u.path) != 3 {
			return true
		}
		testsForResult := u.tested && slices.Contains(resultNames, u.path[2])
		return !testsForResult && !envelopePattern.MatchString(u.path[2])
	})
}

// isResultList reports whether a value is a list with items, or an object without an `id` that has one under one of the [resultNames].
func isResultList(value any) bool {
	if object, isObject := value.(map[string]any); isObject {
		return object["id"] == nil && slices.ContainsFunc(resultNames, func(name string) bool { return isResultList(object[name]) })
	}
	list, _ := value.([]any)
	return len(list) > 0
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
