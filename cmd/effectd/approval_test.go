package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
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
	do("approve", string(pending()[0].EffectID)).want(t, 0).wantStderr(t, "dave", "standard input is empty and is not a terminal")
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
