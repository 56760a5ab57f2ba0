package operation

import (
	"encoding/json"
	"errors"
	"math"
	"regexp/syntax"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// ErrTooComplex is returned when validating a payload exceeds the complexity limit. The payload is
// not necessarily invalid.
var ErrTooComplex = errors.New("the payload is too complex to validate; send fewer or shorter values, or nest them less deeply")

// The cost of validating a payload is measured in steps (invariant O15). A step corresponds to
// roughly 100 ns of work, but steps are counted rather than timed, so the total depends only on the
// schema and the payload.
//
// Each subschema is applied to each value at most once, at a cost of about five steps. A `pattern`
// costs the length of the string multiplied by the size of the compiled regular expression, divided
// by regexpOpsPerStep.
const (
	baseStepLimit         = 1_000_000 // step limit that every payload starts with
	stepsPerByte          = 32        // extra steps allowed for each byte of the payload
	maxSchemaNestingDepth = 10_000    // maximum nesting depth of schemas; bounds stack usage

	visitSteps            = 4  // cost of applying one schema to one value
	retainedResultSteps   = 8  // cost of keeping a violation or a memoized result in memory
	numberConversionSteps = 10 // cost of converting a number to a rational
	bytesPerStep          = 16 // bytes of a string that can be scanned in one step
	// regexp matching work (instructions times input bytes) done in one step
	regexpOpsPerStep = 8
)

// countFixedSteps returns the fixed cost of applying s, which is the same for every value.
func countFixedSteps(s *jsonschema.Schema) int64 {
	names := len(s.Required) + len(s.DependentSchemas)
	for _, required := range s.DependentRequired {
		names += 1 + len(required)
	}
	return visitSteps + int64(names)/2
}

// estimateAssertionSteps returns an upper bound on the cost of checking s.assertions against v.
func (s *subschema) estimateAssertionSteps(v *instance) int64 {
	steps := s.steps
	if s.Const != nil {
		steps += v.comparisonCost()
	}
	if s.Enum != nil {
		if _, isString := v.value.(string); isString {
			steps += int64(len(s.Enum.Values)) / 8
		} else {
			steps += int64(len(s.Enum.Values)) * v.comparisonCost()
		}
	}
	switch value := v.value.(type) {
	case string:
		size := int64(len(value))
		steps += size/bytesPerStep + size*s.patternLen/regexpOpsPerStep
		if s.Format != nil || s.ContentMediaType != nil {
			steps += size
		}
		if s.Format != nil && s.Format.Name == "regex" {
			steps += estimateRegexpSteps(value)
		}
	case []any:
		if s.UniqueItems && len(value) <= 20 { // for short arrays, the library compares every pair
			steps += v.comparisonCost() * int64(len(value)) / 2
		} else if s.UniqueItems {
			steps += 2 * v.comparisonCost()
		}
	case int64, float64, json.Number:
		if s.Types != nil || s.Minimum != nil || s.Maximum != nil || s.ExclusiveMinimum != nil || s.ExclusiveMaximum != nil || s.MultipleOf != nil {
			steps += v.comparisonCost()
		}
	}
	return steps
}

// estimateRegexpSteps estimates the cost of compiling a regular expression that is part of a
// payload. Repetitions, Unicode classes and case-insensitive ranges compile to far more
// instructions than their source length suggests.
func estimateRegexpSteps(expression string) int64 {
	count := func(part string) int64 { return int64(strings.Count(expression, part)) }
	steps := 20*int64(len(expression)) + 2000*(count(`\p`)+count(`\P`))
	if strings.Contains(strings.ReplaceAll(expression, "(?:", ""), "(?") {
		steps += 20_000 * count("-")
	}
	if steps > baseStepLimit { // too costly even to parse
		return math.MaxInt32
	}
	if parsed, err := syntax.Parse(expression, syntax.Perl); err == nil {
		steps = 2*steps + 2*expandedSize(parsed)
	}
	return steps
}

// expandedSize returns the size of a regular expression after all repetitions are expanded.
func expandedSize(re *syntax.Regexp) int64 {
	size := 1 + int64(len(re.Rune))
	if re.Op == syntax.OpCharClass {
		size = 1 + size/16
	}
	for _, sub := range re.Sub {
		size += expandedSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= int64(max(1, re.Min, re.Max))
	}
	return size
}

// valueCost returns the cost of comparing or hashing a whole value.
func valueCost(v any) int64 {
	weight := int64(1)
	switch v := v.(type) {
	case string:
		weight += int64(len(v)) / bytesPerStep
	case int64:
		weight = numberConversionSteps
	case float64:
		_, exponent := math.Frexp(v)
		weight = 2*numberConversionSteps + int64(max(exponent, -exponent))/8
	case json.Number:
		// This number comes from JSON embedded in a string, so it can have any number of digits and
		// an arbitrarily large exponent.
		digits := int64(len(v))
		if i := strings.IndexAny(string(v), "eE"); i >= 0 {
			exponent, _ := strconv.ParseInt(string(v[i+1:]), 10, 24) // saturates on overflow
			digits += max(exponent, -exponent)
		}
		weight = 2*numberConversionSteps + digits + digits*digits/4096
	case []any:
		for _, item := range v {
			weight += valueCost(item)
		}
	case map[string]any:
		for name, member := range v {
			weight += 2 + int64(len(name))/bytesPerStep + valueCost(member)
		}
	}
	return weight
}
