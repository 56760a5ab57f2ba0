package operation

import "cel.dev/cel-go/common/types"

// This file decides whether the failure that a query's rule reports rests on the service's record of the
// action, or on the lack of one (invariant O13). The outcome that the rule names makes no difference: `failed`
// on an empty list frees a slow payment's step just as `no_effect` does.

// showsNoRecord returns [Verdict.NoRecord] for the verdict that r has given in v.
//
// A record is identified by a `provider_ref` from the response, or by a condition that holds only for this
// effect. A job needs neither, because the service is known to have had its record.
func (r *rule) showsNoRecord(verdict Verdict, v *scope) bool {
	switch {
	case r.kind != ruleQuery || !verdict.isFailure():
		return false
	case v.response.IsNotFound(), r.readsOnlyEmptyLists(v):
		return true
	case r.providerRef.readsPath("response"):
		return false
	case identifiesEffect(r.when):
		return r.holdsForAnotherEffect(v)
	}
	return !v.IsAboutJob || !v.response.isSuccess()
}

// readsOnlyEmptyLists reports whether r's condition reads a list of the response, and none that has an item.
func (r *rule) readsOnlyEmptyLists(v *scope) (hasEmptyList bool) {
	for _, use := range r.when.uses {
		if !isBodyPath(use.path) {
			continue
		}
		items, isList, _ := v.response.findList(use.path)
		if len(items) > 0 {
			return false
		}
		hasEmptyList = hasEmptyList || isList
	}
	return hasEmptyList
}

// holdsForAnotherEffect reports whether r's condition is also true for an effect that was never sent, as in
// `!response.json.data.exists(p, p.key == idempotency_key)`. It is if the evaluation exceeds a limit.
func (r *rule) holdsForAnotherEffect(v *scope) bool {
	const neverSent = "an effect that was never sent"
	other := *v
	other.IdempotencyKey, other.EffectID, other.ProviderRef = neverSent, neverSent, neverSent
	match, err := r.when.eval(&other)
	return other.abort.cause != "" || err == nil && match == types.True
}
