package recoverytest

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// withFilePermissions calls f on a thread that obeys file permissions even if the process runs as
// root. Goroutines that f starts keep the capabilities of the process.
func withFilePermissions(t *testing.T, f func()) {
	t.Helper()
	runtime.LockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var before [2]unix.CapUserData
	if err := unix.Capget(&header, &before[0]); err != nil {
		t.Fatal(err)
	}
	limited := before
	limited[0].Effective &^= 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_DAC_READ_SEARCH
	if err := unix.Capset(&header, &limited[0]); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unix.Capset(&header, &before[0]); err != nil {
			t.Fatal(err) // the thread stays locked, so it exits with the test
		}
		runtime.UnlockOSThread()
	}()
	f()
}

// After a failed move, only one of the two directories accepts writes. This test makes the move
// fail by preventing the sync of the destination's parent directory.
func TestFailedMoveLeavesOneWriter(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, name := range []string{"", "place: prod\n"} {
		s := testnode.NewService(t)
		r := testnode.Start(t, s)
		if name != "" {
			r.WriteFile("effectd.yaml", name)
			r.Restart()
		}
		r.Stop()
		parent := filepath.Join(t.TempDir(), "disk")
		if err := os.Mkdir(parent, 0o300); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.Chmod(parent, 0o700) })
		dir := filepath.Join(parent, "next")
		withFilePermissions(t, func() {
			if _, err := offline.Move(t.Context(), r.Opts, dir, dir); !errors.Is(err, os.ErrPermission) {
				t.Fatalf("%v, want a permission error", err)
			}
		})
		r.Start()
		r.AwaitOutcome(r.SubmitNoWait("r", "c").EffectID)
		r.Stop()
		if err := os.Chmod(parent, 0o700); err != nil {
			t.Fatal(err)
		}
		left, err := os.ReadDir(parent)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range left {
			opts := r.Opts
			opts.Data = filepath.Join(parent, d.Name())
			n, err := embedded.Start(t.Context(), opts)
			if err != nil {
				continue
			}
			if n.Ready().Trusted {
				t.Errorf("%s is writable in addition to the original", d.Name())
			}
			_ = n.Stop(t.Context())
		}
		if _, err := offline.Move(t.Context(), r.Opts, dir, dir); err != nil {
			t.Fatal(err)
		}
		if _, err := embedded.Start(t.Context(), r.Opts); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("the old directory starts: %v", err)
		}
		r.Dir, r.Opts.Data = dir, dir
		r.Start()
		if !r.Node.Ready().Trusted {
			t.Errorf("the moved ledger is not trusted: %+v", r.Node.Ready())
		}
		r.AwaitOutcome(r.SubmitNoWait("r", "c").EffectID)
		r.Stop()
		s.CheckSends(t, 1)
	}
}
