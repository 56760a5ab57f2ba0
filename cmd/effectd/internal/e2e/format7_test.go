package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/format7.tgz was created by effectd 0.7.0 (commit 5af7944c). It contains:
//
//	ledger/        a data directory in log format 7, with its projection, anchor, keys and denials
//	backup/        the ledger's continuous backup, with a keyring under format4RootKey
//	log.jsonl.zst  an export of the log
//	passports/     passports, named after their steps
//	audit.cursor   the cursor file of a watch that has printed the 21 events in watched.jsonl
//	performed      the key of each run of format6Program
//	*.json         saved output from 0.7.0, as in format6.tgz, and a list of effects at format7Position
//
// The log is too short for an automatic checkpoint, so that release's Projection.Checkpoint was called
// between two runs of the node.
//
// Each operation has a run of its own name, and the task "paused" is paused. No effect is waiting to be
// sent. The operation "pay" has a business key, and "keyless" has none. Both have these steps:
//
//	paid, unknown, declined      succeeded, unclassified, and failed at no cost
//	revoked, reissued, replaced  declined, and then revoked, paid by retry --replace, or paid with an amount of 600
//	stopped                      unknown, and then stopped by a correction
//	returned                     corrected to no cost, with --release-key
//	queued, denial               only in "pay": queued requests that were paid, and denied
//
// The steps trying/kept-trying and held/holding, and the keys of "job", are like those in format6.tgz.
const format7Position = "108.0"

// A ledger created by version 0.7.0 verifies as before. After the upgrade, its replies include
// all that version 0.7.0 returned, and its steps and keys match as before.
func TestFormat7LedgerOpensUnchanged(t *testing.T) {
	t.Parallel()
	forEachProjection(t, "format7.tgz", checkFormat7Ledger)
}

func checkFormat7Ledger(t *testing.T, dir string) {
	l := fixtureLedger{t, dir}
	wantSavedAudit(t, dir)
	wantSavedAudit(t, dir, "--export", "log.jsonl.zst")
	wantSavedAudit(t, dir, "--export", "backup/log.jsonl")
	for _, step := range []string{"reissued", "revoked", "stopped", "returned"} {
		l.do("verify", "--passport", filepath.Join(dir, "passports", step+".json")).want(t, 0)
	}

	node := withRootKey(format4RootKey).serve(t, filepath.Join(dir, "ledger"))
	l.do("ledger", "upgrade").want(t, 0)
	if s := decodeJSON[wire.Status](t, l.do("ledger", "status", "--json")); s.Format != events.NewestLogFormat || !s.Trusted || len(s.Pauses) != 1 {
		t.Errorf("format %d, trusted %t, %d pauses, want format %d, trusted, 1 pause", s.Format, s.Trusted, len(s.Pauses), events.NewestLogFormat)
	}
	l.wantSavedReplies(30, 6)
	l.wantSavedAttention()
	l.wantSameOnceKeys()
	for _, step := range []string{"paid", "unknown", "reissued"} {
		prepare := func(operation, name string) wire.Effect {
			return decodeJSON[wire.Effect](t, l.do("prepare", "--json", "-t", "office", "-o", operation, "--run-id", operation, "--step", name,
				`{"invoice":"`+step+`","amount":700}`))
		}
		if x := prepare("keyless", step); !x.Repeat {
			t.Errorf("repeating the step %s created effect %s, want a repeat", step, x.EffectID)
		}
		if x := prepare("pay", step+" again"); x.Reason != events.ReasonDuplicate {
			t.Errorf("a new step for the invoice %s has the refusal %q, want %q", step, x.Reason, events.ReasonDuplicate)
		}
	}
	stopNode(t, node)
	l.do("verify").want(t, 0)
	l.do("verify", "--export", "backup/log.jsonl").want(t, 0)
}

// A checkpoint and a cursor file of version 0.7.0 stay in use after the upgrade.
func TestFormat7CheckpointAndCursorContinue(t *testing.T) {
	t.Parallel()
	l := fixtureLedger{t, unpackFixture(t, "format7.tgz")}
	withRootKey(format4RootKey).serve(t, filepath.Join(l.dir, "ledger"))
	l.do("ledger", "upgrade").want(t, 0)

	var was map[string]any
	readJSON(t, filepath.Join(l.dir, "past.json"), &was)
	past := l.do("list", "--json", "--as-of", format7Position).want(t, 0).wantStderr(t, "started from the node's checkpoint")
	wantSubset(t, "past.json", was, decodeMap(t, past))

	all := l.do("watch", "--json", "--from", "1", "--count", "30").want(t, 0).out
	want := strings.TrimPrefix(all, readFile(t, filepath.Join(l.dir, "watched.jsonl")))
	if got := l.do("watch", "--json", "--cursor-file", filepath.Join(l.dir, "audit.cursor"), "--count", "9").want(t, 0).out; got != want {
		t.Errorf("events after the cursor =\n%s\nwant\n%s", got, want)
	}
}

// A backup made by version 0.7.0 and the root key are enough to restore the ledger.
func TestFormat7BackupRestores(t *testing.T) {
	t.Parallel()
	checkBackupRestores(t, "format7.tgz")
}
