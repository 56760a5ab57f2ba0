package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestInitAddsAnExampleWithoutReplacingAFile(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	file, renamed := filepath.Join(dir, "operations", "note.yaml"), filepath.Join(dir, "operations", "mine.yml")
	effectd(t, "init", "--example", "--data", dir).want(t, 0).wantStdout(t, file, "only the example was added", "effectd policy apply")
	effectd(t, "operation", "check", file).want(t, 0).wantStdout(t, "note")

	appendToFile(t, file, "# edited\n")
	edited := readFile(t, file)
	effectd(t, "init", "--example", "--data", dir).want(t, 0).wantStdout(t, "not added", "nothing was changed")
	if err := os.Rename(file, renamed); err != nil {
		t.Fatal(err)
	}
	effectd(t, "init", "--example", "--data", dir).want(t, 0).wantStdout(t, renamed, "not added")
	if exists(file) || readFile(t, renamed) != edited {
		t.Errorf("want only the edited file %s", renamed)
	}

	writeFileInDir(t, dir, "operations/refund.yaml", "a draft")
	effectd(t, "init", "--example", "refund", "--data", dir).want(t, 1).wantStderr(t, "not added", "refund.yaml")
	if got := readFile(t, filepath.Join(dir, "operations", "refund.yaml")); got != "a draft" {
		t.Errorf("refund.yaml = %q, want the draft", got)
	}
}

func TestHintsForTasksRunsAndAdmissionLeadToSuccess(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	effectd(t, "user", "add", "billing", "--role", "producer", "--data", dir).want(t, 0)
	writeFileInDir(t, dir, "rows.csv", "id,account,amount\na,alice,10\nb,bob,32\n")
	serve(t, dir)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	const payload = `{"account":"alice","amount":70}`
	for budget, request := range map[string][]string{
		"one --holder main/producer --budget usd_cents=70":  {"submit", "-t", "one", "-o", "charge", "--run-id", "order-7", "--step", "pay", payload},
		"two --holder main/billing --budget usd_cents=70":   {"prepare", "-t", "two", "-o", "charge", "--as", "billing", payload},
		"rows --holder main/producer --budget usd_cents=42": {"submit", "-t", "rows", "-o", "charge", "--run-id", "file", "--step-column", "id", "--yes", "--from", filepath.Join(dir, "rows.csv")},
	} {
		hint := hintedCommandPattern.FindString(do(request...).want(t, 1).wantStderr(t, "unknown_task", budget).err)
		effectd(t, strings.Fields(hint)[1:]...).want(t, 0)
		do(request...).want(t, 0)
	}

	do("task", "amend", "two", "--budget", "usd_cents=140", "--yes").want(t, 0)
	prepared := do("prepare", "-t", "two", "-o", "charge", "--as", "billing", "--service", "till", "--subject", "anna", payload).want(t, 0)
	effectd(t, strings.Fields(hintedCommandPattern.FindString(prepared.err))[1:]...).want(t, 0)

	second := []string{"submit", "-t", "two", "-o", "charge", "--as", "billing", "--step", "pay", payload, "--run-id"}
	said := do(append(second, "order-7")...).want(t, 1).wantStderr(t, "unknown_run", "--run-id billing-order-7").err
	said += do("run", "get", "order-7", "--as", "billing").want(t, 1).wantStderr(t, "unknown_run").err
	if strings.Contains(said, "--as NAME") || strings.Contains(said, "main/producer") {
		t.Errorf("want no advice to act as the run's owner: %s", said)
	}
	do(append(second, "billing-order-7")...).want(t, 0)
}

func TestMissingEffectMayHaveHappenedAfterARollback(t *testing.T) {
	t.Parallel()
	const warning = "may have happened"
	dir := filepath.Join(t.TempDir(), "data")
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	do("init", "--example").want(t, 0)
	node := serve(t, dir)
	do("task", "open", "press", "-b", "notes=3", "--holder", "producer").want(t, 0)
	if said := do("get", "--run-id", "r", "--step", "s").want(t, 1).wantStderr(t, "unknown_effect").err; strings.Contains(said, warning) {
		t.Errorf("want no warning on a complete ledger: %s", said)
	}
	stopNode(t, node)
	rollBack := snapshotDirs(t, []string{filepath.Join(dir, "nats")})[0]
	node = serve(t, dir)
	x := decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "press", "-o", "note", "--run-id", "r", "--step", "s", "--wait", "terminal", `{"name":"a","text":"b"}`).want(t, 0))
	stopNode(t, node)
	rollBack()
	if err := os.RemoveAll(filepath.Join(dir, "projection")); err != nil {
		t.Fatal(err)
	}

	wantWarnings := func() {
		t.Helper()
		id := string(x.EffectID)
		for _, args := range [][]string{{"get", id}, {"get", "--run-id", "r", "--step", "s"}, {"get", "--run-id", "r", "--step", "s", "--as", "producer"},
			{"get", string(x.IdempotencyKey)}, {"history", id}, {"response", id}, {"receipt", id}, {"admit", id}, {"run", "get", "r"},
			{"history", "--run-id", "r", "--as", "operator"}, {"history", "--run-id", "r", "--as", "producer"}} {
			do(args...).want(t, 1).wantStderr(t, "unknown_", warning, "check the service's records")
		}
	}
	node = serve(t, dir)
	wantWarnings()
	do("history", "--run-id", "r").want(t, 4).wantStderr(t, "may lack effects") // an auditor reads the log itself
	stopNode(t, node)
	do("recover", "--accept-loss").want(t, 0)
	do("ledger", "confirm-place").want(t, 0)
	node = serve(t, dir)
	wantWarnings()
	do("revoke", string(x.EffectID)).want(t, 1).wantStderr(t, "unknown_effect", warning, "history was lost")
	stopNode(t, node)
	for _, args := range [][]string{{"history", string(x.EffectID)}, {"replay", "--effect", string(x.EffectID)}, {"replay", "--run-id", "r"}, {"history", "--run-id", "r"}} {
		do(args...).want(t, 1).wantStderr(t, "unknown_", warning, "history was lost", "check the service's records")
	}
	export := filepath.Join(t.TempDir(), "log.jsonl")
	do("export", "--out", export).want(t, 0)
	for _, command := range []string{"history", "watch", "replay", "diff"} {
		effectd(t, command, "--export", export, "--run-id", "r").want(t, 1).wantStderr(t, "unknown_run", warning, "effectd history --export")
	}
}
