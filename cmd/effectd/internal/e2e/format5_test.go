package e2e

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/format5.tgz was created by effectd 0.5.0 (commit 1d85ec12). It contains:
//
//	ledger/        a data directory in log format 5, with its projection, anchor and keys
//	backup/        the ledger's continuous backup, with a keyring under format4RootKey
//	guard/         a project whose MCP server is guarded, its ledger, and its original configuration
//	log.jsonl.zst  an export of the log
//	passports/     passports, named after their steps
//	*.json         saved output from 0.5.0 for effects, the task, the report, operations and the audit
//
// The operation "pay" has a business key, "keyless" has none, and "held" is held by `hold_after`.
// Each has a run of its own name. The first two have these steps, whose invoices have the same names:
//
//	paid, accepted, unknown      succeeded, an open job, and unclassified
//	declined, failed             failed at no cost, and at a cost
//	rejected, settled            no_effect according to the service, and to an operator
//	retried, retryable, revoked  rate limited, and then retried, left or revoked
//	expired, denied              approvals that expired, and that an approver refused
//	returned                     corrected to no cost; in "pay", with --release-key
//	*-taken, *-holder            declined or (in "pay") returned, and the step that then paid that invoice
//	duplicate                    in "pay", refused because of "paid"
//	collected-*                  paid, declined, retried, retryable, expired and returned, and then collected

// wantSavedAudit checks that the ledger in dir verifies, with the counts that are saved beside it. The
// state digest is comparable only within one release.
func wantSavedAudit(t *testing.T, dir string, flags ...string) {
	t.Helper()
	var was audit.Report
	readJSON(t, filepath.Join(dir, "verify.json"), &was)
	is := decodeJSON[audit.Report](t, invocation{dir: dir}.run(t, append([]string{"verify", "--json", "--data", "ledger"}, flags...)...).want(t, 0))
	counts := func(r audit.Report) [3]int64 { return [3]int64{r.Entries, r.Events, r.Open} }
	if counts(is) != counts(was) {
		t.Errorf("entries, events and open effects = %v, want %v", counts(is), counts(was))
	}
}

// readSavedEffects returns a saved list of effects, without `dropped`, which depends on the time.
func readSavedEffects(t *testing.T, file string, want int) []map[string]any {
	t.Helper()
	var saved struct {
		Items []map[string]any `json:"items"`
	}
	if readJSON(t, file, &saved); len(saved.Items) != want {
		t.Fatalf("%s has %d effects, want %d", file, len(saved.Items), want)
	}
	for _, x := range saved.Items {
		notDone, _ := x["not_done"].(map[string]any)
		delete(notDone, "dropped")
		verdict, _ := x["verdict"].(map[string]any)
		delete(verdict, "obstacles") // their wording may change
	}
	return saved.Items
}

// A ledger created by version 0.5.0 verifies as before. After the upgrade, its replies include
// all that version 0.5.0 returned, with the same advice, and its business keys are held or free as before.
func TestFormat5LedgerOpensUnchanged(t *testing.T) {
	t.Parallel()
	forEachProjection(t, "format5.tgz", checkFormat5Ledger)
}

func checkFormat5Ledger(t *testing.T, dir string) {
	do := func(args ...string) cmdResult {
		t.Helper()
		return invocation{dir: dir}.run(t, append(args, "--data", "ledger")...)
	}
	wantSavedAudit(t, dir)
	wantSavedAudit(t, dir, "--export", "log.jsonl.zst")
	wantSavedAudit(t, dir, "--export", "backup/log.jsonl")
	for _, step := range []string{"paid", "declined", "returned", "expired", "settled", "retried"} {
		do("verify", "--passport", filepath.Join(dir, "passports", step+".json")).want(t, 0)
	}

	node := withRootKey(format4RootKey).serve(t, filepath.Join(dir, "ledger"))
	if s := decodeJSON[wire.Status](t, do("ledger", "status", "--json")); s.Format != events.NewestLogFormat || !s.Trusted {
		t.Errorf("format %d, trusted %t, want format %d, trusted", s.Format, s.Trusted, events.NewestLogFormat)
	}
	stepOf := func(x map[string]any) string { return x["run_id"].(string) + "/" + x["causal_id"].(string) }
	for _, was := range readSavedEffects(t, filepath.Join(dir, "effects.json"), 36) {
		id := was["effect_id"].(string)
		wantSubset(t, stepOf(was), was, decodeMap(t, do("get", "--json", id)))
		do("verify", "--passport", writeTempFile(t, "passport.json", do("export", "--effect", id).want(t, 0).out)).want(t, 0)
	}
	notDone := readSavedEffects(t, writeTempFile(t, "listed.json", do("list", "--not-done", "--json").out), 20)
	for i, was := range readSavedEffects(t, filepath.Join(dir, "not-done.json"), 20) {
		wantSubset(t, "not done: "+stepOf(was), was, notDone[i])
	}
	for file, command := range map[string][]string{"office.json": {"task", "get", "office"}, "report.json": {"report", "--by", "task"},
		"keys.json": {"keys"}, "operations.json": {"operation", "list"}} {
		var was map[string]any
		readJSON(t, filepath.Join(dir, file), &was)
		wantSubset(t, file, was, decodeMap(t, do(append(command, "--json")...)))
	}

	// Nothing is admitted, so none of these requests leads to a send.
	prepare := func(operation, step, invoice string) cmdResult {
		t.Helper()
		return do("prepare", "--json", "-t", "office", "-o", operation, "--run-id", operation, "--step", step, `{"invoice":"`+invoice+`","amount":700}`)
	}
	for _, step := range []string{"paid", "declined", "returned"} {
		if x := decodeJSON[wire.Effect](t, prepare("keyless", step, step).want(t, 0)); !x.Repeat {
			t.Errorf("repeating the step %s created effect %s, want a repeat", step, x.EffectID)
		}
	}
	prepare("keyless", "collected-paid", "collected-paid").want(t, 1)
	for want, invoices := range map[events.Reason][]string{
		events.ReasonDuplicate: {"paid", "accepted", "unknown", "failed", "retried", "declined-taken", "returned-taken", "collected-paid", "collected-retried"},
		"":                     {"declined", "rejected", "settled", "revoked", "expired", "returned", "collected-declined", "collected-returned"},
	} {
		for _, invoice := range invoices {
			if x := decodeJSON[wire.Effect](t, prepare("pay", invoice+" again", invoice).want(t, 0)); x.Reason != want {
				t.Errorf("a new step for the invoice %s has the refusal %q, want %q", invoice, x.Reason, want)
			}
		}
	}
	stopNode(t, node)
	do("verify").want(t, 0)
	do("verify", "--export", "backup/log.jsonl").want(t, 0)
}

// A backup made by version 0.5.0 and the root key are enough to restore the ledger.
func TestFormat5BackupRestores(t *testing.T) {
	t.Parallel()
	checkBackupRestores(t, "format5.tgz")
}

// checkBackupRestores restores the backup of a fixture in which the step pay/paid has succeeded.
// It returns the new data directory, which is beside the fixture's, and whose node is still running.
func checkBackupRestores(t *testing.T, fixture string) string {
	dir := unpackFixture(t, fixture)
	fresh, rooted := filepath.Join(dir, "new"), withRootKey(format4RootKey)
	do := func(args ...string) cmdResult {
		t.Helper()
		return rooted.run(t, append(args, "--data", fresh)...).want(t, 0)
	}
	do("recover", "--from", filepath.Join(dir, "backup"), "--accept-loss")
	do("ledger", "confirm-place", "--take-backup")
	for _, user := range []string{"operator", "auditor"} {
		copyUserKey(t, filepath.Join(dir, "ledger"), fresh, user)
	}
	rooted.serve(t, fresh)
	do("get", "--run-id", "pay", "--step", "paid").wantStdout(t, "succeeded")
	do("verify")
	return fresh
}

// An entry that version 0.5.0 guarded still finds its steps, performs new ones, and can be restored.
func TestFormat5GuardedServerWorks(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(unpackFixture(t, "format5.tgz"), "guard")
	wantSavedAudit(t, dir)
	p := guardedProject{dir: filepath.Join(dir, "project"), data: filepath.Join(dir, "ledger")}
	file := filepath.Join(p.dir, ".mcp.json")
	var config struct {
		Servers map[string]struct {
			Args []string `json:"args"`
		} `json:"mcpServers"`
	}
	readJSON(t, file, &config)
	args := config.Servers["shop"].Args
	args[slices.Index(args, "--data")+1] = p.data
	args[slices.Index(args, "--")+1] = testProgram()

	serve(t, p.data, "--console", "127.0.0.1:0")
	s := p.startProgram(t, args...)
	s.call("put", "done", "done", "Not performed now")
	s.call("fail", "unknown", "unknown", "Not performed now")
	s.call("put", "new", "new", "Done")
	s.end()
	for _, text := range []string{"done", "unknown", "new"} {
		p.wantPerformed(t, text, 1)
	}
	p.run(t, "verify")

	effectd(t, "guard", file, "--undo").want(t, 0)
	if got, want := readFile(t, file), readFile(t, filepath.Join(dir, "original.json")); strings.TrimSpace(got) != strings.TrimSpace(want) {
		t.Errorf("the restored file = %s, want %s", got, want)
	}
}
