package projector

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// testWindowSizes lists the catch-up window sizes to test. A size of zero disables batching, which
// is how the projection behaves when it follows a live log. The nonzero size is large enough for a
// few entries, which are then ingested as sstables.
var testWindowSizes = []int{0, 4 << 10}

// runScenario applies the whole log to a projection, flushing and restarting the projection along
// the way. It fails the test if the projection does not survive a file error that occurs while it
// is open. It returns the error from closing the projection.
func runScenario(t *testing.T, w *simulatedLedger, window int, files vfs.FS, opening func(bool)) error {
	t.Helper()
	opened := func() *Projection {
		opening(true)
		defer opening(false)
		p := mustOpen(t, "p", files)
		if window > 0 {
			p.catchingUp.Store(true)
			p.window = window
		}
		return p
	}
	p := opened()
	for i, e := range w.entries {
		mustApply(t, p, e)
		if window > 0 {
			p.drainBacklog()
		}
		if i%7 == 3 && p.Sync() != nil && p.Fault() == nil {
			t.Fatal("a flush failed, but Fault is nil")
		}
		if i%11 == 5 && p.Fault() == nil {
			if err := p.Close(); err != nil {
				return err
			}
			p = opened()
			if p.State().Seq() != e.Seq {
				t.Fatalf("closed at entry %d, opened at %d", e.Seq, p.State().Seq())
			}
		}
	}
	if got, want := p.State().Digest(), w.state.Digest(); got != want {
		t.Fatal("the state is not the fold")
	}
	return p.Close()
}

// checkRecovery verifies that after a crash the store reflects a prefix of the log, and that
// catching up from there gives the same result as a rebuild (invariants P1 and P2).
func checkRecovery(t *testing.T, w *simulatedLedger, files vfs.FS) uint64 {
	t.Helper()
	p := mustOpen(t, "p", files)
	defer mustClose(t, p)
	at := p.State().Seq()
	if got, want := p.State().Digest(), w.replayEntries(at).Digest(); got != want {
		t.Fatalf("at entry %d the state is not the fold", at)
	}
	if got, want := mustDigest(t, p), computeRebuiltDigest(t, w, at); got != want {
		t.Fatalf("at entry %d the rows differ from a rebuilt projection", at)
	}
	if err := p.CatchUp(context.Background(), w.log, nil); err != nil {
		t.Fatal(err)
	}
	if got, want := mustDigest(t, p), computeRebuiltDigest(t, w, uint64(len(w.entries))); got != want {
		t.Fatal("after catching up, the rows differ from a rebuilt projection")
	}
	return at
}

// resetIfRebuildRequired deletes the projection if opening it returns ErrRebuild.
func resetIfRebuildRequired(t *testing.T, files vfs.FS) {
	t.Helper()
	p, err := Open("p", Options{FS: files})
	switch {
	case err == nil:
		mustClose(t, p)
	case !errors.Is(err, ErrRebuild):
		t.Fatal(err)
	default:
		if err := Reset("p", Options{FS: files}); err != nil {
			t.Fatal(err)
		}
	}
}

// writeInjector calls f on each file write, starting with the k-th write. It ignores writes that
// happen while a projection is being opened.
type writeInjector struct {
	k       int64
	f       func(n int64) error
	n       atomic.Int64
	opening atomic.Bool
}

func (w *writeInjector) wrap(files vfs.FS) vfs.FS { return errorfs.Wrap(files, w) }

func (w *writeInjector) String() string { return "" }

// MaybeError implements [errorfs.Injector]. It never fails a directory sync, because Pebble exits
// the process on that error.
func (w *writeInjector) MaybeError(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() != errorfs.OpIsWrite || op.Path == "p" || w.opening.Load() {
		return nil
	}
	if n := w.n.Add(1); n >= w.k {
		return w.f(n)
	}
	return nil
}

// This test simulates a power loss at each file write, and checks that the store recovers whether
// none, some or all of the unsynced data survives (invariant P1).
func TestRecoversFromCrashAtAnyWrite(t *testing.T) {
	seed := tiertest.Seed(t)
	w := newSimulatedLedger(t).growLog(25, seed)
	for _, window := range testWindowSizes {
		t.Run(fmt.Sprint(window), func(t *testing.T) { checkCrashAtEachWrite(t, w, window, seed) })
	}
}

func checkCrashAtEachWrite(t *testing.T, w *simulatedLedger, window int, seed uint64) {
	seen := map[uint64]bool{}
	for k, reached := int64(1), true; reached; k += faultInjectionStride {
		disk := newCrashableFS()
		var left [3]*vfs.MemFS
		c := &writeInjector{k: k, f: func(n int64) error {
			for i := range left {
				if n == k {
					left[i] = simulateCrash(disk, 50*i, seed*uint64(k))
				}
			}
			return nil
		}}
		if err := runScenario(t, w, window, c.wrap(disk), func(bool) {}); err != nil {
			t.Fatal(err)
		}
		reached = left[0] != nil
		if reached {
			for i, files := range left {
				// a newer directory entry may have survived the crash while an older one was lost
				if i == 1 {
					resetIfRebuildRequired(t, files)
				}
				seen[checkRecovery(t, w, files)] = true
			}
		}
	}
	if len(seen) < tiertest.Pick(3, 5, 5) {
		t.Errorf("the crashes left only %d different positions", len(seen))
	}
}

// crashableFS is a file system that can simulate a crash. It wraps [vfs.MemFS] with a lock, because
// MemFS deadlocks if a crash is simulated during a call to Link.
type crashableFS struct {
	*vfs.MemFS
	linking sync.Mutex
}

func newCrashableFS() *crashableFS { return &crashableFS{MemFS: vfs.NewCrashableMem()} }

func (d *crashableFS) Link(from, to string) error {
	d.linking.Lock()
	defer d.linking.Unlock()
	return d.MemFS.Link(from, to)
}

func simulateCrash(d *crashableFS, unsynced int, seed uint64) *vfs.MemFS {
	d.linking.Lock()
	defer d.linking.Unlock()
	return d.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: unsynced, RNG: rand.New(rand.NewPCG(seed, uint64(unsynced)))})
}

// faultInjectionStride is the stride between tested fault injection points. It is prime so that it
// does not align with repeating write patterns.
var faultInjectionStride = tiertest.Pick[int64](23, 5, 5)

// When a file operation fails, either once or permanently, the projection reports the error and
// keeps running, and the store still reflects a prefix of the log (invariant P6).
func TestProjectionSurvivesFileErrors(t *testing.T) {
	tiertest.System(t)
	w := newSimulatedLedger(t).growLog(25, tiertest.Seed(t))
	for _, window := range testWindowSizes {
		for _, lasting := range []bool{false, true} {
			t.Run(fmt.Sprint(window, lasting), func(t *testing.T) { checkFileErrors(t, w, window, lasting) })
		}
	}
}

func checkFileErrors(t *testing.T, w *simulatedLedger, window int, lasting bool) {
	for k, reached := int64(1), true; reached; k += faultInjectionStride {
		disk := newCrashableFS()
		c := &writeInjector{k: k, f: func(n int64) error {
			if lasting || n == k {
				return errorfs.ErrInjected
			}
			return nil
		}}
		_ = runScenario(t, w, window, c.wrap(disk), c.opening.Store)
		reached = c.n.Load() >= k
		for _, unsynced := range []int{0, 100} {
			checkRecovery(t, w, simulateCrash(disk, unsynced, 1))
		}
	}
}
