package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
	do("approve", id, "--yes").want(t, 0).wantStderr(t, "root --limit usd_cents=N/day", "must then repeat the request with --run-id r --step s")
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
	correct("--release-key").want(t, 1).wantStderr(t, "only at a cost of zero")
	correct("--cost", "usd_cents=0").want(t, 0).wantStderr(t, "must release its business key")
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
	do("doctor").want(t, 0).wantStdout(t, want)
}
