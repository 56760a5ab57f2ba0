package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/format4.tgz was created by effectd 0.4.0 (commit 4694e53b). It contains:
//
//	ledger/        a data directory in log format 4, with its projection, anchor and keys
//	archive/       the first third of the log, which is no longer in the stream
//	backup/        the ledger's continuous backup, with a keyring under format4RootKey
//	bucket/        the objects of another ledger's backup in object storage (see package embedded)
//	wrap/          a project whose MCP server is wrapped, its ledger, and its original configuration
//	log.jsonl.zst  an export of the log
//	passports/     passports, named after their steps
//	token          a bearer token of the producer
//	witness        a witness's state
//	*.json         saved output from 0.4.0 for effects, the task, the report, operations and the audit
//
// The operation "pay" has a business key and a webhook, and "sealed" has neither. The steps of the
// run "monday" are:
//
//	paid, sealed, http              plain, with a protected payload, and requested with the token
//	duplicate, denied               refused because of "paid", and by an approver
//	expired, expired-keyless        approvals that expired, with and without a business key
//	expired-replaced, replacement   another, and the new step that then paid its invoice
//	declined, failed                failed at no cost, and at a cost
//	retried, retryable, revoked     rate limited, and then retried, left or revoked
//	accepted, completed, returned   jobs that are open, succeeded and failed
//	corrected                       corrected to a lower cost
//	released, failed-released       corrected with --release-key after a success, and after a failure
//	bounced-released                the same after a success that a webhook contradicted
//	*-taken, *holder                the same three, and the steps that then took their keys
//	released-bounced                released, and then contradicted by a webhook
//	late, late-finished             late jobs, one of them ended by a correction
//	settled, unknown                settled by an operator with a cost, or acknowledged
//	contradicted                    declined, proven by a webhook, and acknowledged

const format4RootKey = "the root key of the fixture, of 32 characters or more"

// forEachProjection runs check on a fixture with the projection of its release, and with a new one.
func forEachProjection(t *testing.T, fixture string, check func(t *testing.T, dir string)) {
	t.Run("with its projection", func(t *testing.T) { check(t, unpackFixture(t, fixture)) })
	t.Run("rebuilt", func(t *testing.T) {
		tiertest.System(t)
		dir := unpackFixture(t, fixture)
		effectd(t, "rebuild", "--data", filepath.Join(dir, "ledger")).want(t, 0)
		check(t, dir)
	})
}

// A ledger created by version 0.4.0 can be opened. Its replies still include all of the data that
// version 0.4.0 returned, and its business keys are held or free as before.
func TestFormat4LedgerOpensUnchanged(t *testing.T) {
	t.Parallel()
	forEachProjection(t, "format4.tgz", checkFormat4Ledger)
}

func checkFormat4Ledger(t *testing.T, dir string) {
	do := func(args ...string) cmdResult {
		t.Helper()
		return invocation{dir: dir}.run(t, append(args, "--data", "ledger")...)
	}
	saved := func(file string) (was map[string]any) {
		t.Helper()
		readJSON(t, filepath.Join(dir, file), &was)
		return was
	}
	for _, source := range [][]string{nil, {"--export", "log.jsonl.zst"}, {"--export", "backup/log.jsonl"}, {"--head", "witness"}} {
		wantSavedAudit(t, dir, source...)
	}

	node := withRootKey(format4RootKey).serve(t, filepath.Join(dir, "ledger"), "--api", "127.0.0.1:0")
	if s := decodeJSON[wire.Status](t, do("ledger", "status", "--json")); s.Format != events.NewestLogFormat || !s.Trusted {
		t.Errorf("format %d, trusted %t, want format %d, trusted", s.Format, s.Trusted, events.NewestLogFormat)
	}
	for _, item := range saved("effects.json")["items"].([]any) {
		was := item.(map[string]any)
		id := was["effect_id"].(string)
		wantSubset(t, "step "+was["causal_id"].(string), was, decodeMap(t, do("get", "--json", id)))
		do("verify", "--passport", writeTempFile(t, "passport.json", do("export", "--effect", id).want(t, 0).out)).want(t, 0)
	}
	for file, command := range map[string][]string{"office.json": {"task", "get", "office"}, "report.json": {"report", "--by", "task"},
		"keys.json": {"keys"}, "operations.json": {"operation", "list"}} {
		wantSubset(t, file, saved(file), decodeMap(t, do(append(command, "--json")...)))
	}
	do("witness", "--once", "--state", "witness", "--key", strings.TrimSpace(do("keys", "--ledger").out)).want(t, 0)

	// Nothing is admitted, so none of these requests leads to a send.
	prepare := func(step, invoice string) []string {
		return []string{"prepare", "--json", "-t", "office", "-o", "pay", "--run-id", "monday", "--step", step, `{"invoice":"` + invoice + `","amount":700}`}
	}
	remote := invocation{env: map[string]string{"EFFECTD_URL": parseReadyLine(t, node).APIURL, "EFFECTD_TOKEN": readFile(t, filepath.Join(dir, "token"))}}
	if x := decodeJSON[wire.Effect](t, remote.run(t, prepare("http", "http")...).want(t, 0)); !x.Repeat {
		t.Errorf("a request repeated with the token created effect %s, want a repeat", x.EffectID)
	}
	for want, invoices := range map[events.Reason][]string{
		events.ReasonDuplicate: {"paid", "failed", "accepted", "corrected", "expired-replaced", "released-taken", "failed-released-taken",
			"bounced-released-taken", "late", "unknown", "contradicted"},
		"": {"declined", "returned", "released", "failed-released", "bounced-released", "late-finished"},
	} {
		for _, invoice := range invoices {
			if x := decodeJSON[wire.Effect](t, do(prepare(invoice+" again", invoice)...).want(t, 0)); x.Reason != want {
				t.Errorf("a new step for the invoice %s has the refusal %q, want %q", invoice, x.Reason, want)
			}
		}
	}
	do("archive", "run", "--keep", "0s").want(t, 0)
	stopNode(t, node)
	do("verify").want(t, 0)
	do("verify", "--export", "backup/log.jsonl").want(t, 0)
}

// The upgrade changes the advice of no step that has already ended. Its producer may have acted on
// the old advice, so a new one could lead to a second payment.
func TestUpgradeKeepsAdviceOfEndedSteps(t *testing.T) {
	t.Parallel()
	forEachProjection(t, "format4.tgz", func(t *testing.T, dir string) {
		ledger := filepath.Join(dir, "ledger")
		do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", ledger)...) }
		var saved struct {
			Items []wire.Effect `json:"items"`
		}
		if readJSON(t, filepath.Join(dir, "effects.json"), &saved); len(saved.Items) != 34 {
			t.Fatalf("the fixture has %d effects, want 34", len(saved.Items))
		}
		withRootKey(format4RootKey).serve(t, ledger)
		if reply := decodeJSON[wire.UpgradeReply](t, do("ledger", "upgrade", "--json").want(t, 0)); reply.Format != events.NewestLogFormat {
			t.Fatalf("log format = %d, want %d", reply.Format, events.NewestLogFormat)
		}
		// This invoice has no business key that would stop a second attempt.
		do("submit", "--retry", "--wait", "none", "-t", "office", "-o", "sealed", "--run-id", "monday", "--step", "expired-keyless",
			`{"invoice":"expired-keyless","amount":7000}`).want(t, 1)
		type verdict struct {
			advice             wire.Advice
			retryable, inDoubt bool
			latest             events.EffectID
		}
		verdictOf := func(x wire.Effect) verdict { return verdict{x.Advice, x.Retryable, x.StepInDoubt, x.LatestAttempt} }
		for _, was := range saved.Items {
			is := decodeJSON[wire.Effect](t, do("get", "--json", string(was.EffectID)))
			if verdictOf(is) != verdictOf(was) {
				t.Errorf("step %s: %+v, want %+v as in version 0.4.0", was.CausalID, verdictOf(is), verdictOf(was))
			}
		}
	})
}

// Every passport that version 0.4.0 exported verifies.
func TestFormat4PassportsVerify(t *testing.T) {
	t.Parallel()
	dir := unpackFixture(t, "format4.tgz")
	passports, err := filepath.Glob(filepath.Join(dir, "passports", "*.json"))
	if err != nil || len(passports) != 10 {
		t.Fatalf("the fixture has %d passports (%v), want 10", len(passports), err)
	}
	for _, file := range passports {
		if r := effectd(t, "verify", "--passport", file, "--data", filepath.Join(dir, "ledger")); r.code != 0 {
			t.Errorf("%s: exit code %d, want 0\n%s%s", filepath.Base(file), r.code, r.out, r.err)
		}
	}
}

// A backup made by version 0.4.0 and the root key are enough to restore the ledger.
func TestFormat4BackupRestoresWithItsKeyring(t *testing.T) {
	t.Parallel()
	dir := unpackFixture(t, "format4.tgz")
	backup, fresh, rooted := filepath.Join(dir, "backup"), filepath.Join(dir, "new"), withRootKey(format4RootKey)
	do := func(args ...string) cmdResult {
		t.Helper()
		return rooted.run(t, append(args, "--data", fresh)...).want(t, 0)
	}
	rooted.run(t, "verify", "--from", backup).want(t, 0).wantStdout(t, "Every rule holds.")
	do("recover", "--from", backup, "--accept-loss")
	do("ledger", "confirm-place", "--take-backup")
	for _, user := range []string{"operator", "auditor"} {
		copyUserKey(t, filepath.Join(dir, "ledger"), fresh, user)
	}
	rooted.serve(t, fresh)
	do("get", "--run-id", "monday", "--step", "paid").wantStdout(t, "succeeded")
	if usage := decodeJSON[wire.UsageReply](t, do("ledger", "usage", "--json")); usage.Payloads.Count != 2 {
		t.Errorf("%d sealed payloads were restored, want 2", usage.Payloads.Count)
	}
	do("verify")
}

// An entry that version 0.4.0 wrapped can be unwrapped, and the upgrade retires its operation.
func TestFormat4WrappedServerIsUnwrapped(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(unpackFixture(t, "format4.tgz"), "wrap")
	ledger, file := filepath.Join(dir, "ledger"), filepath.Join(dir, "project", ".mcp.json")
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", ledger)...).want(t, 0)
	}
	do("unwrap", file).wantStdout(t, "Restored notes", "the task agent-project", "start a new chat").wantNoStdout(t, "warning")
	if got, want := readFile(t, file), readFile(t, filepath.Join(dir, "original.json")); strings.TrimSpace(got) != strings.TrimSpace(want) {
		t.Errorf("the unwrapped file = %s, want %s", got, want)
	}

	node := serve(t, ledger, "--console", "127.0.0.1:0")
	wantAllRetired(t, ledger, 1)
	var written wire.Effect
	readJSON(t, filepath.Join(dir, "effect.json"), &written)
	if x := decodeJSON[wire.Effect](t, do("get", "--json", string(written.EffectID))); x.Advice != wire.AdviceDone {
		t.Errorf("the advice for the performed call = %s, want done", x.Advice)
	}
	stopNode(t, node)
	do("verify")
}
