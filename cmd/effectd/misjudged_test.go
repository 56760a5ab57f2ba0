package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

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
		if got := runVerify(t, 0, "--export", filepath.Join(dir, r.version, "log.jsonl.zst")).Digest; got != rejected.Digest {
			t.Errorf("version %s: state digest = %s, want %s", r.version, got, rejected.Digest)
		}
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
