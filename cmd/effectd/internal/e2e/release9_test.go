package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The fixture testdata/release9.tgz was created by effectd 0.9.0 (commit ec361f47). It contains:
//
//	ledger/        a data directory in log format 8, with its projection, ends.json and consumers.json
//	backup/        the ledger's continuous backup, with a keyring under format4RootKey
//	restored/      a confirmed restore of that backup, with default-limits.json and refusals.json
//	log.jsonl.zst  an export of the log
//	passports/     passports, named after their steps
//	*.json         saved output from 0.9.0, as in format6.tgz
//
// The operations are those of format8.tgz, except "keyless" and "trying". The operation "pay" has the
// steps paid, unknown, declined, replaced, queued and denial. The backup has been pruned, so it has only
// the second payload of "letter". The task "office" and a token of the producer expire in 2037.
//
// The restored ledger's effectd.yaml names no limits, and its log has a limit of 1,000 records. Its
// producer was refused once for the operation "unregistered".

// A ledger created by version 0.9.0 verifies as before. Its replies include all that version
// 0.9.0 returned, and its steps, keys and protected results are as before.
func TestRelease9LedgerOpensUnchanged(t *testing.T) {
	t.Parallel()
	forEachProjection(t, "release9.tgz", checkRelease9Ledger)
}

func checkRelease9Ledger(t *testing.T, dir string) {
	l := fixtureLedger{t, dir}
	wantSavedAudit(t, dir)
	wantSavedAudit(t, dir, "--export", "log.jsonl.zst")
	wantSavedAudit(t, dir, "--export", "backup/log.jsonl")
	l.do("verify", "--passport", filepath.Join(dir, "passports", "paid.json")).want(t, 0)

	node := withRootKey(format4RootKey).serve(t, filepath.Join(dir, "ledger"))
	l.wantSavedReplies(14, 3)
	// The saved choices already begin with the producer's correction.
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
	l.do("verify").want(t, 0)
	l.do("verify", "--export", "backup/log.jsonl").want(t, 0)
}

// A node takes an ends.json or a consumers.json that it cannot read for an empty one, so only their
// effects show that it still reads those of version 0.9.0.
func TestRelease9LedgerKeepsItsEndsAndConsumers(t *testing.T) {
	t.Parallel()
	l := fixtureLedger{t, unpackFixture(t, "release9.tgz")}
	data := filepath.Join(l.dir, "ledger")
	l.do("doctor").wantStdout(t, "task office expires at 2037-", "as of the node's last run")
	readCredentials := func() any {
		var ends map[string]any
		readJSON(t, filepath.Join(data, "ends.json"), &ends)
		return ends["credentials"]
	}
	credentials := readCredentials()
	if err := os.RemoveAll(filepath.Join(data, "nats/jetstream/EFFECTD/streams/EFFECTS/obs/audit-main-auditor")); err != nil {
		t.Fatal(err)
	}

	node := withRootKey(format4RootKey).serve(t, data)
	eventually(t, "the status reports the deleted consumer", func() bool {
		return slices.ContainsFunc(decodeJSON[wire.Status](t, l.do("ledger", "status", "--json")).Findings, func(f wire.Finding) bool {
			return strings.Contains(f.Message, "audit-main-auditor of main/auditor on EFFECTS was deleted")
		})
	})
	stopNode(t, node)
	wantSubset(t, "the credentials in ends.json", credentials, readCredentials())
}

// A ledger that version 0.9.0 has restored keeps the limits of its log, and its refused producer.
func TestRelease9RestoreKeepsItsLimitsAndRefusals(t *testing.T) {
	t.Parallel()
	data := filepath.Join(unpackFixture(t, "release9.tgz"), "restored")
	editFile(t, filepath.Join(data, "refusals.json"), func(text string) string { // a refusal is reported for an hour
		return regexp.MustCompile(`"at":"[^"]*"`).ReplaceAllString(text, `"at":"`+events.InstantOf(time.Now()).String()+`"`)
	})
	node := withRootKey(format4RootKey).serve(t, data)
	if got := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", data)).Limits.EffectRecords; got != 1000 {
		t.Errorf("the limit of records = %d, want 1000", got)
	}
	effectd(t, "attention", "--data", data).want(t, 1).wantStdout(t, "operation unregistered is not registered")
	stopNode(t, node)
	effectd(t, "verify", "--data", data).want(t, 0)
}

// A pruned backup made by version 0.9.0 and the root key are enough to restore the ledger, with the
// protected result that was not shredded.
func TestRelease9BackupRestores(t *testing.T) {
	t.Parallel()
	restored := checkBackupRestores(t, "release9.tgz")
	copyUserKey(t, filepath.Join(filepath.Dir(restored), "ledger"), restored, "producer")
	wantFormat8Letters(t, restored)
}
