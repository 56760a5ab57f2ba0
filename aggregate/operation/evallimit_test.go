package operation

import (
	"strings"
	"testing"
)

// If a reconciliation rule is aborted because it exceeds the evaluation limit, the response must
// not be treated as proof that the effect did not happen (invariant O9).
func TestAbortedRuleDoesNotProveEffectIsAbsent(t *testing.T) {
	items := strings.Repeat(`{"key":"ek_2"},`, maxEvalCost/4)
	response := Response{Status: 200, Body: []byte(`{"data":[` + items + `{"key":"ek_1"}]}`)}
	for _, conclusion := range []string{"not_found: true", "outcome: no_effect"} {
		c := mustPropose(t, postContract("", `reconcile:
  query: {url: https://api.example/list}
  rules:
    - {when: "response.json.data.exists(x, x.key == idempotency_key)", outcome: succeeded}
    - {when: response.status == 200, `+conclusion+`}`))
		v, ok := c.ClassifyQuery(response, newInputWithPayload(t, `{}`))
		if ok || !strings.Contains(v.NoMatch(), "reconcile.rules[0].when exceeded the evaluation limits") {
			t.Errorf("%s: got %+v, %t for a list that contains the effect", conclusion, v, ok)
		}
	}
}
