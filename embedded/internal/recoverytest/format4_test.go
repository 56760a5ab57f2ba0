package recoverytest

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/testkit/s3test"
)

// A backup that version 0.4.0 wrote to object storage restores with the root key alone.
func TestFormat4BackupInObjectsRestores(t *testing.T) {
	t.Parallel()
	dir, bucket := t.TempDir(), s3test.New(t)
	stored := filepath.Join("..", "..", "..", "cmd", "effectd", "internal", "e2e", "testdata", "format4.tgz")
	if out, err := exec.CommandContext(t.Context(), "tar", "-xzf", stored, "-C", dir, "bucket").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	objects := os.DirFS(filepath.Join(dir, "bucket"))
	if err := fs.WalkDir(objects, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		body, err := fs.ReadFile(objects, name)
		bucket.Set(name, body)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if got := readBackupLength(t, bucket.URL); got != 17 {
		t.Errorf("the backup has %d entries, want 17", got)
	}
	root := home.RootKeys{Current: "the root key of the fixture, of 32 characters or more"}
	r, err := offline.Restore(t.Context(), embedded.Options{Data: t.TempDir(), RootKeys: root, Logger: testnode.NewLogger()}, bucket.URL)
	if err != nil || r.Damage != "" || r.Settings != "" {
		t.Errorf("restored %+v (%v), want no damage, and the settings from the keyring", r, err)
	}
}
