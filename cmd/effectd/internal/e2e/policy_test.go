package e2e

import (
	"encoding/json/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

const largeChargePolicy = `@id("producers")
permit (principal in Role::"producer", action in [Action::"commit", Action::"request_approval"], resource);
@id("large")
forbid (principal, action == Action::"commit", resource == Operation::"charge")
when { context.payload.amount > 100 };
@id("operators")
permit (principal in Role::"operator", action, resource);
`

const policyExamples = `
- {name: small, principal: producer, operation: charge, payload: {account: a, amount: 100}, expect: commit}
- {name: large, principal: main/producer, operation: charge, payload: {account: a, amount: 101}, expect: request_approval}
- {name: nobody, principal: other/who, role: auditor, operation: charge, payload: {account: a, amount: 1}, expect: deny}
- {name: settle, principal: operator, operation: charge, payload: {account: a, amount: 1}, action: settle, expect: allow}
- {name: no settle, principal: producer, operation: charge, payload: {account: a, amount: 1}, action: settle, expect: deny}
`

func writeFileInDir(t *testing.T, dir, name, text string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

type appliedPolicy struct {
	PolicySHA256 events.Digest `json:"policy_sha256"`
	Revision     int64         `json:"revision"`
	Changed      bool          `json:"changed"`
	Known        bool          `json:"known"`
}

// A policy can be checked, applied to a running node, and then displayed. Applying an invalid
// policy leaves the active policy unchanged (specification section 11).
func TestPolicyCheckApplyAndShow(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("policy", "check").want(t, 0)
	if a := decodeJSON[appliedPolicy](t, do("policy", "apply", "--json").want(t, 0)); a.Known || a.Changed {
		t.Errorf("without a node: %+v", a)
	}
	if p := decodeJSON[owner.LoggedPolicy](t, do("policy", "show", "--json").want(t, 0)); p.Revision != 1 || p.Policy != policy.Default {
		t.Errorf("stopped: %+v", p)
	}

	node := serve(t, dir)
	writeFileInDir(t, dir, "policy.cedar", largeChargePolicy)
	a := decodeJSON[appliedPolicy](t, do("policy", "apply", "--json").want(t, 0))
	if a.Revision != 2 || !a.Changed || !a.Known || a.PolicySHA256 != events.DigestBytes([]byte(largeChargePolicy)) {
		t.Errorf("applied: %+v", a)
	}
	if a := decodeJSON[appliedPolicy](t, do("policy", "apply", "--json").want(t, 0)); a.Revision != 2 || a.Changed || !a.Known {
		t.Errorf("applied again: %+v", a)
	}
	if p := decodeJSON[owner.LoggedPolicy](t, do("policy", "show", "--json").want(t, 0)); p.Revision != 2 || p.Policy != largeChargePolicy || p.PolicySHA256 != a.PolicySHA256 {
		t.Errorf("shown: %+v", p)
	}
	if r := do("policy", "show").want(t, 0); !strings.Contains(r.out, "when { context.payload.amount > 100 };\n") || !strings.Contains(r.out, string(a.PolicySHA256)) {
		t.Error(r.out)
	}

	bad := strings.Replace(largeChargePolicy, "payload.amount", "payload.amuont", 1)
	writeFileInDir(t, dir, "policy.cedar", bad)
	for _, verb := range []string{"check", "apply"} {
		do("policy", verb).want(t, 1).wantStderr(t, "policy.cedar:5: unknown attribute amuont of context.payload")
	}
	if p := decodeJSON[owner.LoggedPolicy](t, do("policy", "show", "--json").want(t, 0)); p.Revision != 2 {
		t.Errorf("after a rejected policy, the revision is %d", p.Revision)
	}
	do("policy", "check", writeFileInDir(t, t.TempDir(), "other.cedar", largeChargePolicy)).want(t, 0)
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	do("submit", "-t", "shop", "-o", "charge", "--wait", "terminal", `{"account":"a","amount":100}`).want(t, 0)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	do("policy", "apply").want(t, 1).wantStderr(t, "policy.cedar:5")
	writeFileInDir(t, dir, "policy.cedar", policy.Default)
	do("policy", "apply").want(t, 0).wantStderr(t, "revision 2 denied no requests")
	do("verify").want(t, 0)
}

// `policy test` reports the decision for each example, and which policies led to that decision.
func TestPolicyExamples(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	file := writeFileInDir(t, dir, "examples.yaml", policyExamples)
	other := writeFileInDir(t, dir, "new.cedar", largeChargePolicy)
	run := func(code int, args ...string) (out []owner.ExampleResult) {
		t.Helper()
		r := effectd(t, append([]string{"policy", "test", "--json", "--data", dir}, args...)...).want(t, code)
		for line := range strings.Lines(r.out) {
			var v owner.ExampleResult
			if err := json.Unmarshal([]byte(line), &v); err != nil {
				t.Fatal(err)
			}
			out = append(out, v)
		}
		return out
	}
	all := run(0, file, "--policy", other)
	if len(all) != 5 {
		t.Fatalf("%d results", len(all))
	}
	large := all[1]
	if len(large.Asked) != 2 || len(large.Asked[0].DecidedBy) != 1 || large.Asked[0].DecidedBy[0] != (owner.PolicyCitation{ID: "large", Line: 3}) || large.Asked[1].DecidedBy[0] != (owner.PolicyCitation{ID: "producers", Line: 1}) {
		t.Errorf("large: %+v", large)
	}
	if nobody := all[2]; len(nobody.Asked) != 2 || len(nobody.Asked[1].DecidedBy) != 0 || nobody.Got != "deny" {
		t.Errorf("nobody: %+v", nobody)
	}
	// Unlike the policy above, the data directory's default policy allows large charges.
	if all := run(1, file); all[0].OK != true || all[1].OK || all[1].Got != "commit" {
		t.Errorf("by default: %+v", all)
	}
	r := effectd(t, "policy", "test", "--data", dir, file).want(t, 1)
	for _, words := range []string{"✗", "commit, expected request_approval", "commit: permitted by producers-commit (line 16)", "4 of 5 examples as expected"} {
		if !strings.Contains(r.out, words) {
			t.Errorf("%q is missing: %s", words, r.out)
		}
	}
	for text, words := range map[string]string{
		`[{name: x, principal: producer, operation: chrage, expect: deny}]`:                                                          "no contract has this name",
		`[{name: x, principal: nobody, operation: charge, expect: deny}]`:                                                            "role: must be set",
		`[{name: x, principal: producer, operation: charge, payload: {account: a}, expect: deny}]`:                                   "amount",
		`[{name: x, principal: producer, operation: charge, payload: {account: a, amount: 1}, expect: maybe}]`:                       "expect: must be one of commit, request_approval, deny",
		`[{name: x, principal: producer, operation: charge, payload: {account: a, amount: 1}, action: charge, expect: deny}]`:        "action: must be one of commit",
		`[{name: x, principal: producer, operation: charge, payload: {account: a, amount: 1}, action: settle, expect: acknowledge}]`: "expect: must be one of settle, allow, deny",
	} {
		if r := effectd(t, "policy", "test", "--data", dir, writeFileInDir(t, dir, "bad.yaml", text)).want(t, 1); !strings.Contains(r.out, words) {
			t.Errorf("%s: %s", text, r.out)
		}
	}
	effectd(t, "policy", "test", "--data", dir, writeFileInDir(t, dir, "bad.yaml", "- {name: x, expct: deny}")).want(t, 1).wantStderr(t, "bad.yaml:1")
	effectd(t, "policy", "test", "--data", dir, writeFileInDir(t, dir, "bad.yaml", "[]")).want(t, 1).wantStderr(t, "no examples")
}

// A removed user is disconnected and cannot reconnect, but their effects remain. The last operator
// cannot be removed (specification section 12).
func TestUserRemove(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	node := serve(t, dir)
	var here nodefile.Info
	readJSON(t, filepath.Join(dir, "node.json"), &here)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("user", "add", "second", "--role", "producer").want(t, 0)
	seed, err := os.ReadFile(filepath.Join(dir, "keys", "second.nk"))
	if err != nil {
		t.Fatal(err)
	}
	kept := writeFileInDir(t, t.TempDir(), "second.nk", string(seed))
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/second").want(t, 0)
	done := decodeJSON[wire.Effect](t, do("submit", "--json", "--as", "second", "-t", "shop", "-o", "charge", "--wait", "terminal", `{"account":"a","amount":1}`).want(t, 0))
	held := decodeJSON[wire.Effect](t, do("prepare", "--json", "--as", "second", "-t", "shop", "-o", "charge", `{"account":"a","amount":2}`).want(t, 0))

	c, err := client.Dial(here.NATSURL, kept, "main", "second")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	hung := make(chan struct{})
	go func() {
		defer close(hung)
		for c.Conn().IsConnected() {
			_, _ = c.Status(t.Context())
		}
	}()
	do("user", "remove", "second").want(t, 0)
	<-hung
	if exists(filepath.Join(dir, "keys", "second.nk")) {
		t.Error("the key file was not removed")
	}
	for range 3 {
		effectd(t, "ledger", "status", "--nats", here.NATSURL, "--nkey", kept).want(t, 1).wantStderr(t, "forbidden")
	}
	if e := decodeJSON[wire.Effect](t, do("get", "--json", string(done.EffectID)).want(t, 0)); e.State != wire.StateSettled {
		t.Errorf("the settled effect: %+v", e)
	}
	if e := decodeJSON[wire.Effect](t, do("get", "--json", string(held.EffectID), "--wait", "terminal").want(t, 1)); e.State != wire.StateRefused || e.Reason != events.ReasonPolicyDenied {
		t.Errorf("the prepared effect: %+v", e)
	}
	if r := do("user", "list").want(t, 0); strings.Contains(r.out, "second") {
		t.Error(r.out)
	}
	if r := do("watch", "--from", "1", "--type", "access-changed", "--count", "3").want(t, 0); strings.Count(r.out, "\n") != 3 {
		t.Error(r.out)
	}
	do("user", "remove", "second").want(t, 1).wantStderr(t, "unknown user", "user list")
	do("user", "remove", "operator").want(t, 1).wantStderr(t, "main/operator is the last operator", "user add --role operator")
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	if r := do("user", "remove", "executor").want(t, 0); !strings.Contains(r.out, "when the node next starts") {
		t.Error(r.out)
	}
	do("verify").want(t, 0)
}

// When changed settings are applied to a running node, they take effect immediately, except for the
// settings that require a restart.
func TestSettingsThatNeedRestart(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	node := serve(t, dir)
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", dir)...).want(t, 0)
	}
	before, err := os.ReadFile(filepath.Join(dir, "effectd.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	const waiting = "feed_age, checkpoint_every changed in "
	writeFileInDir(t, dir, "effectd.yaml", string(before)+"\nfeed_age: 48h\ncheckpoint_every: 20s\npermit_ttl: 60s\n")
	do("policy", "apply").wantStdout(t, waiting+filepath.Join(dir, "effectd.yaml"), "when the node restarts")
	do("doctor").wantStdout(t, waiting)
	node.signalAndWait(t, syscall.SIGTERM)
	serve(t, dir)
	for _, r := range []cmdResult{do("policy", "apply"), do("doctor")} {
		if strings.Contains(r.out, "feed_age") {
			t.Errorf("the setting is still reported after the restart: %s", r.out)
		}
	}
}

const payContract = `name: pay
version: 1
input: {type: object, required: [to, amount], additionalProperties: false, properties: {to: {type: string}, amount: {type: number}, memo: {type: string}}}
resource: account/${payload.to}
exposes: [to, amount, memo]
cost: {usd_cents: "int(payload.amount * 100.0)"}
adapter: {kind: nats}
`

const plainNoteContract = `{name: note, version: 1, input: {type: object, additionalProperties: false, properties: {text: {type: string}}}, resource: note, exposes: [text], adapter: {kind: nats}}`

const payPolicy = `permit (principal in Role::"producer", action in [Action::"commit", Action::"request_approval"], resource);
permit (principal in Role::"operator", action == Action::"observe", resource);
@id("large")
forbid (principal, action == Action::"commit", resource) when { context.payload.amount > 10000 };
@id("memo")
forbid (principal, action in [Action::"commit", Action::"request_approval"], resource) when { context.payload.memo == "gift" };
@id("miller")
forbid (principal, action == Action::"commit", resource) when { context.payload.to == "Müller" };
`

// A `forbid` rule that tests a payload field cannot be bypassed by sending a fractional amount,
// omitting the field, or using a different Unicode normalization form. The test also checks that
// the rule does not apply to operations that lack the field, and that no characters are hidden from
// approvers (specification section 11).
func TestPolicyLimitCannotBeBypassed(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	writeFileInDir(t, dir, "operations/pay.yaml", payContract)
	writeFileInDir(t, dir, "operations/note.yaml", plainNoteContract)
	writeFileInDir(t, dir, "policy.cedar", payPolicy)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	if r := do("policy", "check").want(t, 0); !strings.Contains(r.out, "memo cannot be evaluated for pay when the field memo is absent") {
		t.Error(r.out)
	}
	serve(t, dir)
	do("task", "open", "shop", "-b", "usd_cents=100000000", "--holder", "main/producer").want(t, 0)
	submit := func(operation, payload string) wire.Effect {
		t.Helper()
		return decodeJSON[wire.Effect](t, do("prepare", "-t", "shop", "-o", operation, "--json", payload).want(t, 0))
	}
	for payload, state := range map[string]wire.State{
		`{"to":"a","memo":"m","amount":5}`: wire.StatePermitted, `{"to":"a","memo":"m","amount":10000}`: wire.StatePermitted, `{"to":"a","memo":"m","amount":9999.99}`: wire.StatePermitted,
		`{"to":"a","memo":"m","amount":10000.00001}`: wire.StatePrepared, `{"to":"a","memo":"m","amount":20000}`: wire.StatePrepared, `{"to":"a","memo":"m","amount":20000.5}`: wire.StatePrepared,
		`{"to":"Müller","memo":"m","amount":1}`: wire.StatePrepared, "{\"to\":\"Mu\u0308ller\",\"memo\":\"m\",\"amount\":2}": wire.StatePrepared,
		`{"to":"a","amount":5}`: wire.StateRefused,
	} {
		e := submit("pay", payload)
		if e.State != state {
			t.Errorf("%s: %s %s, want %s", payload, e.State, e.Reason, state)
		}
		if state == wire.StateRefused {
			if r := do("history", string(e.EffectID)).want(t, 0); !strings.Contains(r.out, "memo cannot be evaluated: context.payload.memo is absent") {
				t.Error(r.out)
			}
		}
	}
	if e := submit("note", `{"text":"x"}`); e.State != wire.StatePermitted {
		t.Errorf("a note is %s", e.State)
	}
	if r := do("pending").want(t, 0); !strings.Contains(r.out, `account/Mu\u{308}ller`) {
		t.Error(r.out)
	}
	do("verify").want(t, 0)
}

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
