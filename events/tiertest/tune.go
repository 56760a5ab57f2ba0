package tiertest

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
)

// Tune prepares the process for tests that start many nodes. Call it in TestMain before m.Run,
// and call cleanup afterwards. The -parallel flag and GOGC still override it.
//
// In the default tier, Tune moves temporary directories to memory if the machine allows it. A node
// syncs hundreds of files when it starts, and on a busy disk one sync can outlast a timeout. The
// later tiers use the real disk.
func Tune() (cleanup func()) {
	// These tests spend much of their time waiting, so run more tests in parallel than there are
	// processors.
	if err := flag.Set("test.parallel", strconv.Itoa(max(4, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
	parent := memoryDir()
	if current != defaultTier || parent == "" || os.Getenv("TMPDIR") != "" {
		return func() {}
	}
	dir, err := os.MkdirTemp(parent, "effectd-test-")
	if err != nil {
		return func() {} // Fall back to the default temporary directory.
	}
	if err := os.Setenv("TMPDIR", dir); err != nil {
		panic(err)
	}
	return func() { _ = os.RemoveAll(dir) }
}
