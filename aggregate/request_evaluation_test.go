package aggregate_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events/wire"
)

// Evaluating a command in advance does not change the decision, even if the state changes after the
// evaluation.
func TestPreEvaluationDoesNotChangeDecision(t *testing.T) {
	stricter := rehearsal.Contract(strings.Replace(rehearsal.Charge(2).Text, "{type: integer}", "{type: integer, maximum: 1}", 1))
	for name, change := range map[string]aggregate.Command{
		"nothing":  aggregate.ChangePolicy{Text: rehearsal.Policy},
		"deny":     aggregate.ChangePolicy{Text: rehearsal.DenyAll},
		"approve":  aggregate.ChangePolicy{Text: rehearsal.ApproveAll},
		"contract": aggregate.RegisterOperation{Contract: stricter},
	} {
		for _, payload := range []string{`{"account":"a","amount":5}`, `{"account":"forbidden","amount":5}`, `{"account":"a","amount":-1}`, `{}`} {
			plain, early := rehearsal.New(), rehearsal.New()
			cmd := rehearsal.Submit(rehearsal.Producer, "charge", payload, "r", "c")
			evaluated := early.State.Evaluate(cmd)
			mustSucceed(t, plain.Do(change))
			mustSucceed(t, early.Do(change))
			want, got := plain.Do(cmd), early.Do(evaluated)
			if !reflect.DeepEqual(got.Encoded, want.Encoded) || !reflect.DeepEqual(got.Refusal, want.Refusal) {
				t.Errorf("%s, %s: %s, %v; want %s, %v", name, payload, got.Encoded, got.Refusal, want.Encoded, want.Refusal)
			}
		}
	}
}

// Deciding a pre-evaluated command does not read the parsed payload again.
func TestEvaluationIsNotRepeated(t *testing.T) {
	w := rehearsal.New()
	cmd := w.State.Evaluate(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"forbidden","amount":5}`, "r", "c"))
	cmd.Payload = operation.Payload{}
	wantRefusal(t, w.Do(cmd), wire.PolicyDenied)
}

func TestComplexPayloadDoesNotAffectItsBatch(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(`name: search
version: 1
input: {type: object, properties: {text: {type: string, pattern: "[ab]{1000}c"}, pairs: {type: array}}}
resource: index
exposes: [pairs]
adapter: {kind: nats}
`)}))
	var pairs []string
	for i := range 3000 {
		pairs = append(pairs, fmt.Sprintf("[%d,%d]", i, 9000-i))
	}
	for i, payload := range []string{`{"text":"` + strings.Repeat("a", 60_000) + `"}`, `{"pairs":[` + strings.Join(pairs, ",") + `]}`} {
		batch := w.Batch(rehearsal.Submit(rehearsal.Other, "search", payload, "other", "c"), submitCharge(fmt.Sprint("c", i)))
		wantRefusal(t, batch[0], wire.InvalidPayload)
		mustSucceed(t, batch[1])
	}
}
