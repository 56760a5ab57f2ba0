package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func buildSubmitArgsForStep(step, account string, more ...string) []string {
	return append([]string{"submit", "-t", "shop", "-o", "charge", "--run-id", step, "--causal-id", step, `{"account":"` + account + `"}`}, more...)
}

func TestDuplicateIsRefused(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract+`unique: {key: "account/${payload.account}"}`, 429, 200)
	do(buildSubmitArgsForStep("rejected", "Ab", "--wait", "terminal")...).want(t, 1)
	first := string(decodeJSON[wire.Effect](t, do(buildSubmitArgsForStep("first", "Ab", "--wait", "terminal", "--json")...).want(t, 0)).EffectID)
	for range 2 { // repeating the request returns the same reply
		do(buildSubmitArgsForStep("renamed", " ａB")...).want(t, 1).wantStderr(t, "duplicate_effect: effect "+first, "effectd get "+first)
	}
	do(buildSubmitArgsForStep("rejected", "Ab", "--retry")...).want(t, 1).wantStderr(t, "duplicate_effect")
	do("get", "--run-id", "renamed", "--causal-id", "renamed").want(t, 0).wantStdout(t, "refused: duplicate_effect", "account/ab", first)
	do(buildSubmitArgsForStep("invisible", `a\u200bb`)...).want(t, 1).wantStderr(t, "input_schema_violation", "invisible")
	do("verify").want(t, 0)
}

func TestDuplicateCanBeApproved(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract+`unique: {key: "account/${payload.account}", duplicate: approval}`, 500, 200)
	do(buildSubmitArgsForStep("first", "a", "--wait", "terminal")...).want(t, int(cli.ExitUnknown))
	first := string(decodeJSON[wire.Effect](t, do("get", "--run-id", "first", "--causal-id", "first", "--json")).EffectID)
	second := string(decodeJSON[wire.Effect](t, do(buildSubmitArgsForStep("second", "a", "--wait", "none", "--json")...).want(t, 0)).EffectID)
	r := do("approve", second, "--yes").want(t, 0).wantStderr(t, first+", unknown").wantStdout(t, "duplicate of", first)
	if !strings.HasPrefix(r.err, "UNSETTLED") {
		t.Errorf("the page does not begin with the warning:\n%s", r.err)
	}
	do(buildSubmitArgsForStep("second", "a", "--wait", "terminal")...).want(t, 0)
	do("history", second).want(t, 0).wantStdout(t, "as a duplicate of "+first)
	do("verify").want(t, 0)
}

func TestDenialIsShownBeforeApprovingTheSameKey(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract+`unique: {key: "account/${payload.account}", duplicate: approval}`, 200)
	do(buildSubmitArgsForStep("first", "a", "--wait", "terminal")...).want(t, 0)
	submit := func(step string) string {
		return string(decodeJSON[wire.Effect](t, do(buildSubmitArgsForStep(step, "a", "--wait", "none", "--json")...).want(t, 0)).EffectID)
	}
	denied, other := submit("second"), submit("third")
	do("deny", denied, "--yes", "--reason", "paid already").want(t, 0)
	do("pending").want(t, 0).wantStdout(t, "denied before", "effect "+denied+" has the same business key, and was denied")
	if r := do("deny", other, "--yes").want(t, 0).wantStderr(t, denied, "paid already"); !strings.HasPrefix(r.err, "DENIED BEFORE") {
		t.Errorf("the page is %q, want the denial first", r.err)
	}
}

func TestReturnedPaymentIsRepaidByFollowingTheHints(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract+`unique: {key: "account/${payload.account}"}`, 200, 200)
	first := string(decodeJSON[wire.Effect](t, do(buildSubmitArgsForStep("first", "a", "--wait", "terminal", "--json")...).want(t, 0)).EffectID)
	do("correct", first, "--release-key", "--source", "bank", "--reference", "1", "--yes").want(t, 0)
	do("get", first).want(t, 0).wantStdout(t, "undone").wantStderr(t, "the action was undone", "--replace")
	second := string(decodeJSON[wire.Effect](t, do(buildSubmitArgsForStep("second", "a", "--wait", "terminal", "--json")...).want(t, 0)).EffectID)
	do("get", first).want(t, 0).wantStderr(t, "do not submit the action under another step", "effectd list --search account/a")
	do("list", "--search", "account/a").want(t, 0).wantStdout(t, first, second)
	do("verify").want(t, 0)
}

// The business key of a protected payload survives a restart and a rebuild of the projection. The
// key reveals only the payload fields that the operation exposes.
func TestBusinessKeyOfProtectedPayloadSurvivesRebuild(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	contract := strings.NewReplacer("payload: plain", "payload: protected", "properties: {", "properties: {iban: {type: string}, ").Replace(payments.Contract(service.URL))
	writeFileInDir(t, dir, "operations/charge.yaml", contract+`unique: {key: "${payload.account}"}`)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	submit := func(step, iban string) cmdResult {
		return do("submit", "-t", "shop", "-o", "charge", "--run-id", step, "--causal-id", step, "--wait", "terminal", `{"account":"a","amount":1,"iban":"`+iban+`"}`)
	}
	node := serve(t, dir)
	do("task", "open", "shop", "-b", "usd_cents=100", "--holder", "main/producer").want(t, 0)
	submit("first", "hidden-1").want(t, 0)
	node.signalAndWait(t, syscall.SIGTERM)
	do("rebuild").want(t, 0)
	serve(t, dir)
	submit("second", "hidden-2").want(t, 1).wantStderr(t, "duplicate_effect")
	if log := do("export").want(t, 0).wantStdout(t, `"business_key":"a"`); strings.Contains(log.out, "hidden-") {
		t.Error("the log contains an unexposed field")
	}
	do("verify").want(t, 0)
	wantCharged(t, service, "a", 1)
}

func TestWarnsWhenBusinessKeyChanges(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	file := filepath.Join(dir, "operations", "charge.yaml")
	write := func(version, unique string) {
		writeFileInDir(t, dir, "operations/charge.yaml", strings.NewReplacer("URL", "http://127.0.0.1:9", "version: 1", "version: "+version).Replace(retryableChargeContract)+unique)
	}
	write("1", "")
	serve(t, dir)
	write("2", `unique: {key: "${payload.account}"}`)
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStderr(t, "version 1 has no key", "its unsent effects end")
	if r := effectd(t, "doctor", "--data", dir).want(t, 0); strings.Contains(r.out, "operation retire") {
		t.Errorf("doctor suggests retiring a version, want no warning while the new key applies to it: %s", r.out)
	}
	write("3", `unique: {key: "${payload.account}", within: 30d}`)
	if r := effectd(t, "policy", "apply", "--data", dir).want(t, 0); strings.Contains(r.err, "version") {
		t.Errorf("a warning although the key is the same: %s", r.err)
	}
	write("4", `unique: {key: "account/${payload.account}"}`)
	effectd(t, "operation", "check", file).want(t, 0).wantStdout(t, "warning: unique.key: the business key expression changed")
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStderr(t, "unique.key: the business key expression changed")
	write("5", "")
	effectd(t, "operation", "check", file).want(t, 1).wantStdout(t, "unique_dropped")

	// The key of the newest version makes a version unusable if it does not expose the key's fields.
	writeFileInDir(t, dir, "operations/charge.yaml", strings.NewReplacer("URL", "http://127.0.0.1:9", "version: 1", "version: 5\nalso_accept: [4]",
		"properties: {", "properties: {invoice: {type: string}, ", "required: [", "required: [invoice, ", "exposes: [", "exposes: [invoice, ").Replace(retryableChargeContract)+`unique: {key: "${payload.invoice}"}`)
	const unusable = "version 4, which does not expose payload.invoice"
	effectd(t, "operation", "check", file).want(t, 0).wantStdout(t, unusable)
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStderr(t, unusable, "effectd operation retire charge 4")
	effectd(t, "doctor", "--data", dir).want(t, 0).wantStdout(t, unusable)
	effectd(t, "operation", "retire", "charge", "4", "--data", dir).want(t, 0)
	if r := effectd(t, "doctor", "--data", dir).want(t, 0); strings.Contains(r.out, unusable) {
		t.Errorf("doctor warns about version 4, want no warning after it is retired: %s", r.out)
	}
}

func TestRefusalShowsPolicyReason(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	writeFileInDir(t, dir, "operations/charge.yaml", strings.ReplaceAll(retryableChargeContract, "URL", "http://127.0.0.1:9"))
	writeFileInDir(t, dir, "policy.cedar", `permit(principal, action == Action::"observe", resource);
@id("frozen") @reason("the books are closed") forbid(principal, action == Action::"commit", resource);`)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "--holder", "main/producer").want(t, 0)
	do(buildSubmitArgsForStep("s", "a")...).want(t, 1).wantStderr(t, "policy_denied", "the books are closed")
	do("get", "--run-id", "s", "--causal-id", "s").want(t, 0).wantStdout(t, "frozen", "the books are closed")
	do("get", "--run-id", "s", "--causal-id", "s", "--json").want(t, 0).wantStdout(t, `"refusal":{"policies":["frozen"],"reason":"the books are closed"}`)
}

// An agent is told why its request was refused, and is never advised to retry a duplicate under a
// new step.
func TestAgentIsToldWhyRequestWasRefused(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, service := startAgentLedger(t)
	writeFileInDir(t, dir, "operations/charge.yaml", strings.Replace(payments.Contract(service.URL), "version: 1", "version: 2", 1)+`unique: {key: "${payload.account}"}`)
	effectd(t, "policy", "apply", "--data", dir).want(t, 0)
	a := connectAgent(t, dir)
	first := a.pay(t, "pay", "anna", 100)
	for _, r := range []toolResult{a.pay(t, "renamed", "Anna", 100), a.call(t, "effect_status", map[string]any{"step": "renamed"})} {
		if r.wantText(t, string(first.EffectID), "Do not request it again"); r.DuplicateOf != first.EffectID || r.State != wire.StateRefused {
			t.Errorf("%+v", r)
		}
	}
	wantCharged(t, service, "Anna", 0)

	effectd(t, "deny", string(a.pay(t, "large", "bob", 1100).EffectID), "--reason", "wrong account", "--yes", "--data", dir).want(t, 0)
	for _, r := range []toolResult{a.pay(t, "large", "bob", 1100), a.call(t, "effect_status", map[string]any{"step": "large"})} {
		if r.wantText(t, "wrong account"); r.Refusal == nil || r.Refusal.Reason != "wrong account" {
			t.Errorf("%+v", r)
		}
	}
}
