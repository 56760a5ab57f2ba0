package e2e

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// Each test in this file combines controls in a way that could send an effect without authority.

func TestResubmissionNeedsItsApprovers(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", producersMayAsk+`@approvals("2") @approvers("finance") forbid (principal, action == Action::"commit", resource);`)
	id := b.ask("s", "a")
	b.status.Store(500)
	for _, name := range []string{"ann", "ben"} {
		b.do("user", "add", name, "--role", "approver", "--group", "finance").want(t, 0)
		b.do("approve", "--yes", id, "--as", name).want(t, 0)
	}
	b.do("get", id, "--wait", "terminal").want(t, 3).wantStderr(t, "resubmit_same_key")
	b.status.Store(201)
	b.do("user", "remove", "ann").want(t, 0)
	b.do("reconcile", id, "--method", "resubmit_same_key").wantStderr(t, "policy_denied")
	b.close(0)
}

func TestReplacedEffectIsNotResubmitted(t *testing.T) {
	t.Parallel()
	b := openBooks(t, approvableInvoice, "")
	lost := b.pay("first", "a", 500)
	replacement := b.ask("second", "a")
	b.do("approve", "--yes", replacement).want(t, 0)
	b.do("get", replacement, "--wait", "terminal").want(t, 0)
	if r := b.do("get", lost).want(t, 3); strings.Contains(r.err, "resubmit_same_key") {
		t.Errorf("the hint suggests a resubmission, want none after the replacement was paid: %s", r.err)
	}
	b.do("reconcile", lost, "--method", "resubmit_same_key").wantStderr(t, "duplicate_effect")
	b.close(1)
}

func TestNewestBusinessKeyGovernsOlderVersions(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	b.pay("first", "a", 429)
	writeFileInDir(t, b.dir, "operations/pay.yaml", strings.Replace(b.source, "version: 1", "version: 2\nalso_accept: [1]", 1)+uniqueInvoice)
	b.do("policy", "apply").want(t, 0).wantStderr(t, "version 1 has no key")
	b.pay("second", "a", 201)
	b.do(payArgs("first", "a", "--retry", "--wait", "terminal")...).want(t, 1)
	b.do(payArgs("third", "a", "--version", "1", "--wait", "terminal")...).want(t, 1).wantStderr(t, "duplicate_effect")
	b.do("operation", "list").want(t, 0).wantStdout(t, "pay v1 has the business key ${payload.invoice}; a duplicate is refused")
	b.close(1)
}

// One command that approves two duplicates signs only the statements that it fetched first, so the
// second approval does not cover the payment that the first one caused.
func TestApprovingTwoDuplicatesSendsOne(t *testing.T) {
	t.Parallel()
	b := openBooks(t, `unique: {key: "${payload.invoice}", duplicate: approval, approvers: finance}`, "")
	b.do("user", "add", "ann", "--role", "approver", "--group", "finance").want(t, 0)
	b.do("operation", "list").want(t, 0).wantStdout(t, "a duplicate needs approval by 1 from finance")
	for invoice, how := range map[string]struct {
		stdin string
		flags []string
	}{"script": {stdin: "yes"}, "prompt": {stdin: "y\n"}, "yes": {flags: []string{"--yes"}}, "json": {flags: []string{"--yes", "--json"}}} {
		original := b.pay(invoice+"1", invoice, 201)
		second, third := b.ask(invoice+"2", invoice), b.ask(invoice+"3", invoice)
		b.do("approve", "--yes", second, "--as", "approver").want(t, 1).wantStderr(t, "group finance")
		effectdWithStdin(t, how.stdin, append([]string{"approve", second, third, "--as", "ann", "--data", b.dir}, how.flags...)...).want(t, 1).
			wantStderr(t, "approval_invalid", third+" was not approved, because "+second+" acquired the same business key")
		b.do("get", second, "--wait", "terminal").want(t, 0)

		holders := "held by " + original + ", " + second + "; needs approval by 1 from finance"
		b.do("pending", "--as", "ann").want(t, 0).wantStdout(t, holders)
		effectdWithStdin(t, "no\n", "approve", third, "--as", "ann", "--data", b.dir).want(t, 1).wantStderr(t, holders, second+", settled: succeeded, cost USD 50.00")
	}
	b.close(8)
}

func TestSoftLimitNamesItsApprovers(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", producersMayAsk)
	b.do("user", "add", "ann", "--role", "approver", "--group", "finance").want(t, 0)
	b.do("task", "amend", "shop", "--approve-above", "usd_cents=6000/24h", "--approvers", "finance", "--approvals", "2").want(t, 0).
		wantStderr(t, "too few approvers in the group finance (2 required, 1 available)")
	b.do("user", "add", "ben", "--role", "approver", "--group", "finance").want(t, 0)
	const who = "approval by 2 from finance"
	for _, amendment := range [][]string{{"--limit", "effects=100/day"}, {"--approve-above", "usd_cents=5000/24h"}} {
		if r := b.do(append([]string{"task", "amend", "shop"}, amendment...)...).want(t, 0).wantStdout(t, who); strings.Contains(r.err, "warning") {
			t.Errorf("%v: stderr = %q, want no warning", amendment, r.err)
		}
	}
	b.do("task", "open", "other", "--holder", "producer", "-b", "usd_cents=1", "--approve-above", "usd_cents=1/day", "--limit", "effects=9/day",
		"--approvers", "finance", "--approvals", "2").want(t, 0).wantStdout(t, who)
	b.do("task", "amend", "other", "--approve-above", "usd_cents=1/day", "--approvers", "*").want(t, 0).wantStdout(t, "approval by 2 from any approvers")

	b.pay("1", "a", 201)
	above := b.ask("2", "b")
	b.do("approve", "--yes", above, "--as", "approver").want(t, 1).wantStderr(t, "group finance")
	b.do("pending", "--as", "ann").want(t, 0).wantStdout(t, "lifts the soft limit USD 50.00 in any 24h of task shop; needs "+who)
	b.do("approve", "--yes", above, "--as", "ann").want(t, 0).wantStderr(t, who).wantStdout(t, "waiting for approval")
	b.do("approve", "--yes", above, "--as", "ben").want(t, 0)
	b.do("get", above, "--wait", "terminal").want(t, 0)

	// The usage survives when the limit is made hard.
	b.do("task", "amend", "shop", "--remove-approve-above", "usd_cents/24h", "--limit", "usd_cents=12000/24h").want(t, 0)
	b.do(payArgs("3", "c")...).want(t, 1).wantStderr(t, "limit_exceeded")
	b.close(2)
}

func TestEndedStepIsNotRetried(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	for command, by := range map[string]string{"revoke": "revoked by main/operator", "withdraw": "withdrawn by main/producer"} {
		id := b.pay(command, command, 429)
		for range 2 {
			b.do(command, id, "--reason", "wrong vendor").want(t, 0).wantStdout(t, "step ended", by+", so it cannot be retried: wrong vendor")
		}
		b.do(payArgs(command, command, "--retry", "--wait", "terminal")...).want(t, 1)
	}

	// A producer that no longer holds the parent cannot close the subtask that it opened.
	b.do("user", "add", "second", "--role", "producer").want(t, 0)
	b.do("task", "amend", "shop", "--holder", "producer", "--holder", "second").want(t, 0)
	b.do("task", "open", "part", "--as", "producer", "--parent", "shop", "-b", "usd_cents=5000", "--holder", "second").want(t, 0)
	b.do("task", "amend", "shop", "--holder", "second").want(t, 0)
	b.do("task", "close", "part", "--as", "producer").want(t, 1)
	b.close(0)
}

func TestTokenIsRecordedAndSeenByPolicy(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", `forbid (principal, action == Action::"commit", resource) when { context.auth.source == "token" && context.payload.invoice == "secret" };`)
	token := issueToken(t, b.dir, "producer")
	remote := invocation{dir: t.TempDir(), env: map[string]string{"EFFECTD_URL": b.api, "EFFECTD_TOKEN": token.Token}}
	remote.run(t, payArgs("1", "a", "--wait", "terminal")...).want(t, 0).wantStdout(t, "with token", token.ID)
	remote.run(t, payArgs("2", "secret")...).want(t, 1).wantStderr(t, "policy_denied")
	b.pay("3", "secret", 201)
	list := decodeJSON[wire.List[wire.Effect]](t, b.do("list", "--token", token.ID, "--json").want(t, 0))
	if len(list.Items) != 2 || list.Items[0].CausalID != "2" || list.Items[1].CausalID != "1" {
		t.Errorf("list --token = %+v, want the steps 2 and 1", list.Items)
	}
	for _, view := range [][]string{{"list"}, {"list", "--csv"}, {"history", string(list.Items[1].EffectID)}, {"list", "--token", token.ID, "--as-of", list.Position.String()}} {
		b.do(view...).want(t, 0).wantStdout(t, token.ID)
	}
	if r := b.do("list", "--token", token.Token).want(t, 2); strings.Contains(r.err, token.Token) {
		t.Errorf("the error repeats the secret token: %s", r.err)
	}

	examples := writeFileInDir(t, b.dir, "examples.yaml", `
- {name: key, principal: producer, operation: pay, payload: {invoice: secret, amount: 1}, expect: commit}
- {name: token, principal: producer, operation: pay, payload: {invoice: secret, amount: 1}, auth: token, expect: deny}
- {name: correction, principal: operator, operation: pay, payload: {invoice: a, amount: 1}, action: correct, expect: allow}
- {name: misspelled, principal: producer, operation: pay, payload: {invoice: a, amount: 1}, auth: bearer, expect: commit}
`)
	b.do("policy", "test", examples).want(t, 1).wantStdout(t, "3 of 4 examples", "auth: must be nkey or token")
	keysOnly := writeFileInDir(t, b.dir, "other.cedar", `permit (principal, action in [Action::"commit", Action::"correct"], resource) when { context.auth.source == "nkey" };`)
	b.do("replay", "--policy", keysOnly).want(t, 0).wantStdout(t, "1 decided differently: 1 from commit to deny")
	b.close(2)
}
