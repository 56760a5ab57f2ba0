package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Charges above USD 10.00 wait until an approver signs a decision on the command line.
func TestLargeChargesWaitForSignedApproval(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	file := filepath.Join(dir, "policy.cedar")
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, append(text, `
permit (principal in Role::"producer", action == Action::"request_approval", resource);
@id("large") @reason("more than 10.00")
forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 1000 };
`...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	node := serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=10000", "--holder", "main/producer").want(t, 0)
	ask := func(id, payload string) wire.Effect {
		t.Helper()
		return decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", id, "--wait", "none", payload).want(t, 0))
	}
	pending := func() []wire.Pending {
		t.Helper()
		return decodeJSON[wire.PendingList](t, do("pending", "--json").want(t, 0)).Pending
	}

	first := ask("1", `{"account":"alice","amount":1500}`)
	if r := do("pending").want(t, 0); !containsInOrder(r.out, "BUDGET", string(first.EffectID), "charge", "alice", "amount 1500", "more than 10.00", "USD 100.00 → USD 85.00") {
		t.Error(r.out)
	}
	if l := pending(); len(l) != 1 || l[0].EffectID != first.EffectID || l[0].Statement == "" {
		t.Fatalf("%+v", l)
	}
	do("get", string(first.EffectID), "--wait", "terminal", "--timeout", "10ms").want(t, 3).wantStderr(t, "wait_timeout", "effectd pending, then effectd approve "+string(first.EffectID))

	// Nothing is signed unless the user answers yes.
	for _, answer := range []string{"\n", "no\n", "yesterday\n"} {
		r := effectdWithStdin(t, answer, "approve", string(first.EffectID), "--data", dir).want(t, 1).wantStderr(t, "alice", "maximum cost", "USD 15.00", "signed by", "Sign this?", "nothing was signed", "--yes")
		if r.out != "" {
			t.Error(r.out)
		}
	}
	do("approve", string(first.EffectID), "--yes", "--as", "producer").want(t, 1).wantStderr(t, "forbidden", "--as approver")
	if len(pending()) != 1 {
		t.Fatal("the effect is no longer pending")
	}
	r := effectdWithStdin(t, "y\n", "approve", string(first.EffectID), "--data", dir).want(t, 0).wantStderr(t, "approve", "reason", "more than 10.00")
	if !containsInOrder(r.out, "permit", "by main/approver", "receipt") {
		t.Error(r.out)
	}
	do("get", string(first.EffectID), "--wait", "terminal", "--timeout", "20s").want(t, 0)
	if again := decodeJSON[wire.Effect](t, do("approve", "--json", "--yes", string(first.EffectID)).want(t, 0)); !again.Repeat || again.Permit.Approver != "main/approver" {
		t.Errorf("again: %+v", again)
	}
	if r := decodeJSON[wire.ErrorReply](t, do("deny", "--json", "--yes", string(first.EffectID)).want(t, 1)); r.Error.Code != wire.IllegalTransition {
		t.Errorf("%+v", r.Error)
	}

	second := ask("2", `{"account":"bob","amount":2000}`)
	if r := effectdWithStdin(t, "no\n", "deny", string(second.EffectID), "--data", dir).want(t, 1).wantStderr(t, "deny", "maximum cost"); strings.Contains(r.err, "budget") {
		t.Errorf("the prompt for a denial shows the budget: %s", r.err)
	}
	if e := decodeJSON[wire.Effect](t, do("deny", "--json", "-y", "--run-id", "r", "--causal-id", "2", "--reason", "the wrong account").want(t, 0)); e.Detail != "the wrong account" || e.EffectID != second.EffectID || e.State != wire.StateRefused || e.Reason != events.ReasonApprovalDenied {
		t.Errorf("%+v", e)
	}
	do("deny", "--yes", string(second.EffectID)).want(t, 0)
	do("approve", "--yes", string(second.EffectID)).want(t, 1).wantStderr(t, "policy_denied")
	do("submit", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "2", `{"account":"bob","amount":2000}`).want(t, 1).wantStderr(t, "policy_denied")

	// A single prompt covers several effects. If one of them is not pending, the others are still
	// processed.
	several := []string{string(ask("6", `{"account":"frank","amount":1100}`).EffectID), string(first.EffectID), string(ask("7", `{"account":"grace","amount":1200}`).EffectID)}
	deny := append([]string{"deny", "--data", dir, "--reason", "closed"}, several...)
	if r := effectdWithStdin(t, "y\n", deny...).want(t, 1).wantStderr(t, "frank", "grace", "illegal_transition"); strings.Count(r.err, "Sign this?") != 1 || strings.Count(r.out, "closed") != 2 {
		t.Errorf("%s\n%s", r.out, r.err)
	}
	if r := do(append(deny, "--yes", "--json")...).want(t, 1); strings.Count(r.out, `"repeat":true`) != 2 {
		t.Error(r.out)
	}

	// A remote approver needs only their own key file. Another user's key is rejected.
	third := ask("3", `{"account":"carol","amount":3000}`)
	url := nodeURL(t, dir)
	effectd(t, "approve", "--yes", string(third.EffectID), "--nats", url, "--nkey", filepath.Join(dir, "keys", "producer.nk"), "--as", "approver").want(t, 1)
	effectd(t, "approve", "--yes", string(third.EffectID), "--nats", url, "--nkey", filepath.Join(dir, "keys", "approver.nk")).want(t, 0)

	// A waiting submit resumes automatically after the approval.
	done := make(chan cmdResult, 1)
	go func() {
		done <- effectd(t, "submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "4", "--wait", "terminal", "--timeout", "50s", `{"account":"dave","amount":1001}`, "--data", dir)
	}()
	eventually(t, "an effect waits for approval", func() bool { return len(pending()) > 0 })
	// Approve without a terminal, as a script would.
	for _, decision := range []string{"approve", "deny"} {
		do(decision, string(pending()[0].EffectID)).want(t, 1).wantStderr(t, "dave", "nothing was signed", "--yes")
		do(decision, string(pending()[0].EffectID), "--json").want(t, 1)
	}
	do("approve", string(pending()[0].EffectID), "--yes").want(t, 0).wantStderr(t, "dave")
	if e := decodeJSON[wire.Effect](t, (<-done).want(t, 0)); e.Outcome != events.OutcomeSucceeded {
		t.Errorf("%+v", e)
	}

	// An effect that exceeds the remaining budget can still be approved. The reply explains why the
	// effect was not admitted.
	fifth := ask("5", `{"account":"erin","amount":9000}`)
	if r := do("pending").want(t, 0); !strings.Contains(r.out, "NOT ENOUGH") {
		t.Error(r.out)
	}
	if r := do("approve", "--yes", string(fifth.EffectID)).want(t, 0); !containsInOrder(r.out, "permitted, not admitted", "not admitted", "budget_exceeded") {
		t.Error(r.out)
	}
	if n, _ := service.Charged("bob"); n != 0 {
		t.Errorf("bob is charged %d times", n)
	}
	do("verify").want(t, 0)
	if code := node.signalAndWait(t, 15); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
}

func nodeURL(t *testing.T, dir string) string {
	t.Helper()
	h, err := home.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	n, err := connect.Node(h)
	if err != nil {
		t.Fatal(err)
	}
	return n.NATSURL
}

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

// An unset permit_ttl means no limit, also in a ledger that had a default. One that its owner has set stays.
func TestUpgradeLiftsOnlyTheDefaultPermitTTL(t *testing.T) {
	t.Parallel()
	older := func(t *testing.T) string { return filepath.Join(unpackFixture(t, "format3.tgz"), "ledger") }
	for name, c := range map[string]struct {
		dir  func(*testing.T) string
		line string
		want time.Duration
	}{
		"new":                      {newLedgerDir, "", 0},
		"older, and archived":      {older, "", 0},
		"older, with the same set": {older, "permit_ttl: 5m", 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := c.dir(t)
			do := func(args ...string) cmdResult {
				t.Helper()
				return effectd(t, append(args, "--data", dir)...).want(t, 0)
			}
			wantTTL := func(when string, want time.Duration) {
				t.Helper()
				// The exit code is ignored, because the older ledger has an open alarm.
				limits := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir)).Limits
				if got := time.Duration(limits.PermitTTLMS) * time.Millisecond; got != want {
					t.Errorf("permit TTL %s = %v, want %v", when, got, want)
				}
			}
			unset, err := os.ReadFile(filepath.Join(dir, "effectd.yaml"))
			if err != nil {
				t.Fatal(err)
			}
			writeFileInDir(t, dir, "effectd.yaml", string(unset)+"\n"+c.line+"\n")
			node := serve(t, dir)
			wantTTL("after the start", c.want)

			writeFileInDir(t, dir, "effectd.yaml", string(unset)+"\npermit_ttl: 7h\n")
			do("policy", "apply")
			wantTTL("with the key", 7*time.Hour)

			node.signalAndWait(t, syscall.SIGTERM)
			do("rebuild")
			serve(t, dir)
			writeFileInDir(t, dir, "effectd.yaml", string(unset))
			do("policy", "apply")
			wantTTL("without the key", 0)
			do("verify")
		})
	}
}

// Each command that checks an operation gives the line that lets its effects wait as long as it says.
func TestShortPermitTTLIsReportedWithTheLineToAdd(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := filepath.Join(unpackFixture(t, "format3.tgz"), "ledger")
	paced := strings.NewReplacer("name: pay", "name: mail", "ADDRESS", newStoppedService(t).address).Replace(patientContract)
	file := writeFileInDir(t, dir, "operations/mail.yaml", paced)
	writeFileInDir(t, dir, "operations/unpaced.yaml", strings.NewReplacer("name: mail", "name: unpaced", "on_unreachable: wait\n", "", "24h", "48h").Replace(paced))
	writeFileInDir(t, dir, "operations/unstated.yaml", strings.NewReplacer("name: mail", "name: unstated", "expires: 24h\n", "").Replace(paced))
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return text + "\npermit_ttl: 5m\n" })
	const line = "permit_ttl: 24h"
	check := func(when string, want int) {
		t.Helper()
		for _, args := range [][]string{{"operation", "check", file}, {"policy", "apply", "--data", dir}, {"doctor", "--data", dir}} {
			r := effectd(t, args...)
			text := r.out + r.err
			if strings.Count(text, "permit_ttl is shorter") != want || strings.Count(text, line+"\n") != want {
				t.Errorf("%s, %s printed:\n%s\nwant %d warnings with %q", when, args[0], text, want, line)
			}
		}
	}
	check("with a stopped node", 1)
	serve(t, dir)
	check("with a running node", 1)
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return strings.Replace(text, "\npermit_ttl: 5m", "\n"+line, 1) })
	check("with the line", 0)
}
