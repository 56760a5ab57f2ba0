package main

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// Renaming a field in a new version of an operation does not bypass a policy limit on that field.
// The rule that uses the old name fails to evaluate, so the effect is forbidden until the policy is
// fixed.
func TestRenamedFieldDoesNotBypassLimit(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	writeFileInDir(t, dir, "operations/pay.yaml", payContract)
	writeFileInDir(t, dir, "operations/refund.yaml", strings.Replace(payContract, "name: pay", "name: refund", 1))
	writeFileInDir(t, dir, "policy.cedar", `permit (principal in Role::"producer", action == Action::"commit", resource);
permit (principal in Role::"operator", action == Action::"observe", resource);
@id("large") forbid (principal, action == Action::"commit", resource) when { context.payload.amount > 10000 };
`)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	node := serve(t, dir)
	do("task", "open", "shop", "-b", "usd_cents=100000000", "--holder", "main/producer").want(t, 0)
	asks := func(payload string) wire.Effect {
		t.Helper()
		return decodeJSON[wire.Effect](t, do("prepare", "-t", "shop", "-o", "pay", "--json", payload).want(t, 0))
	}
	if e := asks(`{"to":"a","amount":5}`); e.State != wire.StatePermitted {
		t.Errorf("the small payment is %s", e.State)
	}
	renamed := strings.NewReplacer("amount", "total", "version: 1", "version: 2").Replace(payContract)
	writeFileInDir(t, dir, "operations/pay2.yaml", renamed)
	if r := do("policy", "check").want(t, 0); !strings.Contains(r.out, "large cannot be evaluated for pay because the operation's payload does not have the field amount") {
		t.Error(r.out)
	}
	do("policy", "apply").want(t, 0)
	if e := asks(`{"to":"a","total":20000}`); e.State != wire.StateRefused {
		t.Errorf("the large payment is %s", e.State)
	}
	do("verify").want(t, 0)
	stopNode(t, node)
}
