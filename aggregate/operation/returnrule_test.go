package operation

import (
	"strings"
	"testing"
)

const (
	returned    = "outcome: returned, provider_ref: response.json.id"
	sentOutcome = "outcomes: [{when: response.status == 201, outcome: succeeded}]\n"
)

func queryContract(rules string) string {
	return postContract("", sentOutcome+"idempotency: {header: Idempotency-Key}\n"+
		`reconcile: {query: {url: "https://api.example/payouts/${idempotency_key}"}, rules: [`+rules+"]}\n")
}

func TestRuleThatTakesAPaymentForAReturnIsRefused(t *testing.T) {
	assertRules(t, queryContract("RULE"), []ruleCase{
		{"response.status == 200", returned, outcomeByDefault},
		{"response.status == 200 && response.json.status != 'paid'", returned, outcomeByDefault},
		{"response.status == 200 && response.json.status == 'returned'", returned, ""},
	})
}

func TestRuleThatTakesAReturnForAPaymentIsRefused(t *testing.T) {
	assertRules(t, queryContract(`RULE, {when: "response.status == 200 && response.json.status == 'returned'", `+returned+"}"), []ruleCase{
		{"response.status == 200", succeeded, outcomeByDefault},
		{"response.status == 200 && response.json.paid == true", succeeded, outcomeByDefault},
		{"response.status == 200 && response.json.status in ['paid', 'returned']", succeeded, outcomeByDefault},
		{"response.status == 200 && response.json.status == 'paid'", succeeded, ""},
	})
}

func TestMisplacedReturnOrNoticeDoesNotCompile(t *testing.T) {
	const when = "{when: response.json.status == 'returned', "
	for want, text := range map[string]string{
		"only a rule of a webhook or a query": postContract("", "outcomes: ["+when+returned+"}]\n"),
		`requires "provider_ref"`:             queryContract(when + "outcome: returned}"),
		"needs attention":                     queryContract(when + returned + ", expected: true}"),
		"has no result":                       queryContract(when + returned + ", result: response.json}"),
		"nothing to undo":                     queryContract(when+returned+"}") + "read_only: true\n",
		"would find no effect": postContract("", sentOutcome+"secrets: [S]\nwebhook: {verify: {scheme: stripe, secret: S}, provider_ref: request.json.id, "+
			"rules: [{when: request.json.back, outcome: returned, provider_ref: request.json.id}]}\n"),
		"format: effect-ref": postContract("", sentOutcome+"notice: true\n"),
	} {
		if _, err := Propose("x.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want one with %q, for\n%s", err, want, text)
		}
	}
	if got := mustPropose(t, queryContract(when+returned+"}")).MinFormat(); got != 9 {
		t.Errorf("a contract with a return needs log format %d, want 9", got)
	}
}
