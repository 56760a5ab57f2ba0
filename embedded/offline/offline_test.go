package offline

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

// A renamingFS renames a temporary file between the listing of its directory and its first read.
type renamingFS struct{ files fstest.MapFS }

func (r renamingFS) Open(name string) (fs.File, error) {
	if name == "meta.tmp" {
		r.files["meta"] = r.files[name]
		delete(r.files, name)
	}
	return r.files.Open(name)
}

func TestCopyOfStoreSurvivesRename(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := copyLiveStore(dir, renamingFS{fstest.MapFS{"1.blk": {}, "meta.tmp": {Data: []byte("new")}}}); err != nil {
		t.Fatalf("copyLiveStore = %v, want nil", err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "meta")); string(got) != "new" {
		t.Errorf("the renamed file has %q (%v), want %q", got, err, "new")
	}
}
