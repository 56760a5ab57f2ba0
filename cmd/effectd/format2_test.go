package main

import (
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/format2.tgz was created by effectd 0.2.0 (commit 8d4fe57). It contains:
//
//	ledger/        a data directory in log format 2, with its projection, configuration and keys
//	backup/        the ledger's continuous backup, including the log, sealed payloads and queue
//	log.jsonl.zst  an export of the log
//	passport.json  the passport of an effect that was approved with a passkey
//	witness        a witness's state, signed with a key that was later rotated
//	*.json         saved output from 0.2.0 for effects, tasks, operations, keys and the audit
//
// The ledger contains effects in every terminal state, as well as one effect whose outcome is
// unknown and one with a protected payload.

// A ledger created by version 0.2.0 can be opened, and its replies still include all of the data
// that version 0.2.0 returned.
func TestFormat2LedgerOpensUnchanged(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	t.Run("with its projection", func(t *testing.T) { checkFormat2Ledger(t, unpackFixture(t, "format2.tgz")) })
	t.Run("rebuilt", func(t *testing.T) {
		dir := unpackFixture(t, "format2.tgz")
		effectd(t, "rebuild", "--data", filepath.Join(dir, "ledger")).want(t, 0)
		checkFormat2Ledger(t, dir)
	})
}

func checkFormat2Ledger(t *testing.T, dir string) {
	do := func(args ...string) cmdResult {
		t.Helper()
		return invocation{dir: dir}.run(t, append(args, "--data", "ledger")...)
	}
	var report audit.Report
	readJSON(t, filepath.Join(dir, "verify.json"), &report)
	var keys publicKeys
	readJSON(t, filepath.Join(dir, "keys.json"), &keys)
	for _, source := range [][]string{nil, {"--export", "log.jsonl.zst"}, {"--export", "backup/log.jsonl"}, {"--head", "witness"}} {
		do(append([]string{"verify"}, source...)...).want(t, 0).wantStdout(t, string(report.Digest), "Every rule holds.")
	}
	do("verify", "--passport", "passport.json", "--key", keys.Former[0]).want(t, 0)
	do("user", "token", "producer").want(t, 1).wantStderr(t, "unsupported", "effectd ledger upgrade")

	node := serve(t, filepath.Join(dir, "ledger"))
	if s := decodeJSON[wire.Status](t, do("ledger", "status", "--json").want(t, 0)); s.Format != events.NewestLogFormat {
		t.Errorf("a single embedded node upgrades its log at the start, but the format is %d", s.Format)
	}
	var listed struct {
		Items []map[string]any `json:"items"`
	}
	readJSON(t, filepath.Join(dir, "list.json"), &listed)
	if len(listed.Items) != 6 {
		t.Fatalf("the fixture has %d effects", len(listed.Items))
	}
	for _, was := range listed.Items {
		id := was["effect_id"].(string)
		wantSubset(t, "effect "+id, was, decodeMap(t, do("get", "--json", id)))
	}
	for file, command := range map[string][]string{"office.json": {"task", "get", "office"}, "keys.json": {"keys"}} {
		var was map[string]any
		readJSON(t, filepath.Join(dir, file), &was)
		wantSubset(t, file, was, decodeMap(t, do(append(command, "--json")...)))
	}
	var operations wire.List[wire.Operation]
	readJSON(t, filepath.Join(dir, "operations.json"), &operations)
	for _, o := range operations.Items {
		do("operation", "list", "--json").wantStdout(t, string(o.Digest))
	}
	do("user", "remove-passkey", "approver").want(t, 0).wantStdout(t, rehearsal.NewDevice("phone", "").ID)
	do("witness", "--once", "--state", "witness", "--key", keys.Former[0]).want(t, 0)

	// A repeated request returns the existing effect, even if the payload was sealed with a
	// previous key. No service is listening at the operation's address, so a second send would
	// fail.
	step := func(operation, id string, more ...string) cmdResult {
		return do(append([]string{"submit", "-t", "office", "-o", operation, "--run-id", "monday", "--causal-id", id, "--wait", "terminal", `{"account":"acct-1","amount":700}`}, more...)...)
	}
	step("charge", "paid").want(t, 0).wantStdout(t, "succeeded", "repeat")
	step("sealed", "sealed").want(t, 0).wantStdout(t, "succeeded", "repeat")
	// An effect that was prepared in format 2 is never retryable.
	if x := decodeJSON[wire.Effect](t, step("charge", "unsent", "--retry", "--json").want(t, 1)); x.Outcome != events.OutcomeNoEffect || !x.Repeat || x.Retryable {
		t.Errorf("%+v", x)
	}
	stopNode(t, node)
	do("verify").want(t, 0)
}

// A backup made by version 0.2.0 restores the log and the sealed payloads after a total loss.
func TestFormat2BackupRestores(t *testing.T) {
	t.Parallel()
	dir := unpackFixture(t, "format2.tgz")
	fresh := copyKeysAndConfig(t, filepath.Join(dir, "ledger"))
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", fresh)...).want(t, 0)
	}
	effectd(t, "verify", "--from", filepath.Join(dir, "backup")).want(t, 0).wantStdout(t, "Every rule holds.")
	do("recover", "--export", filepath.Join(dir, "backup", "log.jsonl"), "--accept-loss")
	do("ledger", "confirm-place")
	serve(t, fresh)
	do("get", "--run-id", "monday", "--causal-id", "paid").wantStdout(t, "succeeded")
	if usage := decodeJSON[wire.UsageReply](t, do("ledger", "usage", "--json")); usage.Payloads.Count != 1 {
		t.Errorf("payloads = %+v, want a count of 1", usage.Payloads)
	}
	do("verify")
}
