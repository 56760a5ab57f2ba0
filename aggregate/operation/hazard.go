package operation

import (
	"slices"
	"strings"
	"unicode"
)

// This file decides whether a proposed contract is refused (invariant O19). Its checks are heuristics that
// may become stricter in any release, so neither the ledger's decisions nor a replay may depend on them.

// A Hazard names a way in which a contract can cause a second action or a false outcome. The owner
// lifts it by giving a reason in `because`.
type Hazard string

// The hazards. docs/reference/operation-files.md describes each.
const (
	noEffectOnServerError Hazard = "no_effect_on_server_error"
	successOnError        Hazard = "success_on_error"
	outcomeByDefault      Hazard = "outcome_by_default"
	absenceByStatus       Hazard = "absence_by_status"
	listWithoutKey        Hazard = "list_without_key"
	refusalOfRepeat       Hazard = "refusal_of_repeat"
	repeatedByProxy       Hazard = "repeated_by_proxy"
	retryOverwrites       Hazard = "retry_overwrites"
	keyNotSent            Hazard = "key_not_sent"
	// UniqueDropped depends on the earlier versions, so [Contract.Refusals] does not find it.
	UniqueDropped Hazard = "unique_dropped"
)

var hazards = []Hazard{noEffectOnServerError, successOnError, outcomeByDefault, absenceByStatus, listWithoutKey,
	refusalOfRepeat, repeatedByProxy, retryOverwrites, keyNotSent, UniqueDropped}

// formatWithReasons is the first log format in which a contract can have `because`.
const formatWithReasons = 9

// Refusals returns the errors for which the contract must not be registered in a log of the given
// format, although it compiles. It returns nil if there are none. A hazard is no error in a format in
// which `because` cannot lift it.
func (c *Contract) Refusals(logFormat int) Faults {
	x, samples := newBareExaminer(c), []sample(nil)
	if c.needsSamples() {
		x, samples = newExaminer(c)
	}
	x.findRefusals(samples)
	return c.toFaults(slices.DeleteFunc(x.out.Doubts, func(d Doubt) bool { return d.Warning || logFormat < formatWithReasons && !d.isMistake() }))
}

// needsSamples reports whether a refusal can depend on sample payloads, which take most of the time. A JSON body
// is never empty.
func (c *Contract) needsSamples() bool {
	return c.send != nil && c.send.encoding != encodingJSON || slices.ContainsFunc([]string{"payload", "precondition", "references", "resource"},
		func(variable string) bool { return rulesRead(c.allRules(), variable) })
}

// findRefusals adds the mistakes, the hazards that `because` does not lift, and the compiler's warnings.
// It needs no sample, because a schema for which none can be generated must not hide a hazard.
func (x *examiner) findRefusals(samples []sample) {
	var baseline sample
	if len(samples) > 0 {
		baseline = samples[0]
	}
	x.out.Doubts = append(x.out.Doubts, x.doubts...)
	x.checkPayloadMode()
	x.checkLiteralText()
	if !x.ReadOnly { // a read can be repeated, and has no outcome to prove
		x.checkOverwrite()
		x.checkRepeats(samples)
		x.checkSendRules(baseline)
		x.checkQueryRules(baseline)
		x.checkWebhookRules(baseline)
	}
	x.applyReasons()
}

// addHazard records a hazard, unless the key already has it.
func (x *examiner) addHazard(h Hazard, key, danger, safeForm string) {
	if !slices.ContainsFunc(x.out.Doubts, func(d Doubt) bool { return d.Key == key && d.Hazard == h }) {
		x.add(key, danger, safeForm, false)
		x.out.Doubts[len(x.out.Doubts)-1].Hazard = h
	}
}

// checkReasons validates `because`. An entry that lifts nothing is no error, so that a file still loads
// after a check has become more precise.
func (c *compiler) checkReasons(n *node) {
	for _, f := range c.parseMapFields(n, maxListItems) {
		if f.value.shape != stringNode && f.value.shape != nullNode {
			c.errorf(f.value, "must be a string that gives your reason, got %s", f.value.shape)
		}
	}
}

// applyReasons removes the hazards that `because` lifts, and warns about its other entries.
func (x *examiner) applyReasons() {
	for _, f := range x.root.get("because").mappingFields() {
		isLifted := func(d Doubt) bool { return d.Hazard != "" && d.Hazard == Hazard(f.name) }
		switch {
		case !slices.Contains(hazards, Hazard(f.name)):
			x.add(f.value.key, "this entry lifts nothing, because no error has this name", "use the name that the error gives, or remove the entry", true)
		case !slices.ContainsFunc(x.out.Doubts, isLifted) && (Hazard(f.name) != UniqueDropped || x.Unique != nil):
			x.add(f.value.key, "this entry lifts nothing, because the file does not have this error", "remove the entry", true)
		case !isReason(f.value):
			x.add(f.value.key, "this entry lifts nothing, because it gives no reason", "say how you know that the service is safe", true)
		default:
			x.out.Doubts = slices.DeleteFunc(x.out.Doubts, isLifted)
		}
	}
	for i := range x.out.Doubts {
		x.out.Doubts[i] = x.out.Doubts[i].withHazardName()
	}
}

func isReason(n *node) bool { return n != nil && strings.ContainsFunc(n.text, unicode.IsLetter) }

func (d Doubt) withHazardName() Doubt {
	if d.Hazard != "" {
		d.Says += " (" + string(d.Hazard) + ")"
		d.Next += `; only if this cannot happen with your service, say how you know: because: {` + string(d.Hazard) + `: "…"}`
	}
	return d
}
