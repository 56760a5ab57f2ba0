package anchor

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// runWorkload creates an anchor and advances it repeatedly, reopening it every few writes. It
// returns the highest sequence number for which Create or Ensure succeeded, or 0 if none did.
func runWorkload(t *testing.T, fs vfs.FS) (promised uint64) {
	if err := fs.MkdirAll("anchor", 0o755); err != nil {
		return 0
	}
	if err := Create(fs, "anchor", newTestMark(1)); err != nil {
		return 0
	}
	promised = 1
	for seq := uint64(2); seq < 12; {
		a, err := Open(fs, "anchor")
		if err != nil {
			return promised
		}
		for range 3 {
			if err := a.Ensure(t.Context(), newTestMark(seq)); err == nil {
				promised = seq
			}
			seq++
		}
		_ = a.Close()
	}
	return promised
}

// recoveredSeq reopens the anchor after a crash and returns the sequence number that it records.
func recoveredSeq(fs vfs.FS) (uint64, error) {
	a, err := Open(fs, "anchor")
	if err != nil {
		return 0, err
	}
	defer func() { _ = a.Close() }()
	return a.Load().Seq, nil
}

func checkDurable(fs vfs.FS, promised uint64) error {
	got, err := recoveredSeq(fs)
	switch {
	case promised == 0 && (err == nil || errors.Is(err, ErrMissing)):
		return nil
	case err != nil:
		return err
	case got < promised:
		return errors.New("the mark moved backward")
	}
	return nil
}

// newCrashableFS returns an in-memory file system whose root directory survives a crash.
func newCrashableFS(t *testing.T) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem()
	if err := fs.MkdirAll("anchor", 0o755); err != nil {
		t.Fatal(err)
	}
	root, err := fs.OpenDir("")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(root.Sync(), root.Close()); err != nil {
		t.Fatal(err)
	}
	return fs
}

// This test simulates a power failure before each file system operation in turn, keeping a random
// part of the unsynced data. Every acknowledged mark must survive (invariants K1 and K2).
func TestCrashBeforeEveryOperation(t *testing.T) {
	seed := tiertest.Seed(t)
	for k := 0; ; k++ {
		var clones []*vfs.MemFS
		mem, n := newCrashableFS(t), 0
		fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error {
			if n == k {
				for run := range uint64(20) {
					clones = append(clones, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: int(run * 5), RNG: rand.New(rand.NewPCG(run, seed*uint64(k)))}))
				}
			}
			n++
			if n > k {
				return errorfs.ErrInjected // every later operation fails
			}
			return nil
		}))
		promised := runWorkload(t, fs)
		for run, clone := range clones {
			if err := checkDurable(clone, promised); err != nil {
				t.Errorf("crash before operation %d, run %d: promised %d: %v", k, run, promised, err)
			}
		}
		if n <= k {
			return // the workload has fewer than k operations
		}
	}
}

// This test makes each file system operation fail in turn while all the others succeed, and then
// simulates a power failure. Every acknowledged mark must survive (invariants K1 and K2).
func TestMarkSurvivesAnySingleIOError(t *testing.T) {
	seed := tiertest.Seed(t)
	for k := 0; ; k++ {
		mem, n := newCrashableFS(t), 0
		fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error {
			n++
			if n == k+1 {
				return errorfs.ErrInjected
			}
			return nil
		}))
		promised := runWorkload(t, fs)
		for run := range uint64(5) {
			clone := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: int(run * 25), RNG: rand.New(rand.NewPCG(run, seed*uint64(k)))})
			if err := checkDurable(clone, promised); err != nil {
				t.Errorf("operation %d fails, run %d: promised %d: %v", k, run, promised, err)
			}
		}
		if n <= k {
			return
		}
	}
}

// lostSyncFS is a file system on which one sync fails. The unsynced data never reaches the disk,
// but reads still return it. Linux behaves this way after a writeback error.
type lostSyncFS struct {
	vfs.FS
	state *lostSyncState
}

type lostSyncState struct {
	disk  [2 * slotSize]byte // the durable contents
	dirty map[int64][]byte
	syncs int
	lose  int
}

type lostSyncFile struct {
	vfs.File
	state *lostSyncState
}

func (l lostSyncFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := l.FS.OpenReadWrite(name, c, opts...)
	return lostSyncFile{f, l.state}, err
}

func (f lostSyncFile) WriteAt(p []byte, off int64) (int, error) {
	f.state.dirty[off] = append([]byte(nil), p...)
	return f.File.WriteAt(p, off)
}

func (f lostSyncFile) SyncData() error {
	f.state.syncs++
	dirty := f.state.dirty
	f.state.dirty = map[int64][]byte{}
	if f.state.syncs == f.state.lose {
		return errors.New("input/output error")
	}
	for off, p := range dirty {
		copy(f.state.disk[off:], p)
	}
	return nil
}

// If a sync fails and the next write is torn, the durable mark still survives, whether or not the
// process restarts between the two (invariant K2).
func TestFailedSyncThenTornWrite(t *testing.T) {
	for _, restart := range []bool{false, true} {
		for lose := 1; lose < 8; lose++ {
			for torn := 1; torn < 12; torn++ {
				mem := vfs.NewMem()
				if err := Create(mem, "anchor", newTestMark(1)); err != nil {
					t.Fatal(err)
				}
				st := &lostSyncState{dirty: map[int64][]byte{}, lose: lose}
				if err := readAnchorFile(mem, st.disk[:]); err != nil {
					t.Fatal(err)
				}
				fs, promised := lostSyncFS{mem, st}, uint64(1)
				a, err := Open(fs, "anchor")
				for seq := uint64(2); seq < 10 && st.syncs < torn; seq++ {
					if err != nil || restart {
						if a != nil {
							_ = a.Close()
						}
						if a, err = Open(fs, "anchor"); err != nil {
							continue
						}
					}
					if a.Ensure(t.Context(), newTestMark(seq)) == nil {
						promised = seq
					}
				}
				if restart && a != nil {
					_ = a.Close()
					a, _ = Open(fs, "anchor")
				}
				if a == nil {
					continue
				}
				// Only part of the next write reaches the disk.
				simulateTornWrite(t, a, st)
				disk := vfs.NewMem()
				if err := writeAnchorFile(disk, st.disk[:]); err != nil {
					t.Fatal(err)
				}
				if err := checkDurable(disk, promised); err != nil {
					t.Errorf("restart %v, sync %d lost, write after %d torn: promised %d: %v", restart, lose, torn, promised, err)
				}
			}
		}
	}
}

// simulateTornWrite simulates a write that stops in the middle of its slot.
func simulateTornWrite(t *testing.T, a *Anchor, st *lostSyncState) {
	a.mu.Lock()
	seq := a.durable.Seq + 1
	a.mu.Unlock()
	st.lose = st.syncs + 1
	before := st.disk
	_ = a.Ensure(t.Context(), newTestMark(seq))
	st.disk = before
	for i := range slotSize / 2 {
		st.disk[(1-a.slot)*slotSize+i] ^= 0x55
	}
	_ = a.Close()
}

func readAnchorFile(fs vfs.FS, p []byte) error {
	f, err := fs.Open("anchor/anchor")
	if err != nil {
		return err
	}
	_, err = f.ReadAt(p, 0)
	return errors.Join(err, f.Close())
}

func writeAnchorFile(fs vfs.FS, p []byte) error {
	return writeAtomically(fs, "anchor", "anchor/anchor", append([]byte(nil), p...))
}

// Even with concurrent callers, every mark that was acknowledged before a crash survives the crash
// (invariant K1).
func TestConcurrentlyWrittenMarksSurviveCrash(t *testing.T) {
	seed := tiertest.Seed(t)
	for k := range 30 {
		mem := newCrashableFS(t)
		a, err := createAnchor(mem, 1)
		if err != nil {
			t.Fatal(err)
		}
		var mu sync.Mutex
		var promised, atCrash uint64
		var clone *vfs.MemFS
		var all sync.WaitGroup
		for w := range uint64(8) {
			all.Go(func() {
				for i := range uint64(20) {
					seq := 2 + i*8 + w
					if a.Ensure(t.Context(), newTestMark(seq)) != nil {
						t.Error("Ensure fails")
						return
					}
					mu.Lock()
					promised = max(promised, seq)
					if clone == nil && promised > uint64(k*5) {
						atCrash = promised
						clone = mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(uint64(k), seed*seq))})
					}
					mu.Unlock()
				}
			})
		}
		all.Wait()
		_ = a.Close()
		if clone == nil {
			t.Fatal("no crash")
		}
		if err := checkDurable(clone, atCrash); err != nil {
			t.Errorf("crash %d: promised %d: %v", k, atCrash, err)
		}
	}
}
