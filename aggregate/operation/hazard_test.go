package operation

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// listHazards returns the names of a contract's errors, with "mistake" for one that has none.
func listHazards(t *testing.T, text string) string {
	t.Helper()
	c := mustPropose(t, withPlainPayload(text))
	x, samples := newExaminer(c)
	x.findRefusals(samples)
	var names []string
	for _, d := range x.out.Doubts {
		if d.Hazard != "" {
			names = append(names, string(d.Hazard))
		} else if !d.Warning {
			names = append(names, "mistake")
		}
	}
	if got := len(c.Refusals(c.Format)); got != len(names) {
		t.Errorf("%d refusals, want %d, for\n%s", got, len(names), text)
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), " ")
}

// A ruleCase is the last rule of a list, and the errors that it causes.
type ruleCase struct {
	when, then string
	want       Hazard
}

// assertRules puts each rule in place of RULE. The result must not depend on whether a payload can be generated.
func assertRules(t *testing.T, text string, cases []ruleCase) {
	t.Helper()
	for _, tc := range cases {
		withRule := strings.Replace(text, "RULE", "{when: "+quoteYAML(tc.when)+", "+tc.then+"}", 1)
		unsampled := strings.Replace(withRule, "input: {type: object}", "input: {type: object, required: [n], properties: {n: {type: integer, const: 7, minimum: 9}}}", 1)
		for _, file := range []string{withRule, unsampled} {
			if got := listHazards(t, file); got != string(tc.want) {
				t.Errorf("errors = %q, want %q, for\n%s", got, tc.want, file)
			}
		}
		if tc.want != "" {
			if got := listHazards(t, withRule+"because: {"+string(tc.want)+": the manual says so}\n"); got != "" {
				t.Errorf("errors with a reason = %q, want none, for\n%s", got, withRule)
			}
		}
	}
}

const (
	noEffect, retried, failed = "outcome: no_effect", "outcome: no_effect, retry: true", "outcome: failed"
	succeeded, notFound       = "outcome: succeeded", "not_found: true"
)

func TestOutcomeRulesThatProveNothingAreRefused(t *testing.T) {
	assertRules(t, postContract("", "outcomes: [{when: response.status == 201, outcome: succeeded}, RULE]\n"), []ruleCase{
		{"response.status >= 500", retried, noEffectOnServerError},
		{"response.status >= 400", failed, noEffectOnServerError},
		{"response.status != 201", noEffect, noEffectOnServerError},
		{"true", failed, noEffectOnServerError},
		{"response.status == 524", retried, noEffectOnServerError},
		{"response.status == 303", noEffect, noEffectOnServerError},
		{"response.status / 100 == 5", noEffect, noEffectOnServerError},
		{"has(response.json.error)", failed, noEffectOnServerError},
		{"response.json.success == false", noEffect, noEffectOnServerError},
		{"response.status == 500 && has(response.json.fault)", noEffect, noEffectOnServerError},
		{"response.status == 500 && response.json.error.code == 'INTERNAL_ERROR'", noEffect, noEffectOnServerError},
		{"response.status == 500 && response.json.reason != 'done'", noEffect, noEffectOnServerError},
		{"response.status == 503 && 'retry-after' in response.headers", retried, noEffectOnServerError},
		{"response.status == 502 && response.text.contains('Bad Gateway')", retried, noEffectOnServerError},
		{"response.status == 500 && !response.text.contains('ch_')", noEffect, noEffectOnServerError},
		{"response.status == 500", failed + ", provider_ref: response.json.request", noEffectOnServerError},
		{"response.status == 500 && payload.kind == 'small'", noEffect, noEffectOnServerError},
		{"response.status == 400 || response.status == 504 && resource == 'other'", noEffect, noEffectOnServerError},
		{"true", succeeded, successOnError},
		{"response.status < 500 && response.status != 404", succeeded, successOnError},
		{"response.status in [204, 404]", succeeded, absenceByStatus},
		{"response.status >= 500 && response.text.contains('timeout')", retried, noEffectOnServerError},
		{"response.status >= 500 && response.text.matches('timed out')", retried, noEffectOnServerError},
		{"response.status == 503 && response.json.code == 'DEADLINE_EXCEEDED'", retried, noEffectOnServerError},
		{"response.status == 504 && response.json.message == 'Endpoint request timed out'", retried, noEffectOnServerError},
		{"response.status == 504 && response.json.message == 'The bank took too long'", retried, noEffectOnServerError},
		{"response.status == 200 && response.json.status != 'paid'", failed, outcomeByDefault},
		{"response.status < 400", succeeded, successOnError},
		{"response.status in [200, 402]", succeeded, successOnError},

		{"response.status in [200, 201]", succeeded, ""},
		{"response.status >= 200 && response.status < 300", succeeded, ""},
		{"response.status < 300", succeeded, ""},
		{"response.status == 302 && response.headers.location.startsWith('/receipts/')", succeeded, ""},
		{"response.json.paid == true && response.json.type != 'test'", succeeded, ""},
		{"response.status == 402 && response.json.status != 'paid'", failed, ""},
		{"response.json.code == 'card_declined' && response.json.status != 'paid'", failed, ""},
		{"response.status == 400 && response.json.code == 'invalid_timeout'", noEffect, ""},
		{"response.status >= 500 && response.json.code == 'not_started'", retried, ""},
		{"response.status in [400, 401, 403, 404, 422, 429]", noEffect, ""},
		{"response.status == 402", failed, ""},
		{"response.status == 503 && response.json.code == 'not_started'", retried, ""},
		{"response.status == 503 && response.headers['x-refused-by'] == 'admission'", retried, ""},
		{"response.status == 503 && response.json.processed == false", retried, ""},
		{"response.json.error.code == 'card_declined'", failed, ""},
		{"response.status == 200 && response.json.ok == false", failed, ""},
		{"response.status == 409 && response.json.code == 'already_paid'", succeeded, ""},
		{"response.status >= 500", "inconclusive: true", ""},
	})
	assertRules(t, postContract("", "outcomes: [{when: response.status != 400, inconclusive: true}, RULE]\n"), []ruleCase{
		{"true", noEffect, ""},
		{"payload.kind == 'small'", noEffect, ""},
	})
	assertRules(t, postContract("", "read_only: true\ncost: {}\noutcomes: [RULE]\n"), []ruleCase{{"response.status >= 400", failed, ""}})
}

func TestStateThatNoRuleNamesGivesNoFinalOutcome(t *testing.T) {
	const paid = `{when: 'response.status == 200 && response.json.status == "paid"', outcome: succeeded}`
	assertRules(t, postContract("", "outcomes: ["+paid+", RULE]\n"), []ruleCase{
		{"response.status == 200", failed, outcomeByDefault},
		{"response.status == 200 && response.json.status != 'paid'", noEffect, outcomeByDefault},
		{"response.status == 200 && response.json.status != 'declined'", succeeded, outcomeByDefault},
		{"response.status == 200 && response.json.status == 'declined'", failed, ""},
		{"response.status == 200 && !has(response.json.id)", failed, ""},
		{"response.status == 200", succeeded + ", means: accepted", ""},
	})
	assertRules(t, postContract("", "outcomes: ["+strings.Replace(paid, "json.status", "json.result", 1)+", RULE]\n"), []ruleCase{
		{"response.status == 200", failed, outcomeByDefault},
		{"response.status == 200 && response.json.result != 'paid'", retried, outcomeByDefault},
		{"response.status == 200 && !(response.json.phase in ['paid', 'sent'])", retried, outcomeByDefault},
		{"response.status == 200 && response.json.outcome != 'failed'", succeeded, outcomeByDefault},
		{"response.status == 200 && !(response.json.outcome in ['failed'])", succeeded, outcomeByDefault},
		{"response.status == 200 && response.json.result == 'declined'", failed, ""},
		{"response.status == 200 && has(response.json.receipt) && response.json.id != ''", succeeded, ""},
	})
	const declined = `{when: response.json.status == "declined", outcome: failed, provider_ref: response.json.id}`
	assertRules(t, postContract("", "outcomes: ["+declined+", RULE]\n"), []ruleCase{{"response.status == 200", succeeded, ""}})
	const query = "reconcile: {query: {url: 'https://api.example/?key=${idempotency_key}'}, rules: ["
	assertRules(t, postContract("", query+declined+", RULE]}\n"), []ruleCase{{"response.status == 200", succeeded, ""}})
	assertRules(t, postContract("", query+paid+", RULE]}\n"), []ruleCase{
		{"response.status == 200 && response.json.status != 'paid'", failed + ", provider_ref: response.json.id", outcomeByDefault},
		{"response.status == 200", failed + ", provider_ref: response.json.id", outcomeByDefault},
		{"response.json.key == idempotency_key", failed, outcomeByDefault},
		{"response.json.key == idempotency_key && !(response.json.state in ['paid', 'sent'])", failed, outcomeByDefault},
		{"response.json.data.exists(c, c.key == idempotency_key && c.status != 'paid')", failed, outcomeByDefault},
		{"response.json.ok == true && response.json.refunded == false && response.json.status != 'failed'", succeeded, outcomeByDefault},
		{"response.json.paid == true && response.json.type != 'test'", succeeded, ""},
		{"response.json.data.exists(c, c.key == idempotency_key && c.status == 'failed')", failed, ""},
	})
	const onlyHook = "secrets: [S]\nwebhook: {verify: {scheme: stripe, secret: S}, key: request.json.key, rules: [RULE]}\n"
	assertRules(t, postContract("", onlyHook), []ruleCase{
		{"request.json.type != 'paid'", failed + ", final: true", outcomeByDefault},
		{"request.json.eventType != 'failed'", succeeded, outcomeByDefault},
		{"request.headers['x-event'] != 'failed'", succeeded, outcomeByDefault},
		{"request.json.type == 'paid'", succeeded, ""},
		{"request.json.type.endsWith('.paid')", succeeded, ""},
		{"request.json.paid == true && request.json.type != 'test'", succeeded, ""},
	})
	const hook = "secrets: [S]\nwebhook: {verify: {scheme: stripe, secret: S}, key: request.json.key, rules: [" +
		`{when: request.json.type == "paid", outcome: succeeded}, RULE]}` + "\n"
	assertRules(t, postContract("", hook), []ruleCase{
		{"true", succeeded, outcomeByDefault},
		{"true", failed + ", final: true", outcomeByDefault},
		{"request.json.type != 'paid'", failed + ", final: true", outcomeByDefault},
		{"request.json.type == 'canceled'", failed + ", final: true", ""},
		{"true", succeeded + ", means: accepted", ""},
	})
}

func TestAbsenceThatRestsOnAStatusIsRefused(t *testing.T) {
	query := func(settings string) string {
		return postContract("", "reconcile:\n"+settings+`  query: {url: "https://api.example/ping/${idempotency_key}"}
  rules: [{when: 'response.status == 200 && response.json.key == idempotency_key && response.json.state == "paid"', outcome: succeeded}, RULE]
`)
	}
	assertRules(t, query("  settling_window: 1m\n  not_found_is_conclusive: true\n"), []ruleCase{
		{"response.status == 404", notFound, absenceByStatus},
		{"response.status == 404", retried, absenceByStatus},
		{"response.status == 404", failed, absenceByStatus},
		{"response.status == 410", noEffect, absenceByStatus},
		{"response.status in [401, 403]", noEffect, absenceByStatus},
		{"response.status == 400", notFound, absenceByStatus},
		{"response.status != 200", notFound, absenceByStatus},
		{"response.status >= 500 && has(response.json.fault)", noEffect, absenceByStatus},
		{"response.status == 404 && sent_status >= 500", noEffect, absenceByStatus},
		{"response.status == 404 && !has(response.json.id)", notFound, absenceByStatus},
		{"response.status == 404 && response.json.message == 'Not Found'", notFound, absenceByStatus},
		{"response.status == 404 && response.text.contains('not found')", notFound, absenceByStatus},
		{"response.status == 404 || response.json.code == 'no_such_charge'", notFound, absenceByStatus},
		{"!response.text.contains(idempotency_key)", notFound, absenceByStatus},
		{"response.status == 404", succeeded, absenceByStatus},
		{"response.status == 503", succeeded, successOnError},
		{"response.status == 200", retried, outcomeByDefault},
		{"response.json.statusCode == 404", retried, absenceByStatus},

		{"response.status == 404 && response.json.error.code == 'resource_missing'", retried, ""},
		{"response.status == 404 && response.json.errors.exists(e, e.code == 'no_such_charge')", retried, ""},
		{"response.status == 200 && response.json.found == false", retried, ""},
		{"response.status == 200 && !response.json.data.exists(c, c.key == idempotency_key)", retried, ""},
		{"response.status == 200 && response.json.data.all(c, c.key != idempotency_key || c.status == 'failed')", notFound, ""},
		{"response.status == 404 && response.json.code == 'no_such_charge'", retried, ""},
		{"response.status == 404 && response.json.error == 'not_found'", notFound, ""},
		{"response.status == 404 && response.json.found == false", notFound, ""},
		{"response.status == 404 && response.json.key == idempotency_key", notFound, ""},
		{"response.status == 404 && 'x-bank-request' in response.headers", notFound, ""},
		{"response.status == 200 && size(response.json.data) == 0", retried, ""},
		{"response.status == 200 && !response.text.contains(idempotency_key)", notFound, ""},
		{"response.status == 402", failed + ", provider_ref: response.json.id", ""},
	})
	assertRules(t, strings.Replace(query("  settling_window: 1m\n"), "${idempotency_key}", "key", 1), []ruleCase{
		{"response.status == 404 && response.json.code == 'no_such_charge'", retried, absenceByStatus},
		{"response.status == 200 && !response.json.data.exists(c, c.key == idempotency_key)", retried, ""},
		{"response.status == 200 && size(response.json.data) == 0", retried, ""},
	})
	byID := strings.ReplaceAll(query("  settling_window: 1m\n"), "idempotency_key", "effect_id")
	assertRules(t, byID, []ruleCase{
		{"response.status == 200 && size(response.json.data) == 0", retried, keyNotSent},
		{"response.status == 404 && response.json.code == 'no_such_charge'", failed, keyNotSent},
		{"response.status == 402", failed + ", provider_ref: response.json.id", ""},
	})
	assertRules(t, strings.Replace(byID, "/ping", "/ping/${effect_id}", 1), []ruleCase{
		{"response.status == 200 && size(response.json.data) == 0", retried, ""},
	})
	// These absences settle nothing.
	assertRules(t, query("  settling_window: 1m\n"), []ruleCase{{"response.status == 404", notFound, ""}})
	assertRules(t, query(""), []ruleCase{{"response.status == 404", noEffect, ""}})

	const poll = "reconcile: {settling_window: 1m, auto_for: 1h, query: {url: 'https://api.example/jobs/${provider_ref}'}, rules: [RULE]}\n"
	assertRules(t, postContract("", poll), []ruleCase{
		{"response.status >= 400", failed, absenceByStatus},
		{"true", succeeded + ", means: accepted", ""},
	})
}

func TestSuccessNeedsThisEffectsItem(t *testing.T) {
	query := func(url string) string {
		return postContract("", "reconcile: {query: {url: 'https://api.example/charges"+url+"${idempotency_key}'}, rules: [RULE]}\n")
	}
	const firstItem = succeeded + ", provider_ref: 'response.json.data[0].id'"
	for _, url := range []string{"/", "?key="} {
		assertRules(t, query(url), []ruleCase{
			{"response.json.data.all(c, c.key == idempotency_key)", succeeded, listWithoutKey},
			{"response.json.query.key == idempotency_key && size(response.json.data) > 0", firstItem, listWithoutKey},
			{"size(response.json.data) > 0 && idempotency_key != ''", succeeded, listWithoutKey},
			{"response.json.data.exists(c, c.key == idempotency_key || c.cents == 5)", succeeded, listWithoutKey},
			{"response.status == 200 && response.json.total > 0", succeeded, listWithoutKey},
			{"response.json.status == 'success' && size(response.json.data) > 0", succeeded, listWithoutKey},

			{"response.status == 200", succeeded, ""},
			{"size(response.json.data) > 0 && response.json.data.all(c, c.key == idempotency_key)", succeeded, ""},
			{"response.json.total > 0 && response.json.data.exists(c, c.note.contains(idempotency_key))", succeeded, ""},
			{"response.json.status == 'paid' && response.json.errors == []", succeeded, ""},
			{"size(response.json.id) > 0 && response.json.status == 'paid'", succeeded, ""},
			{"response.json.status == 'paid' && response.json.total > 0", succeeded, ""},
			{"response.json.key == idempotency_key && response.json.status == 'paid' && size(response.json.lines) > 0", succeeded, ""},
		})
	}
	assertRules(t, query("/"), []ruleCase{
		{"response.json.status == 'paid' && response.json.refunds == []", succeeded, ""},
		{"response.json.paid == true && size(response.json.lines) > 0", succeeded, ""},
	})
	assertRules(t, query("?key="), []ruleCase{{"response.json.key == idempotency_key && size(response.json.data) > 0", succeeded, listWithoutKey}})

	const bySum = "{when: 'response.json.data.exists(c, c.key == idempotency_key || c.cents == payload.cents)', outcome: succeeded}"
	text := strings.NewReplacer("RULE", bySum, "{type: object}", "{type: object, properties: {cents: {type: integer}}}").Replace(query("?key="))
	if got := listHazards(t, text); got != string(listWithoutKey) {
		t.Errorf("errors = %q, want %s, for\n%s", got, listWithoutKey, text)
	}
}

func TestRefusalOfAResubmissionIsNoOutcome(t *testing.T) {
	const promise = "idempotency: {scope: account, retention: 24h, concurrent: true, mismatch: rejected}\n"
	assertRules(t, postContract("", promise+"reconcile: {resubmit_same_key: true, resubmit_rules: [RULE]}\n"), []ruleCase{
		{"response.status >= 500", noEffect, noEffectOnServerError},
		{"response.status == 429", retried, refusalOfRepeat},
		{"response.status == 429 && response.json.code == 'rate_limit'", noEffect, refusalOfRepeat},
		{"response.status == 503 && response.json.code == 'not_started'", retried, refusalOfRepeat},
		{"response.json.code == 'card_declined'", failed, ""},
		{"response.status == 402", failed, ""},
	})
	assertRules(t, postContract("", promise+"reconcile: {resubmit_same_key: true}\noutcomes: [RULE]\n"), []ruleCase{
		{"response.status == 401", failed, refusalOfRepeat},
		{"response.status == 401", noEffect, ""}, // a resubmission does not use this rule
	})
}

func TestOtherAdaptersHaveTheirOwnAmbiguousStatuses(t *testing.T) {
	const head, rules = "name: x\nversion: 1\ninput: {type: object}\nresource: x\n", "outcomes: [{when: response.status == 0, outcome: succeeded}, RULE]\n"
	for _, adapter := range []string{"{kind: nats}", "{kind: exec, argv: [/bin/job], sha256: " + strings.Repeat("0a", 32) + "}"} {
		assertRules(t, head+"adapter: "+adapter+"\n"+rules, []ruleCase{
			{"response.status != 0", noEffect, noEffectOnServerError},
			{"response.status > 0", failed, noEffectOnServerError},
			{"true", succeeded, successOnError},
			{"response.status == 1", failed, ""},
			{"response.status == 2", noEffect, ""},
		})
	}
	const tool = head + "adapter: {kind: mcp, command: [/bin/server], tool: t}\n"
	assertRules(t, tool+rules, []ruleCase{
		{"response.status == 1", noEffect, noEffectOnServerError},
		{"response.status == 1", failed, ""},
		{"response.status == 1 && response.text.contains('no such file')", noEffect, ""},
	})
	assertRules(t, tool+"idempotency: {retention: 1h}\n"+rules, []ruleCase{{"false", failed, keyNotSent}})
}

func TestBecauseLiftsOnlyItsErrorAndOnlyWithAReason(t *testing.T) {
	careless := postContract("", "payload: plain\noutcomes: [{when: response.status >= 500, outcome: no_effect}]\n")
	for entry, want := range map[string]struct {
		isRefused bool
		warning   string
	}{
		"no_effect_on_server_error: section 4":                    {},
		`no_effect_on_server_error: ""`:                           {true, "gives no reason"},
		"no_effect_on_server_error: ":                             {true, "gives no reason"},
		`no_effect_on_server_error: " … "`:                        {true, "gives no reason"},
		"list_without_key: section 4":                             {true, "does not have this error"},
		"no_effect_on_server_error: section 4\n  other: whatever": {false, "no error has this name"},
	} {
		text := careless + "because:\n  " + entry + "\n"
		c := mustPropose(t, text)
		if got := c.Refusals(c.Format); (got != nil) != want.isRefused {
			t.Errorf("%s: errors = %v, want refused = %t", entry, got, want.isRefused)
		}
		warnings := slices.DeleteFunc(Examine(c).Doubts, func(d Doubt) bool { return !d.Warning })
		if len(warnings) != min(len(want.warning), 1) || want.warning != "" && !strings.Contains(warnings[0].Says, want.warning) {
			t.Errorf("%s: warnings = %v, want %q", entry, warnings, want.warning)
		}
		if c.MinFormat() != 9 || c.Digest == mustPropose(t, careless).Digest {
			t.Errorf("%s: needs format %d, want 9, and a digest of its own", entry, c.MinFormat())
		}
	}
	assertCompileError(t, careless+"because: {no_effect_on_server_error: true}", "11 because.no_effect_on_server_error: must be a string")

	c := mustPropose(t, careless)
	if got := c.Refusals(8); got != nil {
		t.Errorf("errors in format 8 = %v, want none, because nothing could lift them", got)
	}
	if got := c.Refusals(9).Error(); !regexp.MustCompile(`done twice.*as in response.status == 400.*because: \{no_effect_on_server_error: "…"}$`).MatchString(got) {
		t.Errorf("error = %s, want the danger, the safe form and because, in that order", got)
	}
}

func TestLiteralTextThatLooksLikeAnExpressionIsRefused(t *testing.T) {
	const file = `name: x
version: 1
input: {type: object, required: [account], additionalProperties: false, properties: {account: {type: string}}}
exposes: [account]
resource: x
because: {"": anything, mistake: anything}
adapter:
`
	post := func(path, more string) string {
		return "  kind: http\n  method: POST\n  url: 'https://api.example/" + path + "'\n" + more + "\n"
	}
	for adapter, want := range map[string]string{
		post("{payload.account}", ""):                                        "write ${payload.account}",
		post("charges/$idempotency_key", ""):                                 "write ${idempotency_key}",
		post("charges/:idempotency_key", ""):                                 "write ${idempotency_key}",
		post("v1/:account/charges", ""):                                      "write ${payload.account}",
		post("charges?a=1&to=payload.account", ""):                           "write ${payload.account}",
		post("", "  headers: {X-Account: payload.account}"):                  "write ${payload.account}",
		post("", "  headers: {X-Key: idempotency_key}"):                      "write ${idempotency_key}",
		post("", "  headers: {Authorization: Bearer secret.TOKEN}"):          "write ${secret.TOKEN}",
		post("", `  body: '{"to": "payload.account"}'`):                      "write payload.account without quotes",
		post("charges?key=idempotency_key", ""):                              "write ${idempotency_key}",
		post("", `  body: '{"p": payload, "dedupe_by": "idempotency_key"}'`): "",
		post("account/payload.json?by=idempotency_key&$top=1", ""):           "",
		post("v1/x:account/idempotency_key/${idempotency_key}", ""):          "",
		post("", `  body: '{"idempotency_key": "a", "field": "effect_id", "value": effect_id, "q": "query($effect_id: ID)"}'`): "",
		post("{account}/charges", ""):                                                                         "write ${payload.account}",
		post("", "  headers: {X-To: '{{ payload.account }}'}"):                                                "write ${payload.account}",
		post("", `  body: '{"to": "{payload.account}"}'`):                                                     "write payload.account without quotes",
		post("", `  body: '{"to": "acct/${payload.account}"}'`):                                               "write payload.account without quotes",
		post("", `  params: '{"key": "${idempotency_key}"}'`):                                                 "write idempotency_key without quotes",
		post("", `outcomes: [{when: 'response.text == "${effect_id}"', outcome: failed}]`):                    "write effect_id without quotes",
		"  kind: exec\n  sha256: " + strings.Repeat("0a", 32) + "\n  argv: [/bin/pay, '{payload.account}']\n": "read the value from its input",
		post("${payload.account}", `  body: '{"to": payload.account, "text": "Hi {name}, $5"}'`):              "",
	} {
		c, err := Propose("x.yaml", []byte(file+adapter))
		got, _ := errors.AsType[Faults](err) // a brace in a URL does not even compile
		if err == nil {
			got = c.Refusals(8)
		}
		if len(got) != min(len(want), 1) || want != "" && (!strings.Contains(got.Error(), want) || strings.Contains(got.Error(), "because")) {
			t.Errorf("errors = %v, want %q, for\n%s", got, want, adapter)
		}
	}
}

func TestFileWithHiddenFieldsMustSayWhereTheyGo(t *testing.T) {
	const closed, others = "additionalProperties: false, properties: ", "any field that the schema does not list"
	for input, want := range map[string]string{
		"input: {type: object, " + closed + "{to: {}, code: {}, body: {}}}":                      "body, code",
		"input: {type: object, properties: {to: {}}}":                                            others,
		"input: {type: object, properties: {to: {}, code: {}}}":                                  "code, " + others,
		"input: {type: object, patternProperties: {'^x': {}}, " + closed + "{to: {}}}":           others,
		"input: {oneOf: [{required: [to], " + closed + "{to: {}}}, {" + closed + "{code: {}}}]}": "code",
		"input: {anyOf: [{" + closed + "{to: {}}}, {required: [code]}]}":                         others,
		"input: {type: string}":  others,
		"description: no schema": others,
		"input: {type: object, " + closed + "{to: {type: object}}}":                                            "",
		"input: {type: object, " + closed + "{to: {}, code: false}}":                                           "",
		"input: {type: object, unevaluatedProperties: false, properties: {to: {}}}":                            "",
		"input: {$ref: '#/$defs/letter', $defs: {letter: {type: object, " + closed + "{to: {type: string}}}}}": "",
	} {
		text := "name: x\nversion: 1\nexposes: [to]\nadapter: {kind: caller}\n" + input + "\n"
		got := mustPropose(t, text).Refusals(8)
		if len(got) != min(len(want), 1) || want != "" && !strings.Contains(got.Error(), "not exposed: "+want+`; add "payload: protected"`) {
			t.Errorf("%s: errors = %v, want the fields %q", input, got, want)
		}
		for _, mode := range []string{PayloadPlain, PayloadProtected} {
			if got := mustPropose(t, text+"payload: "+mode).Refusals(9); got != nil {
				t.Errorf("%s with payload: %s: errors = %v, want none", input, mode, got)
			}
		}
	}
}

func TestManualListsEveryHazard(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/operation-files.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Checks\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var listed []Hazard
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(section, -1) {
		listed = append(listed, Hazard(row[1]))
	}
	if !slices.Equal(listed, hazards) {
		t.Errorf("the manual lists %v, want %v", listed, hazards)
	}
}
