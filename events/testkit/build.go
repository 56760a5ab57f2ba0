package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Effectd returns the path of the effectd binary, which it builds on first use. The package's
// TestMain must call [RemoveBinaries]. A test of the default tier fails, because builds are slow.
func Effectd(t testing.TB) string {
	t.Helper()
	return requireBinary(t, buildEffectd)
}

// NATSBinary is like [Effectd] for nats-server, at the version in go.mod. Both binaries are in the
// same directory.
func NATSBinary(t testing.TB) string {
	t.Helper()
	return requireBinary(t, buildNATS)
}

// RemoveBinaries removes the files of [Effectd] and [NATSBinary]. Call it after m.Run.
func RemoveBinaries() { _ = os.RemoveAll(binDir) }

// Build compiles the main package in dir, which may belong to another module. It writes the binary to
// the absolute path file, and returns that path.
func Build(t testing.TB, dir, file string, flags ...string) string {
	t.Helper()
	if err := build(dir, file, flags...); err != nil {
		t.Fatal(err)
	}
	return file
}

var (
	binDir       string // empty until the first build
	createBinDir = sync.OnceValue(func() (err error) {
		binDir, err = os.MkdirTemp("", "effectd-test-")
		return err
	})
	buildEffectd = buildOnce("effectd", "github.com/effectd/effectd/cmd/effectd")
	buildNATS    = buildOnce("nats-server", "github.com/nats-io/nats-server/v2")
)

func buildOnce(name, importPath string) func() (string, error) {
	return sync.OnceValues(func() (string, error) {
		if err := createBinDir(); err != nil {
			return "", err
		}
		file := filepath.Join(binDir, name)
		return file, build("", file, importPath)
	})
}

func requireBinary(t testing.TB, build func() (string, error)) string {
	t.Helper()
	if tiertest.Pick(true, false, false) && !strings.HasPrefix(t.Name(), "Benchmark") {
		t.Fatal("a test that needs a binary must call tiertest.System or tiertest.Soak")
	}
	file, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// build inherits the environment, because a mutant's overlay is in GOFLAGS. It adds no flags, so that
// it shares the build cache with the tests.
func build(dir, file string, args ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-o", file}, args...)...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", filepath.Base(file), err, out)
	}
	return nil
}
