package recoverytest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestRestoreOntoAFullDiskCanBeRepeated(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	disk := mountSmallDisk(t, 32)
	l := startProtectedLedger(t, t.TempDir())
	l.chargeMany("live", 30)
	want := l.stopAndReadPayloads()
	filler := filepath.Join(disk, "filler")
	testnode.Must(t, os.WriteFile(filler, make([]byte, site.FreeDiskSpace(disk)-2<<20), 0o600))
	r := newRestoreTarget(t, l.Fixture, false)
	r.Dir = filepath.Join(disk, "restored")
	r.Opts.Data = r.Dir
	if _, err := offline.Restore(t.Context(), r.Opts, l.backup); !errors.Is(err, offline.ErrNoRoom) || !strings.Contains(err.Error(), "the disk of "+r.Dir) {
		t.Fatalf("error = %v, want ErrNoRoom for the disk", err)
	}
	testnode.Must(t, os.Remove(filler))
	r.mustRestore(l.backup)
	r.wantPayloads(want)
}
