package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/format3.tgz was created by effectd 0.3.0 (commit fa03ee6f). It contains:
//
//	ledger/        a data directory in log format 3, with its projection, anchor and keys
//	archive/       the first half of the log, which is no longer in the stream
//	backup/        the ledger's continuous backup
//	log.jsonl.zst  an export of the log
//	passports/     passports, named after their steps
//	token          a bearer token of the producer
//	witness        a witness's state
//	*.json         saved output from 0.3.0 for effects, tasks, the report, operations and the audit
//
// The task "office" has a hard limit and was amended. Its subtask "desk" has a soft limit and is
// paused. The operation "pay" has a business key and a webhook. The steps of the run "monday" are:
//
//	paid, sealed, http          plain, with a protected payload, and requested with the token
//	duplicate, denied           duplicates of "paid" that an approver lifted and denied
//	large, soft                 signed by two approvers, and approved above the soft limit
//	retried, retryable          rate limited, and then retried or not
//	accepted                    a job that is not complete
//	completed, returned         jobs that a webhook completed as succeeded and as failed
//	hooked, queried             unknown until a webhook or a query settled them
//	settled, nothing, unknown   settled by an operator as failed and as no_effect, or acknowledged
//	contradicted                declined, and then proven by a webhook

// A ledger created by version 0.3.0 can be opened. Its replies still include all of the data that
// version 0.3.0 returned, and its controls still apply.
func TestFormat3LedgerOpensUnchanged(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	t.Run("with its projection", func(t *testing.T) { checkFormat3Ledger(t, unpackFixture(t, "format3.tgz")) })
	t.Run("rebuilt", func(t *testing.T) {
		dir := unpackFixture(t, "format3.tgz")
		effectd(t, "rebuild", "--data", filepath.Join(dir, "ledger")).want(t, 0)
		checkFormat3Ledger(t, dir)
	})
}

func checkFormat3Ledger(t *testing.T, dir string) {
	do := func(args ...string) cmdResult {
		t.Helper()
		return invocation{dir: dir}.run(t, append(args, "--data", "ledger")...)
	}
	saved := func(file string) (was map[string]any) {
		t.Helper()
		readJSON(t, filepath.Join(dir, file), &was)
		return was
	}
	for _, source := range [][]string{nil, {"--export", "log.jsonl.zst"}, {"--export", "backup/log.jsonl"}, {"--head", "witness"}} {
		wantSavedAudit(t, dir, source...)
	}

	node := serve(t, filepath.Join(dir, "ledger"), "--api", "127.0.0.1:0")
	s := decodeJSON[wire.Status](t, do("ledger", "status", "--json"))
	if s.Format != events.NewestLogFormat || !s.Trusted || len(s.Pauses) != 1 {
		t.Errorf("format %d, trusted %t, %d pauses, want format %d, trusted, 1 pause", s.Format, s.Trusted, len(s.Pauses), events.NewestLogFormat)
	}
	effects := saved("list.json")["items"].([]any)
	if len(effects) != 19 {
		t.Fatalf("the fixture has %d effects, want 19", len(effects))
	}
	for _, item := range effects {
		was := item.(map[string]any)
		id := was["effect_id"].(string)
		wantSubset(t, "step "+was["causal_id"].(string), was, decodeMap(t, do("get", "--json", id)))
		do("verify", "--passport", writeTempFile(t, "passport.json", do("export", "--effect", id).want(t, 0).out)).want(t, 0)
	}
	for _, task := range []string{"office", "desk"} {
		was := saved(task + ".json")
		// The usage of a limit depends on the current date.
		delete(was, "inherited_limits")
		for _, limit := range was["limits"].([]any) {
			for _, member := range []string{"used", "available", "resets_at"} {
				delete(limit.(map[string]any), member)
			}
		}
		wantSubset(t, "task "+task, was, decodeMap(t, do("task", "get", task, "--json")))
	}
	for file, command := range map[string][]string{"report.json": {"report", "--by", "task"}, "keys.json": {"keys"}, "operations.json": {"operation", "list"}} {
		wantSubset(t, file, saved(file), decodeMap(t, do(append(command, "--json")...)))
	}
	do("witness", "--once", "--state", "witness", "--key", strings.TrimSpace(do("keys", "--ledger").out)).want(t, 0)

	// None of these requests leads to a send.
	pay := func(task, step, payload string) []string {
		return []string{"submit", "--json", "--wait", "none", "-t", task, "-o", "pay", "--run-id", "monday", "--step", step, payload}
	}
	remote := invocation{env: map[string]string{"EFFECTD_URL": parseReadyLine(t, node).APIURL, "EFFECTD_TOKEN": readFile(t, filepath.Join(dir, "token"))}}
	if x := decodeJSON[wire.Effect](t, remote.run(t, pay("office", "http", `{"invoice":"http","amount":700}`)...).want(t, 0)); !x.Repeat {
		t.Errorf("a request repeated with the token created effect %s, want a repeat", x.EffectID)
	}
	for _, invoice := range []string{"paid", "accepted", "unknown", "contradicted"} {
		x := decodeJSON[wire.Effect](t, do(pay("office", invoice+" again", `{"invoice":"`+invoice+`","amount":700}`)...).want(t, 0))
		if x.Permit == nil || x.Permit.State != wire.PermitPendingState {
			t.Errorf("a duplicate of %s is %s, want it to wait for approval", invoice, x.State)
		}
	}
	if x := decodeJSON[wire.Effect](t, do(pay("office", "larger", `{"invoice":"larger","amount":7000}`)...).want(t, 0)); x.Permit == nil || x.Permit.Needed != 2 {
		t.Errorf("a large payment has the permit %+v, want one that needs 2 approvals", x.Permit)
	}
	do(pay("desk", "paused", `{"invoice":"paused","amount":1}`)...).want(t, 1).wantStdout(t, string(wire.Paused))
	do("archive", "run", "--keep", "0s").want(t, 0)
	stopNode(t, node)
	do("verify").want(t, 0)
	do("verify", "--export", "backup/log.jsonl").want(t, 0)
}

// Every passport that version 0.3.0 exported verifies.
func TestFormat3PassportsVerify(t *testing.T) {
	t.Parallel()
	dir := unpackFixture(t, "format3.tgz")
	passports, err := filepath.Glob(filepath.Join(dir, "passports", "*.json"))
	if err != nil || len(passports) != 10 {
		t.Fatalf("the fixture has %d passports (%v), want 10", len(passports), err)
	}
	for _, file := range passports {
		if r := effectd(t, "verify", "--passport", file, "--data", filepath.Join(dir, "ledger")); r.code != 0 {
			t.Errorf("%s: exit code %d, want 0\n%s%s", filepath.Base(file), r.code, r.out, r.err)
		}
	}
}

// A backup made by version 0.3.0 restores the log and the sealed payloads after a total loss.
func TestFormat3BackupRestores(t *testing.T) {
	t.Parallel()
	dir := unpackFixture(t, "format3.tgz")
	fresh := copyKeysAndConfig(t, filepath.Join(dir, "ledger"))
	writeFileInDir(t, fresh, "effectd.yaml", "archive: {dir: "+filepath.Join(dir, "archive")+"}\n")
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", fresh)...).want(t, 0)
	}
	effectd(t, "verify", "--from", filepath.Join(dir, "backup")).want(t, 1).wantStderr(t, "has no keyring")
	writeFileInDir(t, dir, "backup/keys-saved.txt", "")
	effectd(t, "verify", "--from", filepath.Join(dir, "backup")).want(t, 0).wantStdout(t, "Every rule holds.")
	do("recover", "--export", filepath.Join(dir, "backup", "log.jsonl"), "--accept-loss")
	do("ledger", "confirm-place")
	serve(t, fresh)
	do("get", "--run-id", "monday", "--step", "paid").wantStdout(t, "succeeded")
	if usage := decodeJSON[wire.UsageReply](t, do("ledger", "usage", "--json")); usage.Payloads.Count != 1 {
		t.Errorf("%d sealed payloads were restored, want 1", usage.Payloads.Count)
	}
	do("verify")
}
