package operation

import (
	"strings"
	"testing"
)

// assertExamineWarning checks that Examine reports exactly one warning, which starts with `want`.
// If `want` is empty, Examine must report nothing.
func assertExamineWarning(t *testing.T, text, want string) {
	t.Helper()
	x, got := examineSource(t, text)
	if want == "" && got != "" || want != "" && (len(x.Doubts) != 1 || !x.Doubts[0].Warning || !strings.HasPrefix(got, want)) {
		t.Errorf("got  %s\nwant %s…\nfor\n%s", got, want, text)
	}
}

// assertExamineHazard is like assertExamineWarning for an error with the given name.
func assertExamineHazard(t *testing.T, text string, h Hazard, want string) {
	t.Helper()
	x, got := examineSource(t, text)
	if want == "" && got != "" || want != "" && (len(x.Doubts) != 1 || x.Doubts[0].Warning || x.Doubts[0].Hazard != h || !strings.HasPrefix(got, want)) {
		t.Errorf("got  %s\nwant %s… (%s)\nfor\n%s", got, want, h, text)
	}
}

func TestRulesThatCanMatchWrongListItemAreRefused(t *testing.T) {
	const (
		unchecked = "12 reconcile.rules[0].when: the rule reads the outcome from a list"
		exists    = "response.json.data.exists(x, x.key == idempotency_key)"
		filtered  = "response.json.data.filter(x, x.key == idempotency_key)[0].id"
	)
	for _, tc := range []struct{ when, ref, want string }{
		{"size(response.json.data) > 0", "response.json.data[0].id", unchecked},
		{"response.status == 200 && response.json.size() > 0", "'a'", unchecked},
		{"response.json.data != []", "'a'", unchecked},
		{"response.json.data.exists(x, x.paid == true)", "'a'", unchecked},
		{"response.status == 200", "response.json.data[0].id", unchecked},
		{"response.json.data.exists(effect_id, effect_id == 'a')", "'a'", unchecked},
		{"size(xml.children(response.xml.R, 'item')) > 0", "'a'", unchecked},
		{exists, "response.json.data[0].id", "14 reconcile.rules[0].provider_ref: the expression selects a list item by index"},
		{exists + " && response.json.data[0].paid", "'a'", "12 reconcile.rules[0].when: the condition searches a list, but also selects"},
		{exists, filtered, ""},
		{"size(response.json.data) > 0", filtered, ""},
		{"response.json.data[0].effect == effect_id", "response.json.data[0].id", ""},
		{"response.json['state'] == 'paid' && size(response.json.id) > 0", "response.json.id", ""},
		{"xml.children(response.xml.R, 'item').exists(i, i.token == idempotency_key)", "response.xml.R.id['@value']", ""},
	} {
		text := postContract("", "reconcile:\n  query: {url: 'https://api.example/?k=${idempotency_key}', next: response.links.next}\n  rules:\n    - when: "+quoteYAML(tc.when)+
			"\n      outcome: succeeded\n      provider_ref: "+quoteYAML(tc.ref)+"\n    - {when: size(response.json.data) == 0, not_found: true}")
		assertExamineHazard(t, text, listWithoutKey, tc.want)
		if x, _ := examineSource(t, text); len(x.Untried) > 0 {
			t.Errorf("%s: no sample response matches %v", tc.when, x.Untried)
		}
	}
}

func TestNoEffectOn404ForIdempotentMethodsIsRefused(t *testing.T) {
	const warning = "9 outcomes[0].when: the rule records no_effect for status 404, but if a proxy retries"
	for _, tc := range []struct{ method, rule, want string }{
		{"DELETE", "when: response.status == 404, outcome: no_effect", warning},
		{"PUT", "when: 'response.status in [400, 404]', outcome: no_effect", warning},
		{"POST", "when: response.status == 404, outcome: no_effect", ""},
		{"DELETE", "when: response.status == 404, outcome: failed", "9 outcomes[0].when: the rule records failed for status 404"},
		{"DELETE", "when: response.status == 412, outcome: no_effect", strings.Replace(warning, "404", "412", 1)},
		{"DELETE", `when: 'response.status == 404 && response.json.code == "not_found"', outcome: no_effect`, warning},
		{"DELETE", `when: 'response.status == 404 && response.xml.Error.Code == "NoSuchKey"', outcome: no_effect`, warning},
		{"DELETE", `when: 'response.status == 412 && response.headers.server == "store"', outcome: no_effect`, ""},
		{"DELETE", `when: 'response.status == 404 && response.xml.Error.Code == "NoSuchBucket"', outcome: no_effect`, ""},
	} {
		assertExamineHazard(t, strings.Replace(postContract("", "outcomes: [{"+tc.rule+"}]"), "POST", tc.method, 1), refusalOfRepeat, tc.want)
	}
}

func TestWarnAboutLikelyMistakesInSettings(t *testing.T) {
	const form = "headers: {content-type: application/x-www-form-urlencoded}\n"
	for text, want := range map[string]string{
		postContract(form, ""):                  "9 adapter.headers.content-type: Content-Type is not JSON",
		postContract(form+"encoding: json", ""): "",
		postContract(form+"body: none", ""):     "",
		postContract("headers: {Content-Type: 'application/merge-patch+JSON; charset=utf-8'}", ""): "",
		execContractPrefix + "secrets: [A]":                    "9 secrets: the program does not receive these secrets: A",
		execContractPrefix + "  secrets_in: env\nsecrets: [A]": "",
		execContractPrefix + "secrets: [A]\n" + strings.Replace(reconcileQueryYAML, "{url", "{auth: {kind: basic, user: A}, url", 1): "",
		postContract("", "secrets: [A]"): "9 secrets: these secrets are not used by any request: A",
		postContract("auth: {kind: oauth2, token_url: 'https://id.example/', client_id: CLIENT_ID, client_secret: A}", "secrets: [A]"): "9 adapter.auth.client_id: this value looks like the name of a secret",
	} {
		assertExamineWarning(t, text, want)
		if warnings := mustPropose(t, text).Warnings(); (len(warnings) == 1) != (want != "") || want != "" && !strings.HasPrefix(warnings[0].String(), "x.yaml:9:") {
			t.Errorf("Warnings: got %v, want %s", warnings, want)
		}
	}
}

func TestSamplePreconditionHasEveryUsedField(t *testing.T) {
	const body = `body: '{"uid": precondition.uid, "rv": precondition.rv}'`
	assertExamineWarning(t, postContract(body, "precondition: {from: precondition.rv, required: true}"), "")
	assertExamineWarning(t, postContract(body, "precondition: {header: If-Match, from: precondition.rv, required: true}"), "")
	assertExamineWarning(t, postContract("body: precondition.n + 1", "precondition: {from: string(precondition.n), required: true}"), "")
	assertExamineWarning(t, postContract(body, "precondition: {from: precondition.rv}"), "9 adapter.body: cannot be evaluated when a request does not include a precondition")
}

// Each field of a sample response has the type that the expressions expect, so Examine does not
// warn about a correct contract.
func TestSampleResponsesHaveTheExpectedTypes(t *testing.T) {
	for _, tc := range []struct{ when, next string }{
		{"response.json.ok && !response.json.failed && response.json.n > 1", `response.json.more ? "/p?after=" + response.json.data[size(response.json.data) - 1].id : null`},
		{"response.json.text.contains(idempotency_key) && !has(response.json.a.error)", `response.json.more ? "/p?" + url.encode(response.json.cursor) : null`},
		{"response.json.uid == precondition.uid && response.json.a.?b.orValue('') == 'c'", "response.links.?next"},
	} {
		text := postContract("", "precondition: {header: If-Match, from: precondition.uid}\nreconcile:\n  query: {url: 'https://api.example/', next: "+quoteYAML(tc.next)+
			"}\n  rules: [{when: "+quoteYAML(tc.when)+", outcome: succeeded}]")
		if x, got := examineSource(t, text); got != "" || x.Rules != 1 {
			t.Errorf("%s: %+v", tc.when, x)
		}
	}
	assertExamineWarning(t, postContract("", strings.Replace(reconcileQueryYAML, "{url", "{next: 'string(response.status / 0)', url", 1)), "10 reconcile.query.next: cannot be evaluated")
	// An expression that parses but is otherwise invalid must not cause a panic.
	newReadSet("contains()", "a.encode()", "children(a)", "a.orValue()").sampleValue("x", "a")
}

func TestWarnAboutRetryAfterThatIsNoDelay(t *testing.T) {
	for after, want := range map[string]string{
		"response.json.wait":                         "9 outcomes[0].retry_after: the value is not a duration",
		`duration(string(response.json.wait) + "s")`: "",
	} {
		assertExamineWarning(t, postContract("", "outcomes: [{when: response.status == 429, outcome: no_effect, retry: true, retry_after: "+quoteYAML(after)+"}]"), want)
	}
}

func TestInconclusiveRuleEndsClassification(t *testing.T) {
	const rules = "outcomes: [{when: response.status == 409, inconclusive: true}, {when: true, outcome: succeeded}]"
	c := mustPropose(t, postContract("", rules))
	if v, ok := c.Classify(Response{Status: 409}, Input{}); ok || v.NoMatch() != "according to outcomes[0], the response proves nothing" {
		t.Errorf("verdict = %+v, want none because of outcomes[0]", v)
	}
	if _, ok := c.RuleTerms(LoggedResponse{Rule: "outcomes[0]", Status: 409}); ok || c.MinFormat() != 4 {
		t.Errorf("the rule can be evidence: %t, and needs format %d; want false and 4", ok, c.MinFormat())
	}
	assertCompileError(t, postContract("", strings.Replace(rules, "true}", "true, outcome: failed}", 1)), "9 outcomes[0].outcome: an inconclusive rule")
}
