package operation

import (
	"errors"
	"strings"
	"testing"
)

// A validation error for a protected payload mentions only field names that appear in the schema
// (invariant O8).
func TestViolationHidesUndeclaredNamesInProtectedPayload(t *testing.T) {
	c := mustCompile(t, strings.Replace(minimalContract("")+"payload: protected\n", "input: {type: object}",
		`input: {type: object, additionalProperties: false, properties: {to: {type: string}, by: {type: object, additionalProperties: {type: integer}}}}`, 1))
	for payload, want := range map[string]string{
		`{"hunter2": 1}`:          "payload: contains fields that the input schema does not allow",
		`{"by": {"hunter2": ""}}`: "payload/by: must be of type integer",
		`{"to": 1}`:               "payload/to: must be of type string",
	} {
		if err := c.Validate(mustPayload(t, payload)); err == nil || err.Error() != want {
			t.Errorf("%s: %v, want %s", payload, err, want)
		}
	}
}

// A validation error identifies the invalid field, but never includes the field's value (invariant
// O8).
func TestViolationReportsFieldButNotValue(t *testing.T) {
	const schema = `{type: object, required: [account, amount], additionalProperties: false, properties: {account: {type: string, minLength: 2, maxLength: 9, pattern: "^[a-z]+$"}, amount: {type: integer, minimum: 1, maximum: 100}, kind: {enum: [one, two]}, tags: {type: array, maxItems: 2, uniqueItems: true, items: {type: string}}, "a/b": {const: 1}, never: false, either: {anyOf: [{type: integer}, {type: "null"}]}}}`
	text := strings.Replace(minimalContract(""), "input: {type: object}", "input: "+schema, 1)
	c := mustCompile(t, text)
	cases := []struct{ payload, field, message string }{
		{`{"account": "ab", "amount": 1}`, "", ""},
		{`{"account": "ab", "amount": 1.0, "tags": ["x", "y"], "kind": "two", "a/b": 1, "either": null}`, "", ""},
		{`{"account": "ab"}`, "payload", `missing "amount"`},
		{`{}`, "payload", `missing "account", "amount"`},
		{`{"account": "ab", "amount": 1, "secretz": "hunter2"}`, "payload", `unknown "secretz"`},
		{`{"account": "hunter2", "amount": 1}`, "payload/account", "does not match the pattern in the schema"},
		{`{"account": "h", "amount": 1}`, "payload/account", "too short"},
		{`{"account": "hunterhunter", "amount": 1}`, "payload/account", "too long"},
		{`{"account": 5, "amount": 1}`, "payload/account", "must be of type string"},
		{`{"account": "ab", "amount": 0}`, "payload/amount", "is below the minimum that the schema allows"},
		{`{"account": "ab", "amount": 101}`, "payload/amount", "is above the maximum that the schema allows"},
		{`{"account": "ab", "amount": 1.5}`, "payload/amount", "must be of type integer"},
		{`{"account": "ab", "amount": "1"}`, "payload/amount", "must be of type integer"},
		{`{"account": "ab", "amount": null}`, "payload/amount", "must be of type integer"},
		{`{"account": "ab", "amount": 1, "kind": "hunter2"}`, "payload/kind", "must be one of the values that the schema allows"},
		{`{"account": "ab", "amount": 1, "tags": ["a", "b", "c"]}`, "payload/tags", "too long"},
		{`{"account": "ab", "amount": 1, "tags": ["a", "a"]}`, "payload/tags", "does not satisfy the schema keyword uniqueItems"},
		{`{"account": "ab", "amount": 1, "tags": ["a", 2]}`, "payload/tags/1", "must be of type string"},
		{`{"account": "ab", "amount": 1, "a/b": 2}`, "payload/a~1b", "must equal the constant that the schema specifies"},
		{`{"account": "ab", "amount": 1, "never": 2}`, "payload/never", "not allowed"},
		{`{"account": "ab", "amount": 1, "either": "hunter2"}`, "payload/either", "must be of type integer"},
		{`{"account": 5, "amount": "x", "kind": 1, "tags": 1}`, "payload/account", "must be of type string"},
		{`[]`, "payload", "must be of type object"},
		{`null`, "payload", "must be of type object"},
		{`"hunter2"`, "payload", "must be of type object"},
		{`{"account": "ab", "amount": 1, "` + strings.Repeat("n", 999) + `": 1}`, "payload", `unknown "` + strings.Repeat("n", 64) + `…"`},
	}
	for _, tc := range cases {
		for range 5 { // the result must not depend on map iteration order
			err := c.Validate(mustPayload(t, tc.payload))
			var v *Violation
			switch {
			case tc.field == "":
				if err != nil {
					t.Fatalf("%s: %v", tc.payload, err)
				}
			case !errors.As(err, &v):
				t.Fatalf("%s: got %v", tc.payload, err)
			case v.Field != tc.field || v.Message != tc.message:
				t.Fatalf("%.60s: got %s: %s; want %s: %s", tc.payload, v.Field, v.Message, tc.field, tc.message)
			case strings.Contains(err.Error(), "hunter"):
				t.Fatalf("the value is in the message: %v", err)
			}
		}
	}
}

// All of the errors in a schema are reported at once, each with its position in the source.
func TestAllSchemaErrorsAreReportedWithPositions(t *testing.T) {
	text := strings.Replace(minimalContract(""), "input: {type: object}", `input:
  type: object
  requires: [a]
  properties:
    a: {type: text, minLength: -1}
    b: {items: [1]}
    c: {pattern: "["}
  allOf:
    - {foo: 1}
    - maximum: big`, 1)
	_, err := Compile("x.yaml", []byte(text))
	var faults Faults
	if !errors.As(err, &faults) {
		t.Fatal(err)
	}
	got := []string{}
	for _, f := range faults {
		got = append(got, f.Key)
	}
	if strings.Join(got, " ") != "input.requires input.properties.b.items input.properties.c.pattern input.allOf[0].foo" {
		t.Errorf("got\n%s", err)
	}

	text = strings.Replace(minimalContract(""), "input: {type: object}", "input:\n  properties:\n    a: {type: text}\n    b: {minLength: -1}\n  allOf:\n    - maximum: big", 1)
	_, err = Compile("x.yaml", []byte(text))
	if !errors.As(err, &faults) || len(faults) != 3 || faults[0].Line != 5 || faults[1].Line != 6 || faults[2].Line != 8 {
		t.Errorf("got\n%s", err)
	}
}

func TestParsePayload(t *testing.T) {
	for _, text := range []string{``, `{`, `{"a":1`, `[1,]`, `1 2`, `{} {}`, `{"a":1}x`, `nul`, `{"a":1,"a":2}`, "\"\xff\"", `99999999999999999999`} {
		if p, err := ParsePayload([]byte(text)); err == nil {
			t.Errorf("%q: got %v", text, p.value)
		}
	}
	p := mustPayload(t, `{"b":[1,2.5,true,null,"x",{}],"a":{"n":-3}}`)
	if string(p.Raw()) != `{"a":{"n":-3},"b":[1,2.5,true,null,"x",{}]}` {
		t.Errorf("raw %s", p.Raw())
	}
	b := p.value.(map[string]any)["b"].([]any)
	if b[0] != int64(1) || b[1] != 2.5 || b[2] != true || b[3] != nil || b[4] != "x" {
		t.Errorf("got %#v", b)
	}
}

func TestExposedReturnsOnlyExposedFields(t *testing.T) {
	c := mustCompile(t, chargeContractSource(t))
	got := c.Exposed(mustPayload(t, `{"account":"a","memo":"x"}`))
	if len(got) != 1 || got["account"] != "a" {
		t.Errorf("got %v", got)
	}
	if got := c.Exposed(mustPayload(t, `[1]`)); len(got) != 0 {
		t.Errorf("got %v", got)
	}
}
