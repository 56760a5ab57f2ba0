package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

func TestHalfOfAStepsNameIsAUsageError(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	service := testkit.StartService(t, k.ServeHTTP)
	writeFileInDir(t, k.dir, "operations/look.yaml", "{name: look, version: 1, resource: r, input: {type: object}, payload: plain, read_only: true, cost: {}, "+
		"adapter: {kind: http, method: GET, url: '"+service.URL+"'}, outcomes: [{when: response.status == 201, outcome: succeeded}]}")
	k.do("policy", "apply").want(t, 0)
	const payload = `{"invoice":"INV-7","amount":5}`
	halves := [][]string{{"--step", "INV-7"}, {"--causal-id", "INV-7"}, {"--run-id", "march"}, {"--run-id", "", "--step", "INV-7"},
		{"--run-id", "march", "--step="}, {"--run-id", "", "--step", ""}, {"--step", ""}}
	for _, command := range [][]string{{"submit"}, {"submit", "--queue"}, {"prepare"}} {
		for _, half := range halves {
			args := append(append([]string{}, command...), half...)
			k.do(append(args, "-t", "shop", "-o", "pay", payload)...).want(t, 2).wantStderr(t, "--run-id", "--step")
		}
	}
	effectd(t, "submit", "--data", newLedgerDir(t), "--step", "INV-7", "-t", "shop", "-o", "pay", payload).want(t, 2)
	if got := decodeJSON[wire.List[wire.Effect]](t, k.do("list", "--json")).Items; len(got) > 0 {
		t.Errorf("the ledger has %d effects, want none", len(got))
	}
	for _, half := range halves[:3] {
		r := k.do(append([]string{"prepare", "-t", "shop", "-o", "look", "{}"}, half...)...).want(t, 0)
		again := findHint(t, r, `to repeat this request, pass (.*)`)
		k.do(append([]string{"prepare", "-t", "shop", "-o", "look", "{}"}, again...)...).want(t, 0).wantStdout(t, "repeat")
	}

	// Only the version that the request names counts.
	writeFileInDir(t, k.dir, "operations/look.yaml", strings.NewReplacer("name: pay", "name: look", "version: 1", "version: 2\nalso_accept: [1]").Replace(k.file))
	k.do("policy", "apply").want(t, 0)
	k.do("prepare", "-t", "shop", "-o", "look", "--step", "s", payload).want(t, 2)
	k.do("prepare", "-t", "shop", "-o", "look", "--step", "s", "--version", "1", "{}").want(t, 0)
	k.do("submit", "-t", "shop", "-o", "pay", "--wait", "terminal", payload).want(t, 0).wantStderr(t, "to repeat this request")
	k.wantPaid(5)
}

func TestQueuedCorrectionThatCannotGoBackIsRefused(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 1)
	k.request("a", 600)
	k.request("a", 900, "--replace")
	k.submitAmount("a", "a", 600, "--replace", "--queue").want(t, 1).wantStderr(t, "nothing was queued", "USD 9.00, will be paid").runOffered(t, "submit").want(t, 0)
	k.awaitOutput("a#3", "get", "--run-id", "r", "--step", "a")
	release()
	k.awaitSuccess("a")
	k.wantPaid(1, 600)
}

// queueWithoutRevert queues a correction of a step's latest attempt, as `submit --replace --queue` does, but unchecked.
func (k *scriptedBank) queueWithoutRevert(step string, cents int) {
	k.t.Helper()
	producer, err := client.Open(k.t.Context(), client.Config{Data: k.dir, User: "producer"})
	if err != nil {
		k.t.Fatal(err)
	}
	defer producer.Close()
	latest, err := producer.Step(k.t.Context(), "r", step)
	if err == nil {
		_, err = producer.Queue(k.t.Context(), wire.SubmitRequest{Replaces: latest.Snapshot().EffectID, NoRevert: true, PrepareRequest: wire.PrepareRequest{
			TaskID: "shop", Operation: "pay", Payload: fmt.Appendf(nil, `{"amount":%d,"invoice":%q}`, cents, step),
			SealedContext: wire.SealedContext{RunID: new(events.RunID("r")), CausalID: new(events.CausalID(step))}}})
	}
	if err != nil {
		k.t.Fatal(err)
	}
}
