package operation

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

const conditionalContract = `name: refund
version: 1
input:
  type: object
  required: [amount]
  properties: {payment: {type: string, format: effect-ref}, amount: {type: integer}, note: {type: string}}
exposes: [payment, amount]
resource: refunds
cost: {cents: payload.amount}
adapter: {kind: http, method: POST, url: "https://api.example/refunds"}
conditions:
`

const refundConditions = `  - when: references.payment.operation == "pay" && references.payment.outcome == "succeeded"
    message: |
      Only a successful payment
      can be refunded.
  - when: payload.amount <= references.payment.cost.cents
`

func TestConditions(t *testing.T) {
	const (
		unpaid   = "Only a successful payment can be refunded."
		tooLarge = "the request does not meet the operation's condition payload.amount <= references.payment.cost.cents"
	)
	c := mustPropose(t, conditionalContract+refundConditions)
	for name, row := range map[string]struct {
		payment   events.Reference
		want      string
		wantKnown string
	}{
		"the whole payment": {events.Reference{Operation: "pay", Outcome: events.OutcomeSucceeded, Cost: events.Amounts{"cents": 70}}, "<nil>", "<nil>"},
		"one cent more":     {events.Reference{Operation: "pay", Outcome: events.OutcomeSucceeded, Cost: events.Amounts{"cents": 69}}, tooLarge, tooLarge},
		"another unit":      {events.Reference{Operation: "pay", Outcome: events.OutcomeSucceeded, Cost: events.Amounts{"yen": 70}}, tooLarge + " (conditions[1] cannot be evaluated: no such key: cents)", "<nil>"},
		"declined":          {events.Reference{Operation: "pay", Outcome: events.OutcomeFailed, Cost: events.Amounts{"cents": 0}}, unpaid, unpaid},
		"no outcome yet":    {events.Reference{Operation: "pay", Cost: events.Amounts{"cents": 70}}, unpaid, "<nil>"},
		"another operation": {events.Reference{Operation: "refund", Outcome: events.OutcomeSucceeded, Cost: events.Amounts{"cents": 70}}, unpaid, unpaid},
	} {
		p := mustPayload(t, `{"amount":70,"payment":"P"}`).WithReferences(events.References{"payment": row.payment})
		if got := fmt.Sprint(c.CheckConditions(p)); got != row.want {
			t.Errorf("%s: CheckConditions = %s, want %s", name, got, row.want)
		}
		if got := fmt.Sprint(c.CheckKnownConditions(p)); got != row.wantKnown {
			t.Errorf("%s: CheckKnownConditions = %s, want %s", name, got, row.wantKnown)
		}
		if err := c.CheckReferences(p); err != nil {
			t.Errorf("%s: CheckReferences = %v, want nil for values that only conditions read", name, err)
		}
	}
	for when, want := range map[string]bool{`"!has(references.payment)"`: true, "payload.amount": false, "references.payment.resource != 'a'": false} {
		err := mustPropose(t, conditionalContract+"  - when: "+when).CheckConditions(mustPayload(t, `{"amount":1}`))
		if (err == nil) != want {
			t.Errorf("%s without a reference: error = %v, want met = %v", when, err, want)
		}
	}
}

func TestBindingHasOnlyTheValuesThatAreRead(t *testing.T) {
	all := events.Reference{EffectID: "P", ProviderRef: "ch_1", Result: events.Raw(`1`), Operation: "pay", Resource: "a",
		Cost: events.Amounts{"cents": 1}, Outcome: events.OutcomeFailed}
	conditional, plain := mustPropose(t, conditionalContract+refundConditions), mustPropose(t, refundContract)
	want := events.Reference{EffectID: "P", Operation: all.Operation, Cost: all.Cost, Outcome: all.Outcome}
	if got := conditional.BoundValues("payment", all); !reflect.DeepEqual(got, want) || !conditional.ReliesOnReferences() {
		t.Errorf("with conditions: values = %+v, relies = %v; want %+v, true", got, conditional.ReliesOnReferences(), want)
	}
	want = events.Reference{EffectID: "P", ProviderRef: all.ProviderRef, Result: all.Result}
	if got := plain.BoundValues("charge", all); !reflect.DeepEqual(got, want) || plain.ReliesOnReferences() {
		t.Errorf("without conditions: values = %+v, relies = %v; want %+v, false", got, plain.ReliesOnReferences(), want)
	}
}

func TestInvalidConditions(t *testing.T) {
	for text, want := range map[string]string{
		"  when: true":                              "11 conditions: must be a list",
		"  - message: No.":                          "12 conditions[0].when: missing",
		"  - {when: 'true', mesage: No.}":           "12 conditions[0].mesage: unknown key",
		"  - {when: 'true', message: [a]}":          "12 conditions[0].message: must be a string",
		"  - when: payload.amount <":                "12 conditions[0].when: CEL: ",
		"  - when: ${payload.amount > 1}":           "12 conditions[0].when: CEL: Syntax error: token recognition error at: '$'; write the expression without",
		"  - when: payload.amount = 1":              "12 conditions[0].when: CEL: Syntax error: token recognition error at: '= '; use ==",
		"  - when: 1 + 1":                           "12 conditions[0].when: CEL: the result has type int",
		"  - when: payload.note == 'a'":             `12 conditions[0].when: payload.note is used here, so it must be listed in "exposes"`,
		"  - when: size(payload) > 1":               "12 conditions[0].when: cannot use the whole payload",
		"  - when: response.status == 200":          "12 conditions[0].when: CEL: undeclared reference",
		"  - when: references.charge.outcome == ''": "12 conditions[0].when: references.charge: the input schema does not have",
		"  - when: references.payment.state == ''":  "12 conditions[0].when: a reference must have the form",

		"  - when: 'true'\n    message: " + strings.Repeat("a", 1025): "13 conditions[0].message: must not be longer",
	} {
		assertCompileError(t, conditionalContract+text+"\n", want)
	}
	for _, text := range []string{conditionalContract + refundConditions, strings.Replace(refundContract, "result.amount", "cost.cents", 1)} {
		if got := mustPropose(t, text).MinFormat(); got != 4 {
			t.Errorf("MinFormat = %d, want 4 for\n%s", got, text)
		}
	}
}

func TestExamineConditions(t *testing.T) {
	required := strings.Replace(conditionalContract, "required: [amount]", "required: [amount, payment]", 1)
	for text, want := range map[string]string{
		required + `  - when: references.payment.cost.cents > 1`:       "12 conditions[0].when: reads references.payment.cost, but no condition tests the outcome, so the effect may have failed or may still be running",
		required + refundConditions:                                    "",
		required + `  - when: references.payment.outcome == "success"`: `12 conditions[0].when: references.payment.outcome is never "success"`,
		required + `  - when: references.payment.cost > 1`:             "12 conditions[0].when: cannot be evaluated for every payload, so such a request is refused",
	} {
		if _, got := examineSource(t, text); got != want {
			t.Errorf("operation check reports %q, want %q", got, want)
		}
	}
}

func TestExamineReferences(t *testing.T) {
	const pay = `{name: pay, version: 1, input: {type: object}, resource: a, cost: {cents: "1"},
  adapter: {kind: http, method: POST, url: "https://api.example/"}, outcomes: [{when: true, outcome: succeeded, result: '%s'}]}`
	const isPayment = `references.payment.operation == "pay" && `
	for _, tc := range []struct {
		when, result string
		isAll        bool
		want         string
	}{
		{isPayment + "references.payment.cost.cents > references.payment.cost.effects", "1", true, ""},
		{isPayment + "references.payment.cost.usd > 1", "1", false, `the cost of pay never has "usd"`},
		{isPayment + "references.payment.result.account == 1", `{"account": 1}`, true, ""},
		{isPayment + "references.payment.result.acount == 1", `{"account": 1}`, true, `the result of pay never has "acount"`},
		{isPayment + "references.payment.result.acount == 1", "response.json", true, ""},
		{`references.payment.operation == "payment"`, "1", true, `requires the operation "payment"`},
		{`references.payment.operation == "payment"`, "1", false, ""},
		{`references.payment.operation in ["pay", "wire"] && references.payment.cost.yen > 1`, "1", true, ""},
	} {
		c := mustPropose(t, conditionalContract+"  - when: "+tc.when)
		got := ExamineReferences(c, []*Contract{mustPropose(t, fmt.Sprintf(pay, tc.result))}, tc.isAll)
		if tc.want == "" && len(got) > 0 || tc.want != "" && (len(got) != 1 || got[0].Line != 12 || !strings.Contains(got[0].Says, tc.want)) {
			t.Errorf("%s with the result %s: warnings %+v, want %q", tc.when, tc.result, got, tc.want)
		}
	}
}
