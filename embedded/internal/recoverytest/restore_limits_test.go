package recoverytest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// confirm confirms the restore of an embedded store, and allows the given operations.
func (r *restoreTarget) confirm(rules string, allow ...events.OperationName) offline.ConfirmedPlace {
	r.Helper()
	confirmed, err := offline.ConfirmPlace(offline.PlaceOptions{Data: r.Dir, Rules: rules, Allow: allow}, testnode.FoldAndCheck(r, r.ReadStoredLog()))
	testnode.Must(r, err)
	return confirmed
}

func (r *restoreTarget) copyUserKeys(from string) {
	r.Helper()
	for _, user := range []string{"operator", "producer", "auditor"} {
		key, err := os.ReadFile(filepath.Join(from, "keys", user+".nk"))
		testnode.Must(r, err)
		r.WriteFile("keys/"+user+".nk", string(key))
	}
}

// The ledger is created as in once-production.md, with a file that names neither its profile nor its size.
func TestRestoreKeepsLimitsThatTheFileOmits(t *testing.T) {
	t.Parallel()
	config, backup := t.TempDir(), t.TempDir()
	settings := "backup: " + backup + "\nlimits: {requests_in_flight: 77}\n"
	testnode.Must(t, os.WriteFile(filepath.Join(config, "effectd.yaml"), []byte(settings), 0o600))
	original := newEmptyNode(t, embedded.Options{Config: config, RootKeys: testRootKeys})
	testnode.Must(t, bootstrapOnce(t.Context(), original.Opts, true))
	original.Start()
	want := original.Status().Limits
	if free := site.FreeDiskSpace(original.Dir); want.Profile != home.ProfileService || free > 8<<30 && want.LogBytes < min(free/4, 1<<40) {
		t.Fatalf("limits = %+v, want the profile service and half of %d free bytes", want, free)
	}
	original.BackUp()
	original.Stop()

	r := newRestoreTarget(t, original, false)
	r.mustRestore(backup)
	if differences := r.confirm("files").Differences; len(differences) > 0 {
		t.Errorf("differences = %+v, want none", differences)
	}
	r.copyUserKeys(original.Dir)
	r.Start()
	if got := r.Status().Limits; got != want {
		t.Errorf("limits = %+v, want %+v", got, want)
	}
	r.WriteFile("effectd.yaml", "limits: {record_bytes: 32KiB}\n")
	r.Reload()
	want.RecordBytes, want.RequestsInFlight = 32<<10, 1024
	if got := r.Status().Limits; got != want {
		t.Errorf("after an edit, limits = %+v, want %+v", got, want)
	}
}

// Version 0.8.0 takes the profile from effectd.yaml alone.
func TestConfirmationAddsProfileToWritableFile(t *testing.T) {
	t.Parallel()
	backup := t.TempDir()
	original := newEmptyNode(t, embedded.Options{Config: t.TempDir(), RootKeys: testRootKeys})
	testnode.Must(t, os.WriteFile(filepath.Join(original.Opts.Config, "effectd.yaml"), []byte("backup: "+backup+"\n"), 0o600))
	testnode.Must(t, bootstrapOnce(t.Context(), original.Opts, true))
	original.Start()
	want := original.Status().Limits
	original.BackUp()
	original.Stop()

	for mode, profile := range map[os.FileMode]string{0o600: home.ProfileService, 0o400: home.ProfileLocal} {
		r := newRestoreTarget(t, original, false)
		r.mustRestore(backup)
		file := filepath.Join(r.Dir, "effectd.yaml")
		r.WriteFile("effectd.yaml", "# no limits\n")
		testnode.Must(t, os.Chmod(file, mode))
		if differences := r.confirm("").Differences; len(differences) > 0 {
			t.Errorf("mode %o: differences = %+v, want none", mode, differences)
		}
		text, err := os.ReadFile(file)
		testnode.Must(t, err)
		if c, err := home.ParseConfig(file, text); err != nil || c.Limits.Profile != profile {
			t.Errorf("mode %o: the file has the profile %q (%v), want %q", mode, c.Limits.Profile, err, profile)
		}
		r.copyUserKeys(original.Dir)
		r.Start()
		r.Reload()
		if got := r.Status().Limits; got != want {
			t.Errorf("mode %o: limits = %+v, want %+v", mode, got, want)
		}
		r.Stop()
	}
}

func sendLargeCharge(r *testnode.Fixture, step string) {
	r.Helper()
	request := testnode.NewChargeRequest("large", step, 5)
	request.Payload = events.Raw(`{"account":"a-1","amount":5,"note":"` + strings.Repeat("x", 40_000) + `"}`)
	e, err := r.TrySubmit(request, wire.WaitTerminal)
	testnode.Must(r, err)
	testnode.WantSettled(r, e, events.OutcomeSucceeded)
}

func TestRestoreWithoutArchiveNamesTheSizeThatTheLogNeeds(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	backup, s := t.TempDir(), testnode.NewService(t)
	original := testnode.New(t, s)
	original.Opts.RootKeys = testRootKeys
	a := configureArchive(original, s, "backup: "+backup+"\nreplicas: 1\nlimits: {profile: service, log_bytes: 2MiB}\n")
	a.enableArchive()
	a.Start()
	for _, round := range "abcdef" {
		for _, step := range "0123456789" {
			sendLargeCharge(original, string(round)+string(step))
		}
		a.archiveAll()
		a.Restart() // measures the log's free space again
	}
	a.BackUp()
	a.Stop()
	testnode.Must(t, os.RemoveAll(a.archive))
	forEachServer(t, func(t *testing.T, isExternal bool) {
		r := newRestoreTarget(t, original, isExternal)
		size := r.wantNoRoom(backup, "limits.log_bytes")
		settings, err := os.ReadFile(filepath.Join(r.Dir, "effectd.yaml"))
		testnode.Must(t, err)
		// A recovery that has not surveyed the backup finds the same.
		if _, err := offline.RecoverFromBackup(t.Context(), offline.RecoverOptions{Options: r.Opts, AcceptLoss: true}, backup); !errors.Is(err, offline.ErrNoRoom) {
			t.Fatalf("error = %v, want ErrNoRoom", err)
		}
		r.WriteFile("effectd.yaml", strings.Replace(string(settings), "2MiB", size, 1))
		if !r.mustRestore(backup).NeedsRaisedLimit {
			t.Error("NeedsRaisedLimit = false, want true")
		}
		if isExternal {
			return
		}
		_, err = trust.ForgetMark(r.Dir, "archive")
		testnode.Must(t, err)
		r.confirm("files", "charge")
		r.copyUserKeys(original.Dir)
		r.Start()
		sendLargeCharge(r.Fixture, "after")
	})
}
