package embedded_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An archivingRig is a rig with archiving enabled. It tracks the effects that the test has sent.
type archivingRig struct {
	*rig
	service *service
	archive string
	effects []wire.Effect
}

// withArchiveSetting adds an archive to the settings of a stopped node, and sends one effect.
func withArchiveSetting(r *rig, s *service, settings string) *archivingRig {
	r.Helper()
	a := &archivingRig{rig: r, service: s, archive: filepath.Join(r.TempDir(), "archive")}
	r.write("effectd.yaml", settings+"archive: {dir: "+a.archive+"}\n")
	r.start()
	r.openTask("shop", 1_000_000)
	a.charge(1)
	r.stop()
	return a
}

// startArchiving starts a ledger on the embedded server, with archiving enabled.
func startArchiving(t *testing.T, settings string) *archivingRig {
	t.Helper()
	s := newService(t)
	a := withArchiveSetting(newRig(t, s), s, settings)
	a.enable()
	a.start()
	return a
}

// onEachServer runs a test against each kind of server, using a stopped ledger with an archive
// configured. The cluster is tested only in the soak tier. The `external` function selects the tier
// for the single external server.
func onEachServer(t *testing.T, external func(testing.TB), test func(t *testing.T, create func() *archivingRig)) {
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		test(t, func() *archivingRig { s := newService(t); return withArchiveSetting(newRig(t, s), s, "") })
	})
	t.Run("external", func(t *testing.T) {
		external(t)
		t.Parallel()
		test(t, func() *archivingRig {
			s := newService(t)
			r := newRig(t, s)
			r.moveToExternal()
			t.Cleanup(r.stop) // stop the node before the server
			return withArchiveSetting(r, s, "replicas: 1\n")
		})
	})
	t.Run("cluster", func(t *testing.T) {
		tiertest.Soak(t)
		test(t, func() *archivingRig {
			s := newService(t)
			r, _ := newClusterRig(t, s)
			r.opts.FailoverTimeout = noFailover
			return withArchiveSetting(r, s, "")
		})
	})
}

func (a *archivingRig) enable() embedded.Migration {
	a.Helper()
	m, err := embedded.EnableArchive(a.Context(), a.opts)
	if err != nil {
		a.Fatal(err)
	}
	return m
}

// chargeAccount returns a charge of 5 cents to an account that is named after the causal ID.
func chargeAccount(run, causal string) wire.PrepareRequest {
	r := charge(run, causal, 5)
	r.Payload = events.Raw(fmt.Sprintf(`{"account":"a-%s","amount":5}`, causal))
	return r
}

// uniqueAccounts edits the contract so that the account is the business key.
var uniqueAccounts = []string{"concurrency: 32", "concurrency: 32\nunique: {key: \"account/${payload.account}\"}"}

// submit submits a charge and retries while the result is unknown, as clients do during a leader
// change.
func (a *archivingRig) submit(run, causal string) (e wire.Effect) {
	a.Helper()
	var err error
	eventually(a, "the ledger replies", func() bool {
		e, err = a.trySubmit(chargeAccount(run, causal), wire.WaitTerminal)
		return codeOf(err) != wire.CommitUnknown
	})
	if err != nil {
		a.Fatal(err)
	}
	return e
}

func (a *archivingRig) charge(n int) {
	a.Helper()
	for range n {
		a.effects = append(a.effects, a.submit("r", fmt.Sprint(len(a.effects))))
		wantSettled(a, a.effects[len(a.effects)-1], events.OutcomeSucceeded)
	}
}

func (a *archivingRig) tryArchive() (s wire.Archive, err error) {
	for s.More = true; s.More && err == nil; {
		s, err = a.as("operator").ArchiveRun(a.Context(), wire.ArchiveRunRequest{KeepMS: new(int64)})
	}
	return s, err
}

// archiveAll archives every entry except for the trailing `archived` events.
func (a *archivingRig) archiveAll() wire.Archive {
	a.Helper()
	s, err := a.tryArchive()
	if err != nil || s.Reason != "" || s.Archived == 0 || s.FirstSeq != s.Archived+1 {
		a.Fatalf("%+v, %v", s, err)
	}
	return s
}

func (a *archivingRig) archiveStatus() wire.Archive {
	a.Helper()
	s, err := a.as("auditor").ArchiveStatus(a.Context())
	if err != nil {
		a.Fatal(err)
	}
	return s
}

// checkRepeats checks that repeating each request returns the original effect, and that each effect
// was sent once.
func (a *archivingRig) checkRepeats() {
	a.Helper()
	for i, was := range a.effects {
		if is := a.submit("r", fmt.Sprint(i)); !is.Repeat || is.EffectID != was.EffectID || *is.Receipt != *was.Receipt {
			a.Fatalf("request %d returns %s, want %s", i, show(is), show(was))
		}
	}
	a.service.checkSends(a, len(a.effects))
}

// checkKeyAndTotals checks that the first effect still holds its business key, and that a report
// counts every effect. The contract must have [uniqueAccounts].
func (a *archivingRig) checkKeyAndTotals() {
	a.Helper()
	var err error
	run := rand.Text() // a repeated request would return the earlier refusal
	eventually(a, "the ledger replies", func() bool {
		_, err = a.trySubmit(chargeAccount(run, "0"), wire.WaitTerminal)
		return codeOf(err) != wire.CommitUnknown
	})
	var refusal *wire.Error
	if !errors.As(err, &refusal) || refusal.Code != wire.DuplicateEffect || refusal.Effect.DuplicateOf != a.effects[0].EffectID {
		a.Fatalf("%v, want a duplicate of %s", err, a.effects[0].EffectID)
	}
	n := int64(len(a.effects))
	eventually(a, "the report counts every effect", func() bool {
		report, err := a.as("operator").Report(a.Context(), wire.ReportRequest{})
		return err == nil && slices.Contains(report.Totals, wire.Spending{Unit: "usd_cents", Count: n, Spent: 5 * n})
	})
	a.service.checkSends(a, len(a.effects))
}

// wholeLog reads and audits the running node's entire log, including the archived entries.
func (a *archivingRig) wholeLog() []events.Stored {
	a.Helper()
	js, err := jetstream.New(a.as("auditor").Conn())
	if err != nil {
		a.Fatal(err)
	}
	log, err := eventlog.Attach(a.Context(), js, eventlog.Config{Archive: archive.NewSegments("")})
	if err != nil {
		a.Fatal(err)
	}
	entries, checked := readAll(a, log), audit.New()
	for _, e := range entries {
		checked.Entry(e)
	}
	if f := checked.Report().First; f != nil {
		a.Fatalf("%+v", *f)
	}
	return entries
}

// exportLog reads the log of the stopped node, through the archive.
func (a *archivingRig) exportLog() []events.Stored {
	a.Helper()
	log, release, err := embedded.OpenLog(a.Context(), a.opts)
	if err != nil {
		a.Fatal(err)
	}
	defer release()
	return readAll(a, log)
}

func (a *archivingRig) readFirstHistory() error {
	_, err := client.Call[wire.HistoryRequest, wire.History](a.Context(), a.as("operator"), wire.EffectHistory, wire.HistoryRequest{EffectID: a.effects[0].EffectID})
	return err
}

// files returns the files in the archive that match a pattern.
func (a *archivingRig) files(pattern string) []string {
	found, _ := filepath.Glob(filepath.Join(a.archive, pattern))
	return found
}

var errCrash = errors.New("crash")

// crashAt simulates a crash at the given step of the next archiving run or migration. The returned
// flag is set once the step is reached.
func (a *archivingRig) crashAt(step string) *atomic.Bool {
	reached := new(atomic.Bool)
	a.opts.OnStep(func(at string) error {
		if at == step || reached.Load() { // a crashed node does not retry
			reached.Store(true)
			return errCrash
		}
		return nil
	})
	return reached
}

// An archive setting has no effect until the ledger is migrated, and the node names the command.
func TestArchiveNotEnabled(t *testing.T) {
	t.Parallel()
	const command = "effectd archive enable"
	s := newService(t)
	a := withArchiveSetting(newRig(t, s), s, "")
	a.start()
	eventually(t, "the ledger's status warns", func() bool { return strings.Contains(strings.Join(a.status().Warnings, ""), command) })
	if _, err := a.tryArchive(); codeOf(err) != wire.Unsupported || !strings.Contains(err.Error(), command) {
		t.Fatal(err)
	}
	if is := a.archiveStatus(); is.Enabled || is.FirstSeq != 1 || !strings.Contains(is.Reason, command) || len(a.files("*")) > 0 {
		t.Fatalf("%+v, %v", is, a.files("*"))
	}
	a.charge(1)
	a.checkRepeats()
}

// M12: repeats, business keys and totals survive archiving, a rebuild and a restore.
func TestArchivedRequestsAreRemembered(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	a := withArchiveSetting(newRig(t, s, uniqueAccounts...), s, "")
	a.enable()
	a.start()
	a.charge(tiertest.Pick(13, 13, 1000) - len(a.effects))
	a.archiveAll()
	a.checkRepeats()
	a.checkKeyAndTotals()

	a.stop()
	if err := embedded.Rebuild(t.Context(), a.opts); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.checkRepeats()
	a.checkKeyAndTotals()

	a.stop()
	entries := a.exportLog()
	if err := errors.Join(os.RemoveAll(a.home().NATSDir()), os.RemoveAll(a.home().ProjectionDir())); err != nil {
		t.Fatal(err)
	}
	if r, err := embedded.Recover(t.Context(), embedded.RecoverOptions{Options: a.opts, From: "export", Entries: entriesOf(entries)}); err != nil || r.Unconfirmed {
		t.Fatalf("%+v, %v", r, err)
	}
	a.start()
	a.checkRepeats()
	a.checkKeyAndTotals()
}

// M11: if archiving is interrupted at any step, no entries are lost and the next pass completes the
// work.
func TestArchivingResumesAtEveryStep(t *testing.T) {
	t.Parallel()
	onEachServer(t, tiertest.System, func(t *testing.T, create func() *archivingRig) {
		a := create()
		a.enable()
		for _, step := range []string{"copied", "written", "stored", "published", "recorded", "anchored", "purged"} {
			reached := a.crashAt(step)
			a.restart()
			a.charge(1)
			before := a.archiveStatus()
			if _, err := a.tryArchive(); err == nil || !reached.Load() {
				t.Fatalf("%s: %v", step, err)
			}
			if after := a.archiveStatus(); step != "purged" && after.FirstSeq != before.FirstSeq {
				t.Fatalf("%s: entries were removed: %+v", step, after)
			}
			a.wholeLog()
			a.opts.OnStep(nil)
			a.restart()
			a.checkRepeats()
			s := a.archiveAll()
			if files := a.files("*"); int64(len(files)) != 2*s.Segments {
				t.Fatalf("%s: %d segments in %v", step, s.Segments, files)
			}
		}
		a.wholeLog()
		a.stop()
		if err := embedded.Rebuild(t.Context(), a.opts); err != nil {
			t.Fatal(err)
		}
		a.start()
		a.checkRepeats()
	})
}

// M13: if a migration is interrupted at any step, the next call completes it, and the log records
// it only once.
func TestMigrationResumesAtEveryStep(t *testing.T) {
	t.Parallel()
	onEachServer(t, tiertest.System, func(t *testing.T, create func() *archivingRig) {
		a := create()
		steps := []string{"prepared", "filled", "swapped", "anchored"}
		if a.opts.NATSURL != "" {
			steps = []string{"planned", "fenced", "copied", "deleted", "created", "uploaded", "recorded", "anchored"}
		}
		for i, step := range steps {
			// After these steps the log has recorded the migration, so the next crash needs a new
			// ledger.
			if i > 0 && (steps[i-1] == "swapped" || steps[i-1] == "recorded") {
				a.finishMigration()
				a = create()
			}
			reached := a.crashAt(step)
			if _, err := embedded.EnableArchive(t.Context(), a.opts); !errors.Is(err, errCrash) || !reached.Load() {
				t.Fatalf("%s: %v", step, err)
			}
			a.opts.OnStep(nil)
			if a.opts.NATSURL == "" { // both the old and the new store are complete
				a.start()
				a.checkRepeats()
				a.charge(1)
				a.stop()
			} else if _, err := embedded.Start(t.Context(), a.opts); !errors.Is(err, embedded.ErrMigrating) {
				t.Fatalf("%s: a start returns %v", step, err)
			}
		}
		a.finishMigration()
	})
}

func (a *archivingRig) finishMigration() {
	a.Helper()
	m := a.enable()
	if again := a.enable(); !again.Repeat || again.NewFingerprint != m.NewFingerprint {
		a.Errorf("%+v after %+v", again, m)
	}
	a.start()
	a.archiveAll()
	a.checkRepeats()
	var recorded []events.LedgerRecovered
	for _, e := range a.wholeLog() {
		if d, ok := e.Events[0].Data.(events.LedgerRecovered); ok {
			recorded = append(recorded, d)
		}
	}
	if len(recorded) != 1 || recorded[0].OldFingerprint != a.effects[0].Receipt.StoreFingerprint || recorded[0].NewFingerprint != m.NewFingerprint {
		a.Errorf("%+v, want one migration to %s", recorded, m.NewFingerprint)
	}
	a.stop()
	if left, _ := filepath.Glob(filepath.Join(a.dir, "archive-enable*")); len(left) > 0 {
		a.Errorf("left %v", left)
	}
}

// M12: if the archive is missing or damaged, the ledger does not purge entries or resend effects.
func TestDamagedArchive(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	onEachServer(t, tiertest.Soak, func(t *testing.T, create func() *archivingRig) {
		a := create()
		a.enable()
		a.start()
		a.archiveAll()
		a.charge(1)
		a.archiveAll()
		segment, manifest := a.files("*.zst")[0], a.files("*.json")[0]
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
			a.stop()
			if err := errors.Join(os.Rename(c.file, c.file+".intact"), c.damage()); err != nil {
				t.Fatal(err)
			}
			names := func(err error) {
				t.Helper()
				if err == nil || !strings.Contains(err.Error(), c.file) {
					t.Fatalf("%v, want an error about %s", err, c.file)
				}
			}
			names(embedded.Rebuild(t.Context(), a.opts))
			projection := a.home().ProjectionDir()
			if err := os.Rename(projection, projection+".kept"); err != nil {
				t.Fatal(err)
			}
			_, err := embedded.Start(t.Context(), a.opts)
			names(err)
			if err := errors.Join(os.RemoveAll(projection), os.Rename(projection+".kept", projection)); err != nil {
				t.Fatal(err)
			}

			a.start()
			a.checkRepeats()
			names(a.readFirstHistory())
			a.charge(1) // the ledger is still trusted
			before := a.archiveStatus()
			_, err = a.tryArchive()
			names(err)
			if after := a.archiveStatus(); after.FirstSeq != before.FirstSeq || !strings.Contains(before.Reason, c.file) {
				t.Fatalf("%+v, then %+v", before, after)
			}
			eventually(t, "the ledger's status warns", func() bool { return strings.Contains(strings.Join(a.status().Warnings, ""), c.file) })
			if err := errors.Join(os.RemoveAll(c.file), os.Rename(c.file+".intact", c.file)); err != nil {
				t.Fatal(err)
			}
			if err := a.readFirstHistory(); err != nil {
				t.Fatal(err)
			}
		}
		a.archiveAll()
		a.wholeLog()
	})
}

// M11: entries are not purged until they are in the backup.
func TestArchivingWaitsForBackup(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	backup := filepath.Join(t.TempDir(), "backup")
	a := startArchiving(t, "backup: "+backup+"\nbackup_every: 24h\n")
	if err := errors.Join(os.RemoveAll(backup), os.WriteFile(backup, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := a.tryArchive(); err == nil || !strings.Contains(err.Error(), "backup") || a.archiveStatus().FirstSeq != 1 {
		t.Fatal(err)
	}
	if err := os.Remove(backup); err != nil {
		t.Fatal(err)
	}
	s := a.archiveAll()
	if text, err := os.ReadFile(filepath.Join(backup, "log.jsonl")); err != nil || uint64(strings.Count(string(text), "\n")) < s.Archived {
		t.Fatalf("the backup lacks archived entries: %v", err)
	}
}

// An unknown effect can be reconciled after its entries were archived. After a key rotation, the
// archive can still be verified with the ledger's first key. An idle ledger does not write further
// segments.
func TestArchivedUnknownEffect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchiving(t, "")
	first := a.verifier()
	a.service.setHandler(dropConnection)
	lost := a.submit("lost", "1")
	wantUnknown(t, lost, events.ReasonResponseLost)
	a.archiveAll()
	a.stop()
	if _, err := a.home().RotateHeads(); err != nil {
		t.Fatal(err)
	}
	a.start()
	if again := a.submit("lost", "1"); !again.Repeat || again.State != wire.StateUnknown {
		t.Fatal(show(again))
	}
	if _, err := a.as("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: lost.EffectID}); err != nil {
		t.Fatal(err)
	}
	a.archiveAll() // may append the key change, which the next run archives
	if s := a.archiveAll(); a.archiveAll().Segments != s.Segments {
		t.Error("an idle ledger has archived its archived event")
	}
	for _, key := range []checkpoint.Verifier{first, a.verifier()} {
		r, err := archive.OpenSegments(a.archive, []checkpoint.Verifier{key})
		if err != nil {
			t.Fatal(err)
		}
		r.Close()
	}
	a.service.checkSends(t, 2)
}

// Entries older than the `keep` setting are archived automatically.
func TestArchivingIsAutomatic(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchiving(t, "")
	a.write("effectd.yaml", "archive: {dir: "+a.archive+", keep: 0s}\n")
	a.restart()
	eventually(t, "entries leave the stream", func() bool { return a.archiveStatus().FirstSeq > 1 })
	a.checkRepeats()
}

// L7: purging a prefix that no `archived` event covers counts as damage, even in a stream that
// allows purges.
func TestUnrecordedPurgeIsDistrusted(t *testing.T) {
	t.Parallel()
	a := startArchiving(t, "")
	s := a.archiveAll()
	a.charge(1)
	a.stop()
	a.withStore(func(js jetstream.JetStream) {
		stream, err := js.Stream(t.Context(), wire.LogStream)
		if err == nil {
			err = stream.Purge(t.Context(), jetstream.WithPurgeSequence(s.LastSeq+1))
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	a.start()
	if ready := a.node.Ready(); ready.Trusted || !strings.Contains(ready.Reason, "archived") {
		t.Fatalf("%+v", ready)
	}
}

// M12: a log that is missing archived entries is not trusted, and recovery restores those entries
// from the archive.
func TestArchiveAheadOfLog(t *testing.T) {
	t.Parallel()
	a := startArchiving(t, "")
	a.stop()
	snapshot := filepath.Join(t.TempDir(), "snapshot")
	if err := os.CopyFS(snapshot, os.DirFS(a.dir)); err != nil {
		t.Fatal(err)
	}
	old := a.readStored()
	a.start()
	a.charge(2)
	a.archiveAll()
	a.stop()
	for _, name := range []string{"nats", "anchor", "projection", "tree"} {
		if err := errors.Join(os.RemoveAll(filepath.Join(a.dir, name)), os.Rename(filepath.Join(snapshot, name), filepath.Join(a.dir, name))); err != nil {
			t.Fatal(err)
		}
	}
	a.start()
	if ready := a.node.Ready(); ready.Trusted || !strings.Contains(ready.Reason, "the archive in "+a.archive) {
		t.Fatalf("%+v", ready)
	}
	a.stop()

	// If the archive is mounted only after startup, the archiver detects the mismatch.
	if err := os.Rename(a.archive, a.archive+".away"); err != nil {
		t.Fatal(err)
	}
	a.start()
	if err := os.Rename(a.archive+".away", a.archive); err != nil {
		t.Fatal(err)
	}
	if _, err := a.tryArchive(); err == nil || a.node.Ready().Trusted {
		t.Fatalf("%v, %+v", err, a.node.Ready())
	}
	a.stop()

	// The archive lacks the newest entries, so a recovery must record a loss.
	o := embedded.RecoverOptions{Options: a.opts, From: "export", Entries: entriesOf(old)}
	if _, err := embedded.Recover(t.Context(), o); !errors.Is(err, embedded.ErrIncomplete) {
		t.Fatal(err)
	}
	o.AcceptLoss = true
	r, err := embedded.Recover(t.Context(), o)
	if m, _ := archive.Newest(a.archive); err != nil || r.LastGood.Seq != m.Last || !r.Unconfirmed {
		t.Fatalf("%+v, %v", r, err)
	}
}

// M12: an anchor that is behind the archive cannot prove a copy complete, even if the copy ends
// after the archive.
func TestRecoveryWithAnchorBehindArchive(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchiving(t, "")
	a.stop()
	anchor, snapshot := filepath.Join(a.dir, "anchor"), filepath.Join(t.TempDir(), "anchor")
	if err := os.CopyFS(snapshot, os.DirFS(anchor)); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.charge(1)
	a.archiveAll()
	entries := a.wholeLog()
	a.charge(1) // the copy lacks this effect
	a.stop()
	if err := errors.Join(os.RemoveAll(a.home().NATSDir()), os.RemoveAll(a.home().ProjectionDir()), os.RemoveAll(anchor), os.Rename(snapshot, anchor)); err != nil {
		t.Fatal(err)
	}
	if r, err := embedded.Recover(t.Context(), embedded.RecoverOptions{Options: a.opts, From: "export", Entries: entriesOf(entries)}); err != nil || !r.Unconfirmed {
		t.Fatalf("%+v, %v", r, err)
	}
}

// A restore replays the recorded purges unless a segment is damaged, in which case the archiver
// later rewrites that segment.
func TestRestoreWithArchive(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a := startArchiving(t, "")
	s := a.archiveAll()
	a.charge(1)
	for _, damaged := range []bool{false, true} {
		a.stop()
		entries, want := a.exportLog(), s.FirstSeq
		err := os.RemoveAll(a.home().NATSDir())
		if damaged {
			want, err = 1, os.Remove(a.files("*.zst")[0])
		}
		if err == nil {
			_, err = embedded.Recover(t.Context(), embedded.RecoverOptions{Options: a.opts, From: "export", Entries: entriesOf(entries)})
		}
		if err != nil {
			t.Fatal(err)
		}
		if is, err := embedded.ArchiveStatus(t.Context(), a.opts); err != nil || is.FirstSeq != want {
			t.Fatalf("%+v, %v, want the stream to begin at %d", is, err, want)
		}
		a.start()
		a.checkRepeats()
	}
	a.archiveAll()
	a.wholeLog()
}

// After a migration, a standby starts without manual steps and a new node can join by reading the
// archive. Both nodes recognize every earlier request once they become the leader.
func TestArchiveWithSeveralNodes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	x, first, standby := newPair(t, s, uniqueAccounts...)
	a := &archivingRig{rig: first, service: s, archive: filepath.Join(t.TempDir(), "archive")}
	a.charge(tiertest.Pick(2, 2, 1000))
	first.stop()
	first.write("effectd.yaml", "replicas: 1\narchive: {dir: "+a.archive+"}\n")
	eventually(t, "the standby leads", standby.node.Writes)
	if _, err := embedded.EnableArchive(t.Context(), first.opts); err == nil || !strings.Contains(err.Error(), "stop all nodes") {
		t.Fatal(err)
	}
	standby.stop()
	a.enable()
	first.start()
	a.archiveAll()
	if err := embedded.Rebuild(t.Context(), standby.opts); err != nil {
		t.Fatal(err)
	}
	standby.start() // the standby's anchor points to an archived entry
	a.charge(1)
	a.archiveAll()
	for _, next := range []*rig{standby, x.join(first)} {
		if err := next.node.TakeOver(t.Context()); err != nil {
			t.Fatal(err)
		}
		a.checkRepeats()
		a.checkKeyAndTotals()
		a.charge(1)
	}
	a.wholeLog()
}

func entriesOf(all []events.Stored) func(context.Context, func(events.Stored) error) error {
	return func(_ context.Context, use func(events.Stored) error) error {
		for _, e := range all {
			if err := use(e); err != nil {
				return err
			}
		}
		return nil
	}
}
