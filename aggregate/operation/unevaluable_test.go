package operation

import (
	"strings"
	"testing"
)

// Only an expression that fails for every possible payload is unevaluable.
func TestUnevaluableNeedsProof(t *testing.T) {
	const typed = "{type: object, required: [amount], properties: {amount: {type: integer, minimum: 1}, text: {type: string}, extra: {type: object}}}"
	const varied = "{type: object, properties: {amount: {type: [integer, string]}, text: {}}}"
	const open = "{type: object, properties: {amount: {type: integer}, text: {enum: [a, b]}}, additionalProperties: {type: integer}}"
	const closed = "{type: object, properties: {amount: {type: integer}, text: {properties: {value: {}}}}, additionalProperties: false}"
	const contract = `name: x
version: 1
input: INPUT
resource: "RESOURCE"
exposes: [amount, text]
cost: {cents: "COST"}
adapter: {kind: http, method: POST, url: "http://localhost/URL", body: 'BODY'}
outcomes: [{when: "response.status == 200", outcome: succeeded}]
`
	for _, tc := range []struct{ input, key, value, want string }{
		{typed, "COST", "payload.amount", ""},
		{typed, "COST", "payload.amout", "cost.cents"},
		{typed, "COST", "int(payload.amout * 100)", "cost.cents"},
		{typed, "COST", "payload.amount + payload.text", "cost.cents"},
		{typed, "RESOURCE", "${payload.text + payload.amount}", "resource"},
		{typed, "URL", "${payload.text + payload.amount}", "adapter.url"},
		{typed, "BODY", `{"a": payload.amout}`, "adapter.body"},
		{typed, "COST", "size(payload.text)", ""},
		{typed, "COST", "int(payload.text)", ""},
		{typed, "COST", "payload.extra.amount", ""},
		{typed, "COST", "has(payload.tip) ? payload.tip : int(payload.text)", ""},
		{typed, "COST", "payload['amout']", "cost.cents"},
		{typed, "COST", "payload.amount.value", "cost.cents"},
		{typed, "COST", "int(payload['amount'].value)", "cost.cents"},
		{typed, "COST", "payload.amount > 5 ? payload.amout : 2 * payload.amout", "cost.cents"},
		{typed, "COST", "has(payload.text) ? payload.amout : payload.amout", "cost.cents"},
		{typed, "COST", "payload.text", "cost.cents"},
		{typed, "COST", "(payload['text'] + payload.text)", "cost.cents"},
		{typed, "COST", "payload.extra", "cost.cents"},
		{typed, "COST", "-1", "cost.cents"},
		{typed, "URL", "a?b=${payload['amount'].value}", "adapter.url"},
		{typed, "RESOURCE", "${payload.text.id}", "resource"},
		{typed, "COST", "payload.amount - 100", ""},
		{typed, "COST", "payload.amount > 100 ? payload.amount : payload.amout", ""},
		{typed, "COST", "payload.amount > 100 ? payload.amount : payload.text", ""},
		{typed, "COST", "payload.?tip.orValue(int(payload.text))", ""},
		{typed, "COST", "100 / (payload.amount / 50)", ""},
		{varied, "COST", "payload.amount", ""},
		{varied, "COST", "payload.amount * 100", ""},
		{varied, "COST", "payload.text * 100", ""},
		{open, "COST", "payload['usd']", ""},
		{open, "COST", "payload.text", "cost.cents"},
		{closed, "COST", "payload.value", "cost.cents"},
		{"{type: object}", "COST", "payload.amount", ""},
	} {
		text := strings.NewReplacer(tc.key, tc.value, "INPUT", tc.input, "RESOURCE", "x", "COST", "1", "URL", "a", "BODY", "payload").Replace(contract)
		c, err := Propose("x.yaml", []byte(text))
		if err != nil {
			t.Errorf("%s: %v", tc.value, err)
			continue
		}
		var keys []string
		for _, f := range c.Unevaluable() {
			keys = append(keys, f.Key)
		}
		if got := strings.Join(keys, " "); got != tc.want {
			t.Errorf("%s: unevaluable keys = %q, want %q", tc.value, got, tc.want)
		}
	}
}
