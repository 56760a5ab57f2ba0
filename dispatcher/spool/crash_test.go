package spool

import (
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/effectd/effectd/events/testkit/tiertest"

	"github.com/effectd/effectd/events"
)

// smallLimit is a spool size limit that allows just enough slots for the crash tests.
const smallLimit = 5 * slotSize

// A recordState is the state of a record from the caller's point of view.
type recordState int

const (
	recordAbsent        recordState = iota // the record was never stored, or Remove succeeded
	recordIndeterminate                    // a Put or Remove is in progress or has failed
	recordStored                           // Put succeeded, and Remove has not been called
)

// A scenario runs a sequence of spool operations and tracks the state that each record is expected
// to be in.
type scenario struct{ phases map[int]recordState }

// run executes all operations, continuing after errors, and reports whether all succeeded.
func (sc *scenario) run(fs vfs.FS) (ok bool) {
	sc.phases = map[int]recordState{}
	s, err := Open(fs, testSpoolDir, smallLimit)
	if err != nil {
		return false
	}
	ok = true
	put := func(n int) {
		if sc.phases[n] == recordAbsent {
			sc.phases[n] = recordIndeterminate
		}
		if err := s.Put(testRecord(n)); err != nil {
			ok = false
			return
		}
		sc.phases[n] = recordStored
	}
	remove := func(n int) {
		sc.phases[n] = recordIndeterminate
		if err := s.Remove(testRecord(n).EffectID); err != nil {
			ok = false
			return
		}
		sc.phases[n] = recordAbsent
	}
	put(1)
	put(2)
	remove(1)
	put(3)
	put(2)
	remove(3)
	put(4)
	return ok
}

// check reopens the spool after a crash and verifies that each record is in its expected state
// (invariants S1, S2 and S3).
func (sc *scenario) check(t *testing.T, fs vfs.FS, k int) {
	t.Helper()
	s, err := Open(fs, testSpoolDir, smallLimit)
	if err != nil {
		t.Fatalf("operation %d: %v", k, err)
	}
	records, damaged := mustReadAll(t, s)
	if len(damaged) > 0 {
		t.Fatalf("operation %d: damaged %v", k, damaged)
	}
	given := map[events.EffectID]Record{}
	for _, r := range records {
		given[r.EffectID] = r
	}
	for n := 1; n <= 4; n++ {
		expected, _, _ := encodeRecord(testRecord(n))
		got, found := given[expected.EffectID]
		switch {
		case found && got.Checksum != expected.Checksum:
			t.Fatalf("operation %d: record %d differs", k, n)
		case sc.phases[n] == recordStored && !found:
			t.Fatalf("operation %d: record %d is lost", k, n)
		case sc.phases[n] == recordAbsent && found:
			t.Fatalf("operation %d: record %d should be absent", k, n)
		}
	}
	// Check that the spool is still usable by storing every record again.
	for n := 1; n <= 4; n++ {
		mustPut(t, s, testRecord(n))
	}
	wantRecords(t, s, testRecord(4), testRecord(3), testRecord(2), testRecord(1))
}

// forEachDiskOp calls `run` for k = 1, 2, … with a file system that calls `act` at the k-th disk
// operation. It stops once a run performs fewer than k operations.
func forEachDiskOp(t *testing.T, run func(k int, mem *vfs.MemFS, at func(act func() error) vfs.FS)) {
	t.Helper()
	for k := 1; ; k++ {
		mem, n := newMemFS(t), 0
		run(k, mem, func(act func() error) vfs.FS {
			return errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error {
				n++
				if n == k {
					return act()
				}
				return nil
			}))
		})
		if n < k {
			if k < 30 {
				t.Fatalf("the scenario has only %d operations", n)
			}
			return
		}
	}
}

// The spool survives a power failure before any of its disk operations, whether none, some or all
// of the unsynced data is preserved (invariants S1 and S2).
func TestCrashAtEveryOperation(t *testing.T) {
	seed := tiertest.Seed(t)
	for _, percent := range []int{0, 50, 100} {
		for run := range tiertest.Pick[uint64](1, 5, 5) {
			forEachDiskOp(t, func(k int, mem *vfs.MemFS, at func(func() error) vfs.FS) {
				var crashed *vfs.MemFS
				var known, y scenario
				y.run(at(func() error {
					crashed = mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rand.New(rand.NewPCG(run, seed*uint64(k)))})
					known.phases = map[int]recordState{}
					for n, p := range y.phases {
						known.phases[n] = p
					}
					return nil
				}))
				if crashed != nil {
					known.check(t, crashed, k)
				}
			})
		}
	}
}

// The spool stays consistent if any one of its disk operations fails, the scenario runs to
// completion, and the power then fails (invariants S1 and S2).
func TestErrorAtEveryOperation(t *testing.T) {
	forEachDiskOp(t, func(k int, mem *vfs.MemFS, at func(func() error) vfs.FS) {
		var y scenario
		y.run(at(func() error { return errorfs.ErrInjected }))
		y.check(t, mem.CrashClone(vfs.CrashCloneCfg{}), k)
	})
}

// Put can be retried no matter which of its disk operations fails (invariant S1).
func TestRetryPutAfterError(t *testing.T) {
	for k := 1; ; k++ {
		mem, n, armed := newMemFS(t), 0, false
		s := mustOpen(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error {
			if armed {
				n++
				if n == k {
					return errorfs.ErrInjected
				}
			}
			return nil
		})), smallLimit)
		armed = true
		if err := s.Put(testRecord(1)); err != nil {
			mustPut(t, s, testRecord(1))
		}
		armed = false
		wantRecords(t, s, testRecord(1))
		if len(s.free) != s.slots.len-1 {
			t.Fatalf("operation %d: %d of %d slots are free", k, len(s.free), s.slots.len)
		}
		wantRecords(t, mustOpen(t, mem.CrashClone(vfs.CrashCloneCfg{}), smallLimit), testRecord(1))
		if n < k {
			return
		}
	}
}

// Remove can be retried no matter which of its disk operations fails (invariant S2).
func TestRetryRemoveAfterError(t *testing.T) {
	for k := 1; ; k++ {
		mem, n, armed := newMemFS(t), 0, false
		s := mustOpen(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error {
			if armed {
				n++
				if n == k {
					return errorfs.ErrInjected
				}
			}
			return nil
		})), smallLimit)
		mustPut(t, s, testRecord(1))
		armed = true
		if err := s.Remove(testRecord(1).EffectID); err != nil {
			if err := s.Remove(testRecord(1).EffectID); err != nil {
				t.Fatalf("operation %d: %v", k, err)
			}
		}
		armed = false
		wantRecords(t, s)
		wantRecords(t, mustOpen(t, mem.CrashClone(vfs.CrashCloneCfg{}), smallLimit))
		if n < k {
			return
		}
	}
}

// If a process dies after writing a record but before syncing it, repeating the Put after the
// restart makes the record durable (invariant S1).
func TestPutAfterRestartMakesRecordDurable(t *testing.T) {
	mem, syncs := newMemFS(t), 0
	s := mustOpen(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData {
			syncs++
			if syncs == 2 { // the second fsync is for the header
				return errorfs.ErrInjected
			}
		}
		return nil
	})), smallLimit)
	if err := s.Put(testRecord(1)); err == nil {
		t.Fatal("Put succeeded without an fsync of the header")
	}
	s = mustOpen(t, mem, smallLimit)
	wantRecords(t, s, testRecord(1))
	mustPut(t, s, testRecord(1))
	wantRecords(t, mustOpen(t, mem.CrashClone(vfs.CrashCloneCfg{}), smallLimit), testRecord(1))
}
