package e2e

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/format8.tgz was created by effectd 0.8.0 (commit f3b64c5a). It contains:
//
//	ledger/         a data directory in log format 8, with its projection, anchor, keys and denials
//	backup/         the ledger's continuous backup, with a keyring under format4RootKey
//	log.jsonl.zst   an export of the log
//	passports/      passports, named after their steps
//	producer.token  a token that does not expire
//	performed       the key of each run of format6Program
//	*.json          saved output from 0.8.0, as in format6.tgz
//
// Each operation has a run of its own name. No effect is waiting to be sent. The operation "pay" has a
// business key, and "keyless" has none. Both have these steps:
//
//	paid, unknown, declined  succeeded, unclassified, and failed at no cost
//	revoked, replaced        declined, and then revoked, or paid with an amount of 600
//	stopped, reverted        declined, stopped by an invalid correction, and then left or paid with the first amount
//	denied, continued        only in "pay": denied by a mistaken policy, and then left or paid
//	queued, denial           only in "pay": queued requests that were paid, and denied
//	by-token, token-denial   only in "pay": requests with the token that were paid, and refused
//
// The keys of "job" are like those in format6.tgz. The protected operation "letter" has the keys "kept"
// and "shredded", whose results are "sent KEY". The backup has the payloads of both.

// A ledger created by version 0.8.0 verifies as before. Its replies include all that version
// 0.8.0 returned, and its steps, keys and protected results are as before.
func TestFormat8LedgerOpensUnchanged(t *testing.T) {
	t.Parallel()
	forEachProjection(t, "format8.tgz", checkFormat8Ledger)
}

func checkFormat8Ledger(t *testing.T, dir string) {
	l := fixtureLedger{t, dir}
	wantSavedAudit(t, dir)
	wantSavedAudit(t, dir, "--export", "log.jsonl.zst")
	wantSavedAudit(t, dir, "--export", "backup/log.jsonl")
	for _, step := range []string{"reverted", "continued", "stopped"} {
		l.do("verify", "--passport", filepath.Join(dir, "passports", step+".json")).want(t, 0)
	}

	node := withRootKey(format4RootKey).serve(t, filepath.Join(dir, "ledger"))
	l.wantSavedReplies(31, 6)
	l.wantSavedAttention()
	l.wantSameOnceKeys()
	wantFormat8Letters(t, filepath.Join(dir, "ledger"))
	for _, step := range []string{"paid", "unknown", "reverted", "continued", "by-token"} {
		x := decodeJSON[wire.Effect](t, l.do("prepare", "--json", "-t", "office", "-o", "pay", "--run-id", "pay", "--step", step+" again",
			`{"invoice":"`+step+`","amount":700}`))
		if x.Reason != events.ReasonDuplicate {
			t.Errorf("a new step for the invoice %s has the refusal %q, want %q", step, x.Reason, events.ReasonDuplicate)
		}
	}
	stopNode(t, node)
	l.do("verify").want(t, 0)
	l.do("verify", "--export", "backup/log.jsonl").want(t, 0)
}

// wantFormat8Letters repeats the calls of "letter". Only the result that was not shredded is readable.
func wantFormat8Letters(t *testing.T, data string) {
	t.Helper()
	c, err := client.Open(t.Context(), client.Config{Data: data, User: "producer"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	repeat := func(key string) (string, error) {
		return client.Once(t.Context(), "letter", key, map[string]string{"key": key}, func(context.Context) (string, error) {
			return "ran again", nil
		}, client.WithClient(c), client.WithTask("office"))
	}
	if got, err := repeat("kept"); got != "sent kept" || err != nil {
		t.Errorf("the kept letter returned %q, %v, want its result", got, err)
	}
	if got, err := repeat("shredded"); !errors.Is(err, client.ErrAlreadyDone) {
		t.Errorf("the shredded letter returned %q, %v, want %v", got, err, client.ErrAlreadyDone)
	}
}

// A backup made by version 0.8.0 and the root key are enough to restore the ledger.
func TestFormat8BackupRestores(t *testing.T) {
	t.Parallel()
	checkBackupRestores(t, "format8.tgz")
}
