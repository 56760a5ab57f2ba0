package tiertest

import (
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// The programs that a test starts keep no marks in the user's home directory. A test of the outside mark
// names its own directory.
func init() {
	if os.Getenv("EFFECTD_MARKS") == "" {
		_ = os.Setenv("EFFECTD_MARKS", "off")
	}
}

// Tune configures the process for tests that start many nodes. Call it in TestMain before m.Run,
// and call cleanup afterwards. An explicit -parallel flag or GOGC variable takes precedence over
// the values that Tune sets.
//
// In the default tier, Tune also puts temporary directories on an in-memory file system, if a
// suitable one is available. This is because a node syncs hundreds of files at startup, and on a
// busy disk a single sync can take long enough to cause a timeout. The system and soak tiers use
// the real disk.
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
	if currentTier != defaultTier || parent == "" || os.Getenv("TMPDIR") != "" {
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

// TuneUnlessBenchmarking is like [Tune], but does nothing if -bench is set, so that benchmarks measure
// the real disk and the default garbage collector.
func TuneUnlessBenchmarking() (cleanup func()) {
	if slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.bench") }) {
		return func() {}
	}
	return Tune()
}
