package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
)

// The review has the same result from every projection, and changes none of them.
func TestConfirmPlaceStartsFromTheProjection(t *testing.T) {
	t.Parallel()
	l := startBackedUpLedger(t, "")
	first := submitPayment(t, l.dir, "first")
	effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	stopNode(t, l.node)
	projection := filepath.Join(l.dir, "projection")
	behind, shorter := copyDirWithCp(t, projection), copyDirWithCp(t, l.dir)
	node := withRootKey(testRootKey).serve(t, l.dir)
	second := submitPayment(t, l.dir, "second")
	stopNode(t, node)
	current, damaged := copyDirWithCp(t, projection), copyDirWithCp(t, projection)
	for _, file := range mustGet(filepath.Glob(filepath.Join(damaged, "*.sst")))(t) {
		editFile(t, file, func(text string) string { return text[:20] + "damage" + text[26:] })
	}
	sent := filepath.Join(t.TempDir(), "sent.txt")
	writeFileInDir(t, filepath.Dir(sent), "sent.txt", string(first.IdempotencyKey)+"\n"+string(second.IdempotencyKey)+"\n")
	review := func(dir, saved string) cmdResult {
		t.Helper()
		to := filepath.Join(dir, "projection")
		if err := os.RemoveAll(to); err != nil {
			t.Fatal(err)
		}
		args := []string{"ledger", "confirm-place", "--data", dir, "--show", "--json", "--allow", "charge", "--already-sent", sent}
		if saved == "" {
			return effectd(t, args...)
		}
		if err := os.CopyFS(to, os.DirFS(saved)); err != nil {
			t.Fatal(err)
		}
		before := readFilesBelow(t, to)
		r := effectd(t, args...)
		if !maps.Equal(readFilesBelow(t, to), before) {
			t.Error("confirm-place has changed the projection, want it unchanged")
		}
		return r
	}
	want := review(l.dir, "").want(t, 0).wantStdout(t, `"known":2`).out
	review(l.dir, damaged).want(t, 0).wantStdout(t, want).wantStderr(t, "the projection cannot be used")
	review(shorter, current).want(t, 0).wantStdout(t, review(shorter, "").wantStdout(t, `"known":1`).out)

	// A replay needs the archive.
	if err := os.Rename(l.archive, filepath.Join(t.TempDir(), "away")); err != nil {
		t.Fatal(err)
	}
	if r := review(l.dir, ""); r.code == 0 {
		t.Fatal("a replay without the archive succeeded, want a failure")
	}
	review(l.dir, current).want(t, 0).wantStdout(t, want)
	review(l.dir, behind).want(t, 0).wantStdout(t, want)
}

func TestConfirmPlaceReportsDamageThatTheProjectionCovers(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	stopNode(t, serve(t, dir))
	copied := copyDirWithCp(t, dir)
	flipBit(t, logBlockFile(t, copied), "access-changed")
	effectd(t, "ledger", "confirm-place", "--data", copied).want(t, 4).wantStderr(t, "entry 2")
}
