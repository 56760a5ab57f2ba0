package operation

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// This file finds the rules that give a final outcome for a state that no rule names, such as "pending". It takes
// a response that a rule would match, and removes whatever reports an outcome.

var (
	// statePattern matches the members in which services say how far an action has come.
	statePattern = regexp.MustCompile(`(?i)(status|state|event([_-]?(type|name|code))?)$|^type$`)
	// envelopePattern matches the members that describe the response, and not the action.
	envelopePattern = regexp.MustCompile(`(?i)^(ok|success|object|kind|livemode|currency)$`)
	errorsPattern   = regexp.MustCompile(`(?i)(error|warning)s?$`)
)

// memberName returns the last element of a path, or "" if that is an index.
func memberName(path []any) string { name, _ := path[len(path)-1].(string); return name }

func hasMember(path []any, pattern *regexp.Regexp) bool {
	return slices.ContainsFunc(path, func(step any) bool { return pattern.MatchString(fmt.Sprint(step)) })
}

func isStatePath(path []any) bool {
	return statePattern.MatchString(memberName(path)) && !hasMember(path, errorsPattern)
}

// isState also recognizes a member of the body with an unusual name, by the word with which it is compared.
func (r *readSet) isState(path []any) bool {
	isNamed := r.named[pathKey(path)] && path[1] != "headers" && !envelopePattern.MatchString(memberName(path)) && !hasMember(path, errorsPattern)
	return isNamed || isStatePath(path)
}

func (x *examiner) checkDefaults(rules []rule, s sample) {
	for i := range rules {
		source := &rules[i]
		own := x.findReads(x.find(source.name+".when"), s)
		// A word in a member with an unusual name may belong to only one of several proofs of a success.
		hasAlternatives := strings.Contains(x.find(source.name+".when").text, "||")
		isOpenEnded := !hasAlternatives || slices.ContainsFunc(own.leaves(), func(p []any) bool {
			acceptsAnyWord := own.isState(p) && own.wantedValue(p) == nil
			return isStatePath(p) || acceptsAnyWord
		})
		for _, a := range x.buildPendingResponses(rules, source, s) {
			v := x.sampleScope(s, a)
			v.IsAboutJob = x.QueryNeedsProviderRef()
			verdict, ok := x.match(rules, v)
			if !ok {
				continue
			}
			r := &rules[slices.IndexFunc(rules, func(r rule) bool { return r.name == verdict.Rule })]
			// A success that reads no state may follow the failures, because a service may have only two states.
			isOwnSuccess := r == source && isOpenEnded && r.means == events.MeansCompleted
			isFinal := verdict.isFailure() || r.isReturn() || isOwnSuccess
			if verdict.NotFound || verdict.NoRecord {
				isFinal = x.canSettleByAbsence(r)
			}
			if isFinal && own.includes(x.findReads(x.find(r.name+".when"), s)) {
				root := "response"
				if r.kind == ruleWebhook {
					root = "request"
				}
				x.addHazard(outcomeByDefault, r.name+".when", `the rule also matches a state that no rule names, such as "pending", so it can `+
					"record a false outcome, and let the action be done twice", "name the states that prove this outcome, as in "+root+
					`.json.status in ["a", "b"]; any other state leaves the outcome open`)
			}
		}
	}
}

// buildPendingResponses returns successful responses about the sample effect that have the members which r reads, in
// a state that no rule names. It returns nil if r reads no state.
func (x *examiner) buildPendingResponses(rules []rule, r *rule, s sample) []Response {
	own := x.findReads(x.find(r.name+".when"), s)
	members := own.leaves()
	if !slices.ContainsFunc(members, own.isState) {
		return nil
	}
	reads := x.findReads(x.find(r.name), s)
	for _, other := range rules { // another rule may need a reference, or the key
		if n := x.find(other.name + ".provider_ref"); n != nil {
			reads.paths = append(reads.paths, x.findReads(n, s).paths...)
		}
		when := x.findReads(x.find(other.name+".when"), s)
		for _, path := range slices.DeleteFunc(when.leaves(), isInList) {
			if value := when.wantedValue(path); when.identifies(value) {
				reads.paths, reads.equals[pathKey(path)] = append(reads.paths, path), []any{value}
			}
		}
	}
	for _, path := range members {
		key := pathKey(path)
		// For a success, a value such as `refunded == false` or `code == 0` reports only that nothing has gone wrong yet.
		value := reads.wantedValue(path)
		isNeutral := r.outcome == events.OutcomeSucceeded && (value == false || value == int64(0))
		switch {
		case own.isState(path):
			delete(reads.absent, key)
			reads.equals[key] = []any{"unnamed"}
		case !isNeutral && !reads.isOfEffect(value) && (value == false || !envelopePattern.MatchString(memberName(path))):
			delete(reads.equals, key)
			delete(reads.hints, key)
		}
	}
	fillers, statuses := []any{"x1", placeholderValues[0]}, []any{int64(0)}
	for _, name := range identityVariables {
		if r.when.readsPath(name) { // the filler must also satisfy a comparison with !=
			fillers = []any{reads.known[name]}
		}
	}
	if r.kind == ruleQuery || r.kind == ruleOutcome && x.Kind == KindHTTP {
		statuses = slices.DeleteFunc(append(reads.equals[pathKey([]any{"response", "status"})], int64(200)), func(named any) bool {
			status, _ := named.(int64)
			return !Response{Status: status}.isSuccess()
		})
	}
	return reads.buildResponses(fillers, statuses)
}

// leaves returns the paths in the body and the headers that no other path continues.
func (r *readSet) leaves() [][]any {
	return slices.DeleteFunc(r.pathsBelow("response"), func(p []any) bool { return p[1] == "status" || len(r.pathsBelow(p...)) > 0 })
}

// pathsBelow returns the recorded paths that are longer than the prefix, and begin with it.
func (r *readSet) pathsBelow(prefix ...any) [][]any {
	return slices.DeleteFunc(slices.Clone(r.paths), func(p []any) bool { return len(p) <= len(prefix) || !slices.Equal(p[:len(prefix)], prefix) })
}

// wantedValue returns the value that a sample has at the path, or nil if any will do.
func (r *readSet) wantedValue(path []any) any {
	if values := r.equals[pathKey(path)]; len(values) > 0 {
		return values[0]
	}
	return r.hints[pathKey(path)]
}

// identifies reports whether a value is the sample effect's key, ID or provider reference.
func (r *readSet) identifies(value any) bool {
	return slices.ContainsFunc(identityVariables, func(name string) bool { return value == r.known[name] })
}

// isOfEffect reports whether a value comes from the sample effect.
func (r *readSet) isOfEffect(value any) bool {
	payload, _ := r.known["payload"].(map[string]any)
	return r.identifies(value) || slices.ContainsFunc(r.pathsBelow("payload"), func(p []any) bool {
		return value != nil && value == payload[memberName(p)]
	})
}

// includes reports whether `other` tests only members that r reads, or that identify the effect.
func (r *readSet) includes(other *readSet) bool {
	return !slices.ContainsFunc(other.leaves(), func(p []any) bool {
		isIdentity := !isInList(p) && other.identifies(other.wantedValue(p))
		return !isIdentity && !slices.ContainsFunc(r.paths, func(own []any) bool { return slices.Equal(own, p) })
	})
}
