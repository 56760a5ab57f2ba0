package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Effectd returns the path of the effectd binary, which it builds on first use. The package's
// TestMain must call [RemoveBinaries]. A test of the default tier fails, because builds are slow.
func Effectd(t testing.TB) string {
	t.Helper()
	return BuildOnce(t, "effectd", func(file string) { Build(t, "", file, "github.com/effectd/effectd/cmd/effectd") })
}

// NATSBinary is like [Effectd] for nats-server, at the version in go.mod. Both binaries are in the
// same directory.
func NATSBinary(t testing.TB) string {
	t.Helper()
	return BuildOnce(t, "nats-server", func(file string) { Build(t, "", file, "github.com/nats-io/nats-server/v2") })
}

// RemoveBinaries removes the binaries that no other process shares. Call it after m.Run.
func RemoveBinaries() { _ = os.RemoveAll(ownDir) }

// Build compiles the main package in dir, which may belong to another module. It writes the binary to
// the absolute path file, and returns that path. It inherits the environment, because a mutant's
// overlay is in GOFLAGS, and adds no flags, so that it shares the build cache with the tests.
func Build(t testing.TB, dir, file string, args ...string) string {
	t.Helper()
	cmd := exec.Command("go", append([]string{"build", "-o", file}, args...)...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", filepath.Base(file), err, out)
	}
	return file
}

// BuildOnce is like [Effectd] for the binary that create writes to file. The processes that have the
// same directory in EFFECTD_TEST_PROGRAMS share the binary of each name.
func BuildOnce(t testing.TB, name string, create func(file string)) string {
	t.Helper()
	if tiertest.Pick(true, false, false) && !strings.HasPrefix(t.Name(), "Benchmark") {
		t.Fatal("a test that needs a binary must call tiertest.System or tiertest.Soak")
	}
	dir, err := findProgramDir()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, name)
	if err := createIfMissing(file, create); err != nil {
		t.Fatal(err)
	}
	return file
}

var (
	ownDir       string // empty until the first build
	createOwnDir = sync.OnceValue(func() (err error) {
		ownDir, err = os.MkdirTemp("", "effectd-test-")
		return err
	})
)

func findProgramDir() (string, error) {
	// A mutant must neither run nor replace the binaries of the real code.
	if shared := os.Getenv("EFFECTD_TEST_PROGRAMS"); shared != "" && !strings.Contains(os.Getenv("GOFLAGS"), "-overlay") {
		return shared, nil
	}
	err := createOwnDir()
	return ownDir, err
}

func createIfMissing(file string, create func(string)) error {
	lock, err := os.Create(file + ".lock")
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	if _, err := os.Stat(file); err != nil {
		create(file)
	}
	return nil
}
