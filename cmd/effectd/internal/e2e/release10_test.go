package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/release10.tgz was created by effectd 0.10.0 (commit 243c1a8f), built with Go 1.26
// and nats-server 2.15.3. It contains:
//
//	ledger/        a data directory in log format 8, with its projection
//	backup/        the ledger's continuous backup, with a keyring under format4RootKey
//	spare/         a spare of that backup, which lacks the key "second" of "job" and the keys of "letter"
//	log.jsonl.zst  an export of the log
//	passports/     passports, named after their steps
//	*.json         saved output from 0.10.0, as in format6.tgz
//
// The operations "pay", "job" and "letter" and their steps are those of release9.tgz. Two more have a
// query with a settling window, which proved that a request was lost:
//
//	lost  finished  sent again by the node, and paid
//	gone  absent    left without effect, because its rule has no retry

// A ledger created by version 0.10.0 verifies as before. Its replies include all that version
// 0.10.0 returned, and its steps, keys and protected results are as before.
func TestRelease10LedgerOpensUnchanged(t *testing.T) {
	t.Parallel()
	forEachProjection(t, "release10.tgz", checkRelease10Ledger)
}

func checkRelease10Ledger(t *testing.T, dir string) {
	l := fixtureLedger{t, dir}
	wantSavedAudit(t, dir)
	wantSavedAudit(t, dir, "--export", "log.jsonl.zst")
	wantSavedAudit(t, dir, "--export", "backup/log.jsonl")
	l.do("verify", "--passport", filepath.Join(dir, "passports", "finished.json")).want(t, 0)

	node := withRootKey(format4RootKey).serve(t, filepath.Join(dir, "ledger"))
	l.wantSavedReplies(17, 4)
	wantSubset(t, "attention.json", l.readSavedAttention(), decodeMap(t, l.do("attention", "--json").want(t, 1)))
	l.wantSameOnceKeys()
	wantFormat8Letters(t, filepath.Join(dir, "ledger"))
	for invoice, want := range map[string]events.Reason{"paid": events.ReasonDuplicate, "unknown": events.ReasonDuplicate,
		"replaced": events.ReasonDuplicate, "queued": events.ReasonDuplicate, "declined": "", "denial": ""} {
		x := decodeJSON[wire.Effect](t, l.do("prepare", "--json", "-t", "office", "-o", "pay", "--run-id", "pay", "--step", invoice+" again",
			`{"invoice":"`+invoice+`","amount":700}`).want(t, 0))
		if x.Reason != want {
			t.Errorf("a new step for the invoice %s has the refusal %q, want %q", invoice, x.Reason, want)
		}
	}
	stopNode(t, node)
	if log := node.errs.String(); strings.Count(log, "switched the log to a new format") != 1 {
		t.Errorf("the node has not reported the switch of the format once:\n%s", log)
	}
	l.do("verify").want(t, 0)
	l.do("verify", "--export", "backup/log.jsonl").want(t, 0)
}

func TestRelease10BackupRestores(t *testing.T) {
	t.Parallel()
	restored := checkBackupRestores(t, "release10.tgz")
	copyUserKey(t, filepath.Join(filepath.Dir(restored), "ledger"), restored, "producer")
	wantFormat8Letters(t, restored)
}

const release10SpareNotice = "the spare is from effectd/0.10.0, and this version cannot resume it"

// The first update after an upgrade audits the log again, and the next one resumes.
func TestRelease10SpareIsRebuilt(t *testing.T) {
	t.Parallel()
	in := invocation{dir: unpackFixture(t, "release10.tgz")}
	update := func() cmdResult {
		t.Helper()
		return in.run(t, "recover", "--spare", "--json", "--data", "spare", "--from", "backup").want(t, 0)
	}
	entries := uint64(strings.Count(readFile(t, filepath.Join(in.dir, "backup", "log.jsonl")), "\n"))
	if got := decodeJSON[offline.UpdatedSpare](t, update().wantStderr(t, release10SpareNotice)); got.Seq != entries || got.NewEntries != entries {
		t.Errorf("first update = %+v, want all %d entries", got, entries)
	}
	if got := decodeJSON[offline.UpdatedSpare](t, update()); got.Seq != entries || got.NewEntries != 0 {
		t.Errorf("second update = %+v, want no new entries", got)
	}
}

// A restore into the old spare has the whole backup, including the entries that the spare lacks.
func TestRelease10SpareRestores(t *testing.T) {
	t.Parallel()
	dir, rooted := unpackFixture(t, "release10.tgz"), withRootKey(format4RootKey)
	spare := filepath.Join(dir, "spare")
	rooted.run(t, "recover", "--data", spare, "--from", filepath.Join(dir, "backup"), "--accept-loss").want(t, 0).wantStderr(t, release10SpareNotice)
	rooted.run(t, "ledger", "confirm-place", "--data", spare, "--take-backup").want(t, 0)
	for _, user := range []string{"operator", "auditor", "producer"} {
		copyUserKey(t, filepath.Join(dir, "ledger"), spare, user)
	}
	rooted.serve(t, spare)
	effectd(t, "get", "--data", spare, "--run-id", "lost", "--step", "finished").wantStdout(t, "succeeded")
	wantFormat8Letters(t, spare)
	effectd(t, "verify", "--data", spare).want(t, 0)
}

// The old spare is still evidence that a backup has lost entries.
func TestRelease10SpareNoticesAShortenedBackup(t *testing.T) {
	t.Parallel()
	in := invocation{dir: unpackFixture(t, "release10.tgz")}
	log := filepath.Join(in.dir, "backup", "log.jsonl")
	if err := os.WriteFile(log, []byte(strings.Join(strings.SplitAfter(readFile(t, log), "\n")[:10], "")), 0o600); err != nil {
		t.Fatal(err)
	}
	in.run(t, "recover", "--spare", "--data", "spare", "--from", "backup").want(t, 1).wantStderr(t, "the spare is ahead")
}
