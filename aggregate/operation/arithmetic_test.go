package operation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// payContract returns the source of a contract with the given cost expression. The contract's
// `amount` field has the schema type "number".
func payContract(cost string) string {
	return strings.NewReplacer("COST", cost).Replace(`name: pay
version: 1
input: {type: object, additionalProperties: false, properties: {amount: {type: number}, count: {type: integer}}}
resource: pay/${payload.amount}
exposes: [amount, count]
cost: {cents: "COST"}
adapter: {kind: http, method: POST, url: "http://localhost/${payload.amount * 2}", headers: {X-Half: "${payload.amount * 0.5}"}, body: '{"twice": payload.amount + payload.amount, "more": payload.amount + 0.5}'}
outcomes:
  - {when: "response.json.amount * 2.0 + 1 > 3 && response.json.amount - 0.5 < response.json.amount", outcome: succeeded, provider_ref: string(response.json.amount * 1.5), cost: {cents: "response.json.amount * 100"}}
`)
}

// A value of schema type "number" behaves the same in arithmetic whether or not it has a fractional
// part (invariant O10).
func TestNumbersWithAndWithoutFraction(t *testing.T) {
	amounts := []string{"0", "20", "20.5", "19.99", "0.07", "1000000", "123456.78"}
	// -1 means that an error is expected, because the cost is not an integer
	for cost, want := range map[string][]int64{
		"payload.amount * 100":                            {0, 2000, 2050, 1999, 7, 100000000, 12345678},
		"100 * payload.amount + 0.0":                      {0, 2000, 2050, 1999, 7, 100000000, 12345678},
		"payload.amount * 2.0":                            {0, 40, 41, -1, -1, 2000000, -1},
		"1.0 * payload.amount":                            {0, 20, -1, -1, -1, 1000000, -1},
		"1.5 - payload.amount + 2 * payload.amount - 0.5": {1, 21, -1, -1, -1, 1000001, -1},
		"payload.amount / 0.5":                            {0, 40, 41, -1, -1, 2000000, -1},
		"payload.amount % 1 * 100":                        {0, 0, 50, 99, 7, 0, 78},
		"int(payload.amount / 8 * 10000)":                 {0, 25000, 25625, 24987, 87, 1250000000, 154320975},
		"int(payload.amount * 100.0)":                     {0, 2000, 2050, 1999, 7, 100000000, 12345678},
		"size(string(payload.amount * 10))":               {1, 3, 3, 5, 3, 8, 9},
		"size('%.2f'.format([payload.amount]))":           {4, 5, 5, 5, 4, 10, 9},
		"type(payload.amount) == double ? 1 : 2":          {1, 1, 1, 1, 1, 1, 1},
		"payload.amount > 20 ? 7 : 8":                     {8, 8, 7, 8, 8, 7, 7},
		"int([payload.amount, 1.0, 2][0] * 2.0)":          {0, 40, 41, 39, 0, 2000000, 246913},
	} {
		c := mustCompile(t, payContract(cost))
		for i, amount := range amounts {
			p, err := ParsePayload(events.Raw(`{"amount":` + amount + `}`))
			if err != nil {
				t.Fatal(err)
			}
			if bound, err := c.Bound(p); (err != nil) != (want[i] < 0) || err == nil && bound["cents"] != want[i] {
				t.Errorf("%s of %s: %v %v, want %d", cost, amount, bound, err, want[i])
			}
		}
	}
	c := mustCompile(t, payContract("1"))
	for amount, want := range map[string]string{
		"20":   `http://localhost/40 10 {"more":20.5,"twice":40}`,
		"20.5": `http://localhost/41 10.25 {"more":21,"twice":41}`,
	} {
		p, _ := ParsePayload(events.Raw(`{"amount":` + amount + `}`))
		call, err := c.HTTPSend(Input{Payload: p})
		if err != nil {
			t.Fatalf("amount %v: unexpected error: %v", amount, err)
		}
		if got := fmt.Sprintf("%s %s %s", call.URL, call.Header[0][1], call.Body); got != want {
			t.Errorf("%s: got %s, want %s", amount, got, want)
		}
		v, ok := c.Classify(Response{Status: 200, Body: []byte(`{"amount": ` + amount + `}`)}, Input{Payload: p})
		if cents := map[string]int64{"20": 2000, "20.5": 2050}[amount]; !ok || v.Cost["cents"] != cents || v.ProviderRef == "" {
			t.Errorf("%s: classified %+v %t", amount, v, ok)
		}
	}
}

// Values whose schema type is "integer" use integer arithmetic, so division truncates.
func TestIntegersUseIntegerArithmetic(t *testing.T) {
	for cost, want := range map[string]int64{"payload.count / 8": 2, "payload.count % 8": 4, "payload.count * payload.count": 400, "size(string(payload.amount))": 2} {
		p, _ := ParsePayload(events.Raw(`{"amount":20,"count":20}`))
		bound, err := mustCompile(t, payContract(cost)).Bound(p)
		if err != nil || bound["cents"] != want {
			t.Errorf("%s: %v %v, want %d", cost, bound, err, want)
		}
	}
	for _, cost := range []string{"'a' * 2.0", "'a' + 2.0", "[1] - 1.0"} {
		if _, err := Compile("x", []byte(payContract(cost))); err == nil {
			t.Errorf("%s compiles", cost)
		}
	}
}

// Contracts that were registered in log format 1 still use the original arithmetic rules, because
// results computed under those rules are already recorded in the log.
func TestFormat1ArithmeticIsUnchanged(t *testing.T) {
	for cost, want := range map[string]int64{"payload.amount / 8": 2, "int(19.99 * 100.0)": 1998, "size(string(1234567.5))": 13, "payload.amount * 100": 2000} {
		p, _ := ParsePayload(events.Raw(`{"amount":20}`))
		c, err := CompileIn(1, "pay.yaml", []byte(payContract(cost)))
		if err != nil {
			t.Fatal(err)
		}
		if bound, err := c.Bound(p); err != nil || bound["cents"] != want {
			t.Errorf("%s: %v %v, want %d", cost, bound, err, want)
		}
		if newer := mustCompile(t, payContract(cost)); newer.Digest != c.Digest || newer.Format == c.Format {
			t.Errorf("%s: the digest depends on the log format", cost)
		}
	}
}

// A value is treated as a decimal if the schema gives it the type "number", whether directly or
// through a keyword such as `$ref` or `anyOf` (invariant O10).
func TestSchemaDeterminesNumberType(t *testing.T) {
	schema := `{type: object, $defs: {price: {type: number}, node: {properties: {worth: {type: number}, next: {$ref: "#/$defs/node"}}}},
  properties: {a: {type: number}, b: {$ref: "#/$defs/price"}, c: {type: [number, "null"]}, d: {type: array, items: {type: number}}, e: {anyOf: [{type: string}, {type: number}]},
    f: {allOf: [{type: number}, {minimum: 0}]}, g: {$ref: "#/$defs/node"}, h: {type: array, prefixItems: [{type: integer}, {type: number}]}, i: {type: object, additionalProperties: {type: number}},
    j: {type: object, patternProperties: {"^x": {type: number}}}, k: {type: integer}, l: {allOf: [{type: number}, {type: integer}]}, m: {}, o: {type: array, unevaluatedItems: {type: number}}},
  dependentSchemas: {a: {properties: {n: {type: number}}}}, unevaluatedProperties: {type: number}}`
	payload := `{"a":20,"b":20,"c":20,"d":[20],"e":20,"f":20,"g":{"next":{"next":{"worth":20}}},"h":[20,20],"i":{"any":20},"j":{"x1":20,"y":20},"k":20,"l":20,"m":20,"n":20,"o":[20],"p":20}`
	for path, decimal := range map[string]bool{"a": true, "b": true, "c": true, "d[0]": true, "e": true, "f": true, "g.next.next.worth": true, "h[0]": false, "h[1]": true,
		"i.any": true, "j.x1": true, "j.y": false, "k": false, "l": false, "m": false, "n": true, "o[0]": true, "p": true} {
		c, err := Propose("x.yaml", []byte("name: x\nversion: 1\ninput: "+schema+"\nresource: x\ncost: {n: 'int(payload."+path+" / 8 * 10)'}\nadapter: {kind: nats}\n"))
		if err != nil {
			t.Fatal(err)
		}
		want := map[bool]int64{true: 25, false: 20}[decimal]
		if bound, err := c.Bound(mustPayload(t, payload)); err != nil || bound["n"] != want {
			t.Errorf("%s: %v %v, want %d", path, bound, err, want)
		}
	}
}
