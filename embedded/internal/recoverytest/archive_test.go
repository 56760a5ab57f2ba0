package recoverytest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Configuring an archive has no effect until the ledger has been migrated. Until then, the node's
// warnings and errors tell the operator which command to run.
func TestArchiveSettingRequiresMigration(t *testing.T) {
	t.Parallel()
	const command = "effectd archive enable"
	s := testnode.NewService(t)
	a := configureArchive(testnode.New(t, s), s, "")
	a.Start()
	testnode.Eventually(t, "the ledger's status warns", func() bool { return strings.Contains(strings.Join(a.Status().Warnings, ""), command) })
	if _, err := a.tryArchive(); testnode.RefusalCode(err) != wire.Unsupported || !strings.Contains(err.Error(), command) {
		t.Fatal(err)
	}
	if is := a.archiveStatus(); is.Enabled || is.FirstSeq != 1 || !strings.Contains(is.Reason, command) || len(a.globArchive("*")) > 0 {
		t.Fatalf("%+v, %v", is, a.globArchive("*"))
	}
	a.sendCharges(1)
	a.checkRepeats()
}

// The ledger still recognizes repeated requests, and preserves business keys and totals, after
// archiving, after a rebuild and after a restore (invariant M12).
func TestArchivedRequestsAreRemembered(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	a := configureArchive(testnode.New(t, s, uniqueAccountEdit...), s, "")
	a.enableArchive()
	a.Start()
	a.sendCharges(tiertest.Pick(13, 13, 1000) - len(a.effects))
	a.archiveAll()
	a.checkRepeats()
	a.checkBusinessKeyAndTotals()

	a.Stop()
	if err := offline.Rebuild(t.Context(), a.Opts); err != nil {
		t.Fatal(err)
	}
	a.Start()
	a.checkRepeats()
	a.checkBusinessKeyAndTotals()

	a.Stop()
	entries := a.exportLog()
	if err := errors.Join(os.RemoveAll(a.OpenHome().NATSDir()), os.RemoveAll(a.OpenHome().ProjectionDir())); err != nil {
		t.Fatal(err)
	}
	if r, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: a.Opts, From: "export", Entries: testnode.NewEntryIterator(entries)}); err != nil || r.Unconfirmed {
		t.Fatalf("%+v, %v", r, err)
	}
	a.Start()
	a.checkRepeats()
	a.checkBusinessKeyAndTotals()
}

// If archiving is interrupted at any step, no entries are lost, and the next pass completes the
// work (invariant M11).
func TestArchivingResumesAtEveryStep(t *testing.T) {
	t.Parallel()
	runOnEachServerKind(t, tiertest.System, func(t *testing.T, create func() *archivingFixture) {
		a := create()
		a.enableArchive()
		for _, step := range []string{"copied", "written", "stored", "published", "recorded", "anchored", "purged"} {
			reached := a.injectCrash(step)
			a.Restart()
			a.sendCharges(1)
			before := a.archiveStatus()
			if _, err := a.tryArchive(); err == nil || !reached.Load() {
				t.Fatalf("%s: archiving = %v, want it interrupted at this step", step, err)
			}
			if after := a.archiveStatus(); step != "purged" && after.FirstSeq != before.FirstSeq {
				t.Fatalf("%s: entries were removed: %+v", step, after)
			}
			a.readWholeLog()
			a.Opts.Private.Step = nil
			a.Restart()
			a.checkRepeats()
			s := a.archiveAll()
			if files := a.globArchive("*"); int64(len(files)) != 2*s.Segments {
				t.Fatalf("%s: %d segments in %v", step, s.Segments, files)
			}
		}
		a.readWholeLog()
		a.Stop()
		if err := offline.Rebuild(t.Context(), a.Opts); err != nil {
			t.Fatal(err)
		}
		a.Start()
		a.checkRepeats()
	})
}

// If a migration is interrupted at any step, the next call completes it, and the migration is
// recorded in the log only once (invariant M13).
func TestMigrationResumesAtEveryStep(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	runOnEachServerKind(t, tiertest.System, func(t *testing.T, create func() *archivingFixture) {
		a := create()
		steps := []string{"prepared", "filled", "swapped", "anchored"}
		if a.Opts.NATSURL != "" {
			steps = []string{"planned", "fenced", "copied", "deleted", "created", "uploaded", "recorded", "anchored"}
		}
		for i, step := range steps {
			// After either of these steps, the migration is already recorded in the log, so we need
			// a new ledger to test the next crash.
			if i > 0 && (steps[i-1] == "swapped" || steps[i-1] == "recorded") {
				a.finishMigration()
				a = create()
			}
			reached := a.injectCrash(step)
			if _, err := offline.EnableArchive(t.Context(), a.Opts); !errors.Is(err, errCrash) || !reached.Load() {
				t.Fatalf("%s: EnableArchive = %v, want it interrupted at this step", step, err)
			}
			a.Opts.Private.Step = nil
			if a.Opts.NATSURL == "" { // both the old and the new store are complete
				a.Start()
				a.checkRepeats()
				a.sendCharges(1)
				a.Stop()
			} else if _, err := embedded.Start(t.Context(), a.Opts); !errors.Is(err, offline.ErrMigrating) {
				t.Fatalf("%s: a start returns %v", step, err)
			}
		}
		a.finishMigration()
	})
}

func (a *archivingFixture) finishMigration() {
	a.Helper()
	m := a.enableArchive()
	if again := a.enableArchive(); !again.Repeat || again.NewFingerprint != m.NewFingerprint {
		a.Errorf("%+v after %+v", again, m)
	}
	a.Start()
	a.archiveAll()
	a.checkRepeats()
	var recorded []events.LedgerRecovered
	for _, e := range a.readWholeLog() {
		if d, ok := e.Events[0].Data.(events.LedgerRecovered); ok {
			recorded = append(recorded, d)
		}
	}
	if len(recorded) != 1 || recorded[0].OldFingerprint != a.effects[0].Receipt.StoreFingerprint || recorded[0].NewFingerprint != m.NewFingerprint {
		a.Errorf("%+v, want one migration to %s", recorded, m.NewFingerprint)
	}
	a.Stop()
	if left, _ := filepath.Glob(filepath.Join(a.Dir, "archive-enable*")); len(left) > 0 {
		a.Errorf("left %v", left)
	}
}

// If the archive is missing or damaged, the ledger does not purge entries or resend effects
// (invariant M12).
func TestDamagedArchivePreventsPurge(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	runOnEachServerKind(t, tiertest.Soak, func(t *testing.T, create func() *archivingFixture) {
		a := create()
		a.enableArchive()
		a.Start()
		a.archiveAll()
		a.sendCharges(1)
		a.archiveAll()
		segment, manifest := a.globArchive("*.zst")[0], a.globArchive("*.json")[0]
		flip := func(file string) func() error {
			return func() error {
				text, err := os.ReadFile(file + ".intact")
				if err == nil {
					text[len(text)/2] ^= 1
					err = os.WriteFile(file, text, 0o600)
				}
				return err
			}
		}
		for _, c := range []struct {
			file   string
			damage func() error
		}{
			{segment, func() error { return nil }},
			{segment, flip(segment)},
			{manifest, flip(manifest)},
			{a.archive, func() error { return nil }},
			{a.archive, func() error { return os.Mkdir(a.archive, 0o700) }}, // an empty mount point
		} {
			a.Stop()
			if err := errors.Join(os.Rename(c.file, c.file+".intact"), c.damage()); err != nil {
				t.Fatal(err)
			}
			names := func(err error) {
				t.Helper()
				if err == nil || !strings.Contains(err.Error(), c.file) {
					t.Fatalf("%v, want an error about %s", err, c.file)
				}
			}
			names(offline.Rebuild(t.Context(), a.Opts))
			projection := a.OpenHome().ProjectionDir()
			if err := os.Rename(projection, projection+".kept"); err != nil {
				t.Fatal(err)
			}
			_, err := embedded.Start(t.Context(), a.Opts)
			names(err)
			if err := errors.Join(os.RemoveAll(projection), os.Rename(projection+".kept", projection)); err != nil {
				t.Fatal(err)
			}

			if c.file == a.archive { // a node that starts without the archive waits for it
				testnode.Must(t, errors.Join(os.RemoveAll(c.file), os.Rename(c.file+".intact", c.file)))
				a.Start()
				testnode.Must(t, errors.Join(os.Rename(c.file, c.file+".intact"), c.damage()))
			} else {
				a.Start()
			}
			a.checkRepeats()
			names(a.readFirstEffectHistory())
			a.sendCharges(1) // the ledger is still trusted
			before := a.archiveStatus()
			_, err = a.tryArchive()
			names(err)
			if after := a.archiveStatus(); after.FirstSeq != before.FirstSeq || !strings.Contains(before.Reason, c.file) {
				t.Fatalf("%+v, then %+v", before, after)
			}
			testnode.Eventually(t, "the ledger's status warns", func() bool { return strings.Contains(strings.Join(a.Status().Warnings, ""), c.file) })
			if err := errors.Join(os.RemoveAll(c.file), os.Rename(c.file+".intact", c.file)); err != nil {
				t.Fatal(err)
			}
			if err := a.readFirstEffectHistory(); err != nil {
				t.Fatal(err)
			}
		}
		a.archiveAll()
		a.readWholeLog()
	})
}

// Lost manifests are rebuilt exactly. If the whole archive is lost, a node waits until an operator
// gives it up, and archiving then resumes.
func TestArchivingResumesAfterLoss(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchivingLedger(t, "")
	for range 3 {
		a.sendCharges(1)
		a.archiveAll()
	}
	a.Stop()
	lost := map[string][]byte{}
	for _, file := range a.globArchive("*.json")[1:] {
		text, err := os.ReadFile(file)
		testnode.Must(t, errors.Join(err, os.Remove(file)))
		lost[file] = text
	}
	a.Start()
	a.sendCharges(1)
	a.archiveAll()
	for file, want := range lost {
		if got, err := os.ReadFile(file); string(got) != string(want) {
			t.Errorf("rebuilt %s = %s, %v, want %s", file, got, err, want)
		}
	}
	a.readWholeLog()

	a.Stop()
	testnode.Must(t, errors.Join(os.RemoveAll(a.archive), os.Mkdir(a.archive, 0o700)))
	a.Start()
	if reason := a.Node.Ready().Reason; !strings.Contains(reason, "forget-mark archive") {
		t.Fatalf("the node does not write because %q, want it to wait for the archive", reason)
	}
	a.Stop()
	_, err := trust.ForgetMark(a.Dir, "archive")
	testnode.Must(t, err)
	a.Start()
	a.sendCharges(1)
	if _, err := a.tryArchive(); err != nil || len(a.globArchive("*.json")) == 0 {
		t.Errorf("archive run = %v, want a new segment", err)
	}
	a.checkRepeats()
}

// Entries are not purged until they have been backed up (invariant M11).
func TestArchivingWaitsForBackup(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	backup := filepath.Join(t.TempDir(), "backup")
	a := startArchivingLedger(t, "backup: "+backup+"\nbackup_every: 24h\n")
	if err := errors.Join(os.RemoveAll(backup), os.WriteFile(backup, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := a.tryArchive(); err == nil || !strings.Contains(err.Error(), "backup") || a.archiveStatus().FirstSeq != 1 {
		t.Fatal(err)
	}
	_, err := trust.ForgetMark(a.Dir, "backup")
	testnode.Must(t, errors.Join(err, os.Remove(backup), os.Mkdir(backup, 0o700)))
	a.Restart()
	s := a.archiveAll()
	if text, err := os.ReadFile(filepath.Join(backup, "log.jsonl")); err != nil || uint64(strings.Count(string(text), "\n")) < s.Archived {
		t.Fatalf("the backup lacks archived entries: %v", err)
	}
}

// An unknown effect can still be reconciled after its entries have been archived. The test also
// checks that the archive can be verified with the ledger's original key after a key rotation, and
// that an idle ledger does not keep writing new segments.
func TestUnknownEffectCanBeReconciledAfterArchiving(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchivingLedger(t, "")
	first := loadHeadVerifier(a.Fixture)
	a.service.SetHandler(testnode.DropConnection)
	lost := a.submit("lost", "1")
	testnode.WantUnknown(t, lost, events.ReasonResponseLost)
	a.archiveAll()
	a.Stop()
	if _, err := a.OpenHome().RotateHeads(); err != nil {
		t.Fatal(err)
	}
	a.Start()
	if again := a.submit("lost", "1"); !again.Repeat || again.State != wire.StateUnknown {
		t.Fatal(testnode.FormatEffect(again))
	}
	if _, err := a.UserClient("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: lost.EffectID}); err != nil {
		t.Fatal(err)
	}
	a.archiveAll() // this pass may log the key change, which the next pass then archives
	if s := a.archiveAll(); a.archiveAll().Segments != s.Segments {
		t.Error("an idle ledger has archived its archived event")
	}
	for _, key := range []checkpoint.Verifier{first, loadHeadVerifier(a.Fixture)} {
		r, err := archive.OpenSegments(a.archive, []checkpoint.Verifier{key})
		if err != nil {
			t.Fatal(err)
		}
		r.Close()
	}
	a.service.CheckSends(t, 2)
}

// Entries older than the `keep` setting are archived automatically.
func TestArchivingIsAutomatic(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchivingLedger(t, "")
	a.WriteFile("effectd.yaml", "archive: {dir: "+a.archive+", keep: 0s}\n")
	a.Restart()
	testnode.Eventually(t, "entries leave the stream", func() bool { return a.archiveStatus().FirstSeq > 1 })
	a.checkRepeats()
}

// If entries are purged from the start of the log without an `archived` event that covers them, the
// log is treated as damaged, even if its stream allows purges (invariant L7).
func TestUnrecordedPurgeIsDistrusted(t *testing.T) {
	t.Parallel()
	a := startArchivingLedger(t, "")
	s := a.archiveAll()
	a.sendCharges(1)
	a.Stop()
	a.WithStore(func(js jetstream.JetStream) {
		stream, err := js.Stream(t.Context(), wire.LogStream)
		if err == nil {
			err = stream.Purge(t.Context(), jetstream.WithPurgeSequence(s.LastSeq+1))
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	a.Start()
	if ready := a.Node.Ready(); ready.Trusted || !strings.Contains(ready.Reason, "archived") {
		t.Fatalf("ready = %+v, want an untrusted ledger because of entries that were not archived", ready)
	}
}

// After a migration, an existing standby starts without manual steps, and a new node can join by
// reading the archive. When either node becomes the leader, it recognizes repeats of all earlier
// requests.
func TestArchiveWithSeveralNodes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	x, first, standby := testnode.StartLeaderAndStandby(t, s, uniqueAccountEdit...)
	a := &archivingFixture{Fixture: first, service: s, archive: filepath.Join(t.TempDir(), "archive")}
	a.sendCharges(tiertest.Pick(2, 2, 1000))
	first.Stop()
	first.WriteFile("effectd.yaml", "replicas: 1\narchive: {dir: "+a.archive+"}\n")
	testnode.Eventually(t, "the standby leads", standby.Node.Writes)
	if _, err := offline.EnableArchive(t.Context(), first.Opts); err == nil || !strings.Contains(err.Error(), "stop all nodes") {
		t.Fatal(err)
	}
	standby.Stop()
	a.enableArchive()
	first.Start()
	a.archiveAll()
	if err := offline.Rebuild(t.Context(), standby.Opts); err != nil {
		t.Fatal(err)
	}
	standby.Start() // the standby's anchor points to an archived entry
	a.sendCharges(1)
	a.archiveAll()
	for _, next := range []*testnode.Fixture{standby, x.Join(first)} {
		if err := next.Node.TakeOver(t.Context()); err != nil {
			t.Fatal(err)
		}
		a.checkRepeats()
		a.checkBusinessKeyAndTotals()
		a.sendCharges(1)
	}
	a.readWholeLog()
}
