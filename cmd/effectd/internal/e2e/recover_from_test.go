package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	testRootKey  = "the first root key, of 32 characters or more"
	otherRootKey = "the other root key, of 32 characters or more"
)

func withRootKey(key string) invocation {
	return invocation{env: map[string]string{"EFFECTD_ROOT_KEY": key}}
}

func (i invocation) serve(t *testing.T, dir string, args ...string) *backgroundCmd {
	t.Helper()
	return i.start(t, serveArgs(dir, args)...).wantReady(t)
}

// A backedUpLedger is a running ledger with a task named "shop", a root key, a backup and an archive.
type backedUpLedger struct {
	dir, backup, archive string
	notes                string // the directory of the operation "hush"
	service              *payments.Service
	node                 *backgroundCmd
}

func startBackedUpLedger(t *testing.T, settings string) *backedUpLedger {
	t.Helper()
	l := &backedUpLedger{dir: newLedgerDir(t), backup: t.TempDir(), archive: t.TempDir(), notes: t.TempDir()}
	l.service = setUpChargeService(t, l.dir)
	writeFileInDir(t, l.dir, "effectd.yaml", fmt.Sprintf("backup: %s\nbackup_every: 50ms\narchive: {dir: %s}\n%s", l.backup, l.archive, settings))
	writeFileInDir(t, l.dir, "operations/hush.yaml", strings.ReplaceAll(secretNoteContract, "ROOT", l.notes))
	effectd(t, "archive", "enable", "--data", l.dir).want(t, 0)
	l.node = withRootKey(testRootKey).serve(t, l.dir)
	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000000", "--holder", "main/producer", "--data", l.dir).want(t, 0)
	eventually(t, "the backup has a keyring", func() bool { return exists(filepath.Join(l.backup, "keyring.json")) })
	awaitTextInFile(t, filepath.Join(l.backup, "log.jsonl"), `"type":"task-opened"`)
	return l
}

func awaitTextInFile(t *testing.T, file, want string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s contains %q", file, want), func() bool {
		text, _ := os.ReadFile(file) // it may not exist yet
		return strings.Contains(string(text), want)
	})
}

// awaitSettledInBackup waits until a backup directory has the settlements of n effects. Stopping the
// node does not ensure that, because it gives up its last update on a slow disk.
func awaitSettledInBackup(t *testing.T, backup string, n int) {
	t.Helper()
	eventually(t, fmt.Sprintf("the backup has %d settled effects", n), func() bool {
		text, _ := os.ReadFile(filepath.Join(backup, "log.jsonl")) // it may not exist yet
		return strings.Count(string(text), `"type":"settled"`) >= n
	})
}

func readFilesBelow(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			text, err := os.ReadFile(path)
			files[path] = string(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// copyUserKey copies a key that its user kept on another machine.
func copyUserKey(t *testing.T, from, to, name string) {
	t.Helper()
	key, err := os.ReadFile(filepath.Join(from, "keys", name+".nk"))
	if err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, to, "keys/"+name+".nk", string(key))
}

func supplyChargeSecret(t *testing.T, dir string) {
	t.Helper()
	if err := os.Mkdir(filepath.Join(dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "secrets/"+payments.Token, "secret\n")
}

func submitHushed(t *testing.T, dir, causal string) wire.Effect {
	t.Helper()
	return decodeJSON[wire.Effect](t, effectd(t, "submit", "--json", "--data", dir, "-t", "shop", "-o", "hush", "--run-id", "r", "--causal-id", causal,
		"--wait", "terminal", `{"name":"`+causal+`","text":"b"}`).want(t, 0))
}

// The backup and the root key are enough to restore an archived ledger whose keys were rotated. The
// restored ledger leaves the backup and the archive alone until it takes them over.
func TestRestoreFromBackupAlone(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	paid, hushed := submitPayment(t, l.dir, "paid"), submitHushed(t, l.dir, "hushed")
	effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	for _, key := range []string{"heads", "payloads"} {
		effectd(t, "keys", "rotate", key, "--data", l.dir).want(t, 0)
	}
	later := submitHushed(t, l.dir, "later")
	awaitSettledInBackup(t, l.backup, 3)
	stopNode(t, l.node)
	before := readFilesBelow(t, l.backup, l.archive)
	for name, secret := range readFilesBelow(t, filepath.Join(l.dir, "keys")) {
		for file, text := range before {
			if filepath.Ext(name) != ".json" && strings.Contains(text, strings.TrimSpace(secret)) {
				t.Errorf("%s contains %s, want no readable key in the backup", file, name)
			}
		}
	}

	dir := filepath.Join(t.TempDir(), "new")
	restore := []string{"recover", "--data", dir, "--from", l.backup, "--accept-loss"}
	withRootKey(testRootKey).run(t, restore...).want(t, 0).wantStdout(t, payments.Token, "user rotate operator", "--allow",
		"confirm-place --data "+dir+" --show", "confirm-place --data "+dir+" --take-backup", "effectd serve")
	effectd(t, "doctor", "--data", dir).wantStdout(t, "user rotate operator", "user rotate producer", "user rotate approver", "user rotate auditor")
	if exists(filepath.Join(dir, "keys", "operator.nk")) || exists(filepath.Join(dir, "secrets")) {
		t.Error("a user's key or a secret was restored, want neither in the backup")
	}
	effectd(t, "verify", "--data", dir).want(t, 0)
	effectd(t, "user", "rotate", "operator", "--data", dir).want(t, 0)
	node := withRootKey(testRootKey).serve(t, dir)
	effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
	withRootKey(testRootKey).run(t, restore...).want(t, 1).wantStderr(t, "a ledger already exists")
	copyUserKey(t, l.dir, dir, "producer")
	if again := submitPayment(t, dir, "paid"); !again.Repeat || again.EffectID != paid.EffectID {
		t.Errorf("the repeat gave effect %s, want %s", again.EffectID, paid.EffectID)
	}
	for causal, want := range map[string]events.EffectID{"hushed": hushed.EffectID, "later": later.EffectID} {
		if again := submitHushed(t, dir, causal); again.EffectID != want {
			t.Errorf("the repeat of %s gave effect %s, want %s", causal, again.EffectID, want)
		}
	}
	wantAliceCharged(t, l.service, 1)
	effectd(t, "ledger", "confirm-place", "--data", dir, "--allow", "hush").want(t, 0)
	supplyChargeSecret(t, dir)
	submitPayment(t, dir, "new")
	wantAliceCharged(t, l.service, 2)
	effectd(t, "ledger", "status", "--data", dir).want(t, 0).wantStdout(t, "has no backup")
	effectd(t, "archive", "run", "--keep", "0s", "--data", dir).wantStderr(t, "--take-backup")
	stopNode(t, node)
	if !maps.Equal(before, readFilesBelow(t, l.backup, l.archive)) {
		t.Error("the restored ledger changed the backup or the archive, want no change before --take-backup")
	}

	node = withRootKey(testRootKey).serve(t, dir)
	effectd(t, "ledger", "confirm-place", "--data", dir, "--take-backup").want(t, 0).wantStdout(t, "has taken the original")
	effectd(t, "archive", "run", "--keep", "0s", "--data", dir).want(t, 0)
	if r := effectd(t, "ledger", "status", "--data", dir).want(t, 0); strings.Contains(r.out, "has no backup") {
		t.Errorf("the status still warns, want no warning after --take-backup:\n%s", r.out)
	}
	stopNode(t, node)
	second := filepath.Join(t.TempDir(), "second")
	withRootKey(testRootKey).run(t, "recover", "--data", second, "--from", l.backup, "--accept-loss").want(t, 0)
	effectd(t, "ledger", "confirm-place", "--data", second).want(t, 0)
	copyUserKey(t, l.dir, second, "producer")
	serve(t, second)
	if again := submitPayment(t, second, "new"); !again.Repeat {
		t.Error("a second restore does not know the effect, want it in the backup that was taken over")
	}
}

// A drill and its original both keep working while the original backs up and archives.
func TestDrillBesideRunningOriginal(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	submitPayment(t, l.dir, "first")
	effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	drill := filepath.Join(t.TempDir(), "drill")
	withRootKey(testRootKey).run(t, "recover", "--data", drill, "--from", l.backup, "--accept-loss").want(t, 0)
	effectd(t, "user", "rotate", "operator", "--data", drill).want(t, 0)
	effectd(t, "ledger", "confirm-place", "--data", drill, "--allow", "hush").want(t, 0)
	for round := range 2 {
		node := withRootKey(testRootKey).serve(t, drill)
		effectd(t, "task", "open", fmt.Sprint("drill", round), "--holder", "main/producer", "--data", drill).want(t, 0)
		submitPayment(t, l.dir, fmt.Sprint("beside", round))
		effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
		effectd(t, "ledger", "status", "--data", l.dir).want(t, 0)
		effectd(t, "ledger", "status", "--data", drill).want(t, 0)
		stopNode(t, node)
	}
	wantAliceCharged(t, l.service, 3)
}

// A keyring that the root key does not decrypt is kept, and a new key is not used until it is stored.
func TestKeyringIsNeverReplacedOrBypassed(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	stopNode(t, l.node)
	read := func(name string) []byte {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(l.backup, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	before := read("keyring.json")
	withRootKey("short").run(t, serveArgs(l.dir, nil)...).want(t, 1).wantStderr(t, "at least 32 characters")
	effectd(t, "keys", "rotate", "heads", "--data", l.dir).want(t, 0)
	node := withRootKey(otherRootKey).serve(t, l.dir)
	if r := effectd(t, "ledger", "status", "--data", l.dir); r.code == 0 || !strings.Contains(r.out, "keyring") {
		t.Errorf("exit code %d, want a problem with the keyring:\n%s", r.code, r.out)
	}
	effectd(t, "keys", "rotate", "payloads", "--data", l.dir).want(t, 1).wantStderr(t, "keeps using the previous key")
	hushed := submitHushed(t, l.dir, "hushed")
	awaitSettledInBackup(t, l.backup, 1)
	awaitTextInFile(t, filepath.Join(l.backup, "payloads.jsonl"), "\n")
	stopNode(t, node)
	if !bytes.Equal(read("keyring.json"), before) || bytes.Contains(read("log.jsonl"), []byte("key-changed")) {
		t.Fatal("the keyring was replaced or a new key was recorded, want neither with a wrong root key")
	}
	restore := func(i invocation, dir string) cmdResult {
		t.Helper()
		return i.run(t, "recover", "--data", dir, "--from", l.backup, "--accept-loss")
	}
	dir := t.TempDir()
	restore(withRootKey(testRootKey), dir).want(t, 0)
	effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
	copyUserKey(t, l.dir, dir, "producer")
	serve(t, dir)
	// Only the key that sealed a payload can recognize its repeat.
	if again := submitHushed(t, dir, "hushed"); again.EffectID != hushed.EffectID {
		t.Errorf("the repeat gave effect %s, want %s", again.EffectID, hushed.EffectID)
	}

	rotating := withRootKey(otherRootKey)
	rotating.env["EFFECTD_ROOT_KEY_PREVIOUS"] = testRootKey
	node = rotating.serve(t, l.dir)
	eventually(t, "both new keys are in use", func() bool { return bytes.Count(read("log.jsonl"), []byte("key-changed")) >= 2 })
	stopNode(t, node)
	restore(withRootKey(testRootKey), t.TempDir()).want(t, 1).wantStderr(t, "root key")
	restore(invocation{env: map[string]string{"EFFECTD_ROOT_KEY_FILE": writeTempFile(t, "root", otherRootKey+"\n")}}, t.TempDir()).want(t, 0)
}

func TestRestoreNamesCauseOfFailure(t *testing.T) {
	t.Parallel()
	l := startBackedUpLedger(t, "")
	stopNode(t, l.node)
	change := func(name string, f func(string) string) func(string) {
		return func(backup string) { editFile(t, filepath.Join(backup, name), f) }
	}
	for _, c := range []struct {
		key        string
		change     func(backup string)
		want       string
		verifyCode int
	}{
		{otherRootKey, func(string) {}, "the root key is not the key that encrypted the keyring", 1},
		{"", func(string) {}, "set EFFECTD_ROOT_KEY", 0},
		{testRootKey, func(b string) { os.RemoveAll(b) }, "there is no backup", 1},
		{testRootKey, func(b string) { os.Remove(filepath.Join(b, "keyring.json")) }, "has no keyring", 1},
		{testRootKey, change("keyring.json", func(s string) string { return strings.Replace(s, `"sealed":"`, `"sealed":"AAAA`, 1) }), "the keyring is damaged", 1},
		{testRootKey, change("log.jsonl", func(s string) string { return strings.Replace(s, `"operator"`, `"operatox"`, 1) }), "the backup is damaged", 1},
	} {
		backup, dir := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "new")
		if err := os.CopyFS(backup, os.DirFS(l.backup)); err != nil {
			t.Fatal(err)
		}
		c.change(backup)
		if r := withRootKey(c.key).run(t, "verify", "--from", backup); !strings.Contains(r.out+r.err, c.want) && r.code == 0 || r.code != c.verifyCode {
			t.Errorf("verify: exit code %d, want %d and %q:\n%s%s", r.code, c.verifyCode, c.want, r.out, r.err)
		}
		r := withRootKey(c.key).run(t, "recover", "--data", dir, "--from", backup, "--accept-loss")
		if r.code == 0 || !strings.Contains(r.err, c.want) || exists(dir) {
			t.Errorf("exit code %d, directory created = %v, want a failure with %q that creates nothing:\n%s", r.code, exists(dir), c.want, r.err)
		}
	}
	wrongFile := invocation{env: map[string]string{"EFFECTD_ROOT_KEY_FILE": writeTempFile(t, "root", otherRootKey)}}
	wrongFile.run(t, "recover", "--data", t.TempDir(), "--from", l.backup, "--accept-loss").want(t, 1).wantStderr(t, "check EFFECTD_ROOT_KEY_FILE")
}

// The log and the archive show what a backup directory should contain.
func TestVerifyFindsWhatABackupLacks(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	early := readFile(t, filepath.Join(l.backup, "keyring.json"))
	effectd(t, "keys", "rotate", "payloads", "--data", l.dir).want(t, 0)
	effectd(t, "prepare", "--data", l.dir, "-t", "shop", "-o", "hush", "--run-id", "r", "--causal-id", "open", `{"name":"a","text":"b"}`).want(t, 0)
	effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	eventually(t, "the backup has the new key", func() bool { return strings.Contains(readFile(t, filepath.Join(l.backup, "log.jsonl")), "key-changed") })
	stopNode(t, l.node)
	older := filepath.Join(t.TempDir(), "older")
	if err := os.CopyFS(older, os.DirFS(l.backup)); err != nil {
		t.Fatal(err)
	}
	verify := func(backup string) cmdResult { return withRootKey(testRootKey).run(t, "verify", "--from", backup) }
	verify(older).want(t, 0).wantStdout(t, "The backup ends at entry", "The root key decrypts the keyring")
	node := withRootKey(testRootKey).serve(t, l.dir)
	effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	stopNode(t, node)
	verify(older).want(t, 0).wantStdout(t, "is outdated or has lost its newest entries")
	writeFileInDir(t, older, "keyring.json", early)
	verify(older).want(t, 1).wantStderr(t, "lacks the payload key")
	os.Remove(filepath.Join(l.backup, "payloads.jsonl"))
	verify(l.backup).want(t, 1).wantStderr(t, "a restore needs 1 protected payload that is missing")
}

// The backups of released versions restore with their keys, and their directories keep working.
func TestRestoreFromReleasedVersions(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for fixture, request := range map[string][]string{
		"format2.tgz": {"-o", "sealed", "--causal-id", "sealed", `{"account":"acct-1","amount":700}`},
		"format3.tgz": {"-o", "pay", "--causal-id", "paid", `{"invoice":"paid","amount":700}`},
	} {
		t.Run(fixture, func(t *testing.T) {
			t.Parallel()
			dir := unpackFixture(t, fixture)
			backup, fresh := filepath.Join(dir, "backup"), filepath.Join(dir, "new")
			do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", fresh)...) }
			if err := errors.Join(os.Mkdir(fresh, 0o700), os.Rename(filepath.Join(dir, "ledger", "keys"), filepath.Join(fresh, "keys"))); err != nil {
				t.Fatal(err)
			}
			if exists(filepath.Join(dir, "archive")) {
				writeFileInDir(t, fresh, "effectd.yaml", "backup: ../backup\narchive: {dir: ../archive}\n")
			}
			effectd(t, "verify", "--from", backup).want(t, 1).wantStderr(t, "has no keyring", "EFFECTD_BACKUP_KEYS=false")
			effectd(t, "recover", "--spare", "--from", backup, "--data", t.TempDir()).want(t, 1).wantStderr(t, "has no keyring")
			do("recover", "--from", backup, "--accept-loss").want(t, 0)
			do("ledger", "confirm-place", "--take-backup").want(t, 0)
			appendToFile(t, filepath.Join(fresh, "effectd.yaml"), "\nbackup_every: 50ms\n")
			node := serve(t, fresh)
			do(append([]string{"submit", "-t", "office", "--run-id", "monday"}, request...)...).want(t, 0).wantStdout(t, "succeeded", "repeat")
			if usage := decodeJSON[wire.UsageReply](t, do("ledger", "usage", "--json").want(t, 0)); usage.Payloads.Count != 1 {
				t.Errorf("%d sealed payloads were restored, want 1", usage.Payloads.Count)
			}
			if exists(filepath.Join(dir, "archive")) {
				do("archive", "run", "--keep", "0s").want(t, 0)
			}
			// The confirmation shows that the restored ledger has taken the backup over.
			awaitTextInFile(t, filepath.Join(backup, "log.jsonl"), `"confirmed":`)
			stopNode(t, node)
			do("verify").want(t, 0)
			effectd(t, "verify", "--from", backup).want(t, 0)
		})
	}
}

// A backup without a keyring, as earlier versions wrote it, restores with the keys alone.
func TestRestoreWithSuppliedKeys(t *testing.T) {
	t.Parallel()
	l := startBackedUpLedger(t, "")
	stopNode(t, l.node)
	os.Remove(filepath.Join(l.backup, "keyring.json"))
	dir := t.TempDir()
	if err := os.Rename(filepath.Join(l.dir, "keys"), filepath.Join(dir, "keys")); err != nil {
		t.Fatal(err)
	}
	os.Remove(l.notes)
	writeFileInDir(t, dir, "effectd.yaml", "# no backup\n")
	effectd(t, "recover", "--data", dir, "--from", l.backup, "--accept-loss").want(t, 0).wantStdout(t, "create these directories", l.notes)
	effectd(t, "ledger", "confirm-place", "--data", dir, "--take-backup").want(t, 0)
	supplyChargeSecret(t, dir)
	serve(t, dir)
	effectd(t, "ledger", "status", "--data", dir).wantStdout(t, "has no backup, because its settings name none")
	submitPayment(t, dir, "first")
	wantAliceCharged(t, l.service, 1)
}

// New servers can be configured before the log is restored to them.
func TestRestoreFromBackupToServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, singleReplicaConfig)
	paid := submitPayment(t, l.dir, "paid")
	effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	stopNode(t, l.node)
	store := t.TempDir()
	want := effectd(t, "nats-config", "--data", l.dir, "--store", store).want(t, 0).out
	dir := filepath.Join(t.TempDir(), "new")
	restore := []string{"recover", "--data", dir, "--from", l.backup, "--accept-loss"}
	withRootKey(testRootKey).run(t, restore...).want(t, 0)
	for _, from := range []string{dir, copyKeysAndConfig(t, l.dir)} {
		if got := effectd(t, "nats-config", "--data", from, "--store", store).want(t, 0).out; got != want {
			t.Errorf("nats-config in %s =\n%s\nwant\n%s", from, got, want)
		}
	}
	direct := filepath.Join(t.TempDir(), "direct")
	for range 2 {
		if got := withRootKey(testRootKey).run(t, "nats-config", "--data", direct, "--store", store, "--from", l.backup).want(t, 0).out; got != want {
			t.Errorf("nats-config --from =\n%s\nwant\n%s", got, want)
		}
	}
	withRootKey(testRootKey).run(t, "nats-config", "--data", l.dir, "--from", l.backup).want(t, 1).wantStderr(t, "a ledger already exists")
	_, url := startNATS(t, want)
	withRootKey(testRootKey).run(t, append(restore, "--nats", url)...).want(t, 0).wantStdout(t, "--nkey")
	effectd(t, "ledger", "confirm-place", "--data", dir, "--take-backup").want(t, 0)
	node := withRootKey(testRootKey).serve(t, dir, "--nats", url, "--nkey", filepath.Join(dir, "keys", "ledger.nk"))
	copyUserKey(t, l.dir, dir, "producer")
	if again := submitPayment(t, dir, "paid"); again.EffectID != paid.EffectID {
		t.Errorf("the repeat gave effect %s, want %s", again.EffectID, paid.EffectID)
	}
	effectd(t, "verify", "--data", dir).want(t, 0)
	wantAliceCharged(t, l.service, 1)

	// A node connects with its ledger key before it can write the keyring, so the key is stored earlier.
	stopNode(t, node)
	effectd(t, "keys", "rotate", "ledger", "--data", dir).want(t, 0)
	effectd(t, "keys", "rotate", "ledger", "--finish", "--data", dir).want(t, 1).wantStderr(t, "not in the backup's keyring yet")
	stopNode(t, withRootKey(testRootKey).serve(t, dir, "--nats", url, "--nkey", filepath.Join(dir, "keys", "ledger.nk")))
	effectd(t, "keys", "rotate", "ledger", "--finish", "--data", dir).want(t, 0)
	again := filepath.Join(t.TempDir(), "again")
	withRootKey(testRootKey).run(t, "nats-config", "--data", again, "--from", l.backup).want(t, 0)
	if readFile(t, filepath.Join(again, "keys", "ledger.nk.next")) != readFile(t, filepath.Join(dir, "keys", "ledger.nk")) {
		t.Error("the restored next key is not the key that the node now uses")
	}
}

func TestOperationCannotNameRootKey(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"EFFECTD_ROOT_KEY", "EFFECTD_ROOT_KEY_FILE", "EFFECTD_ROOT_KEY_PREVIOUS"} {
		file := writeTempFile(t, "charge.yaml", strings.ReplaceAll(payments.Contract("http://127.0.0.1:1"), payments.Token, name))
		if r := effectd(t, "operation", "check", file); r.code == 0 || !strings.Contains(r.out+r.err, "reserved for the root key") {
			t.Errorf("%s: exit code %d, want a refusal:\n%s%s", name, r.code, r.out, r.err)
		}
	}
}

func TestCopyIsRecognizedByItsContent(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	stopNode(t, l.node)
	export := filepath.Join(t.TempDir(), "log.jsonl.zst")
	effectd(t, "export", "--data", l.dir, "--out", export).want(t, 0)
	for _, flag := range []string{"--from", "--export", "--backup"} {
		effectd(t, "verify", flag, l.backup).want(t, 0).wantStdout(t, "Every rule holds", "keyring")
		effectd(t, "verify", flag, export).want(t, 0).wantStdout(t, "Every rule holds")
	}
	effectd(t, "replay", "--backup", l.backup).want(t, 0)
	effectd(t, "recover", "--data", l.dir, "--backup", l.backup).want(t, 0)
	effectd(t, "recover", "--data", l.dir, "--from", export).want(t, 0)
}

func TestEverySourceFlagRestoresBackupIntoEmptyDirectory(t *testing.T) {
	t.Parallel()
	l := startBackedUpLedger(t, "")
	stopNode(t, l.node)
	for flag, source := range map[string]string{"--backup": l.backup, "--export": filepath.Join(l.backup, "log.jsonl")} {
		withRootKey(testRootKey).run(t, "recover", "--data", t.TempDir(), flag, source, "--accept-loss").want(t, 0).wantStdout(t, "The ledger was restored")
	}
}

func TestRecoverNamesAMissingBackup(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "missing")
	effectd(t, "recover", "--data", t.TempDir(), "--backup", missing, "--accept-loss").want(t, 1).wantStderr(t, "there is no backup in "+missing)
}

// payMany requests the same payments each time that it is called, and waits for them to succeed.
func payMany(t *testing.T, url, key string, count int) {
	t.Helper()
	c, err := client.Open(t.Context(), client.Config{URL: url, KeyFile: key})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var all errgroup.Group
	all.SetLimit(64)
	for i := range count {
		all.Go(func() error {
			r, err := c.Do(t.Context(), client.Request{Task: "shop", Run: fmt.Sprint("run-", i/500), Step: strconv.Itoa(i), Operation: "charge",
				Payload: map[string]any{"account": "alice", "amount": 1}})
			if s, ok := r.(client.Settled); err == nil && (!ok || s.Outcome != "succeeded") {
				err = fmt.Errorf("payment %d: %v, want success", i, r)
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
}

// runWithoutDeadline runs a command whose duration depends on the size of the ledger and the speed
// of the machine. The -timeout flag of go test still detects a hang.
func (i invocation) runWithoutDeadline(t *testing.T, args ...string) cmdResult {
	var out, errs syncBuffer
	code := i.execute(t.Context(), strings.NewReader(i.stdin), &out, &errs, args)
	return cmdResult{code, out.String(), errs.String()}
}

// A machine with a large archived ledger is deleted, and is restored from its backup and the root
// key, to the embedded server and to a new cluster. With -short, the ledger is small.
func TestRestoreLargeLedger(t *testing.T) {
	tiertest.Soak(t)
	requireNATSServer(t)
	effects := 100_000
	if testing.Short() {
		effects = 500
	}
	l := startBackedUpLedger(t, "limits: {profile: service}\n"+longFailoverTimeoutConfig)
	effectd(t, "task", "amend", "shop", "-b", fmt.Sprint("effects=", effects), "--data", l.dir).want(t, 0)
	producer := filepath.Join(t.TempDir(), "producer.nk")
	if err := os.Rename(filepath.Join(l.dir, "keys", "producer.nk"), producer); err != nil {
		t.Fatal(err)
	}
	payMany(t, parseReadyLine(t, l.node).NATSURL, producer, effects)
	invocation{}.runWithoutDeadline(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	stopNode(t, l.node)
	if err := os.RemoveAll(l.dir); err != nil {
		t.Fatal(err)
	}
	owner := withRootKey(testRootKey)
	resume := func(t *testing.T, dir string, flags ...string) {
		supplyChargeSecret(t, dir)
		node := owner.serve(t, dir, flags...)
		invocation{}.runWithoutDeadline(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
		payMany(t, parseReadyLine(t, node).NATSURL, producer, effects)
		if all, again := l.service.Charges(); all != effects || again != 0 {
			t.Errorf("%d charges and %d repeated sends, want %d and 0", all, again, effects)
		}
	}
	t.Run("embedded", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "new")
		owner.runWithoutDeadline(t, "recover", "--data", dir, "--from", l.backup, "--accept-loss").want(t, 0)
		resume(t, dir)
	})
	t.Run("cluster", func(t *testing.T) {
		port := strconv.Itoa(porttest.Free(t))
		c := &runbookCluster{T: t, dir: t.TempDir(), url: "nats://127.0.0.1:" + port, blocks: parseShellBlocks(strings.ReplaceAll(readDocPage(t, "cluster.md"), "4222", port))}
		c.data = filepath.Join(c.dir, "effectd-data")
		restore := []string{"recover", "--data", c.data, "--from", l.backup, "--accept-loss", "--nats", c.url}
		owner.runWithoutDeadline(t, restore...).wantStderr(t, "effectd nats-config")
		for _, b := range c.blocks {
			if _, configure, found := strings.Cut(b.text, "for n in 1 2 3; do"); found && strings.HasPrefix(b.text, "effectd nats-config > ") {
				docShellBlock{text: "for n in 1 2 3; do" + configure}.run(t, c.dir)
			}
		}
		for i := range c.servers {
			c.startServer(i)
		}
		// Without a source, recover changes nothing, and its hint shows that JetStream has replied.
		eventually(t, "the cluster has formed", func() bool {
			r := c.runCommand(append([]string{"recover"}, c.flags()...)...)
			return strings.Contains(r.err, "pass --accept-loss")
		})
		owner.runWithoutDeadline(t, restore...).want(t, 0)
		resume(t, c.data, c.flags()...)
	})
}
