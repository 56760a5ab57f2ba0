package operation

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
)

// This file keeps one item of a list from hiding another. The first rule that matches decides, so an earlier
// attempt's decline can hide this attempt's pending record, and an item on which a rule fails can hide a payment.

// maxCheckedItems bounds the time of the check, because each evaluation can read the whole response.
const maxCheckedItems = 1000

// matchQuery is like [Contract.match] for the rules of the query. If its verdict may rest on the wrong item of a
// list, it holds only if no item alone shows more of the action.
func (c *Contract) matchQuery(v *scope) (Verdict, bool) {
	verdict, ok := c.match(c.Reconcile.rules, v)
	if !ok || verdict.weight() > weightOfFailure || v.ProviderRef != "" {
		return verdict, ok
	}
	mayBeEarlier := v.mayShowEarlierAttempt(verdict)
	if !mayBeEarlier && !v.hasSkippedRule {
		return verdict, true
	}
	for _, path := range c.bodyPathsOfQuery() {
		if doubt := c.findHiddenItem(v, path, verdict, mayBeEarlier); doubt != "" {
			return Verdict{Incomplete: verdict.Rule + " matches, but " + doubt}, false
		}
	}
	return verdict, true
}

// mayShowEarlierAttempt reports whether the verdict is a failure whose record may be an earlier attempt's.
func (s *scope) mayShowEarlierAttempt(verdict Verdict) bool {
	return s.FindsEarlierAttempts && verdict.isFailure() && !verdict.isUnnamedRefusal() && s.response.isSuccess()
}

func (v Verdict) isFailure() bool {
	return v.Outcome == events.OutcomeNoEffect || v.Outcome == events.OutcomeFailed
}

// The weights order verdicts by how much they show of the action.
const (
	weightOfAbsence = iota // also a refusal that may be retried
	weightOfDecline
	weightOfFailure
	weightOfAction
)

func (v Verdict) weight() int {
	switch {
	case v.NotFound, v.Retry:
		return weightOfAbsence
	case v.Outcome == events.OutcomeNoEffect:
		return weightOfDecline
	case v.Outcome == events.OutcomeFailed:
		return weightOfFailure
	}
	return weightOfAction
}

// bodyPathsOfQuery returns the parts of the parsed body that the conditions of the query's rules read.
func (c *Contract) bodyPathsOfQuery() (paths [][]string) {
	for _, r := range c.Reconcile.rules {
		for _, use := range r.when.uses {
			if isBodyPath(use.path) && !slices.ContainsFunc(paths, func(p []string) bool { return slices.Equal(p, use.path) }) {
				paths = append(paths, use.path)
			}
		}
	}
	return paths
}

func isBodyPath(path []string) bool {
	return len(path) >= 2 && path[0] == "response" && (path[1] == "json" || path[1] == "xml")
}

// findHiddenItem applies the rules to the response once for each item of the list at `path`, without the other
// items. It describes the first that outweighs the verdict or, if `needsRule` is set, that no rule matches.
func (c *Contract) findHiddenItem(v *scope, path []string, verdict Verdict, needsRule bool) string {
	items, _, replace := v.response.findList(path)
	if len(items) < 2 {
		return ""
	}
	if len(items) > maxCheckedItems {
		return fmt.Sprintf("a list of more than %d items may also show the action; narrow the query", maxCheckedItems)
	}
	defer replace(items)
	for i := range items {
		replace(items[i : i+1])
		own, ok := c.match(c.Reconcile.rules, v)
		switch {
		case ok && own.weight() > verdict.weight():
			return fmt.Sprintf("item %d of the list alone matches %s", i+1, own.Rule)
		case !ok && (needsRule || own.Nameless != "" || own.Aborted):
			return fmt.Sprintf("no rule shows that item %d of the list is not this attempt's record", i+1)
		}
	}
	return ""
}

// findList returns the list at `path`, if the rules have parsed one there, and a function that replaces it.
func (r *responseVars) findList(path []string) (items []any, isList bool, replace func([]any)) {
	body := &r.json
	if path[1] == "xml" {
		body = &r.xml
	}
	value := body.value
	replace = func(list []any) { body.value = list }
	for _, name := range path[2:] {
		parent, _ := value.(map[string]any)
		value, replace = parent[name], func(list []any) { parent[name] = list }
	}
	items, isList = value.([]any)
	return items, isList, replace
}
