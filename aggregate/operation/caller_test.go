package operation_test

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
)

const smallestCaller = "name: refund\nversion: 1\nadapter: {kind: caller}\n"

func TestThreeLinesMakeACallersOperation(t *testing.T) {
	c, err := operation.Propose("f", []byte(smallestCaller))
	if err != nil {
		t.Fatal(err)
	}
	if c.Expires != 24*time.Hour || c.Timeout != time.Minute || string(c.Input) != `{"type":"object"}` || c.MinFormat() != 6 {
		t.Errorf("expires %v, timeout %v, input %s and format %d, want 24h, 1m, any object and 6", c.Expires, c.Timeout, c.Input, c.MinFormat())
	}
}

func TestCallersOperationRefusesWhatNeedsTheNodeToSend(t *testing.T) {
	for _, line := range []string{"rate: 1/s", "concurrency: 2", "hold_after: 2", "on_unreachable: wait", "keep_trying: true", "read_only: true",
		"reconcile: {resubmit_same_key: true}", "outcomes: [{when: 'true', outcome: succeeded}]", "precondition: {}"} {
		if _, err := operation.Propose("f", []byte(smallestCaller+line)); err == nil || !strings.Contains(err.Error(), "kind: caller") {
			t.Errorf("%s: error = %v, want one that names the kind", line, err)
		}
	}
}

func TestPayloadWithoutASchemaRaisesNoDoubt(t *testing.T) {
	c, err := operation.Propose("f", []byte(smallestCaller+`exposes: [cents, order]
payload: protected
cost: {usd_cents: payload.cents}
unique: {key: "${payload.order}"}
conditions: [{when: payload.cents > 0, message: must be positive}]
reconcile:
  query: {url: "https://example.com/${resource}?order=${payload.order}"}
  rules: [{when: response.status == 200, outcome: succeeded}]
`))
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range operation.Examine(c).Doubts {
		if !d.Warning {
			t.Errorf("%s: %s, want no error", d.Key, d.Says)
		}
	}
}
