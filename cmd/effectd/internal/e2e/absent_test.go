package e2e

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

const queriedChargeContract = `name: charge
version: 1
payload: plain
input: {type: object}
resource: charges
cost: {}
adapter: {kind: http, method: POST, url: URL/charges}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
  - {when: response.status == 400, outcome: no_effect}
reconcile:
  settling_window: WINDOW
  query: {url: "URL/charges/${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: no_effect, provider_ref: response.json.request}
    - {when: has(response.json.request) && response.status == 404, outcome: no_effect}
`

func stepArgs(command, step string, more ...string) []string {
	if command == "submit" {
		more = append(more, "-t", "shop", "-o", "charge", "--wait", "terminal", "{}")
	}
	return append([]string{command, "--run-id", "r", "--step", step}, more...)
}

// The service declines one payment in its response and one in a query, and has no record of a third.
func TestCommandsOfAbsentStepsSelectNothingDeclined(t *testing.T) {
	t.Parallel()
	const lost = http.StatusBadGateway
	do, keys := startLedgerWithScriptedService(t, strings.Replace(queriedChargeContract, "WINDOW", "1ms", 1), 400, lost, 200, lost, 404, 200)
	do(stepArgs("submit", "closed")...).want(t, 1)
	for _, step := range []string{"declined", "lost"} {
		do(stepArgs("submit", step)...).want(t, 3)
		do(stepArgs("reconcile", step)...).wantStdout(t, "no_effect")
	}
	items := decodeJSON[wire.Attention](t, do("attention", "--json").want(t, 1)).Items
	if len(items) != 2 || items[0].Count != 1 || items[1].Count != 2 || items[0].Cause != items[1].Cause {
		t.Fatalf("items = %+v, want one absent and two declined effects, with one cause", items)
	}
	run := func(command string, more ...string) cmdResult {
		return do(append(strings.Fields(strings.Replace(command, "TEXT", "seen", 1))[1:], more...)...)
	}
	do("list", "--cause", "rejected").want(t, 0).wantStdout(t, "closed", "declined", "lost")
	dismiss := slices.IndexFunc(items[1].Choices, func(c wire.AttentionChoice) bool { return c.Verb == wire.EffectDismiss })
	run(items[1].Choices[dismiss].Command, "--yes").want(t, 0).wantStdout(t, "2 steps")
	do("attention").want(t, 1).wantStdout(t, "1 absent")
	run(items[0].Remedy, "--yes").want(t, 0)
	do(stepArgs("get", "lost", "--wait", "terminal")...).wantStdout(t, "succeeded")
	if got := len(keys); got != 6 {
		t.Errorf("the service received %d requests, want 6", got)
	}
}

func TestAbsenceWithoutAWindowSettlesNothing(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, strings.Replace(queriedChargeContract, "WINDOW", "0s", 1), http.StatusBadGateway, 404)
	do(stepArgs("submit", "lost")...).want(t, 3)
	do(stepArgs("reconcile", "lost")...).want(t, 3).wantStdout(t, `lacks a positive "settling_window"`)
	if r := do("attention").want(t, 1); strings.Contains(r.out, "absent") {
		t.Errorf("attention = %s, want no absent step", r.out)
	}
	do("retry", "--replace", "--operation", "charge", "--absent", "--yes").wantStderr(t, "no unfinished work")
}

func TestEarlyQueryTellsWhenAnotherCanSettle(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, strings.Replace(queriedChargeContract, "WINDOW", "1h", 1), http.StatusBadGateway, 404)
	do(stepArgs("submit", "lost")...).want(t, 3)
	all := do("reconcile", "--all").want(t, 3).wantStdout(t, "unanswered", "early").wantStderr(t, "wait until")
	if strings.Contains(all.err, "effectd settle") {
		t.Errorf("the hint is %s, want no settlement before the window has passed", all.err)
	}
	do(stepArgs("get", "lost")...).wantStderr(t, "was early", "wait until")
	item := decodeJSON[wire.Attention](t, do("attention", "--json").want(t, 1)).Items[0]
	if first := item.Choices[0]; first.Command != "" || !strings.HasPrefix(first.Text, "wait until") || !strings.Contains(item.Message, "was early") {
		t.Errorf("item = %+v, want the reason, and the wait as the first choice", item)
	}
}

func TestBulkQueryNamesTheNodesRetry(t *testing.T) {
	t.Parallel()
	contract := strings.NewReplacer("WINDOW", "1ms", "404, outcome: no_effect", "404, outcome: no_effect, retry: true").Replace(queriedChargeContract) +
		"keep_trying: true\nexpires: 1h\n"
	file := writeTempFile(t, "charge.yaml", strings.ReplaceAll(contract, "URL", "https://pay.example"))
	effectd(t, "operation", "check", file).want(t, 0).wantStdout(t, `add "auto: true"`)
	do, _ := startLedgerWithScriptedService(t, contract, http.StatusBadGateway, 404, 200)
	do(stepArgs("submit", "lost")...).want(t, 3)
	do("reconcile", "--all").want(t, 0).wantStdout(t, "no_effect; retried as")
	do(stepArgs("get", "lost", "--wait", "terminal")...).wantStdout(t, "succeeded")
}
