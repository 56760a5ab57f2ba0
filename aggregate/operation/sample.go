package operation

import (
	"encoding/json"
	"maps"
	"math/big"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/effectd/effectd/events"
)

// A sample is a generated payload that satisfies the schema, with a description of how the payload
// differs from the baseline sample.
type sample struct {
	Payload
	variation
}

// A variation has one field set, or none for the baseline sample.
type variation struct {
	absent  string // the path of the field that was removed
	changed string // such as "amount 20.5"
}

// Limits on the number of samples, and on the number of candidate payloads generated while
// searching for valid samples.
const (
	maxSamples    = 400
	maxCandidates = 4000
)

// generateSamples returns payloads that satisfy the schema. The first payload is the baseline, and
// each of the others differs from the baseline in one value. The result is nil if no valid baseline
// was found.
func (c *Contract) generateSamples() []sample {
	var baseline any
	var out []sample
	add := func(v any, about variation) bool {
		raw, err := json.Marshal(v)
		if err == nil {
			raw, err = events.Canonicalize(raw)
		}
		var p Payload
		if err == nil {
			p, err = ParsePayload(raw)
		}
		if err != nil || c.Validate(p) != nil || len(out) >= maxSamples || slices.ContainsFunc(out, func(s sample) bool { return string(s.raw) == string(raw) }) {
			return false
		}
		out = append(out, sample{p, about})
		return true
	}
	for _, example := range c.schema.Examples {
		if len(out) == 0 && add(example, variation{}) {
			baseline = example
		}
	}
	for branch := 0; branch < 4 && len(out) == 0; branch++ {
		if v := (sampleBuilder{branch: branch, size: new(int)}).buildBaseline(0, c.schema); add(v, variation{}) {
			baseline = v
		}
	}
	if len(out) == 0 {
		return nil
	}
	tries := 0
	sampleBuilder{}.forEachVariant(baseline, "", 0, []*jsonschema.Schema{c.schema}, func(v any, about variation) bool {
		add(v, about)
		tries++
		return tries < maxCandidates && len(out) < maxSamples
	})
	return out
}

// A sampleBuilder generates values that satisfy a JSON Schema. When a schema uses `anyOf` or
// `oneOf`, the `branch` field selects which alternative to follow.
type sampleBuilder struct {
	branch int
	// size is the total size of the values generated so far. Each value counts as 1, and a string
	// counts as 1 more for every 64 bytes of its length.
	size *int
}

// Limits on the size of a single sample. They are needed because a schema can allow, or even
// require, arbitrarily large values.
const (
	maxSampleSize      = 5000
	maxSampleStringLen = 1 << 20 // bytes
)

// maxSampleDepth is the maximum depth at which optional fields are generated.
const maxSampleDepth = 4

// expand returns the given schemas along with the subschemas that a value must also satisfy, such
// as those in `$ref` and `allOf`.
func (b sampleBuilder) expand(schemas ...*jsonschema.Schema) (all []*jsonschema.Schema) {
	for next := slices.Clone(schemas); len(next) > 0 && len(all) < 64; next = next[1:] {
		s := next[0]
		if s == nil || slices.Contains(all, s) {
			continue
		}
		all = append(all, s)
		next = append(append(next, s.Ref), s.AllOf...)
		for _, either := range [][]*jsonschema.Schema{s.AnyOf, s.OneOf} {
			if len(either) > 0 {
				next = append(next, either[b.branch%len(either)])
			}
		}
	}
	return all
}

// buildBaseline returns a value that contains every field that the schemas declare.
func (b sampleBuilder) buildBaseline(depth int, schemas ...*jsonschema.Schema) any {
	*b.size++
	if *b.size > maxSampleSize || depth >= events.MaxDepth {
		return nil
	}
	all := b.expand(schemas...)
	for _, s := range all {
		switch {
		case s.Const != nil:
			return *s.Const
		case s.Enum != nil && len(s.Enum.Values) > 0:
			return s.Enum.Values[0]
		case len(s.Examples) > 0:
			return s.Examples[0]
		}
	}
	switch schemaType(all) {
	case "object":
		out := map[string]any{}
		for _, s := range all {
			for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
				if depth < maxSampleDepth || slices.Contains(s.Required, name) && depth < 2*maxSampleDepth {
					out[name] = b.buildBaseline(depth+1, memberSchemas(all, name)...)
				}
			}
			for _, name := range s.Required {
				if _, ok := out[name]; !ok {
					out[name] = b.buildBaseline(depth+1, memberSchemas(all, name)...)
				}
			}
		}
		return out
	case "array":
		n := 0
		if depth < 3*maxSampleDepth {
			n = 1
		}
		for _, s := range all {
			n = max(n, intOrZero(s.MinItems), len(s.PrefixItems))
		}
		out := make([]any, min(n, 100))
		for i := range out {
			out[i] = b.buildBaseline(depth+1, itemSchemas(all, i)...)
		}
		return out
	case "number", "integer":
		return candidateNumbers(all)[0]
	case "boolean":
		return true
	case "null":
		return nil
	default:
		text := candidateStrings(all)[0].(string)
		*b.size += len(text) / 64
		return text
	}
}

func intOrZero(n *int) int {
	if n == nil {
		return 0
	}
	return *n
}

// schemaType returns the type that the schemas declare or imply.
func schemaType(all []*jsonschema.Schema) string {
	for _, s := range all {
		if s.Types != nil {
			names := s.Types.ToStrings()
			// sort so that the choice is deterministic; the next line avoids choosing "null"
			slices.Sort(names)
			return names[len(names)-1-map[bool]int{true: 1}[len(names) > 1 && names[len(names)-1] == "null"]]
		}
	}
	for _, s := range all {
		if len(s.Properties)+len(s.Required) > 0 || s.AdditionalProperties != nil {
			return "object"
		}
	}
	return "string"
}

// candidateNumbers returns the numbers to try as sample values: an integer, a fraction, zero and
// the schema's bounds.
func candidateNumbers(all []*jsonschema.Schema) []any {
	out := []any{json.Number("20"), json.Number("20.5"), json.Number("0")}
	for _, s := range all {
		for _, end := range []*big.Rat{s.Minimum, s.Maximum, s.MultipleOf} {
			if end != nil {
				out = append(out, toJSONNumber(end))
			}
		}
		if s.ExclusiveMinimum != nil {
			out = append(out, toJSONNumber(new(big.Rat).Add(s.ExclusiveMinimum, big.NewRat(1, 1))))
		}
		if s.ExclusiveMaximum != nil {
			out = append(out, toJSONNumber(new(big.Rat).Sub(s.ExclusiveMaximum, big.NewRat(1, 1))), toJSONNumber(new(big.Rat).Sub(s.ExclusiveMaximum, big.NewRat(1, 8))))
		}
	}
	// put valid numbers first, because the first one is used as the baseline
	for _, s := range all {
		slices.SortStableFunc(out, func(a, b any) int { return scoreNumberAgainstSchema(s, b) - scoreNumberAgainstSchema(s, a) })
	}
	return out
}

func toJSONNumber(r *big.Rat) json.Number {
	text := r.FloatString(12)
	return json.Number(strings.TrimSuffix(strings.TrimRight(text, "0"), "."))
}

func scoreNumberAgainstSchema(s *jsonschema.Schema, v any) int {
	n, ok := new(big.Rat).SetString(string(v.(json.Number)))
	outside := !ok || s.Minimum != nil && n.Cmp(s.Minimum) < 0 || s.Maximum != nil && n.Cmp(s.Maximum) > 0 ||
		s.ExclusiveMinimum != nil && n.Cmp(s.ExclusiveMinimum) <= 0 || s.ExclusiveMaximum != nil && n.Cmp(s.ExclusiveMaximum) >= 0 ||
		s.MultipleOf != nil && !new(big.Rat).Quo(n, s.MultipleOf).IsInt()
	if outside {
		return 0
	}
	return 1
}

// formatSamples maps each supported string format to a valid example.
var formatSamples = map[string]string{
	"date": "2026-03-14", "date-time": "2026-03-14T09:26:53Z", "duration": "P1D", effectRefFormatName: "01JZ8M6B7C8D9E0F1G2H3J4K5M", "email": "a@b.example", "hostname": "a.example", "ipv4": "192.0.2.1",
	"ipv6": "2001:db8::1", "iri": "https://a.example/", "iri-reference": "/a", "json-pointer": "/a", "regex": "a", "relative-json-pointer": "0/a", "time": "09:26:53Z",
	"uri": "https://a.example/", "uri-reference": "/a", "uri-template": "/{a}", "uuid": "2eb8aa08-aa98-41ea-b4aa-73b441d16380",
}

// candidateStrings returns the strings to try as sample values: a typical string, the empty string
// and the longest allowed string.
func candidateStrings(all []*jsonschema.Schema) []any {
	typical, longest := "x1", 0
	for _, s := range all {
		switch {
		case s.Format != nil:
			typical = formatSamples[s.Format.Name]
		case s.ContentEncoding != nil:
			typical = "e30="
		case s.ContentMediaType != nil:
			typical = "{}"
		case s.Pattern != nil:
			if re, err := syntax.Parse(s.Pattern.String(), syntax.Perl); err == nil {
				typical = generateMatchingString(re.Simplify())
			}
		}
	}
	for _, s := range all {
		typical += strings.Repeat("x", max(0, min(intOrZero(s.MinLength), maxSampleStringLen)-len([]rune(typical))))
		if s.MaxLength != nil && *s.MaxLength < len([]rune(typical)) {
			typical = string([]rune(typical)[:*s.MaxLength])
		}
		if s.MaxLength != nil && *s.MaxLength <= 64<<10 {
			longest = *s.MaxLength
		}
	}
	out := []any{typical, ""}
	if longest > 0 {
		out = append(out, strings.Repeat("x", longest))
	}
	return out
}

// generateMatchingString returns a short string that re matches.
func generateMatchingString(re *syntax.Regexp) string {
	switch re.Op {
	case syntax.OpLiteral:
		return string(re.Rune)
	case syntax.OpCharClass:
		if len(re.Rune) > 0 {
			return string(max(re.Rune[0], min('!', re.Rune[1]))) // prefer a printable character
		}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return "x"
	case syntax.OpConcat:
		out := ""
		for _, sub := range re.Sub {
			out += generateMatchingString(sub)
		}
		return out
	case syntax.OpCapture, syntax.OpPlus, syntax.OpAlternate:
		return generateMatchingString(re.Sub[0])
	case syntax.OpRepeat:
		return strings.Repeat(generateMatchingString(re.Sub[0]), re.Min)
	default: // all other operators can match the empty string
	}
	return ""
}

// forEachVariant generates variants of v, each of which differs from v in a single value. It calls
// yield for each variant, and stops if yield returns false.
func (b sampleBuilder) forEachVariant(v any, path string, depth int, schemas []*jsonschema.Schema, yield func(v any, about variation) bool) (more bool) {
	all := b.expand(schemas...)
	if depth > maxSampleDepth {
		return true
	}
	more = true
	emit := func(v any, about variation) { more = more && yield(v, about) }
	describe := func(change string) variation { return variation{changed: strings.TrimSpace(path + " " + change)} }
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			with := func(member any, about variation) bool {
				changed := maps.Clone(v)
				changed[name] = member
				return yield(changed, about)
			}
			less := maps.Clone(v)
			delete(less, name)
			emit(less, variation{absent: joinKey(path, name)})
			more = more && b.forEachVariant(v[name], joinKey(path, name), depth+1, memberSchemas(all, name), with)
			if !more {
				return false
			}
		}
	case []any:
		emit([]any{}, describe("empty"))
		if len(v) > 0 {
			more = more && b.forEachVariant(v[0], path+"[0]", depth+1, itemSchemas(all, 0), func(item any, about variation) bool { return yield(append([]any{item}, v[1:]...), about) })
		}
	case string:
		for _, text := range candidateStrings(all)[1:] {
			emit(text, describe(map[bool]string{true: "empty", false: "at its maximum length"}[text == ""]))
		}
	case json.Number:
		for _, n := range candidateNumbers(all) {
			emit(n, describe(string(n.(json.Number))))
		}
	}
	for _, s := range all {
		if s.Enum != nil {
			for _, other := range s.Enum.Values {
				emit(other, describe("set to another allowed value"))
			}
		}
		if s.Types != nil && slices.Contains(s.Types.ToStrings(), "null") {
			emit(nil, describe("null"))
		}
	}
	return more
}
