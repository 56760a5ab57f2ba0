package recoverytest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If the archive contains entries that are missing from the log, the log is not trusted, and
// recovery restores those entries from the archive (invariant M12).
func TestLogBehindArchiveIsDistrustedAndRecovered(t *testing.T) {
	t.Parallel()
	a := startArchivingLedger(t, "")
	a.Stop()
	snapshot := filepath.Join(t.TempDir(), "snapshot")
	if err := os.CopyFS(snapshot, os.DirFS(a.Dir)); err != nil {
		t.Fatal(err)
	}
	old := a.ReadStoredLog()
	a.Start()
	for range 2 {
		a.sendCharges(1)
		a.archiveAll()
	}
	a.Stop()
	for _, name := range []string{"nats", "anchor", "projection", "tree"} {
		if err := errors.Join(os.RemoveAll(filepath.Join(a.Dir, name)), os.Rename(filepath.Join(snapshot, name), filepath.Join(a.Dir, name))); err != nil {
			t.Fatal(err)
		}
	}
	// The rollback is detected even if the newest manifest is damaged.
	newest := slices.Max(a.globArchive("*.json"))
	intact, err := os.ReadFile(newest)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range [][]byte{intact[1:], bytes.Replace(intact, []byte(`"signature":"`), []byte(`"signature":"A`), 1), intact} {
		if err := os.WriteFile(newest, text, 0o600); err != nil {
			t.Fatal(err)
		}
		a.Start()
		if ready := a.Node.Ready(); ready.Trusted || !strings.Contains(ready.Reason, "the archive in "+a.archive) {
			t.Fatalf("ready = %+v, want an untrusted ledger because of the archive", ready)
		}
		a.Stop()
	}

	// If the archive is mounted only after startup, the archiver detects the mismatch.
	if err := os.Rename(a.archive, a.archive+".away"); err != nil {
		t.Fatal(err)
	}
	a.Start()
	if err := os.Rename(a.archive+".away", a.archive); err != nil {
		t.Fatal(err)
	}
	if _, err := a.tryArchive(); err == nil || a.Node.Ready().Trusted {
		t.Fatalf("archiving = %v, ready = %+v; want an error and an untrusted ledger", err, a.Node.Ready())
	}
	a.Stop()

	// The archive does not contain the newest entries, so recovery succeeds only if the caller
	// accepts their loss.
	o := offline.RecoverOptions{Options: a.Opts, From: "export", Entries: testnode.NewEntryIterator(old)}
	if _, err := offline.Recover(t.Context(), o); !errors.Is(err, offline.ErrIncomplete) {
		t.Fatalf("Recover = %v, want ErrIncomplete", err)
	}
	o.AcceptLoss = true
	r, err := offline.Recover(t.Context(), o)
	if m, _ := archive.Newest(a.archive); err != nil || r.LastGood.Seq != m.Last || !r.Unconfirmed {
		t.Fatalf("Recover = %+v, %v; want an unconfirmed ledger that ends where the archive does", r, err)
	}
}

// An anchor that is older than the archive cannot prove that a copy of the log is complete, even if
// the copy extends beyond the end of the archive (invariant M12).
func TestRecoveryWithAnchorBehindArchive(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchivingLedger(t, "")
	a.Stop()
	anchor, snapshot := filepath.Join(a.Dir, "anchor"), filepath.Join(t.TempDir(), "anchor")
	if err := os.CopyFS(snapshot, os.DirFS(anchor)); err != nil {
		t.Fatal(err)
	}
	a.Start()
	a.sendCharges(1)
	a.archiveAll()
	entries := a.readWholeLog()
	a.sendCharges(1) // this effect is missing from the copy of the log
	a.Stop()
	if err := errors.Join(os.RemoveAll(a.OpenHome().NATSDir()), os.RemoveAll(a.OpenHome().ProjectionDir()), os.RemoveAll(anchor), os.Rename(snapshot, anchor),
		a.OpenHome().Reach(1)); err != nil {
		t.Fatal(err)
	}
	if r, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: a.Opts, From: "export", Entries: testnode.NewEntryIterator(entries)}); err != nil || !r.Unconfirmed {
		t.Fatalf("%+v, %v", r, err)
	}
}

// Restoring a log purges the archived entries from the stream again. If a segment is damaged, its
// entries stay in the stream instead, and the archiver later uses them to rewrite the segment.
func TestRestoreWithArchive(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchivingLedger(t, "")
	s := a.archiveAll()
	a.sendCharges(1)
	for _, damaged := range []bool{false, true} {
		a.Stop()
		entries, want := a.exportLog(), s.FirstSeq
		err := os.RemoveAll(a.OpenHome().NATSDir())
		if damaged {
			want, err = 1, os.Remove(a.globArchive("*.zst")[0])
		}
		if err == nil {
			_, err = offline.Recover(t.Context(), offline.RecoverOptions{Options: a.Opts, From: "export", Entries: testnode.NewEntryIterator(entries)})
		}
		if err != nil {
			t.Fatal(err)
		}
		if is, err := offline.ArchiveStatus(t.Context(), a.Opts); err != nil || is.FirstSeq != want {
			t.Fatalf("%+v, %v, want the stream to begin at %d", is, err, want)
		}
		a.Start()
		a.checkRepeats()
	}
	a.archiveAll()
	a.readWholeLog()
}

// A restore brings back the entries of a lost archive. Giving up the archive must not lose them
// again: they leave the stream only if their segments can be written again (invariant M11).
func TestRestoredEntriesOutliveLostArchive(t *testing.T) {
	tiertest.System(t)
	for _, c := range []struct {
		name                 string
		inObjects, isKeyLost bool
	}{{name: "directory"}, {name: "objects", inObjects: true}, {name: "signing key lost", isKeyLost: true}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var a *archivingFixture
			loseArchive := func() { testnode.Must(t, errors.Join(os.RemoveAll(a.archive), os.Mkdir(a.archive, 0o700))) }
			if c.inObjects {
				ledger, _, segments := startLedgerWithBuckets(t)
				a, loseArchive = ledger, segments.Clear
			} else {
				a = startArchivingLedger(t, "")
			}
			for range 2 {
				a.sendCharges(1)
				a.archiveAll()
			}
			a.Stop()
			entries := a.exportLog()
			loseArchive()
			a.Remove("nats")
			_, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: a.Opts, From: "export", Entries: testnode.NewEntryIterator(entries)})
			testnode.Must(t, err)
			if c.isKeyLost {
				_, err = a.OpenHome().RotateHeads()
				testnode.Must(t, err)
			}
			_, err = trust.ForgetMark(a.Dir, "archive")
			testnode.Must(t, err)
			a.Start()
			a.sendCharges(1)
			if !c.isKeyLost {
				a.archiveAll()
			} else if _, err := a.tryArchive(); err == nil || !strings.Contains(err.Error(), archive.ErrNotReproducible.Error()) {
				t.Errorf("archive run = %v, want %v", err, archive.ErrNotReproducible)
			}
			a.readWholeLog()
		})
	}
}

// With an external NATS server, a node whose anchor is older than the archive cannot confirm that a
// copy of the log is complete. That node can adopt the log only after another node with an
// up-to-date anchor has recovered it (invariant M12).
func TestOutdatedNodeCannotRestoreToExternalServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	_, leader, standby := testnode.StartLeaderAndStandby(t, s)
	a := &archivingFixture{Fixture: leader, service: s, archive: filepath.Join(t.TempDir(), "archive")}
	standby.Stop()
	leader.Stop()
	for _, r := range []*testnode.Fixture{leader, standby} {
		r.WriteFile("effectd.yaml", "replicas: 1\narchive: {dir: "+a.archive+"}\n")
	}
	a.enableArchive()
	a.Start()
	a.sendCharges(1)
	a.archiveAll()
	incomplete := a.readWholeLog()
	a.sendCharges(1)
	a.Stop()
	complete := a.exportLog()

	empty := testnode.NewExternalServer(t, leader.OpenHome(), t.TempDir())
	leader.Opts.NATSURL, standby.Opts.NATSURL = empty.Server.ClientURL(), empty.Server.ClientURL()
	t.Cleanup(func() { standby.Stop(); leader.Stop() }) // stop the nodes before the server
	wantRefused := func(_ offline.Recovered, err error) {
		t.Helper()
		if !errors.Is(err, offline.ErrOutdatedAnchor) {
			t.Fatalf("got %v, want a refusal because of the outdated anchor", err)
		}
	}
	// The node refuses the copy even while the archive is not mounted.
	for _, move := range [][2]string{{a.archive, a.archive + ".away"}, {a.archive + ".away", a.archive}} {
		if err := os.Rename(move[0], move[1]); err != nil {
			t.Fatal(err)
		}
		wantRefused(offline.Recover(t.Context(), offline.RecoverOptions{Options: standby.Opts, From: "export", Entries: testnode.NewEntryIterator(incomplete)}))
	}

	// Interrupt the leader's restore, so that the server has only the incomplete copy.
	reads := 0
	_, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: leader.Opts, From: "export",
		Entries: func(ctx context.Context, use func(events.Stored) error) error {
			reads++
			if reads == 1 { // the first read only checks the copy
				return testnode.NewEntryIterator(complete)(ctx, use)
			}
			return errors.Join(testnode.NewEntryIterator(incomplete)(ctx, use), errCrash)
		}})
	if !errors.Is(err, offline.ErrPartlyRestored) {
		t.Fatal(err)
	}
	wantRefused(offline.Adopt(t.Context(), standby.Opts, false))

	if r, err := offline.Recover(t.Context(), offline.RecoverOptions{Options: leader.Opts, From: "export", Entries: testnode.NewEntryIterator(complete)}); err != nil || r.Unconfirmed {
		t.Fatalf("%+v, %v", r, err)
	}
	if r, err := offline.Adopt(t.Context(), standby.Opts, false); err != nil || r.Unconfirmed {
		t.Fatalf("%+v, %v", r, err)
	}
	leader.Start()
	standby.Start()
	if err := standby.Node.TakeOver(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.checkRepeats()
}

// If the owner accepts a log on an external server that ends before the archive does, the recovery
// appends the archived entries, so that their requests are still recognized (invariant M12).
func TestAcceptedLossOnExternalServerKeepsArchivedEntries(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	x := r.SwitchToExternalServer()
	t.Cleanup(r.Stop) // stop the node before the server
	a := configureArchive(r, s, "replicas: 1\n")
	a.enableArchive()
	old := a.exportLog()
	a.Start()
	a.sendCharges(1)
	archived := a.archiveAll().Archived
	a.Stop()
	js := x.Connect()
	if err := js.DeleteStream(t.Context(), wire.LogStream); err != nil {
		t.Fatal(err)
	}
	restoreLog(t, js, a.OpenHome().LedgerID(), old)
	done, err := offline.Adopt(t.Context(), a.Opts, true)
	if err != nil || done.LastGood.Seq != archived || !done.Unconfirmed {
		t.Fatalf("%+v, %v, want the log to reach entry %d", done, err, archived)
	}
	a.Start()
	for _, sent := range a.effects {
		if e, err := a.UserClient("operator").Get(t.Context(), wire.GetRequest{EffectID: sent.EffectID}); err != nil || e.Outcome != events.OutcomeSucceeded {
			t.Errorf("%s, %v", testnode.FormatEffect(e), err)
		}
	}
	if reason := a.Node.Ready().Reason; !strings.Contains(reason, "confirm-place") {
		t.Errorf("the node is read-only because %q, want it to wait for the confirmation", reason)
	}
}
