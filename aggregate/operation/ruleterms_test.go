package operation

import (
	"maps"
	"testing"

	"github.com/effectd/effectd/events"
)

// A rule is excluded, and a cost is computed, only if nothing that the log lacks could change the
// result.
func TestRuleTermsUseOnlyLoggedValues(t *testing.T) {
	c := mustCompile(t, `name: pay
version: 1
description: Pay.
input: {type: object}
resource: pay
payload: protected
exposes: [amount]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/pay"}
outcomes:
  - {when: "has(response.json.error) || response.status == 500", outcome: failed}
  - {when: "response.status == 200 && has(payload.card)", outcome: failed, cost: {a: "has(payload.fee) ? 1 : 0", b: size(payload)}}
  - {when: "response.status == 200 && payload.amount > 5", outcome: succeeded, cost: {a: payload.amount, b: "response.json.?fee.orValue(0)"}}
  - {when: "response.status == 201", outcome: succeeded, provider_ref: response.json.id}
  - {when: "response.json.?done.orValue(false)", outcome: partial}
`)
	for _, tc := range []struct {
		rule     string
		status   int64
		payload  string
		excluded bool
		cost     events.Amounts
	}{
		{"outcomes[0]", 200, `{"amount":7}`, false, nil},
		{"outcomes[1]", 200, `{"amount":7}`, false, nil},
		{"outcomes[1]", 201, `{"amount":7}`, true, nil},
		{"outcomes[2]", 200, `{"amount":7}`, false, events.Amounts{"a": 7}},
		{"outcomes[2]", 200, `{"amount":5}`, true, events.Amounts{"a": 5}},
		{"outcomes[2]", 0, `{"amount":7}`, false, events.Amounts{"a": 7}},
		{"outcomes[4]", 200, `{"amount":7}`, true, nil},
		{"outcomes[4]", 201, `{"amount":7}`, false, nil}, // the response may have had no ID
		{"outcomes[4]", 500, `{"amount":7}`, false, nil}, // reading the body may have been aborted
	} {
		got, found := c.RuleTerms(LoggedResponse{Source: "adapter", Rule: tc.rule, Status: tc.status, Payload: events.Raw(tc.payload)})
		if !found || got.Excluded != tc.excluded || !maps.Equal(got.Cost, tc.cost) {
			t.Errorf("%s at status %d with %s: found = %v, excluded = %v, cost = %v; want true, %v, %v",
				tc.rule, tc.status, tc.payload, found, got.Excluded, got.Cost, tc.excluded, tc.cost)
		}
	}
}
