package recoverytest

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/wire"
)

// pauseAndEnqueue leaves requests with [testnode.ProtectedNote] in the queue. Together they need a part.
func pauseAndEnqueue(r *testnode.Fixture, steps ...string) {
	testnode.MustCall(r, func(ctx context.Context) (wire.PauseReply, error) {
		return r.UserClient("operator").Pause(ctx, wire.PauseRequest{Reason: "test"})
	})
	for _, step := range steps {
		request := testnode.NewProtectedCharge("r", step)
		request.Payload = events.Raw(strings.Replace(string(request.Payload), `"}`, strings.Repeat("x", 30_000)+`"}`, 1))
		r.Enqueue("producer", wire.SubmitRequest{PrepareRequest: request})
	}
}

// Invariant B18. A backup without a keyring has a plain queue, like every backup before log format 9.
func TestPlainQueueLeavesEveryGeneration(t *testing.T) {
	t.Parallel()
	forEachBackup(t, func(t *testing.T, location string, read func() map[string][]byte) {
		original := testnode.New(t, testnode.NewService(t))
		original.WriteFile("effectd.yaml", "backup: "+location+"\nbackup_every: 24h\n")
		original.Start()
		original.OpenTask("shop", 1000)
		pauseAndEnqueue(original, "a", "b", "c")
		original.BackUp()
		original.Stop()
		if findText(read(), testnode.ProtectedNote) == nil {
			t.Fatal("the backup has no plain request, want one")
		}
		older := filepath.Join(location, backupstore.OlderPrefix+"1")
		if site.PathExists(location) {
			copyDir(t, copyToTempDir(t, location), older)
		}

		r := newRestoreTarget(t, original, false)
		copyDir(t, original.OpenHome().KeysDir(), filepath.Join(r.Dir, "keys"))
		r.mustRestore(location)
		_, err := offline.ConfirmPlace(offline.PlaceOptions{Data: r.Dir, Rules: "log", TakeBackup: true}, testnode.FoldAndCheck(t, r.ReadStoredLog()))
		testnode.Must(t, err)
		r.Start()
		r.BackUp()
		if got := findText(read(), testnode.ProtectedNote); got != nil {
			t.Errorf("a plain request is in %v, want none", got)
		}
		if site.PathExists(location) {
			again := newRestoreTarget(t, original, false)
			again.mustRestore(older)
			wantRestoredRequests(again.Fixture, 3)
		}
	})
}

func wantRestoredRequests(r *testnode.Fixture, want int) {
	r.Helper()
	text, _ := os.ReadFile(site.RestoredRequestsFile(r.Dir))
	if got := strings.Count(string(text), wire.RequestsSubject("main", "producer")); got != want {
		r.Errorf("%d requests were restored, want %d", got, want)
	}
}

// The copy is replaced as soon as it has to be encrypted, although the queue has not changed.
func TestQueueIsEncryptedOnceAnOperationIsProtected(t *testing.T) {
	t.Parallel()
	forEachBackup(t, func(t *testing.T, location string, read func() map[string][]byte) {
		s := testnode.NewService(t)
		r := testnode.New(t, s)
		r.WriteFile("effectd.yaml", "backup: "+location+"\nbackup_every: 24h\n")
		r.Start()
		r.OpenTask("shop", 1000)
		pauseAndEnqueue(r, "a", "b", "c")
		r.BackUp()
		r.WriteFile("operations/letter.yaml", "{name: letter, version: 1, payload: protected, adapter: {kind: caller}}")
		r.Reload()
		r.BackUp()
		r.BackUp() // deletes the unused part
		if got := findText(read(), testnode.ProtectedNote); got != nil {
			t.Errorf("a plain request is in %v, want none", got)
		}
	})
}

func TestEncryptedQueueIsRestoredAcrossRotations(t *testing.T) {
	t.Parallel()
	forEachBackup(t, func(t *testing.T, location string, read func() map[string][]byte) {
		l := startProtectedLedger(t, location)
		pauseAndEnqueue(l.Fixture, "a", "b", "c")
		l.BackUp()
		_, err := l.OpenHome().RotatePayloads()
		testnode.Must(t, err)
		l.Reload()
		l.Enqueue("producer", wire.SubmitRequest{PrepareRequest: testnode.NewProtectedCharge("r", "d")})
		l.BackUp()
		l.Stop()
		if got := findText(read(), testnode.ProtectedNote); got != nil {
			t.Errorf("a plain request is in %v, want none", got)
		}
		end := testnode.FoldAndCheck(t, l.ReadStoredLog())
		for want, root := range map[string]home.RootKeys{"verified": testRootKeys, "encrypted": {}} {
			if report, err := offline.CheckBackup(t.Context(), location, root, end); err != nil || report.Keyring != want {
				t.Errorf("CheckBackup = %+v, %v, want the keyring %s", report, err, want)
			}
		}
		r := newRestoreTarget(t, l.Fixture, false)
		_, err = offline.UpdateSpare(t.Context(), embedded.Options{Data: r.Dir}, location)
		testnode.Must(t, err)
		r.mustRestore(location)
		wantRestoredRequests(r.Fixture, 4)
	})
}

func TestRecoveryNeverDropsEncryptedRequestsSilently(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir())
	pauseAndEnqueue(l.Fixture, "a", "b")
	l.BackUp()
	l.Stop()
	l.Remove("keys/payload.xk")
	(&queueRollback{Fixture: l.Fixture}).removeStreams(wire.RequestStream)
	o := offline.RecoverOptions{Options: l.Opts}
	o.RootKeys = home.RootKeys{}
	if _, err := offline.RecoverFromBackup(t.Context(), o, l.backup); err == nil || !strings.Contains(err.Error(), "2 requests") {
		t.Errorf("without any key: error = %v, want one about 2 requests", err)
	}
	_, err := offline.RecoverFromBackup(t.Context(), offline.RecoverOptions{Options: l.Opts}, l.backup)
	testnode.Must(t, err)
	wantRestoredRequests(l.Fixture, 2)

	file := filepath.Join(l.backup, backupstore.RequestsFile)
	text := readTree(t, l.backup)[file]
	copy(text[100:], "AAAAAAAA")
	testnode.Must(t, os.WriteFile(file, text, 0o600))
	if _, err := offline.CheckBackup(t.Context(), l.backup, testRootKeys, testnode.FoldAndCheck(t, l.ReadStoredLog())); err == nil || !strings.Contains(err.Error(), "1 queued request") {
		t.Errorf("CheckBackup: error = %v, want one about the altered request", err)
	}
}

// Invariant B17.
func TestBackupNeedsRootKeyOrOwnersWord(t *testing.T) {
	for _, location := range []string{t.TempDir(), s3test.New(t).URL} {
		t.Setenv("EFFECTD_BACKUP_KEYS", "")
		wantRefusal := func(what string, err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), "EFFECTD_BACKUP_KEYS=false") {
				t.Fatalf("%s: error = %v, want one that names both remedies", what, err)
			}
		}
		wantRefusal("a bootstrap", bootstrapOnce(t.Context(), newEmptyNode(t, embedded.Options{Backup: location}).Opts, true))
		r := testnode.Start(t, testnode.NewService(t))
		r.WriteFile("effectd.yaml", "backup: "+location+"\nbackup_every: 24h\n")
		wantRefusal("a reload", r.Node.Reload(t.Context()))
		r.Stop()
		_, err := embedded.Start(t.Context(), r.Opts)
		wantRefusal("a start", err)
		wantRefusal("the empty backup", offline.CheckKeysAreSaved(t.Context(), location))

		store, err := backupstore.Open(location)
		testnode.Must(t, err)
		t.Setenv("EFFECTD_BACKUP_KEYS", "false")
		for _, root := range []home.RootKeys{{}, testRootKeys} {
			r.Opts.RootKeys = root
			r.Start()
			r.BackUp()
			if n := r.CountFindings("keyring"); n > 0 {
				t.Errorf("%d findings about the keyring, want none", n)
			}
			r.Stop()
			testnode.Must(t, offline.CheckKeysAreSaved(t.Context(), location))
			if got, err := store.OwnerSavesKeys(t.Context()); err != nil || got != (root.Current == "") {
				t.Errorf("the owner saves the keys: %v, %v; want that recorded only until there is a keyring", got, err)
			}
		}
	}
}
