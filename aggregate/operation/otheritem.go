package operation

import (
	"regexp"
	"slices"
	"strings"
)

// This file gives a query's rule the responses of a search that has found nothing, or only another effect's item.

var (
	idPattern    = regexp.MustCompile(`^(id|ID)$|(_id|Id|ID)$`)
	countPattern = regexp.MustCompile(`(?i)^(total|count|num_?found|(total|num|results?)_?(count|size|results|items|hits|elements))$`)
	// echoPattern matches the members in which a search repeats what was asked.
	echoPattern = regexp.MustCompile(`(?i)^(query|filters?|params|parameters|request|search|criteria)$`)
)

// mayHoldResults reports whether a member can be the list that a search has found.
func mayHoldResults(path []any) bool {
	return !hasMember(path, errorsPattern) && !idPattern.MatchString(memberName(path))
}

func isInList(path []any) bool {
	return slices.ContainsFunc(path, func(step any) bool { _, isName := step.(string); return !isName })
}

// canTakeOtherItem reports whether r, which reads the given lists, can take a search's result for this effect's record.
func (x *examiner) canTakeOtherItem(r *rule, lists [][]any, s sample) bool {
	when := x.findReads(x.find(r.name+".when"), s)
	isCounted, hasState, hasIdentity := false, false, false
	for _, path := range slices.DeleteFunc(when.leaves(), isInList) {
		value := when.wantedValue(path)
		word, _ := value.(string)
		isCounted = isCounted || countPattern.MatchString(memberName(path)) && (value == nil || value == int64(1)) && !r.when.readsPath("payload")
		hasIdentity = hasIdentity || when.identifies(value) && !hasMember(path, echoPattern)
		hasState = hasState || isStatePath(path) && word != "" && !envelopePattern.MatchString(word) ||
			value == true && !envelopePattern.MatchString(memberName(path))
	}
	// The lists of a single record are its parts. Two signs must show such a record, because a search can have any one of them.
	url := x.Reconcile.query.url.renderSample()
	isAddressed := x.QueryNeedsProviderRef() || x.Reconcile.query.body == nil && !strings.Contains(url, "?") && len(x.Reconcile.query.url.parts) > 1
	switch {
	case len(lists) == 0 && (!isCounted || hasState || hasIdentity), !x.canMatchSuccess(r):
		return false
	case hasIdentity && hasState, isAddressed && (hasIdentity || hasState):
		return false
	case !identifiesEffect(r.when) && !identifiesEffect(r.providerRef):
		return true
	case !r.showsAction(): // [rule.markRecord] finds out whether a failure is about this effect
		return false
	}
	return slices.ContainsFunc(x.buildSearchResults(r, lists, s), func(a Response) bool {
		_, ok := x.match([]rule{*r}, x.sampleScope(s, a))
		return ok
	})
}

// buildSearchResults returns responses that suit r, except that the lists have another effect's item, or none.
func (x *examiner) buildSearchResults(r *rule, lists [][]any, s sample) []Response {
	reads, fillers, statuses := x.findReads(x.find(r.name), s), []any{"x1", placeholderValues[0]}, []any{int64(200)}
	for _, path := range reads.paths {
		if isInList(path) && reads.identifies(reads.wantedValue(path)) {
			reads.equals[pathKey(path)] = []any{"another"}
		}
	}
	for _, list := range lists {
		reads.paths = append(reads.paths, append(slices.Clip(list), int64(0)))
	}
	others := reads.buildResponses(fillers, statuses)
	reads.paths = slices.DeleteFunc(reads.paths, isInList)
	for _, list := range lists {
		reads.equals[pathKey(list)] = []any{emptyList{}}
	}
	return append(others, reads.buildResponses(fillers, statuses)...)
}
