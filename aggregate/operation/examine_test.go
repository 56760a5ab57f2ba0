package operation

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// withPlainPayload adds `payload: plain` to a contract that does not say where its payloads go.
func withPlainPayload(text string) string {
	if strings.Contains(text, "\npayload:") {
		return text
	}
	return text + "\npayload: plain\n"
}

// examineSource compiles the contract in text and calls [Examine] on it. It returns the result,
// along with a string that lists the reported problems, one per line.
func examineSource(t *testing.T, text string) (Examination, string) {
	t.Helper()
	x := Examine(mustPropose(t, withPlainPayload(text)))
	var lines []string
	for _, d := range x.Doubts {
		lines = append(lines, fmt.Sprintf("%d %s: %s", d.Line, d.Key, d.Says))
	}
	return x, strings.Join(lines, "\n")
}

// Examine reports no problems for a contract whose expressions work for every valid input.
func TestExamineAcceptsValidContracts(t *testing.T) {
	for name, text := range map[string]string{
		"erase": strings.NewReplacer("{type: string}", "{type: string, minLength: 1}", "status == 404", "status == 400",
			"idempotency: {", "idempotency: {concurrent: true, ").Replace(eraseContract),
		"pay": strings.Replace(payContract("int(payload.amount * 100 + 0.999)"), "{type: object,", "{type: object, required: [amount],", 1),
		"charge": strings.NewReplacer("account: {type: string}", "account: {type: string, pattern: '^acct_[0-9]{4}$'}",
			"response.status == 200 && size(response.json.items) > 0", "'response.json.items[0].key == idempotency_key'").Replace(chargeContractSource(t)),
		"file": "name: x\nversion: 1\ninput: {type: object, required: [page], properties: {page: {type: string, minLength: 1, maxLength: 200}}}\nresource: ${payload.page}\nexposes: [page]\nadapter: {kind: file, root: /srv, path: \"${payload.page}.html\", content: payload.page}\nprecondition: {from: precondition.sha256}\n",
	} {
		x, got := examineSource(t, text)
		if got != "" || x.Payloads < 1 || x.Rules == 0 && name != "file" || len(x.Untried) > 0 {
			t.Errorf("%s: %+v", name, x)
		}
	}
}

// Every rule in the bundled contracts matches at least one of the generated sample responses.
func TestBundledContractRulesMatchSampleResponses(t *testing.T) {
	files, err := filepath.Glob("../../cmd/effectd/contracts/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		x, got := examineSource(t, string(text))
		// Skip rules that use a regular expression, because Examine does not generate responses to
		// match them.
		find := (&examiner{root: (&compiler{}).parse(text)}).find
		x.Untried = slices.DeleteFunc(x.Untried, func(rule string) bool { return strings.Contains(find(rule+".when").text, ".matches(") })
		if got != "" || len(x.Untried) > 0 {
			t.Errorf("%s: %s %v", file, got, x.Untried)
		}
	}
}

// An expression that fails for a valid payload is reported, with a description of that payload.
func TestExamineReportsFailingExpressions(t *testing.T) {
	const plain = `name: x
version: 1
input: {type: object, required: [n, s], additionalProperties: false, properties: {n: NUMBER, s: {type: string}, memo: {type: string, minLength: 1}, tags: {type: array, items: {enum: [a, b]}}}}
resource: x
exposes: [n, s, memo]
cost: {cents: "COST"}
adapter: {kind: http, method: POST, url: "http://localhost/URL", headers: {X-A: "HEADER"}, body: 'BODY'}
outcomes:
  - {when: "WHEN", outcome: succeeded, cost: {cents: "MEASURED"}}
`
	defaults := map[string]string{"NUMBER": "{type: number}", "COST": "1", "URL": "a", "HEADER": "a", "BODY": "payload", "WHEN": "response.status == 200", "MEASURED": "1"}
	for _, tc := range []struct{ key, value, want string }{
		{"COST", "payload.n", "6 cost.cents: the cost is not an integer from 0 to 2^53−1 for a payload with n 20.5"},
		{"COST", "int(10 / payload.n)", "6 cost.cents: cannot be evaluated for a payload with n 0"},
		{"COST", "size(payload.memo)", "6 cost.cents: cannot be evaluated for a payload without memo"},
		{"COST", "has(payload.memo) ? size(payload.memo) : 0", ""},
		{"COST", "payload.tags[0] == 'a' ? 1 : 2", "6 cost.cents: cannot be evaluated for a payload without tags"},
		{"URL", "${payload.memo}", "7 adapter.url: cannot be evaluated for a payload without memo"},
		{"URL", "${payload.s}", "warning: 7 adapter.url: the value is rejected for a payload with s empty"},
		{"HEADER", "${payload.s.substring(1)}", "7 adapter.headers.X-A: cannot be evaluated for a payload with s empty"},
		{"BODY", "{\"m\": payload.memo}", "7 adapter.body: cannot be evaluated for a payload without memo"},
		{"WHEN", "response.status == 200 && payload.memo != response.json.memo", "9 outcomes[0].when: cannot be evaluated for a payload without memo, so the rule does not match"},
		{"WHEN", "response.json.items.exists(i, i.key == payload.s && i.state in ['done', 'old'])", ""},
		{"WHEN", "response.headers['x-state'] == 'done' && response.json.code == 7", ""},
		{"MEASURED", "int(response.json.amount * 100.0)", ""},
		{"MEASURED", "response.json.amount % 7 + 1u", "9 outcomes[0].cost.cents: cannot be evaluated for one of the two number types that the service may return, integers (20) or decimals (20.5)"},
		{"MEASURED", "response.json.amount * size(payload.memo)", "9 outcomes[0].cost.cents: cannot be evaluated for a payload without memo"},
		{"NUMBER", "{type: integer, minimum: 5, maximum: 10, multipleOf: 5}", ""},
		{"NUMBER", "{type: number, const: 7, minimum: 9}", "warning: 3 input: cannot generate a payload"},
	} {
		text := plain
		for key, value := range defaults {
			if key == tc.key {
				value = tc.value
			}
			text = strings.ReplaceAll(text, key, value)
		}
		x, got := examineSource(t, text)
		if len(x.Doubts) > 0 && x.Doubts[0].Warning {
			got = "warning: " + got
		}
		if tc.want == "" && got != "" || !strings.HasPrefix(got, tc.want) || len(x.Untried) > 0 {
			t.Errorf("%s %s: %q, want %q; %+v", tc.key, tc.value, got, tc.want, x)
		}
	}
}

// Examine refuses a `no_effect` rule that matches an ambiguous HTTP status, meaning one that a
// service can return even after it has started to perform the action.
func TestAmbiguousStatusesAreRefused(t *testing.T) {
	for when, want := range map[string]string{
		"response.status >= 400 && response.status < 500": "matches status 408", "response.status in [400, 409]": "matches status 409", "response.status != 200": "matches status 408",
		"response.status >= 500": "matches status 500", "response.status in [400, 401, 404, 422, 429]": "", "response.status == 409 && response.json.code == 'exists'": "",
		"response.status > 409 && response.status < 500": "matches status 424", "response.status in [400, 444]": "matches status 444",
		"response.status in [400, 460]": "matches status 460", "response.status in [400, 499]": "matches status 499", "response.status in [405, 501]": "matches status 501",
	} {
		for _, outcome := range []string{"no_effect", "failed"} {
			x, _ := examineSource(t, "name: x\nversion: 1\ninput: {type: object}\nresource: x\nadapter: {kind: http, method: POST, url: 'http://localhost/'}\noutcomes:\n  - {when: \""+when+"\", outcome: "+outcome+"}\n")
			if got := fmt.Sprint(x.Doubts); (len(x.Doubts) > 0) != (want != "") || !strings.Contains(got, want) || want != "" && x.Doubts[0].Hazard != noEffectOnServerError {
				t.Errorf("%s, %s: %s, want %s", when, outcome, got, want)
			}
		}
	}
}

// Sample payloads can be generated for every supported string format and for typical regular
// expression patterns.
func TestSamplePayloadsAreGenerated(t *testing.T) {
	schemas := []string{"{type: string, pattern: '^[A-Z]{2}-[0-9]{4,}$'}", "{type: string, pattern: '^(DE|FR)[0-9]+$', maxLength: 20}", "{type: string, minLength: 8, maxLength: 9}",
		"{type: string, contentEncoding: base64}", "{enum: [a, 7]}", "{oneOf: [{type: string, maxLength: 0}, {type: integer, minimum: 100}]}", "{type: array, minItems: 3, items: {type: boolean}}",
		"{type: number, exclusiveMinimum: 0, exclusiveMaximum: 1}", "{type: [string, 'null']}", "{type: object, required: [a], additionalProperties: {type: integer}}", "{type: string, pattern: '^x*y$', examples: [xxy]}"}
	for _, format := range validatedFormats {
		schemas = append(schemas, "{type: string, format: "+format+"}")
	}
	for _, schema := range schemas {
		c, err := Propose("x.yaml", []byte("name: x\nversion: 1\ninput: {type: object, required: [v], properties: {v: "+schema+"}}\nresource: x\nexposes: [v]\nadapter: {kind: nats}\n"))
		if err != nil {
			t.Fatal(err)
		}
		if len(c.generateSamples()) == 0 {
			t.Errorf("no payload for %s", schema)
		}
	}
}
