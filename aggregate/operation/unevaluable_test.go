package operation

import (
	"strings"
	"testing"
)

// Only an expression that fails for every possible payload is unevaluable.
func TestUnevaluableNeedsProof(t *testing.T) {
	const typed = "{type: object, required: [amount], properties: {amount: {type: integer, minimum: 1}, text: {type: string}, extra: {type: object}}}"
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
