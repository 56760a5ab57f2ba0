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

// sample is a payload that the schema allows, and what is particular about it.
type sample struct {
	Payload
	about string // such as "amount 20.5"; empty for the usual one
}

// Bounds of an examination: payloads that it tries, and values that it makes for that.
const (
	maxSamples = 400
	maxVaried  = 4000
)

// samples are payloads that the schema allows: a usual one first, then others that differ
// from it at one place. None if no usual one was found.
func (c *Contract) samples() []sample {
	var usual any
	var out []sample
	add := func(v any, about string) bool {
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
		if len(out) == 0 && add(example, "") {
			usual = example
		}
	}
	for branch := 0; branch < 4 && len(out) == 0; branch++ {
		if v := (maker{branch: branch, made: new(int)}).usual(0, c.schema); add(v, "") {
			usual = v
		}
	}
	if len(out) == 0 {
		return nil
	}
	tries := 0
	maker{}.vary(usual, "", 0, []*jsonschema.Schema{c.schema}, func(v any, about string) bool {
		add(v, about)
		tries++
		return tries < maxVaried && len(out) < maxSamples
	})
	return out
}

// maker makes values of schemas; where one has alternatives, of this branch.
type maker struct {
	branch int
	made   *int // size of the values so far: one for each value, plus one for every 64 bytes of strings
}

// Limits of one sample, for schemas that allow or demand endless ones.
const (
	maxSampleSize   = 5000
	maxSampleString = 1 << 20 // bytes
)

// maxMade is how deep values are made.
const maxMade = 4

// of are the schemas that a value must fit together.
func (m maker) of(schemas ...*jsonschema.Schema) (all []*jsonschema.Schema) {
	for next := slices.Clone(schemas); len(next) > 0 && len(all) < 64; next = next[1:] {
		s := next[0]
		if s == nil || slices.Contains(all, s) {
			continue
		}
		all = append(all, s)
		next = append(append(next, s.Ref), s.AllOf...)
		for _, either := range [][]*jsonschema.Schema{s.AnyOf, s.OneOf} {
			if len(either) > 0 {
				next = append(next, either[m.branch%len(either)])
			}
		}
	}
	return all
}

// usual is a value with everything in it that the schemas name.
func (m maker) usual(depth int, schemas ...*jsonschema.Schema) any {
	if *m.made++; *m.made > maxSampleSize || depth >= events.MaxDepth {
		return nil
	}
	all := m.of(schemas...)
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
	switch kindOf(all) {
	case "object":
		out := map[string]any{}
		for _, s := range all {
			for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
				if depth < maxMade || slices.Contains(s.Required, name) && depth < 2*maxMade {
					out[name] = m.usual(depth+1, memberSchemas(all, name)...)
				}
			}
			for _, name := range s.Required {
				if _, ok := out[name]; !ok {
					out[name] = m.usual(depth+1, memberSchemas(all, name)...)
				}
			}
		}
		return out
	case "array":
		n := 0
		if depth < 3*maxMade {
			n = 1
		}
		for _, s := range all {
			n = max(n, number0(s.MinItems), len(s.PrefixItems))
		}
		out := make([]any, min(n, 100))
		for i := range out {
			out[i] = m.usual(depth+1, itemSchemas(all, i)...)
		}
		return out
	case "number", "integer":
		return numbersOf(all)[0]
	case "boolean":
		return true
	case "null":
		return nil
	default:
		text := textsOf(all)[0].(string)
		*m.made += len(text) / 64
		return text
	}
}

func number0(n *int) int {
	if n == nil {
		return 0
	}
	return *n
}

// kindOf is the type that schemas want, or seem to.
func kindOf(all []*jsonschema.Schema) string {
	for _, s := range all {
		if s.Types != nil {
			names := s.Types.ToStrings()
			slices.Sort(names) // null is not the first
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

// numbersOf are the numbers that are tried: a whole one and a fraction, none, and the ends.
func numbersOf(all []*jsonschema.Schema) []any {
	out := []any{json.Number("20"), json.Number("20.5"), json.Number("0")}
	for _, s := range all {
		for _, end := range []*big.Rat{s.Minimum, s.Maximum, s.MultipleOf} {
			if end != nil {
				out = append(out, decimalOf(end))
			}
		}
		if s.ExclusiveMinimum != nil {
			out = append(out, decimalOf(new(big.Rat).Add(s.ExclusiveMinimum, big.NewRat(1, 1))))
		}
		if s.ExclusiveMaximum != nil {
			out = append(out, decimalOf(new(big.Rat).Sub(s.ExclusiveMaximum, big.NewRat(1, 1))), decimalOf(new(big.Rat).Sub(s.ExclusiveMaximum, big.NewRat(1, 8))))
		}
	}
	for _, s := range all { // the usual one is one that fits
		slices.SortStableFunc(out, func(a, b any) int { return fits(s, b) - fits(s, a) })
	}
	return out
}

func decimalOf(r *big.Rat) json.Number {
	text := r.FloatString(12)
	return json.Number(strings.TrimSuffix(strings.TrimRight(text, "0"), "."))
}

func fits(s *jsonschema.Schema, v any) int {
	n, ok := new(big.Rat).SetString(string(v.(json.Number)))
	outside := !ok || s.Minimum != nil && n.Cmp(s.Minimum) < 0 || s.Maximum != nil && n.Cmp(s.Maximum) > 0 ||
		s.ExclusiveMinimum != nil && n.Cmp(s.ExclusiveMinimum) <= 0 || s.ExclusiveMaximum != nil && n.Cmp(s.ExclusiveMaximum) >= 0 ||
		s.MultipleOf != nil && !new(big.Rat).Quo(n, s.MultipleOf).IsInt()
	if outside {
		return 0
	}
	return 1
}

// formatted are texts of the formats that are checked.
var formatted = map[string]string{
	"date": "2026-03-14", "date-time": "2026-03-14T09:26:53Z", "duration": "P1D", effectRef: "01JZ8M6B7C8D9E0F1G2H3J4K5M", "email": "a@b.example", "hostname": "a.example", "ipv4": "192.0.2.1",
	"ipv6": "2001:db8::1", "iri": "https://a.example/", "iri-reference": "/a", "json-pointer": "/a", "regex": "a", "relative-json-pointer": "0/a", "time": "09:26:53Z",
	"uri": "https://a.example/", "uri-reference": "/a", "uri-template": "/{a}", "uuid": "2eb8aa08-aa98-41ea-b4aa-73b441d16380",
}

// textsOf are the texts that are tried: a usual one, none, and the longest.
func textsOf(all []*jsonschema.Schema) []any {
	usual, longest := "x1", 0
	for _, s := range all {
		switch {
		case s.Format != nil:
			usual = formatted[s.Format.Name]
		case s.ContentEncoding != nil:
			usual = "e30="
		case s.ContentMediaType != nil:
			usual = "{}"
		case s.Pattern != nil:
			if re, err := syntax.Parse(s.Pattern.String(), syntax.Perl); err == nil {
				usual = matching(re.Simplify())
			}
		}
	}
	for _, s := range all {
		usual += strings.Repeat("x", max(0, min(number0(s.MinLength), maxSampleString)-len([]rune(usual))))
		if s.MaxLength != nil && *s.MaxLength < len([]rune(usual)) {
			usual = string([]rune(usual)[:*s.MaxLength])
		}
		if s.MaxLength != nil && *s.MaxLength <= 64<<10 {
			longest = *s.MaxLength
		}
	}
	out := []any{usual, ""}
	if longest > 0 {
		out = append(out, strings.Repeat("x", longest))
	}
	return out
}

// matching is a short text that a regular expression matches.
func matching(re *syntax.Regexp) string {
	switch re.Op {
	case syntax.OpLiteral:
		return string(re.Rune)
	case syntax.OpCharClass:
		if len(re.Rune) > 0 {
			return string(max(re.Rune[0], min('!', re.Rune[1]))) // one with ink, if it begins with those without
		}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return "x"
	case syntax.OpConcat:
		out := ""
		for _, sub := range re.Sub {
			out += matching(sub)
		}
		return out
	case syntax.OpCapture, syntax.OpPlus, syntax.OpAlternate:
		return matching(re.Sub[0])
	case syntax.OpRepeat:
		return strings.Repeat(matching(re.Sub[0]), re.Min)
	default: // may be nothing
	}
	return ""
}

// vary gives the whole value with one place changed, for each place and change, until give
// has enough.
func (m maker) vary(v any, path string, depth int, schemas []*jsonschema.Schema, wanted func(v any, about string) bool) (more bool) {
	all := m.of(schemas...)
	if depth > maxMade {
		return true
	}
	more = true
	give := func(v any, about string) { more = more && wanted(v, about) }
	say := func(what string) string { return strings.TrimSpace(path + " " + what) }
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			with := func(member any, about string) bool {
				changed := maps.Clone(v)
				changed[name] = member
				return wanted(changed, about)
			}
			less := maps.Clone(v)
			delete(less, name)
			give(less, "without "+join(path, name))
			if more = more && m.vary(v[name], join(path, name), depth+1, memberSchemas(all, name), with); !more {
				return false
			}
		}
	case []any:
		give([]any{}, say("empty"))
		if len(v) > 0 {
			more = more && m.vary(v[0], path+"[0]", depth+1, itemSchemas(all, 0), func(item any, about string) bool { return wanted(append([]any{item}, v[1:]...), about) })
		}
	case string:
		for _, text := range textsOf(all)[1:] {
			give(text, say(map[bool]string{true: "empty", false: "at its longest"}[text == ""]))
		}
	case json.Number:
		for _, n := range numbersOf(all) {
			give(n, say(string(n.(json.Number))))
		}
	}
	for _, s := range all {
		if s.Enum != nil {
			for _, other := range s.Enum.Values {
				give(other, say("another allowed value"))
			}
		}
		if s.Types != nil && slices.Contains(s.Types.ToStrings(), "null") {
			give(nil, say("null"))
		}
	}
	return more
}
