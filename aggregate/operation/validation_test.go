package operation

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

func contractWithInputSchema(schema string) string {
	return "name: x\nversion: 1\ninput: " + schema + "\nresource: x\nadapter: {kind: nats}\n"
}

// filterSchema describes a recursive filter. Two of its `oneOf` alternatives recurse into
// `args`, so a naive validator visits the innermost value 2^depth times.
const filterSchema = `{"$ref": "#/$defs/f", "$defs": {"f": {"oneOf": [
  {"type": "object", "required": ["op"], "properties": {"op": {"const": "and"}, "args": {"items": {"$ref": "#/$defs/f"}}}},
  {"type": "object", "required": ["op"], "properties": {"op": {"const": "or"}, "args": {"items": {"$ref": "#/$defs/f"}}}},
  {"type": "string"}]}}}`

func buildNestedFilter(depth int, innermost string) string {
	return strings.Repeat(`{"args":[`, depth) + innermost + strings.Repeat(`],"op":"or"}`, depth)
}

// buildExponentialSchema returns a schema with a chain of n definitions, each of which refers to
// the next one twice.
func buildExponentialSchema(keyword string, n int, last string) string {
	var defs strings.Builder
	for i := range n {
		fmt.Fprintf(&defs, `"d%d": {%q: [{"$ref": "#/$defs/d%d"}, {"$ref": "#/$defs/d%[3]d"}]}, `, i, keyword, i+1)
	}
	return fmt.Sprintf(`{"$ref": "#/$defs/d0", "$defs": {%s"d%d": %s}}`, defs.String(), n, last)
}

func buildRepeatedArray(item string, n int) string {
	return "[" + strings.Repeat(item+",", n-1) + item + "]"
}

func TestValidationIsNotExponential(t *testing.T) {
	dynamic := strings.NewReplacer(`{"$ref": "#/$defs/f"}`, `{"$dynamicRef": "#f"}`, `"f": {`, `"f": {"$dynamicAnchor": "f", `).Replace(filterSchema)
	for name, c := range map[string]struct {
		schema, payload string
		valid           bool
	}{
		"oneOf":          {filterSchema, buildNestedFilter(30, `"x"`), true},
		"oneOf, invalid": {filterSchema, buildNestedFilter(30, `1`), false},
		"anyOf":          {strings.Replace(filterSchema, "oneOf", "anyOf", 1), buildNestedFilter(30, `"x"`), true},
		"$dynamicRef":    {dynamic, buildNestedFilter(30, `"x"`), true},
		"allOf":          {buildExponentialSchema("allOf", 40, `{"type": "object"}`), `{}`, true},
		"allOf, invalid": {buildExponentialSchema("allOf", 40, `{"type": "object"}`), `1`, false},
		"anyOf, invalid": {buildExponentialSchema("anyOf", 40, `{"type": "object"}`), `1`, false},
	} {
		contract := mustPropose(t, contractWithInputSchema(c.schema))
		err := contract.validate(mustPayload(t, c.payload), 20_000, maxSchemaNestingDepth)
		var violation *Violation
		if c.valid && err != nil || !c.valid && !errors.As(err, &violation) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The sample payloads that Examine generates stay small, even if the schema allows or requires
// arbitrarily large values.
func TestExamineGeneratesBoundedSamples(t *testing.T) {
	for schema, hasSample := range map[string]bool{
		`{"type": "array", "items": {"$ref": "#"}}`:                                         true,
		`{"type": "array", "minItems": 100, "items": {"$ref": "#"}}`:                        false,
		`{"type": "object", "required": ["a", "b"], "additionalProperties": {"$ref": "#"}}`: false,
		`{"type": "string", "minLength": 900000000000}`:                                     false,
		buildExponentialSchema("allOf", 40, `{"type": "string"}`):                           true,
	} {
		if got := Examine(mustPropose(t, contractWithInputSchema(schema))).Payloads; got > 0 != hasSample {
			t.Errorf("%s: %d payloads", schema, got)
		}
	}
}

// costlyInputs contains pairs of a schema and a payload. Each pair exceeds the validation
// complexity limit in a different way.
var costlyInputs = map[string][2]string{
	"pattern":       {`{"pattern": "[ab]{1000}c"}`, `"` + strings.Repeat("a", 60_000) + `c"`},
	"two repeats":   {`{"pattern": "^a*[ab]{1000}c"}`, `"` + strings.Repeat("a", 60_000) + `c"`},
	"member names":  {`{"patternProperties": {"[ab]{1000}c": true}}`, `{"` + strings.Repeat("a", 60_000) + `":1}`},
	"regex format":  {`{"format": "regex"}`, `"` + strings.Repeat("a{999}", 2000) + `"`},
	"enum":          {`{"items": {"enum": ` + strings.Replace(buildRepeatedArray("0", 900), "0]", "1]", 1) + `}}`, buildRepeatedArray("1", 20_000)},
	"huge exponent": {`{"contentMediaType": "application/json", "contentSchema": {"minimum": 0}}`, `"1e99999999"`},
	"deep content": {`{"contentMediaType": "application/json", "contentSchema": {"$ref": "#/$defs/a"}, "$defs": {"a": {"items": {"$ref": "#/$defs/a"}}}}`,
		`"` + strings.Repeat("[", 9000) + strings.Repeat("]", 9000) + `"`},
	"cycles": {buildExponentialSchema("allOf", 40, `{"not": {"$ref": "#/$defs/d0"}}`), `1`},
}

func TestCostlyPayloadIsRefused(t *testing.T) {
	for name, c := range costlyInputs {
		if err := mustCompile(t, contractWithInputSchema(c[0])).Validate(mustPayload(t, c[1])); !errors.Is(err, ErrTooComplex) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The complexity limit is high enough for a payload of the maximum size that contains ordinary
// values. The limit does not apply to payloads that are already in the log.
func TestComplexityLimitAllowsOrdinaryAndLoggedPayloads(t *testing.T) {
	lines := mustCompile(t, contractWithInputSchema(`{"items": {"additionalProperties": false, "properties": {"n": {"type": "integer", "minimum": 0},
  "to": {"format": "email"}, "sku": {"pattern": "^[a-z0-9-]{1,64}$"}}}}`))
	if err := lines.Validate(mustPayload(t, buildRepeatedArray(`{"n":5,"sku":"abc-123456","to":"a@b.example"}`, 1400))); err != nil {
		t.Error(err)
	}
	for pattern, item := range map[string]string{
		`^[A-Za-z0-9 ]{1,255}$`:    strings.Repeat("a", 255),
		`^.{1,1000}$`:              strings.Repeat("a", 1000),
		`^[^@]{1,64}@[^@]{1,255}$`: "a@" + strings.Repeat("a", 255),
	} {
		c := mustCompile(t, contractWithInputSchema(`{"items": {"pattern": "`+pattern+`"}}`))
		if err := c.Validate(mustPayload(t, buildRepeatedArray(`"`+item+`"`, 60_000/len(item)))); err != nil {
			t.Errorf("%s: %v", pattern, err)
		}
	}
	anchored, long := mustCompile(t, contractWithInputSchema(`{"pattern": "^(b{1000})?a"}`)), mustPayload(t, `"`+strings.Repeat("a", 60_000)+`"`)
	if live, logged := anchored.Validate(long), anchored.ValidateLogged(long); !errors.Is(live, ErrTooComplex) || logged != nil {
		t.Errorf("new payload: %v; logged payload: %v", live, logged)
	}
}

// schemaGenerator creates small random schemas and values from the same few field names, so that
// values often match the schemas.
type schemaGenerator struct{ *rand.Rand }

func (g schemaGenerator) pick(of ...any) any { return of[g.IntN(len(of))] }

func (g schemaGenerator) randomValue(depth int) any {
	switch n := g.IntN(3); {
	case depth > 0 && n == 0:
		items := []any{}
		for range g.IntN(4) {
			items = append(items, g.randomValue(depth-1))
		}
		return items
	case depth > 0 && n == 1:
		members := map[string]any{}
		for range g.IntN(4) {
			members[g.pick("a", "b", "ab").(string)] = g.randomValue(depth - 1)
		}
		return members
	}
	return g.pick(nil, true, 1, 2, 2.5, "a", "ab", "[1]", `{"a":1}`)
}

func (g schemaGenerator) randomSchema(depth int) any {
	if depth == 0 {
		return g.pick(true, true, false, map[string]any{"type": g.pick("string", "integer", "array", "object")})
	}
	s := map[string]any{}
	sub := func() any { return g.randomSchema(g.IntN(depth)) }
	for range 1 + g.IntN(3) {
		switch g.IntN(9) {
		case 0, 1:
			s[g.pick("allOf", "anyOf", "oneOf", "prefixItems").(string)] = []any{sub(), sub()}
		case 2:
			s[g.pick("properties", "patternProperties", "dependentSchemas").(string)] = map[string]any{g.pick("a", "b").(string): sub()}
		case 3:
			s[g.pick("not", "items", "contains", "additionalProperties", "propertyNames").(string)] = sub()
		case 4:
			s[g.pick("unevaluatedItems", "unevaluatedProperties").(string)] = sub()
		case 5:
			s["if"], s[g.pick("then", "else").(string)] = sub(), sub()
		case 6:
			s[g.pick("$ref", "$dynamicRef").(string)] = g.pick("#", "#/$defs/x", "#/$defs/y", "#node")
		case 7:
			s[g.pick("minItems", "maxProperties", "minimum", "maxLength", "minContains", "maxContains", "const").(string)] = g.IntN(3)
		default:
			s["contentMediaType"], s["contentSchema"] = "application/json", g.randomSchema(0)
		}
	}
	return s
}

// randomSchemaResource returns a random schema whose `$defs` contain the targets of the generated
// references. If `nests` is true, one of the definitions is a nested schema resource.
func (g schemaGenerator) randomSchemaResource(nests bool) map[string]any {
	root, node := g.randomSchema(3).(map[string]any), g.randomSchema(2).(map[string]any)
	node["$dynamicAnchor"] = "node"
	defs := map[string]any{"x": g.randomSchema(2), "y": g.randomSchema(1), "a/b c": node}
	if nests {
		inner := g.randomSchemaResource(false)
		inner["$id"], defs["x"] = "urn:inner", inner
	}
	root["$defs"] = defs
	return root
}

// Our validator must accept exactly the same values as the schema library's validator, because the
// payloads in older logs were validated by the library. TestLoggedPayloadMayHavePassedEitherValidator
// covers the one exception.
func TestValidationAgreesWithLibrary(t *testing.T) {
	g := schemaGenerator{rand.New(rand.NewPCG(tiertest.Seed(t), 2))}
	verdicts := map[bool]int{}
	for range tiertest.Pick(300, 1000, 40_000) {
		nests := g.IntN(2) == 0
		text := events.CanonicalOf(g.randomSchemaResource(nests))
		var doc any
		if err := json.Unmarshal(text, &doc); err != nil {
			t.Fatal(err)
		}
		graph, err := compileSchema(doc, true)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		for range 20 {
			p := mustPayload(t, string(events.CanonicalOf([]any{g.randomValue(2)})))
			value := p.value.([]any)[0]
			got := graph.validate(value, 50_000, maxSchemaNestingDepth)
			if got == nil {
				continue
			}
			want := graph.root.Validate(value)
			if got.isValid() == (want == nil) {
				verdicts[want == nil]++
			} else if !nests || !graph.loopsOn(value) {
				t.Fatalf("schema %s\nvalue in %s\nvalid: %v; library: %v", text, p.raw, got.isValid(), want)
			}
		}
	}
	if verdicts[true] < 500 || verdicts[false] < 500 {
		t.Errorf("too few verdicts of one kind: %v", verdicts)
	}
}

// The two validators leave an endless loop through two schema resources at different places.
func TestLoggedPayloadMayHavePassedEitherValidator(t *testing.T) {
	const loop = `"$defs": {"a": {"$dynamicAnchor": "node", "not": {"$ref": "#/$defs/b"}},
  "b": {"$id": "urn:inner", "$dynamicRef": "#node", "$defs": {"c": {"$dynamicAnchor": "node"}}}}`
	for _, entry := range []string{`"$ref": "#node"`, `"not": {"$ref": "#node"}`} {
		c := mustCompile(t, contractWithInputSchema(`{"maximum": 5, `+entry+`, `+loop+`}`))
		p := mustPayload(t, `1`)
		if ours, library := c.Validate(p), c.graph.root.Validate(p.value); (ours == nil) == (library == nil) {
			t.Fatalf("%s: ours: %v; library: %v; want one refusal", entry, ours, library)
		}
		if err := c.ValidateLogged(p); err != nil {
			t.Errorf("%s: ValidateLogged(1) = %v, want nil", entry, err)
		}
		if c.ValidateLogged(mustPayload(t, `6`)) == nil {
			t.Errorf("%s: ValidateLogged(6) = nil, want a violation", entry)
		}
	}
}

// FuzzSlowInput looks for a schema and a payload whose validation does much more work than the step
// count indicates. Work is measured as allocated memory, which does not depend on the machine's
// load.
func FuzzSlowInput(f *testing.F) {
	f.Add(filterSchema, buildNestedFilter(30, `"x"`))
	f.Add(buildExponentialSchema("oneOf", 40, `{"uniqueItems": true}`), `[1,2.5,[3]]`)
	f.Add(`{"items": {"format": "regex"}, "unevaluatedItems": false}`, `["(?i)[a-z]\\pL{9}"]`)
	f.Add(costlyInputs["huge exponent"][0], `"1e999"`)
	f.Add(costlyInputs["cycles"][0], `1`)
	f.Fuzz(func(t *testing.T, schema, payload string) {
		c, err := Compile("x.yaml", []byte(contractWithInputSchema(schema)))
		raw, invalid := events.Canonicalize([]byte(payload))
		if err != nil || invalid != nil {
			return
		}
		p, err := ParsePayload(raw)
		if err != nil {
			return
		}
		const steps, allowance = 10_000, 4096 // allowance is in bytes per step or per payload byte
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		first := c.validate(p, steps, maxSchemaNestingDepth)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; used > uint64(steps+len(raw))*allowance {
			t.Errorf("%d steps allocated %d MiB", steps, used>>20)
		}
		if second := c.validate(p, steps, maxSchemaNestingDepth); fmt.Sprint(first) != fmt.Sprint(second) {
			t.Errorf("results differ: %v, then %v", first, second)
		}
	})
}
