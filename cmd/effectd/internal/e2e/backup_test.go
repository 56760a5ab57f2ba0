package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If a machine is lost, the whole ledger can be restored from a backup together with its keys and
// configuration files. The restored ledger includes the protected payloads and the queued requests,
// and each queued request is executed only once.
func TestBackupRestoresPayloadsAndQueue(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, kept, notes := newLedgerDir(t), t.TempDir(), t.TempDir()
	service := setUpChargeService(t, dir)
	policy, err := os.ReadFile(filepath.Join(dir, "policy.cedar"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"effectd.yaml":         "limits: {prepared_per_principal: 1}\nbackup: " + kept + "\nbackup_every: 50ms\n",
		"operations/hush.yaml": strings.ReplaceAll(secretNoteContract, "ROOT", notes),
		"policy.cedar": string(policy) + `
permit (principal in Role::"producer", action == Action::"request_approval", resource);
@id("looked-at") forbid (principal, action == Action::"commit", resource);`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	node := serveInChildProcess(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	do("prepare", "-t", "shop", "-o", "hush", "--run-id", "r", "--causal-id", "held", `{"name":"a","text":"b"}`).want(t, 0)
	do("submit", "--queue", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "queued", `{"account":"alice","amount":5}`).want(t, 0)
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(10 * time.Millisecond) {
		log, _ := os.ReadFile(filepath.Join(kept, "log.jsonl"))
		payloads, _ := os.ReadFile(filepath.Join(kept, "payloads.jsonl"))
		requests, _ := os.ReadFile(filepath.Join(kept, "requests.jsonl"))
		if strings.Contains(string(log), `"prepared"`) && len(payloads) > 0 && len(requests) > 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the backup is incomplete\n%s", node.errs)
		}
	}
	node.signalAndWait(t, syscall.SIGKILL)
	// The kill may have interrupted an append, which must not prevent the recovery. In a copy of the
	// file, the same ending means that the copy is incomplete.
	whole := readFile(t, filepath.Join(kept, "log.jsonl"))
	whole = whole[:strings.LastIndex(whole, "\n")+1]
	effectd(t, "verify", "--export", writeTempFile(t, "log.jsonl", whole)).want(t, 0)
	torn := whole + whole[:100]
	writeFileInDir(t, kept, "log.jsonl", torn)
	effectd(t, "recover", "--data", dir, "--export", writeTempFile(t, "log.jsonl", torn), "--accept-loss").want(t, 4).wantStderr(t, "the last line is truncated")

	lost := dir
	dir = filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"keys", "users.yaml", "policy.cedar", "operations", "secrets"} {
		if err := os.Rename(filepath.Join(lost, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if r := do("recover", "--export", filepath.Join(kept, "log.jsonl"), "--accept-loss").want(t, 0); strings.Contains(r.out, wire.PayloadStream) || strings.Contains(r.out, wire.RequestStream) {
		t.Error(r.out)
	}
	do("ledger", "confirm-place").want(t, 0)
	node = serve(t, dir)
	var queued wire.Effect
	for deadline := time.Now().Add(waitTimeout); queued.EffectID == ""; time.Sleep(20 * time.Millisecond) {
		if r := do("get", "--json", "--run-id", "r", "--causal-id", "queued"); r.code == 0 {
			queued = decodeJSON[wire.Effect](t, r)
		}
		if time.Now().After(deadline) {
			t.Fatalf("the queued request is lost\n%s\n%s", node.errs, do("denials").out)
		}
	}
	do("approve", "--yes", string(queued.EffectID)).want(t, 0)
	if e := decodeJSON[wire.Effect](t, do("get", "--json", string(queued.EffectID), "--wait", "terminal").want(t, 0)); e.Outcome != events.OutcomeSucceeded {
		t.Errorf("%+v", e)
	}
	if n, _ := service.Charged("alice"); n != 1 {
		t.Errorf("alice is charged %d times", n)
	}
	if s := decodeJSON[wire.UsageReply](t, do("ledger", "usage", "--json").want(t, 0)); s.Payloads.Count != 1 {
		t.Errorf("%+v", s.Payloads)
	}
	do("verify").want(t, 0)
	if exists(filepath.Join(dir, "requests.restored")) {
		t.Error("requests.restored still exists, so the next start would queue its requests again")
	}
}

// After a rollback, the backup restores the payloads that were stored since, but none that was
// shredded before. Until then, the ledger's location cannot be confirmed.
func TestRecoveryAfterRollbackRestoresLaterPayloads(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, kept, snapshot := newLedgerDir(t), t.TempDir(), filepath.Join(t.TempDir(), "snapshot")
	for name, text := range map[string]string{
		"effectd.yaml":         "backup: " + kept + "\nbackup_every: 50ms\n",
		"operations/hush.yaml": strings.ReplaceAll(secretNoteContract, "ROOT", t.TempDir()),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	submit := func(step string, payloads int) string {
		t.Helper()
		x := decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "hush", "--run-id", "r", "--step", step, "--wait", "terminal",
			`{"name":"`+step+`","text":"b"}`).want(t, 0))
		eventually(t, "the backup contains step "+step, func() bool {
			log, _ := os.ReadFile(filepath.Join(kept, "log.jsonl"))
			stored, _ := os.ReadFile(filepath.Join(kept, "payloads.jsonl"))
			return strings.Count(string(log), `"type":"settled"`) >= payloads && strings.Contains(string(stored), fmt.Sprintf(`"seq":%d,`, payloads))
		})
		return string(x.EffectID)
	}
	node := serve(t, dir)
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	early := submit("early", 1)
	unshredded := readFile(t, filepath.Join(kept, "payloads.jsonl"))
	do("payload", "shred", early, "--reason", "requested").want(t, 0)
	stopNode(t, node)
	if err := os.CopyFS(snapshot, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	node = serve(t, dir)
	late := submit("late", 2)
	stopNode(t, node)
	// An older version has kept the shredded payload, which the restore must skip.
	editFile(t, filepath.Join(kept, "payloads.jsonl"), func(text string) string { return unshredded + text })
	for _, name := range []string{"nats", "anchor", "projection", "tree"} {
		if err := errors.Join(os.RemoveAll(filepath.Join(dir, name)), os.Rename(filepath.Join(snapshot, name), filepath.Join(dir, name))); err != nil {
			t.Fatal(err)
		}
	}

	stopNode(t, serve(t, dir))
	do("ledger", "confirm-place").want(t, 1).wantStderr(t, "nothing was confirmed", "effectd recover")
	do("recover", "--export", kept).want(t, 0)
	do("ledger", "confirm-place").want(t, 0)
	serve(t, dir)
	for id, isGone := range map[string]bool{early: true, late: false} {
		if x := decodeJSON[wire.Effect](t, do("payload", "shred", id, "--reason", "requested", "--json").want(t, 0)); x.Repeat != isGone {
			t.Errorf("the payload of step %s is gone: %v, want %v", x.CausalID, x.Repeat, isGone)
		}
	}
}

// With another ledger's payload key, a repeated request would look like a different one.
func TestRestoreRefusesForeignPayloadKey(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	submit := func(dir string) cmdResult {
		return effectd(t, "submit", "--data", dir, "-t", "shop", "-o", "hush", "--run-id", "r", "--causal-id", "note", `{"name":"a","text":"b"}`)
	}
	submit(l.dir).want(t, 0)
	awaitSettledInBackup(t, l.backup, 1)
	awaitTextInFile(t, filepath.Join(l.backup, "payloads.jsonl"), "\n")
	stopNode(t, l.node)
	own, foreign := readFile(t, filepath.Join(l.dir, "keys", "payload.xk")), readFile(t, filepath.Join(newLedgerDir(t), "keys", "payload.xk"))
	for _, isLost := range []bool{false, true} {
		dir := t.TempDir()
		if err := os.CopyFS(filepath.Join(dir, "keys"), os.DirFS(filepath.Join(l.dir, "keys"))); err != nil {
			t.Fatal(err)
		}
		writeFileInDir(t, dir, "keys/payload.xk", foreign)
		restore := []string{"recover", "--data", dir, "--from", l.backup, "--accept-loss"}
		effectd(t, restore...).want(t, 1).wantStderr(t, "payload.xk decrypts none of the payloads")
		if writeFileInDir(t, dir, "keys/payload.xk", own); isLost {
			os.Remove(filepath.Join(dir, "keys", "payload.xk"))
		}
		effectd(t, restore...).want(t, 0)
		effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
		node := serve(t, dir)
		if r := submit(dir); isLost {
			r.wantStderr(t, "protected payloads are unavailable")
		} else {
			r.want(t, 0).wantStdout(t, "succeeded", "repeat")
		}
		stopNode(t, node)
	}
}

// An outdated key may decrypt nothing in the backup, but the node fetches its successor.
func TestRecoveryAcceptsOutdatedPayloadKeyInKeyring(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l, root := startBackedUpLedger(t, ""), withRootKey(testRootKey)
	submit := []string{"submit", "--data", l.dir, "-t", "shop", "-o", "hush", "--run-id", "r", "--causal-id", "note", `{"name":"a","text":"b"}`}
	outdated, foreign := readFile(t, filepath.Join(l.dir, "keys", "payload.xk")), readFile(t, filepath.Join(newLedgerDir(t), "keys", "payload.xk"))
	effectd(t, "keys", "rotate", "payloads", "--data", l.dir).want(t, 0)
	effectd(t, submit...).want(t, 0)
	awaitSettledInBackup(t, l.backup, 1)
	awaitTextInFile(t, filepath.Join(l.backup, "payloads.jsonl"), "\n")
	stopNode(t, l.node)
	restore := []string{"recover", "--data", l.dir, "--export", l.backup}
	writeFileInDir(t, l.dir, "keys/payload.xk", foreign)
	root.run(t, restore...).want(t, 1).wantStderr(t, "payload.xk decrypts none of the payloads")
	writeFileInDir(t, l.dir, "keys/payload.xk", outdated)
	root.run(t, restore...).want(t, 0)
	root.serve(t, l.dir)
	effectd(t, submit...).want(t, 0).wantStdout(t, "succeeded", "repeat")
}

func TestRecoveryFetchesOrReportsLostPayloadKey(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	first := submitHushed(t, l.dir, "note")
	awaitSettledInBackup(t, l.backup, 1)
	awaitTextInFile(t, filepath.Join(l.backup, "payloads.jsonl"), "\n")
	stopNode(t, l.node)
	export := filepath.Join(t.TempDir(), "log.jsonl")
	effectd(t, "export", "--data", l.dir, "--out", export).want(t, 0)
	os.RemoveAll(filepath.Join(l.dir, "nats"))
	os.Remove(filepath.Join(l.dir, "keys", "payload.xk"))
	r := effectd(t, "recover", "--data", l.dir, "--export", export).want(t, 0).wantStdout(t, "The payload key is missing", "payload.xk")
	if strings.Contains(r.out, "is complete") {
		t.Errorf("output = %q, want no claim that the ledger is complete", r.out)
	}
	withRootKey(testRootKey).run(t, "recover", "--data", l.dir, "--export", l.backup).want(t, 0).wantStdout(t, "The ledger is complete")
	serve(t, l.dir)
	if again := submitHushed(t, l.dir, "note"); again.EffectID != first.EffectID {
		t.Errorf("a repeat returned effect %s, want %s", again.EffectID, first.EffectID)
	}
}
