package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

var hintedCommandPattern = regexp.MustCompile(`effectd [a-z][^;,\n]*`)

// The commands in hints work as printed, from any directory.
func TestHintsRunAsPrinted(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	writeFileInDir(t, dir, "policy.cedar", largeChargePolicy)
	serve(t, dir)
	var node nodefile.Info
	readJSON(t, filepath.Join(dir, "node.json"), &node)
	key := func(role string) []string {
		return []string{"--nats", node.NATSURL, "--nkey", filepath.Join(dir, "keys", role+".nk")}
	}
	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	submit := []string{"submit", "-t", "shop", "-o", "charge", "--wait", "terminal", `{"account":"alice","amount":10}`}
	service.LoseNext()
	unknown := effectd(t, append(submit, "--data", dir)...).want(t, 3).wantStderr(t, "may have happened, so do not submit it as a new request")
	id := string(decodeJSON[wire.List[wire.Effect]](t, effectd(t, "list", "--json", "--data", dir).want(t, 0)).Items[0].EffectID)
	for name, c := range map[string]struct {
		said     cmdResult
		commands int
	}{
		"submit, unknown":      {unknown, 2},
		"get, unknown":         {effectd(t, append([]string{"get", id}, key("operator")...)...).want(t, 3), 2},
		"history, unknown":     {effectd(t, "history", id, "--data", dir).want(t, 0), 2},
		"list, unknown":        {effectd(t, append([]string{"list"}, key("operator")...)...).want(t, 0), 1},
		"reconcile, no effect": {effectd(t, append([]string{"reconcile", "x"}, key("operator")...)...).want(t, 1), 1},
		"submit, no task":      {effectd(t, "submit", "-t", "none", "-o", "charge", "{}", "--data", dir).want(t, 1), 1},
		"submit, no approval":  {effectd(t, "submit", "-t", "shop", "-o", "charge", "--timeout", "10ms", `{"account":"alice","amount":500}`, "--data", dir).want(t, 3), 2},
		"user rotate, no user": {effectd(t, "user", "rotate", "nobody", "--data", dir).want(t, 1), 1},
	} {
		found := hintedCommandPattern.FindAllString(c.said.err, -1)
		if len(found) < c.commands {
			t.Errorf("%s suggests %d commands, want %d: %s", name, len(found), c.commands, c.said.err)
		}
		for _, command := range found {
			run := exec.CommandContext(t.Context(), "sh", "-c", strings.Replace(command, "effectd", testkit.Effectd(t), 1))
			run.Dir = t.TempDir()
			out, _ := run.CombinedOutput()
			text := string(out)
			if strings.Contains(text, "not a ledger") || strings.Contains(text, "must be used together") || strings.Contains(text, "unknown flag") || strings.Contains(text, "forbidden:") {
				t.Errorf("%s: %s\n%s", name, command, text)
			}
		}
	}
}

// A hint names only what its reader can do.
func TestHintsFitTheirReader(t *testing.T) {
	t.Parallel()
	here := invocation{dir: t.TempDir(), env: map[string]string{"XDG_STATE_HOME": t.TempDir()}}
	wantHint := func(r cmdResult, want, unwanted string) {
		t.Helper()
		if !strings.Contains(r.err, want) || strings.Contains(r.err, unwanted) {
			t.Errorf("got %q, want %q without %q", r.err, want, unwanted)
		}
	}
	here.run(t, "init", "--example").want(t, 0)
	wantHint(here.run(t, "replay", "--at", "9"), `"--until"`, "--nats")
	wantHint(here.run(t, "list", "--at", "9"), `"--as-of"`, "--nats")
	key := filepath.Join(here.dir, cli.DefaultDataDir, "keys", "auditor.nk")
	closed := fmt.Sprintf("nats://127.0.0.1:%d", porttest.Free(t))
	wantHint(here.run(t, "verify", "--nats", closed, "--nkey", key).want(t, 4), "the ledger's owner", "effectd serve")
	if r := here.run(t, "policy", "apply").want(t, 0); r.err != "" {
		t.Errorf("applying the example printed %q, want no warning", r.err)
	}
}

// A not-found error includes the name of the missing object, and the command in its hint can be run
// exactly as printed.
func TestHintsIncludeCommandArguments(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	const payload = `{"account":"alice","amount":10}`
	do("submit", "-t", "shpo", "-o", "charge", payload).want(t, 1).wantStderr(t, "no such task: shpo", "effectd task open shpo --holder main/producer")
	do("task", "open", "shop", "-b", "usd_cent=1000", "--holder", "main/producer").want(t, 0).wantStderr(t, "no operation uses the unit usd_cent; the "+
		"units in use are: effects, usd_cents")
	do("task", "open", "idle", "-b", "usd_cents=1000").want(t, 0).wantStderr(t, "none of its holders is a producer", "--holder")
	do("task", "open", "lost", "-b", "usd_cents=1000", "--holder", "main/prodcuer").want(t, 0).wantStderr(t, "none of its holders is a producer")
	if r := do("task", "open", "used", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0); strings.Contains(r.err, "warning") {
		t.Error(r.err)
	}
	do("task", "open", "shop", "-b", "usd_cents=1000").want(t, 1).wantStderr(t, "task_exists", "effectd task get shop\n")
	do("submit", "-t", "shop", "-o", "chrage", payload).want(t, 1).wantStderr(t, "no such operation or version is registered: chrage")
	do("submit", "-t", "shop", "-o", "charge", "--version", "7", payload).want(t, 1).wantStderr(t, "is registered: charge v7")
	do("task", "open", "child", "--parent", "shpo").want(t, 1).wantStderr(t, "no such task: shpo", "effectd task open shpo")
	do("submit", "-t", "shop", "-o", "charge", payload).want(t, 1).wantStderr(t, "budget_exceeded", "effectd task get shop")
	do("task", "open", "capped", "-b", "usd_cents=1000", "--exposure", "usd_cents=5", "--holder", "main/producer").want(t, 0)
	do("submit", "-t", "capped", "-o", "charge", payload).want(t, 1).wantStderr(t, "effectd task amend capped --exposure usd_cents=N")
	do("get", "01MACRQ6YRCKG007VVH39X6ZKA").want(t, 1).wantStderr(t, "no such effect: 01MACRQ6YRCKG007VVH39X6ZKA")
	do("get", "--run-id", "r 1", "--causal-id", "c").want(t, 1).wantStderr(t, "no such effect: --run-id 'r 1' --step c")
	do("task", "get", "nothing").want(t, 1).wantStderr(t, "no such task: nothing")
	do("run", "get", "never").want(t, 1).wantStderr(t, "no such run: never")
	do("get", "01MACRQ6YRCKG007VVH39X6ZKA", "--min-position", "last").want(t, 1).wantStderr(t, "effectd get --help")
}

// Hints still direct the user to an effect whose outcome is unknown, even after its run has been
// canceled or its task has been closed. If a request is repeated with different arguments, the hint
// suggests inspecting the existing object.
func TestHintsAfterRunIsCanceledOrTaskIsClosed(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	again := payments.Contract(service.URL) + "  resubmit_same_key: true\n"
	if err := os.WriteFile(filepath.Join(dir, "operations", "charge.yaml"), []byte(again), 0o600); err != nil {
		t.Fatal(err)
	}
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	submit := func(run string) cmdResult {
		t.Helper()
		return do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", run, "--causal-id", "1", "--expires", "5m", "--wait", "terminal", `{"account":"alice","amount":10}`)
	}
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	lost := map[string]string{}
	for _, run := range []string{"a", "b"} {
		service.LoseNext()
		lost[run] = string(decodeJSON[wire.Effect](t, submit(run).want(t, 3)).EffectID)
	}
	// Running the same command again sends an identical request, even if the expiry is given as a
	// duration.
	if e := decodeJSON[wire.Effect](t, submit("a").want(t, 3)); string(e.EffectID) != lost["a"] || !e.Repeat {
		t.Errorf("the repeated command created another effect: %+v", e)
	}
	open := []string{"task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer"}
	if again := decodeJSON[wire.Task](t, do(append(open, "--json")...).want(t, 0)); !again.Repeat {
		t.Error("the repeated command is not marked as a repeat")
	}
	do(append(open, "--expires", "8h")...).want(t, 1).wantStderr(t, "task_exists", "effectd task get")
	do("submit", "-t", "shop", "-o", "charge", "--run-id", "a", "--causal-id", "1", `{"account":"alice","amount":10}`).want(t, 1).wantStderr(t, "binding_mismatch", "may have happened", "effectd get "+lost["a"])
	do("run", "cancel", "a").want(t, 0)
	do("reconcile", "--method", "resubmit_same_key", lost["a"]).want(t, 3).wantStderr(t, "run_cancelled", "do not submit it as a new request", "effectd reconcile "+lost["a"])
	do("task", "close", "shop").want(t, 0)
	do("reconcile", "--method", "resubmit_same_key", lost["b"]).want(t, 3).wantStderr(t, "task_closed", "do not submit it as a new request", "effectd reconcile "+lost["b"])
}

// If an approved effect exceeds an ancestor task's budget, the hint names that ancestor and then
// suggests repeating the request.
func TestHintNamesTaskWithInsufficientBudget(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string {
		return text + `permit (principal, action == Action::"request_approval", resource);
forbid (principal, action == Action::"commit", resource);`
	})
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	submit := func(wait string) cmdResult {
		t.Helper()
		return do("submit", "--json", "-t", "child", "-o", "charge", "--run-id", "r", "--step", "s", "--wait", wait, `{"account":"a","amount":50}`)
	}
	do("task", "open", "root", "-b", "usd_cents=100", "--holder", "main/producer").want(t, 0)
	do("task", "open", "child", "--parent", "root", "-b", "usd_cents=200").want(t, 1).wantStderr(t, "root --budget")
	do("task", "open", "child", "--parent", "root", "-b", "usd_cents=100", "--holder", "main/producer").want(t, 0)
	id := string(decodeJSON[wire.Effect](t, submit("none").want(t, 0)).EffectID)

	do("task", "amend", "root", "--limit", "usd_cents=10/day").want(t, 0)
	do("approve", id, "--yes").want(t, 0).wantStderr(t, "root --limit usd_cents=N/day", "its producer can submit the same request with --run-id r --step s")
	do("task", "amend", "root", "--remove-limit", "usd_cents/day", "-b", "usd_cents=10").want(t, 0)
	submit("terminal").want(t, 1).wantStderr(t, "root --budget")
	do("get", id).want(t, 0).wantStderr(t, "root --budget usd_cents=N")
	do("task", "amend", "root", "-b", "usd_cents=100").want(t, 0)
	submit("terminal").want(t, 0)

	r := do("task", "open", "bad", "-b", "usd_cents=50", "--limit", "usd_cent=5/day").want(t, 0).wantStderr(t, "no operation uses the unit usd_cent;")
	if strings.Contains(r.err, "add a budget") {
		t.Error(r.err)
	}
	do("task", "open", "unfunded", "--limit", "usd_cents=5/day").want(t, 0).wantStderr(t, "add a budget")
	do("pause", "--task", "nosuch", "--reason", "x").want(t, 1).wantStderr(t, "no such task: nosuch", "effectd task tree")
}

func TestTaskOpenTellsHowManyEffectsItAllows(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	serve(t, dir)
	open := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append([]string{"task", "open", "--data", dir, "--holder", "producer", "--holder", "operator"}, args...)...).want(t, 0)
	}
	if help := strings.Join(strings.Fields(open("--help").out), " "); !strings.Contains(help, "1,000 effects") || !strings.Contains(help, "effects=N") {
		t.Errorf("help = %q, want the default number of effects and its flag", help)
	}
	open("shop", "-b", "USD=100000").wantStderr(t, "the task allows 1,000 effects", "effectd task amend shop --budget effects=N")
	for _, args := range [][]string{{"small", "-b", "effects=5"}, {"scripted", "--json"}} {
		if r := open(args...); strings.Contains(r.out+r.err, "allows") {
			t.Errorf("output for %q = %q, want no note", args, r.out+r.err)
		}
	}
	open("child", "--parent", "small").wantStderr(t, "the task allows 5 effects")
}

// If a request duplicates an earlier effect that failed but still incurred a cost, the hint
// explains how to release the key, and following the hint works.
func TestHintForDuplicateOfChargedFailure(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, strings.Replace(retryableChargeContract, "cost: {}", `cost: {usd_cents: "5"}`, 1)+`unique: {key: "${payload.account}"}`, 400, 200)
	do("task", "amend", "shop", "-b", "usd_cents=100").want(t, 0)
	do(buildSubmitArgsForStep("first", "a", "--wait", "terminal")...).want(t, 1).wantStdout(t, "failed")
	do(buildSubmitArgsForStep("second", "a")...).want(t, 1).wantStderr(t, "duplicate_effect", "effectd correct", "--release-key")
	do(buildSubmitArgsForStep("second", "a")...).want(t, 1).wantStderr(t, "stored refusal", "--release-key")

	correct := func(args ...string) cmdResult {
		t.Helper()
		return do(append([]string{"correct", "--run-id", "first", "--step", "first", "--source", "bank", "--reference", "statement", "--yes"}, args...)...)
	}
	correct("--release-key", "--cost", "usd_cents=5").want(t, 1).wantStderr(t, "less than its charge")
	correct("--cost", "usd_cents=0").want(t, 0).wantStderr(t, "until an operator releases it", "--release-key")
	do(buildSubmitArgsForStep("early", "a")...).want(t, 1).wantStderr(t, "duplicate_effect", "--release-key")
	correct("--release-key").want(t, 0)
	do(buildSubmitArgsForStep("second", "a")...).want(t, 1).wantStderr(t, "stored refusal", "held its business key at the time")
	do(buildSubmitArgsForStep("third", "a", "--wait", "terminal")...).want(t, 0)
}

// A misspelled annotation is an error in a new policy, but only a warning in a policy that is
// already loaded.
func TestMisspelledAnnotationIsRejectedOnlyInNewPolicy(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	node := serve(t, dir)
	file := filepath.Join(dir, "policy.cedar")
	editFile(t, file, func(text string) string {
		return text + `@approval("2") forbid (principal, action == Action::"commit", resource);`
	})
	const want = "did you mean @approvals?"
	do("policy", "check").want(t, 1).wantStderr(t, "policy.cedar:", want)
	do("policy", "apply").want(t, 1).wantStderr(t, "policy.cedar:", want)
	stopNode(t, node)
	do("policy", "apply").want(t, 1).wantStderr(t, want)

	// Mark the policy file as already loaded, to simulate an older version of effectd that did not
	// check annotations.
	h, err := home.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Rebase(func(b *home.Basis) { b.Policy.SHA256 = events.DigestBytes(events.SavedAnew(text)) }); err != nil {
		t.Fatal(err)
	}
	do("policy", "check").want(t, 0).wantStdout(t, "warning", want)
	do("doctor").want(t, 1).wantStdout(t, want)
}

// A step that was refused as a duplicate stays refused after the earlier effect has released the
// key. No interface may then claim that the action was requested or performed.
func TestRepeatedRefusalIsReportedAsStored(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract+`unique: {key: "${payload.account}"}`, 500)
	do(buildSubmitArgsForStep("first", "a", "--wait", "terminal")...).want(t, 3)
	if r := do(buildSubmitArgsForStep("second", "a")...).want(t, 1).wantStderr(t, "duplicate_effect"); strings.Contains(r.err, "stored") {
		t.Errorf("first refusal = %q, want no mention of a stored refusal", r.err)
	}
	do("settle", "--run-id", "first", "--step", "first", "--outcome", "no_effect", "--source", "bank", "--reference", "statement", "--yes").want(t, 0)

	r := do(buildSubmitArgsForStep("second", "a")...).want(t, 1).wantStderr(t, "stored refusal", "held its business key at the time")
	if strings.Contains(r.err, "already requested") || strings.Count(r.err, "stored refusal") != 1 {
		t.Errorf("repeated refusal = %q, want the stored refusal once, and no claim that the action was requested", r.err)
	}
	prepare := append([]string{"prepare"}, buildSubmitArgsForStep("second", "a")[1:]...)
	do(prepare...).wantStderr(t, "stored refusal", "held its business key at the time")
}

// Once the replacement of an unknown effect has been sent, a resubmission would perform the action
// twice, so no hint suggests one.
func TestHintsSuggestResubmissionOnlyIfLedgerAllowsIt(t *testing.T) {
	t.Parallel()
	const method = "resubmit_same_key"
	contract := retryableChargeContract + "reconcile: {resubmit_same_key: true}\n" + `unique: {key: "${payload.account}", duplicate: approval}`
	do, _ := startLedgerWithScriptedService(t, contract, 500, 200)
	do(buildSubmitArgsForStep("first", "a", "--wait", "terminal")...).want(t, 3).wantStderr(t, method)
	second := decodeJSON[wire.Effect](t, do(buildSubmitArgsForStep("second", "a", "--wait", "none", "--json")...).want(t, 0))
	do("approve", string(second.EffectID), "--yes").want(t, 0)
	do(buildSubmitArgsForStep("second", "a", "--wait", "terminal")...).want(t, 0)

	first := []string{"--run-id", "first", "--step", "first"}
	for _, command := range [][]string{
		append([]string{"get"}, first...), append([]string{"history"}, first...), append([]string{"reconcile"}, first...),
		append([]string{"reconcile", "--method", method}, first...), {"list"}, {"reconcile", "--all"}, buildSubmitArgsForStep("first", "a"),
	} {
		if r := do(command...).wantStderr(t, "may have happened"); strings.Contains(r.err, "--method "+method) {
			t.Errorf("%v: hint = %q, want no resubmission", command, r.err)
		}
	}
}
