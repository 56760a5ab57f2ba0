package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// An effect that receives both of its required approvals during a pause is sent once the pause is
// lifted.
func TestEffectApprovedDuringPauseIsSentAfterResume(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	wantOutput := func(r cmdResult, parts ...string) {
		t.Helper()
		if !containsInOrder(r.out, parts...) {
			t.Errorf("want %q in:\n%s", parts, r.out)
		}
	}
	submit := func(step string) cmdResult {
		t.Helper()
		return do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--step", step, "--wait", "none", `{"account":"a","amount":5}`)
	}
	do("user", "add", "ann", "--role", "approver", "--group", "Finance Team").want(t, 1).wantStderr(t, "groups", "a-z 0-9")
	for _, name := range []string{"ann", "ben"} {
		do("user", "add", name, "--role", "approver", "--group", "finance").want(t, 0)
	}
	wantOutput(do("user", "list").want(t, 0), "main/ann", "approver (finance)")
	file := filepath.Join(dir, "policy.cedar")
	original, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	require := func(count string) {
		editFile(t, file, func(string) string {
			return string(original) + `permit (principal in Role::"producer", action == Action::"request_approval", resource);
@approvals("` + count + `") @approvers("finance") forbid (principal, action == Action::"commit", resource);`
		})
	}
	require("two")
	do("policy", "check").want(t, 1).wantStderr(t, "policy.cedar:", `@approvals("2")`)
	do("policy", "apply").want(t, 1).wantStderr(t, "policy.cedar", `@approvals("2")`)
	require("3")
	const tooFew = "too few approvers in the group finance (3 required, 2 available)"
	do("policy", "check").want(t, 0).wantStdout(t, tooFew)
	do("policy", "apply").want(t, 0).wantStderr(t, tooFew)
	do("doctor").want(t, 0).wantStdout(t, tooFew)
	require("2")
	do("policy", "apply").want(t, 0)
	do("task", "open", "shop", "-b", "usd_cents=100", "--holder", "main/producer").want(t, 0)
	id := string(decodeJSON[wire.Effect](t, submit("1").want(t, 0)).EffectID)

	do("pause").want(t, 2)
	do("pause", "--task", "shop", "--operation", "charge", "--reason", "x").want(t, 2)
	do("pause", "--task", "", "--reason", "x").want(t, 2)
	do("pause", "--operation", "chrage", "--reason", "x").want(t, 1).wantStderr(t, "unknown_operation")
	wantOutput(do("pause", "--principal", "main/producer", "--reason", "under review").want(t, 0), "paused", "principal producer", "under review")
	if r := decodeJSON[wire.ErrorReply](t, submit("2").want(t, 1)); r.Error.Code != wire.Paused {
		t.Errorf("%+v", r.Error)
	}

	do("approve", id, "--yes", "--as", "approver").want(t, 1).wantStderr(t, "forbidden", "group finance", "ask a member of the required group")
	do("pending", "--as", "approver").want(t, 0).wantStderr(t, "a different group", "--as NAME")
	for range 2 {
		wantOutput(do("approve", id, "--yes", "--as", "ann").want(t, 0), "waiting for approval", "1 of 2, by main/ann; requires 2 from finance")
	}
	wantOutput(do("pending", "--as", "ann").want(t, 0), "no effects")
	wantOutput(do("pending", "--as", "ben").want(t, 0), id, "1 of 2 approvals")
	do("approve", id, "--yes", "--as", "ben").want(t, 0)
	wantOutput(do("get", id).want(t, 0), "held by", "paused", "under review", "2 of 2, by main/ann, main/ben")
	wantOutput(do("ledger", "status").want(t, 0), "paused", "under review", "held", "1 effect of operation charge: paused")
	wantOutput(do("ledger", "status").want(t, 0), "effectd resume", "--principal producer")
	wantOutput(do("doctor").want(t, 0), "principal producer was paused", "effectd resume", "--principal producer")
	wantOutput(do("replay").want(t, 0), "paused", "under review")

	wantOutput(do("resume").want(t, 0), "no pause to lift", "in force", "principal producer")
	wantOutput(do("resume", "--principal", "producer").want(t, 0), "resumed", "principal producer")
	do("get", id, "--wait", "terminal", "--timeout", "20s").want(t, 0)
	wantOutput(do("history", id).want(t, 0), "approved", "main/ann", "permitted", "main/ben")
	require("1")
	wantOutput(do("replay", "--policy", file), "2 from finance", "1 from finance")
	do("verify").want(t, 0)
}
