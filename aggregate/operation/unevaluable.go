package operation

import (
	"regexp"
	"slices"
	"strings"
)

// Findings returns everything that [Examine] reports about the contract.
func (c *Contract) Findings() []Fault { return c.toFaults(Examine(c).Doubts) }

// Unevaluable returns an error for each expression of the resource, the business key, the cost and
// the requests that can never be evaluated. It is stricter about evidence than [Examine], because
// a sample that fails does not prove that a real payload fails.
func (c *Contract) Unevaluable() Faults {
	x, samples := newExaminer(c)
	var always []Doubt
	for i, s := range samples {
		x.out.Doubts = nil
		x.checkResourceKeyAndCost(s)
		x.checkRequests(s)
		if i == 0 {
			always = x.out.Doubts
		}
		always = slices.DeleteFunc(always, func(d Doubt) bool {
			return !slices.ContainsFunc(x.out.Doubts, func(o Doubt) bool {
				return o.Key == d.Key && !o.Warning && strings.HasPrefix(o.Says, "cannot be evaluated")
			})
		})
		if len(always) == 0 {
			return nil
		}
	}
	always = slices.DeleteFunc(always, func(d Doubt) bool { return x.canSucceedWithOtherInput(x.find(d.Key), samples[0]) })
	for i := range always {
		always[i].Next += `; if the expression is right, add a payload for which it works to "examples" in the input schema`
	}
	return c.toFaults(always)
}

var (
	// payloadPathPattern matches the fields of a path such as payload.a.b, and the parenthesis that
	// makes its last name a method.
	payloadPathPattern = regexp.MustCompile(`\bpayload((?:\.\w+)+)(\()?`)
	// valueDependentPattern matches syntax whose success depends on values and not only on types, and
	// the variables that have no schema.
	valueDependentPattern = regexp.MustCompile(`[(\[?]|\b(precondition|references)\b`)
)

// canSucceedWithOtherInput reports whether an expression that failed for every sample may have
// failed only because the samples are poor. For example, int(payload.amount) fails for a generated
// string. A field that the schema omits from an object that it describes is a mistake.
func (x *examiner) canSucceedWithOtherInput(expression *node, baseline sample) bool {
	if expression == nil {
		return true
	}
	isExcused := valueDependentPattern.MatchString(expression.text)
	for _, match := range payloadPathPattern.FindAllStringSubmatch(expression.text, -1) {
		names := strings.Split(match[1], ".")[1:]
		if match[2] != "" {
			names = names[:len(names)-1]
		}
		value := baseline.value
		for _, name := range names {
			object, _ := value.(map[string]any)
			var found bool
			if value, found = object[name]; found {
				continue
			}
			if len(object) > 0 && !mentionsName(x.root.get("input"), name) && !strings.Contains(expression.text, "has(") {
				return false
			}
			isExcused = true
			break
		}
	}
	return isExcused || expression.text == ""
}

// mentionsName reports whether name is a key or a value anywhere in n.
func mentionsName(n *node, name string) bool {
	return n != nil && (n.text == name ||
		slices.ContainsFunc(n.fields, func(f field) bool { return f.name == name || mentionsName(f.value, name) }) ||
		slices.ContainsFunc(n.items, func(item *node) bool { return mentionsName(item, name) }))
}
