package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
)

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
