package recoverytest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/tree"
)

// startBackedUpLedger starts a ledger that has an archive, and updates its backup only when asked.
func startBackedUpLedger(t *testing.T, backup string) *archivingFixture {
	t.Helper()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	r.Opts.RootKeys = testRootKeys
	a := configureArchive(r, s, "backup: "+backup+"\nbackup_every: 24h\nreplicas: 1\n")
	a.enableArchive()
	a.Start()
	a.BackUp()
	return a
}

func (a *archivingFixture) sendAndBackUp(n int) {
	a.Helper()
	a.sendCharges(n)
	a.BackUp()
}

// A spareTarget is a [restoreTarget] that collects the notices of its commands.
type spareTarget struct {
	*restoreTarget
	notices []string
}

func newSpareTarget(t *testing.T, original *archivingFixture, isExternal bool) *spareTarget {
	t.Helper()
	s := &spareTarget{restoreTarget: newRestoreTarget(t, original.Fixture, isExternal)}
	s.Opts.Notice = func(text string) { s.notices = append(s.notices, text) }
	return s
}

func (s *spareTarget) update(backup string) offline.UpdatedSpare {
	s.Helper()
	r, err := offline.UpdateSpare(s.Context(), s.Opts, backup)
	testnode.Must(s, err)
	return r
}

func (s *spareTarget) wantNotice(text string) {
	s.Helper()
	if all := strings.Join(s.notices, "\n"); !strings.Contains(all, text) {
		s.Errorf("notices = %q, want %q", all, text)
	}
	s.notices = nil
}

// wantFailure checks that a run fails, and leaves every file as it was.
func (s *spareTarget) wantFailure(backup, text string) {
	s.Helper()
	before := readFiles(s, s.Dir)
	if _, err := offline.UpdateSpare(s.Context(), s.Opts, backup); err == nil || !strings.Contains(err.Error(), text) {
		s.Errorf("error = %v, want %q", err, text)
	}
	if !maps.Equal(readFiles(s, s.Dir), before) {
		s.Errorf("the run that failed with %q changed a file", text)
	}
}

func readFiles(t testing.TB, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	testnode.Must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		files[path] = string(content)
		return err
	}))
	return files
}

// checkRestored checks that the restored log continues the backup, and that the projection and the tree
// are complete. It returns the first entry in the stream.
func (r *restoreTarget) checkRestored(backup string) uint64 {
	r.Helper()
	log, release, err := offline.OpenLog(r.Context(), r.Opts)
	testnode.Must(r, err)
	status, err := log.Status(r.Context())
	testnode.Must(r, err)
	entries := testnode.ReadAll(r, log)
	release()
	testnode.MustAudit(r, entries)
	last, err := offline.OpenBackupLog(r.Context(), backup, status.LastSeq)
	testnode.Must(r, err)
	defer last.Close()
	if end, err := last.Entry(); err != nil || end.SHA256 != entries[len(entries)-1].Prev {
		r.Fatalf("the backup ends at entry %d (%v), want the one before %d", end.Seq, err, status.LastSeq)
	}

	fresh, err := projector.Open(r.TempDir(), projector.Options{})
	testnode.Must(r, err)
	testnode.Must(r, fresh.ApplyMany(r.Context(), entries))
	built, err := projector.Open(r.OpenHome().ProjectionDir(), projector.Options{})
	testnode.Must(r, err)
	merkle, err := tree.Open(r.OpenHome().TreeDir(), projector.Options{})
	testnode.Must(r, err)
	want, wantErr := fresh.Digest()
	got, err := built.Digest()
	if got != want || merkle.Size() != int64(fresh.State().Head().Events) {
		r.Errorf("the projection is %s at entry %d, and the tree ends at entry %d; want %s at %d", got, built.State().Seq(), merkle.Tip(), want, status.LastSeq)
	}
	testnode.Must(r, errors.Join(wantErr, err, fresh.Close(), built.Close(), merkle.Close()))
	return status.FirstSeq
}

func flipByte(t testing.TB, path string) {
	t.Helper()
	content, err := os.ReadFile(path)
	testnode.Must(t, err)
	content[len(content)/2] ^= 1
	testnode.Must(t, os.WriteFile(path, content, 0o600))
}

// decay damages a file as a disk does, without changing its time.
func decay(t testing.TB, path string) {
	t.Helper()
	info, err := os.Stat(path)
	testnode.Must(t, err)
	flipByte(t, path)
	testnode.Must(t, os.Chtimes(path, info.ModTime(), info.ModTime()))
}

// Invariant M17.
func TestSpareAndRestoreReadOnlyWhatIsNew(t *testing.T) {
	t.Parallel()
	forEachServer(t, func(t *testing.T, isExternal bool) {
		bucket := s3test.New(t)
		a := startBackedUpLedger(t, bucket.URL)
		behind, current := newSpareTarget(t, a, isExternal), newSpareTarget(t, a, isExternal)
		oldest := bucket.Objects("log/")
		a.sendAndBackUp(2)
		first := behind.update(bucket.URL)
		current.update(bucket.URL)
		a.sendAndBackUp(2)
		archived := a.archiveAll().Archived
		a.sendAndBackUp(2)
		var oldReads atomic.Int64
		bucket.Inject(func(method, name string) s3test.Fault {
			if method == http.MethodGet && oldest[name] != nil {
				oldReads.Add(1)
			}
			return s3test.None
		})
		a.Stop()
		second := current.update(bucket.URL)
		if again := current.update(bucket.URL); second.NewEntries != second.Seq-first.Seq || again.NewEntries != 0 || again.Seq != second.Seq {
			t.Errorf("runs = %+v, %+v and %+v, want each to audit only the new entries", first, second, again)
		}
		if want := (offline.Rehashed{Skipped: first.Seq, Entries: first.Seq, RoundPercent: 100}); second.Rehashed != want {
			t.Errorf("rehashed = %+v, want %+v", second.Rehashed, want)
		}
		oldReads.Store(0)
		for s, seq := range map[*spareTarget]uint64{behind: first.Seq, current: second.Seq} {
			if got := s.mustRestore(bucket.URL).SpareSeq; got != seq {
				t.Errorf("SpareSeq = %d, want %d: %q", got, seq, s.notices)
			}
			if _, err := os.Stat(home.SpareDir(s.Dir)); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the finished spare was kept: %v", err)
			}
		}
		if n := oldReads.Load(); n > 0 {
			t.Errorf("the restores read the oldest objects %d times, want never", n)
		}
		plain := newRestoreTarget(t, a.Fixture, isExternal)
		plain.mustRestore(bucket.URL)
		for _, r := range []*restoreTarget{plain, behind.restoreTarget, current.restoreTarget} {
			if got := r.checkRestored(bucket.URL); got != archived+1 {
				t.Errorf("the stream begins at entry %d, want %d", got, archived+1)
			}
		}
	})
}

func TestFinishedSpareKeepsEntriesThatTheArchiveHasLostSince(t *testing.T) {
	t.Parallel()
	backup := t.TempDir()
	a := startBackedUpLedger(t, backup)
	firstSegment := a.archiveAll().Archived
	a.sendAndBackUp(2)
	a.archiveAll()
	a.sendAndBackUp(1)
	a.Stop()
	afterDamage, afterLoss, beyondHole := newSpareTarget(t, a, false), newSpareTarget(t, a, false), newSpareTarget(t, a, false)
	for _, s := range []*spareTarget{afterDamage, afterLoss, beyondHole} {
		s.update(backup)
	}

	decay(t, a.globArchive("*.zst")[1])
	afterDamage.mustRestore(backup)
	if got := afterDamage.checkRestored(backup); got != firstSegment+1 {
		t.Errorf("with an altered segment, the stream begins at entry %d, want %d", got, firstSegment+1)
	}
	testnode.Must(t, os.RemoveAll(a.archive))
	afterLoss.update(backup)
	afterLoss.wantNotice("the archive cannot be verified")
	if restored := afterLoss.mustRestore(backup); restored.SpareSeq == 0 || afterLoss.checkRestored(backup) != 1 {
		t.Errorf("without the archive, the result is %+v, want the spare and the whole log in the stream", restored)
	}

	file := filepath.Join(backup, "log.jsonl")
	text, err := os.ReadFile(file)
	testnode.Must(t, err)
	testnode.Must(t, os.WriteFile(file, bytes.Replace(text, []byte(`"account":"a-0"`), []byte(`"account":"a-9"`), 1), 0o600))
	if _, err := offline.Restore(t.Context(), beyondHole.Opts, backup); !errors.Is(err, eventlog.ErrUntrusted) {
		t.Errorf("error = %v, want a refusal of the altered entry that the spare had audited", err)
	}
}

func TestUnusableSpareStartsFromEntry1(t *testing.T) {
	t.Parallel()
	backup := t.TempDir()
	a := startBackedUpLedger(t, backup)
	a.Stop()
	s := newSpareTarget(t, a, false)
	whole := s.update(backup).Seq
	damage := func(pattern string, change func(path string)) {
		t.Helper()
		found, _ := filepath.Glob(filepath.Join(home.SpareDir(s.Dir), "run-*", pattern))
		change(found[0])
	}
	flip, remove := func(path string) { flipByte(t, path) }, func(path string) { testnode.Must(t, os.RemoveAll(path)) }
	for _, pattern := range []string{"audit/*.sst", "projection/*.sst", "tree/MANIFEST*", "spare.json", "sums.json"} {
		for _, change := range []func(string){flip, remove} {
			damage(pattern, change)
			if pattern == "sums.json" { // a changed time alone is no damage
				damage("tree", remove)
			}
			if got := s.update(backup).NewEntries; got != whole {
				t.Errorf("%s: audited %d entries, want %d", pattern, got, whole)
			}
			s.wantNotice("the spare is damaged")
		}
	}

	copied := newSpareTarget(t, a, false)
	testnode.Must(t, os.CopyFS(copied.Dir, os.DirFS(s.Dir)))
	if got := copied.update(backup).NewEntries; got != 0 {
		t.Errorf("a copy with new timestamps audited %d entries, want none: %q", got, copied.notices)
	}

	damage("projection/*.sst", func(path string) { decay(t, path) })
	if got := s.mustRestore(backup).SpareSeq; got != 0 {
		t.Errorf("SpareSeq = %d, want 0", got)
	}
	s.wantNotice("Starting from entry 1")
	s.checkRestored(backup)
}

func TestSpareRefusesBackupThatDoesNotContinueIt(t *testing.T) {
	t.Parallel()
	backup, older, forged := t.TempDir(), filepath.Join(t.TempDir(), "older"), filepath.Join(t.TempDir(), "forged")
	a := startBackedUpLedger(t, backup)
	a.Stop()
	testnode.Must(t, os.CopyFS(older, os.DirFS(backup)))
	a.Start()
	a.sendAndBackUp(1)
	a.Stop()
	s := newSpareTarget(t, a, false)
	end := s.update(backup).Seq
	s.wantFailure(older, "the spare is ahead")

	otherBackup := t.TempDir()
	startBackedUpLedger(t, otherBackup).Stop()
	s.wantFailure(otherBackup, "the spare belongs to ledger")

	// The last entry is repeated with a valid hash chain.
	testnode.Must(t, os.CopyFS(forged, os.DirFS(backup)))
	text, err := os.ReadFile(filepath.Join(backup, "log.jsonl"))
	testnode.Must(t, err)
	last := slices.Collect(strings.Lines(string(text)))[end-1]
	body := []byte(strings.TrimSuffix(last, "\n"))
	next := strings.NewReplacer(string(archive.HeaderOf(body).Prev), string(events.DigestBytes(body)), fmt.Sprintf(`"seq":%d,`, end), fmt.Sprintf(`"seq":%d,`, end+1)).Replace(last)
	testnode.Must(t, os.WriteFile(filepath.Join(forged, "log.jsonl"), append(text, next...), 0o600))
	s.wantFailure(forged, fmt.Sprint("fails its audit at entry ", end+1))

	fork := newRestoreTarget(t, a.Fixture, false)
	fork.mustRestore(older)
	forkBackup := t.TempDir()
	fork.WriteFile("effectd.yaml", "backup: "+forkBackup+"\n")
	fork.confirm("log")
	fork.Start()
	fork.BackUp()
	fork.Stop()
	s.wantFailure(forkBackup, "the backup is ahead")

	before := readFiles(t, home.SpareDir(s.Dir))
	if got := s.mustRestore(older).SpareSeq; got != 0 {
		t.Errorf("SpareSeq = %d, want 0", got)
	}
	s.wantNotice("Restoring without the spare")
	s.checkRestored(older)
	if !maps.Equal(readFiles(t, home.SpareDir(s.Dir)), before) {
		t.Error("the restore changed the spare, which is the only record of the later entries")
	}
	s.wantFailure(backup, "a ledger already exists")
}

func TestSpareFindsHoleInEntriesThatItHasAudited(t *testing.T) {
	t.Parallel()
	bucket := s3test.New(t)
	a := startBackedUpLedger(t, bucket.URL)
	oldest := bucket.Objects("log/")
	a.sendAndBackUp(1)
	a.Stop()
	s := newSpareTarget(t, a, false)
	s.update(bucket.URL)
	for name := range oldest {
		bucket.Set(name, nil)
	}
	s.wantFailure(bucket.URL, "the object with entry 1 is missing")
	if _, err := offline.OpenBackupLog(t.Context(), bucket.URL, 1<<40); err == nil {
		t.Error("OpenBackupLog succeeded, want the hole")
	}
}

func TestSpareExcludesOtherCommands(t *testing.T) {
	t.Parallel()
	backup := t.TempDir()
	a := startBackedUpLedger(t, backup)
	a.Stop()
	s := newSpareTarget(t, a, false)
	running := s.Opts
	var errs []error
	running.Progress = func(step string, done, _ uint64) {
		if step == "spare" && done == 1 {
			_, updateErr := offline.UpdateSpare(t.Context(), s.Opts, backup)
			_, restoreErr := offline.Restore(t.Context(), s.Opts, backup)
			errs = []error{updateErr, restoreErr}
		}
	}
	_, err := offline.UpdateSpare(t.Context(), running, backup)
	testnode.Must(t, err)
	if len(errs) != 2 || strings.Count(fmt.Sprint(errs), "another command") != 2 {
		t.Errorf("errors beside a run = %v, want two that name the other command", errs)
	}

	if _, err := embedded.Start(t.Context(), s.Opts); err == nil || !strings.Contains(err.Error(), "has a spare") || strings.Contains(err.Error(), "init") {
		t.Errorf("Start: error = %v, want one that names the spare, and does not suggest init", err)
	}
	if _, err := home.Init(s.Dir, home.InitOptions{}, func(*home.Home) error { return nil }); !errors.Is(err, home.ErrExists) {
		t.Errorf("Init: error = %v, want ErrExists", err)
	}
	s.Opts.Backup = t.TempDir() // as if it were mistyped
	wantNothingPrepared(t, s.Opts, true, "the spare of an earlier ledger")
}

// A stream that begins after the archive fails the log's checks until its `archived` event has arrived.
func TestBootstrapResumesUploadThatOmitsArchivedEntries(t *testing.T) {
	t.Parallel()
	backup := t.TempDir()
	a := startBackedUpLedger(t, backup)
	archived := a.archiveAll().Archived
	a.sendAndBackUp(1)
	a.Stop()
	s := newSpareTarget(t, a, true)
	s.update(backup)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	interrupted := s.Opts
	interrupted.Progress = func(step string, _, _ uint64) {
		if step == "upload" {
			cancel()
		}
	}
	if _, err := offline.Restore(ctx, interrupted, backup); !errors.Is(err, offline.ErrPartlyRestored) {
		t.Fatalf("error = %v, want ErrPartlyRestored", err)
	}
	s.wantFailure(backup, "unfinished init or restore")
	testnode.Must(t, os.Rename(a.archive, a.archive+".away"))
	if _, err := offline.Restore(t.Context(), s.Opts, backup); err == nil || !strings.Contains(err.Error(), "make the archive available") {
		t.Errorf("without the archive, error = %v, want one that names it", err)
	}
	testnode.Must(t, os.Rename(a.archive+".away", a.archive))
	s.notices = nil
	testnode.Must(t, bootstrapOnce(t.Context(), s.Opts, false))
	s.wantNotice("Continuing from the spare")
	if got := s.checkRestored(backup); got != archived+1 {
		t.Errorf("the stream begins at entry %d, want %d", got, archived+1)
	}
}
