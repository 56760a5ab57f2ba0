package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/effects"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An operator acknowledges and settles unknown effects, and a producer finishes and cancels runs.
func TestSettleAndRunCommands(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=10000", "--holder", "main/producer").want(t, 0)
	lose := func(id string) wire.Effect {
		t.Helper()
		service.LoseNext()
		return decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", id, "--wait", "terminal",
			`{"account":"alice","amount":500}`).want(t, 3))
	}
	first, second := lose("1"), lose("2")
	known := []string{"--source", "the bank's statement", "--reference", "2026-03/17", "--who", "Ada"}
	settle := func(id events.EffectID, outcome string) []string {
		return append([]string{"settle", string(id), "--data", dir, "--outcome", outcome}, known...)
	}

	do("run", "finish", "r", "succeeded").want(t, 1).wantStderr(t, "run_unresolved", "effectd list")
	do("acknowledge", string(first.EffectID), "--reason", "small").want(t, 0)
	if x := decodeJSON[wire.Effect](t, do("get", "--json", string(first.EffectID)).want(t, 3)); x.State != wire.StateUnknown || x.Acknowledged == nil {
		t.Fatalf("%+v", x)
	}
	// A no_effect settlement is signed only after the user confirms it.
	effectdWithStdin(t, "no\n", settle(first.EffectID, "no_effect")...).want(t, 1).wantStderr(t, "had no effect", "frees", "the bank's statement", "Sign this?", "nothing was signed")
	effectdWithStdin(t, "yes\n", settle(first.EffectID, "no_effect")...).want(t, 0)
	if x := decodeJSON[wire.Effect](t, effectd(t, append(settle(second.EffectID, "succeeded"), "--json")...).want(t, 0)); x.Outcome != events.OutcomeSucceeded ||
		x.Reason != events.ReasonOperatorEstablished || x.Evidence.Reference != "2026-03/17" {
		t.Fatalf("%+v", x)
	}
	for _, show := range []string{"get", "history"} {
		if r := do(show, string(second.EffectID)).want(t, 0); !strings.Contains(r.out, "from the bank's statement: 2026-03/17, seen by Ada") {
			t.Errorf("%s: %s", show, r.out)
		}
	}
	effectd(t, append(settle(second.EffectID, "failed"), "--json")...).want(t, 1).wantStderr(t, "illegal_transition")
	effectd(t, append(settle(second.EffectID, "perhaps"), "--json")...).want(t, 2)

	// An evidence document can contain extra fields. For outcomes other than `no_effect`, the
	// settlement is signed only if `--sign` is set.
	third := lose("3")
	file := filepath.Join(dir, "call.json")
	if err := os.WriteFile(file, []byte(`{"source": "a call", "reference": "ticket 12", "who": "Anna", "said": ["half", "of it"]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	partial := []string{"settle", string(third.EffectID), "--data", dir, "--outcome", "partial", "--sign", "--evidence", "@" + file}
	effectd(t, partial...).want(t, 1).wantStderr(t, "nothing was signed")
	effectdWithStdin(t, "no\n", partial...).want(t, 1).wantStderr(t, "partially succeeded", "charges", "USD 5.00", `said ["half","of it"]`, "Sign this?")
	x := decodeJSON[wire.Effect](t, effectd(t, append(partial, "--yes", "--json")...).want(t, 0))
	if x.Outcome != events.OutcomePartial || string(x.Evidence.Named) != `{"reference":"ticket 12","said":["half","of it"],"source":"a call","who":"Anna"}` {
		t.Fatalf("%+v", x)
	}
	if r := effectd(t, append(partial, "--source", "me")...).want(t, 2); !strings.Contains(r.err, "--evidence") {
		t.Error(r.err)
	}
	effectdWithStdin(t, `{"a":1,"a":2}`, "settle", string(third.EffectID), "--data", dir, "--outcome", "partial", "--evidence", "-").want(t, 1).wantStderr(t, "invalid_payload", "evidence")
	effectdWithStdin(t, `{"said":"trust me"}`, "settle", string(lose("4").EffectID), "--data", dir, "--outcome", "partial", "--evidence", "-").want(t, 1).wantStderr(t, "invalid_request", "evidence")
	effectd(t, "settle", "--run-id", "r", "--causal-id", "4", "--data", dir, "--outcome", "failed", "--source", "the books", "--reference", "4").want(t, 0)

	if r := do("run", "finish", "r", "succeeded").want(t, 0); !containsInOrder(r.out, "outcome", "succeeded", "settled", "4") {
		t.Error(r.out)
	}
	do("run", "cancel", "r").want(t, 1).wantStderr(t, "run_finished")
	do("submit", "-t", "shop", "-o", "charge", "--run-id", "s", "--causal-id", "1", `{"account":"alice","amount":1}`).want(t, 0)
	do("run", "cancel", "s", "--reason", "enough").want(t, 0)
	do("submit", "-t", "shop", "-o", "charge", "--run-id", "s", "--causal-id", "2", `{"account":"alice","amount":1}`).want(t, 1).wantStderr(t, "run_cancelled")
	do("verify").want(t, 0)
}

// Evidence that is larger than 8 KiB is refused. The exit code is 1, because retrying the request
// would fail too. The test also checks that operators and auditors can read the outcomes of the
// run's effects.
func TestOversizedEvidenceIsRefused(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=10000", "--holder", "main/producer").want(t, 0)
	service.LoseNext()
	do("submit", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "1", "--wait", "terminal", `{"account":"alice","amount":500}`).want(t, 3)
	settle := func(size int) cmdResult {
		text := `{"source":"a call","reference":"ticket 12","who":"Anna","said":""}`
		text = strings.Replace(text, `"said":"`, `"said":"`+strings.Repeat("x", size-len(text)), 1)
		return do("settle", "--run-id", "r", "--causal-id", "1", "--outcome", "failed", "--evidence", text)
	}
	settle(8193).want(t, 1).wantStderr(t, "record_too_large", "8193", "8192")
	settle(8192).want(t, 0)
	do("verify").want(t, 0)
	for _, who := range []string{"producer", "operator", "auditor"} {
		do("run", "get", "r", "--as", who).want(t, 0).wantStdout(t, "failed: 1")
	}
	do("run", "get", "none", "--as", "operator").want(t, 1).wantStderr(t, "unknown_run")
}

// `reconcile --all` queries the service once for each unknown effect. If an effect's operation does
// not declare a query, the effect remains unknown, and the exit code shows that unknown effects
// remain.
func TestReconcileAll(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	text, _, _ := strings.Cut(payments.Contract(service.URL), "reconcile:\n")
	// Create a second operation that does not declare a reconciliation query.
	mute := strings.Replace(text, "name: charge", "name: mute", 1)
	if err := os.WriteFile(filepath.Join(dir, "operations", "mute.yaml"), []byte(mute), 0o600); err != nil {
		t.Fatal(err)
	}
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	do("reconcile", "--all").want(t, 0)
	for i, operation := range []string{"charge", "charge", "charge", "mute"} {
		service.LoseNext()
		do("submit", "--json", "-t", "shop", "-o", operation, "--run-id", "r", "--causal-id", strconv.Itoa(i), "--wait", "terminal",
			`{"account":"alice","amount":10}`).want(t, 3)
	}
	all := decodeJSON[effects.ReconcileSummary](t, do("reconcile", "--all", "-o", "charge", "--json").want(t, 0))
	if all.Settled != 3 || all.Unknown != 0 || all.Refused != 0 || len(all.Items) != 3 || service.Questions() != 3 {
		t.Fatalf("%+v, %d queries", all, service.Questions())
	}
	for _, x := range all.Items {
		if x.State != wire.StateSettled || x.Outcome != events.OutcomeSucceeded || x.EffectID == "" {
			t.Errorf("%+v", x)
		}
	}
	do("attention").want(t, 1).wantStdout(t, "look each up at the service")
	left := decodeJSON[effects.ReconcileSummary](t, do("reconcile", "--all", "--json").want(t, 3))
	if left.Refused != 1 || len(left.Items) != 1 || left.Items[0].Error.Code != wire.ReconciliationUnsupported {
		t.Fatalf("%+v", left)
	}
	table := do("reconcile", "--all").want(t, 3)
	if !containsInOrder(table.out, "EFFECT", "RESOURCE", "RESULT", "account/alice", "reconciliation_unsupported", "1 processed: 0 settled, 0 still unknown, 1 "+
		"not attempted") {
		t.Fatal(table.out)
	}
	for _, wrong := range [][]string{{"reconcile"}, {"reconcile", "-o", "charge", "E"}, {"reconcile", "--all", "E"}} {
		do(wrong...).want(t, 2)
	}
}
