package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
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
	var keys owner.PublicKeys
	readJSON(t, filepath.Join(dir, "keys.json"), &keys)
	for _, source := range [][]string{nil, {"--export", "log.jsonl.zst"}, {"--export", "backup/log.jsonl"}, {"--head", "witness"}} {
		wantSavedAudit(t, dir, source...)
	}
	do("verify", "--passport", "passport.json", "--key", keys.Former[0]).want(t, 0)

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
	effectd(t, "verify", "--from", filepath.Join(dir, "backup")).want(t, 1).wantStderr(t, "has no keyring")
	writeFileInDir(t, dir, "backup/keys-saved.txt", "")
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

// The fixture testdata/misjudged.tgz has a directory for effectd 0.2.0 and one for 0.3.0. Each
// release ran "task open --expires 1h" concurrently with payments, and wrote these files:
//
//	log.jsonl.zst  an export of the log
//	rejected.json  the report with which the same release's "verify" rejected that log
//	ledger/        0.2.0 only: the data directory, whose policy has @approvals("2") above 5000

// A log verifies if a released version opened tasks with a duration while it was busy.
func TestReleasedLogsWithLateTaskExpiriesVerify(t *testing.T) {
	t.Parallel()
	dir := unpackFixture(t, "misjudged.tgz")
	for _, r := range []release{release2, release3} {
		var rejected audit.Report
		readJSON(t, filepath.Join(dir, r.version, "rejected.json"), &rejected)
		if rejected.First == nil {
			t.Fatalf("version %s accepted its log, want a fixture that it rejected", r.version)
		}
		runVerify(t, 0, "--export", filepath.Join(dir, r.version, "log.jsonl.zst"))
	}
}

// Applying a policy enforces the annotations that log format 2 ignored, whether or not the node is
// running. Until then, the ledger warns about them.
func TestApplyingFormat2PolicyEnforcesApprovals(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const warning = "annotations have no effect"
	for name, isRunning := range map[string]bool{"running": true, "stopped": false} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(unpackFixture(t, "misjudged.tgz"), release2.version, "ledger")
			do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
			if isRunning {
				serve(t, dir)
				do("user", "add", "second", "--role", "approver").want(t, 0)
				do("ledger", "status").wantStdout(t, warning, "run effectd policy apply")
				do("doctor").wantStdout(t, warning)
				do("policy", "apply").want(t, 0).wantStdout(t, "3, now applies to all unsent effects")
			} else {
				do("policy", "apply").want(t, 0).wantStdout(t, "takes effect the next time the node starts")
				serve(t, dir)
			}
			if out := do("ledger", "status").out; strings.Contains(out, warning) {
				t.Errorf("the status warns after the policy was applied, want no warning:\n%s", out)
			}
			do("policy", "apply").want(t, 0).wantStdout(t, "3, unchanged")
			// A prepared effect is not sent, even if one signature were enough.
			id := string(decodeJSON[wire.Effect](t, do("prepare", "--json", "-t", "office", "-o", "charge", `{"invoice":"large","amount":6000}`).want(t, 0)).EffectID)
			do("approve", id, "--yes", "--as", "approver").want(t, 0)
			if p := decodeJSON[wire.Effect](t, do("get", "--json", id)).Permit; p.State != wire.PermitPendingState || p.Needed != 2 {
				t.Errorf("after one signature the permit is %s and needs %d, want it pending and needing 2", p.State, p.Needed)
			}
			do("verify").want(t, 0)
		})
	}
}
