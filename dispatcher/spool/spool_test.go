package spool

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"github.com/effectd/effectd/events"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testSpoolDir = "/data/spool"

// newMemFS returns an in-memory file system that contains the spool's parent directory.
func newMemFS(t testing.TB) *vfs.MemFS {
	t.Helper()
	mem := vfs.NewCrashableMem()
	err := mem.MkdirAll("/data", 0o700)
	root, openErr := mem.OpenDir("/")
	if err := errors.Join(err, openErr, root.Sync(), root.Close()); err != nil {
		t.Fatal(err)
	}
	return mem
}

func mustOpen(t testing.TB, fs vfs.FS, max int64) *Spool {
	t.Helper()
	s, err := Open(fs, testSpoolDir, max)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// testRecord returns the nth test record. Records with a higher n have earlier claims, so sorting
// by claim and sorting by name give opposite orders.
func testRecord(n int) Record {
	return Record{
		EffectID:     events.EffectID(fmt.Sprintf("01J%023d", n)),
		IntentSHA256: events.DigestBytes([]byte{byte(n)}),
		Claim:        events.Position{Seq: uint64(1000 - n), Index: n % 3},
		Nonce:        fmt.Sprintf("nonce-%d", n),
		Result:       events.Raw(fmt.Sprintf(`{"outcome":"succeeded","n":%d}`, n)),
	}
}

func mustPut(t testing.TB, s *Spool, r Record) {
	t.Helper()
	if err := s.Put(r); err != nil {
		t.Fatal(err)
	}
}

func mustReadAll(t testing.TB, s *Spool) ([]Record, []Damaged) {
	t.Helper()
	records, damaged, err := s.All()
	if err != nil {
		t.Fatal(err)
	}
	return records, damaged
}

// wantRecords checks that the spool contains exactly the expected records, in claim order.
func wantRecords(t testing.TB, s *Spool, expected ...Record) {
	t.Helper()
	records, damaged := mustReadAll(t, s)
	var sealed []Record
	for _, r := range expected {
		r, _, err := encodeRecord(r)
		if err != nil {
			t.Fatal(err)
		}
		sealed = append(sealed, r)
	}
	if diff := cmp.Diff(sealed, records); diff != "" || len(damaged) > 0 {
		t.Fatalf("damaged %v, records (-want +got)\n%s", damaged, diff)
	}
}

func mustReserve(t testing.TB, s *Spool) *Slot {
	t.Helper()
	slot, err := s.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	return slot
}

func TestRecordsPersistUntilRemoved(t *testing.T) {
	mem := newMemFS(t)
	s := mustOpen(t, mem, 1<<20)
	wantRecords(t, s)
	mustPut(t, s, testRecord(1))
	mustPut(t, s, testRecord(2))
	mustPut(t, s, testRecord(1))                    // a repeated Put is a no-op
	wantRecords(t, s, testRecord(2), testRecord(1)) // sorted by claim (invariant S1)
	s = mustOpen(t, mem, 1<<20)                     // simulate a restart
	wantRecords(t, s, testRecord(2), testRecord(1)) //
	if err := s.Remove(testRecord(2).EffectID); err != nil {
		t.Fatal(err)
	}
	if err := s.Remove(testRecord(2).EffectID); err != nil {
		t.Fatal(err)
	}
	wantRecords(t, s, testRecord(1))
	if s.Len() != 1 {
		t.Fatalf("got %d records, want 1", s.Len())
	}
	wantRecords(t, mustOpen(t, mem, 1<<20), testRecord(1))
}

// Once a result has been stored for an effect, the spool rejects a different result for that effect
// (invariant S5).
func TestConflictingResultIsRefused(t *testing.T) {
	mem := newMemFS(t)
	s := mustOpen(t, mem, 1<<20)
	mustPut(t, s, testRecord(1))
	other := testRecord(1)
	other.Result = events.Raw(`{"outcome":"failed"}`)
	for range 2 {
		if err := s.Put(other); !errors.Is(err, ErrExists) {
			t.Fatal(err)
		}
		wantRecords(t, s, testRecord(1))
		s = mustOpen(t, mem, 1<<20)
	}
}

func TestInvalidRecordsAreRejected(t *testing.T) {
	s := mustOpen(t, newMemFS(t), 1<<20)
	for name, change := range map[string]func(*Record){
		"path":     func(r *Record) { r.EffectID = "../escape" },
		"empty":    func(r *Record) { r.EffectID = "" },
		"not JSON": func(r *Record) { r.Result = events.Raw(`{"n":"hush`) },
		"large":    func(r *Record) { r.Result = events.CanonicalOf(strings.Repeat("x", MaxRecord)) },
	} {
		r := testRecord(1)
		change(&r)
		if err := s.Put(r); err == nil || strings.Contains(err.Error(), "hush") {
			t.Fatalf("%s: %v", name, err)
		}
	}
	wantRecords(t, s)
	if _, err := Open(newMemFS(t), testSpoolDir, slotSize-1); err == nil {
		t.Fatal("opened a spool that is too small for one record")
	}
}

// Reserved slots and stored records both count toward the size limit, and a record can always be
// stored in a slot that has been reserved (invariant S4).
func TestReserveRespectsSizeLimit(t *testing.T) {
	mem := newMemFS(t)
	s := mustOpen(t, mem, 3*slotSize)
	slots := []*Slot{mustReserve(t, s), mustReserve(t, s), mustReserve(t, s)}
	if _, err := s.Reserve(); !errors.Is(err, ErrFull) {
		t.Fatal(err)
	}
	slots[0].Release()
	slots[0].Release() // a second Release is a no-op
	slots[0] = mustReserve(t, s)
	if _, err := s.Reserve(); !errors.Is(err, ErrFull) {
		t.Fatal(err)
	}
	for i, slot := range slots {
		large := testRecord(i)
		large.Result = events.CanonicalOf(strings.Repeat("x", MaxRecord-512))
		if err := slot.Put(large); err != nil {
			t.Fatal(err)
		}
		slot.Release()
	}
	for range 2 {
		if _, err := s.Reserve(); !errors.Is(err, ErrFull) {
			t.Fatal(err)
		}
		if err := s.Put(testRecord(9)); !errors.Is(err, ErrFull) {
			t.Fatal(err)
		}
		s = mustOpen(t, mem, 3*slotSize) // the records still count toward the limit after a restart
	}
	if err := s.Remove(testRecord(0).EffectID); err != nil {
		t.Fatal(err)
	}
	mustReserve(t, s).Release()
}

// Lowering the size limit shrinks the slot file, but only once the file contains no records.
func TestLoweringSizeLimitShrinksEmptySlotFile(t *testing.T) {
	mem := newMemFS(t)
	s := mustOpen(t, mem, 10*slotSize)
	slots := make([]*Slot, 10)
	for i := range slots {
		slots[i] = mustReserve(t, s)
	}
	if err := slots[7].Put(testRecord(1)); err != nil {
		t.Fatal(err)
	}
	s = mustOpen(t, mem, 2*slotSize)
	wantRecords(t, s, testRecord(1))
	if err := s.Remove(testRecord(1).EffectID); err != nil {
		t.Fatal(err)
	}
	s = mustOpen(t, mem, 2*slotSize)
	mustReserve(t, s)
	mustReserve(t, s)
	if _, err := s.Reserve(); !errors.Is(err, ErrFull) {
		t.Fatal(err)
	}
}

func TestReserveIsSafeForConcurrentUse(t *testing.T) {
	s := mustOpen(t, newMemFS(t), 8*slotSize)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 1000 {
				slot, err := s.Reserve()
				if err != nil {
					t.Error(err)
					return
				}
				slot.Release()
			}
		})
	}
	all.Wait()
	if len(s.free) != 8 {
		t.Fatalf("%d slots are free", len(s.free))
	}
}

// When the disk is full, slots that are already reserved can still be written and freed, but new
// slots cannot be allocated (invariant S4).
func TestReservedSlotsAreUsableOnFullDisk(t *testing.T) {
	mem, full := newMemFS(t), false
	mem.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 2*slotSize + 100, TotalBytes: 1 << 30})
	noRoom := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		grows := op.Kind == errorfs.OpFileWriteAt && op.Offset >= 2*slotSize
		if full && (grows || op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFileWriteAt && op.Kind != errorfs.OpFileSync && op.Kind != errorfs.OpFileSyncData) {
			return syscall.ENOSPC
		}
		return nil
	}))
	s := mustOpen(t, noRoom, 1<<30)
	first, second := mustReserve(t, s), mustReserve(t, s)
	full = true
	mem.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 1 << 30})
	if _, err := s.Reserve(); !errors.Is(err, ErrFull) {
		t.Fatal(err)
	}
	for i, slot := range []*Slot{first, second} {
		if err := slot.Put(testRecord(i)); err != nil {
			t.Fatal(err)
		}
		slot.Release()
	}
	wantRecords(t, mustOpen(t, mem.CrashClone(vfs.CrashCloneCfg{}), 1<<30), testRecord(1), testRecord(0))
	if err := s.Remove(testRecord(0).EffectID); err != nil {
		t.Fatal(err)
	}
	mustReserve(t, s)
	if _, err := s.Reserve(); !errors.Is(err, ErrFull) {
		t.Fatal(err)
	}
	full = false
	mem.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 100 * slotSize, TotalBytes: 1 << 30})
	mustReserve(t, s) // space is available again
}

// Reserve returns [ErrFull] if the disk usage cannot be determined or a write fails (invariant S4).
func TestReserveReturnsErrFullOnDiskError(t *testing.T) {
	for _, kind := range []errorfs.OpKind{errorfs.OpGetDiskUsage, errorfs.OpFileWriteAt} {
		s := mustOpen(t, errorfs.Wrap(newMemFS(t), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == kind {
				return errorfs.ErrInjected
			}
			return nil
		})), 1<<20)
		if _, err := s.Reserve(); !errors.Is(err, ErrFull) {
			t.Fatal(kind, err)
		}
	}
}

// Earlier versions stored each record in its own file. Those files can still be read and removed.
func TestLegacyRecordFilesAreReadAndRemoved(t *testing.T) {
	mem := newMemFS(t)
	mustOpen(t, mem, 1<<20)
	for _, n := range []int{1, 2} {
		_, body, err := encodeRecord(testRecord(n))
		if err != nil {
			t.Fatal(err)
		}
		writeFile(t, mem, recordFileName(testRecord(n).EffectID), string(body))
	}
	writeFile(t, mem, string(testRecord(3).EffectID)+".tmp", "torn")
	s := mustOpen(t, mem, 1<<20)
	mustPut(t, s, testRecord(1)) // already stored
	mustPut(t, s, testRecord(3))
	wantRecords(t, s, testRecord(3), testRecord(2), testRecord(1))
	for _, n := range []int{1, 2, 3} {
		if err := s.Remove(testRecord(n).EffectID); err != nil {
			t.Fatal(err)
		}
	}
	wantRecords(t, s)
	if names, err := mem.List(testSpoolDir); err != nil || len(names) != 1 || s.used != 0 {
		t.Fatalf("%v are left, %d bytes, %v", names, s.used, err)
	}
}

// writeFile creates a file in the spool directory.
func writeFile(t testing.TB, mem *vfs.MemFS, name, content string) {
	t.Helper()
	f, err := mem.Create(mem.PathJoin(testSpoolDir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Write([]byte(content))
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// A record is rejected if any one of its bits is flipped or if it is truncated (invariant S3).
func TestCorruptedRecordIsRejected(t *testing.T) {
	_, body, err := encodeRecord(testRecord(1))
	if err != nil {
		t.Fatal(err)
	}
	name := recordFileName(testRecord(1).EffectID)
	for i := range body {
		for bit := range 8 {
			flipped := append([]byte(nil), body...)
			flipped[i] ^= 1 << bit
			if r, err := decodeRecord(name, flipped); err == nil {
				t.Fatalf("bit %d of byte %d: %+v", bit, i, r)
			}
		}
		if _, err := decodeRecord(name, body[:i]); err == nil {
			t.Fatalf("a prefix of %d bytes was accepted", i)
		}
	}
	if _, err := decodeRecord(recordFileName(testRecord(2).EffectID), body); err == nil {
		t.Fatal("a record was accepted under another name")
	}
	if _, err := decodeRecord(name, append(body, '\n')); err == nil {
		t.Fatal("a record with trailing bytes was accepted")
	}
}

// Damaged and unrelated files are reported at every startup, and are never removed (invariant S3).
func TestDamagedFilesAreNeverRemoved(t *testing.T) {
	mem := newMemFS(t)
	s := mustOpen(t, mem, 1<<20)
	mustPut(t, s, testRecord(1))
	damaged := recordFileName(testRecord(2).EffectID)
	writeFile(t, mem, damaged, "torn")
	writeFile(t, mem, "notes.txt", "hello")
	for range 2 {
		s = mustOpen(t, mem, 1<<20)
		records, bad := mustReadAll(t, s)
		if len(records) != 1 || len(bad) != 2 || bad[0].Name != damaged || bad[1].Name != "notes.txt" {
			t.Fatalf("%v, damaged %v", records, bad)
		}
		if err := s.Put(testRecord(2)); !errors.Is(err, ErrExists) {
			t.Fatal(err)
		}
		var d Damaged
		if err := s.Remove(testRecord(2).EffectID); !errors.As(err, &d) || d.Name != damaged {
			t.Fatal(err)
		}
	}
}

// A slot that contains a corrupted byte is reported and is never reused, while the other slots keep
// working (invariant S3).
func TestDamagedSlotsAreNeverReused(t *testing.T) {
	for _, at := range []int64{0, 40, headerSize - 1, headerSize, headerSize + 100} {
		mem := newMemFS(t)
		s := mustOpen(t, mem, 1<<20)
		mustPut(t, s, testRecord(1))
		mustPut(t, s, testRecord(2))
		place := s.index[recordFileName(testRecord(1).EffectID)].slot
		block := make([]byte, 1)
		offset := int64(place)*slotSize + at
		_, err := s.slots.file.ReadAt(block, offset)
		block[0] ^= 1
		_, written := s.slots.file.WriteAt(block, offset)
		if err := errors.Join(err, written); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			s = mustOpen(t, mem, 1<<20)
			records, bad := mustReadAll(t, s)
			if len(records) != 1 || records[0].EffectID != testRecord(2).EffectID || len(bad) != 1 || bad[0].Name != slotName(place) {
				t.Fatalf("byte %d: %v, damaged %v", at, records, bad)
			}
			if slices.Contains(s.free, place) {
				t.Fatal("the damaged slot is free")
			}
		}
	}
}

// A record that is temporarily unreadable is returned as soon as it can be read again (invariant
// S3).
func TestTemporarilyUnreadableRecordIsReturnedLater(t *testing.T) {
	mem, failing := newMemFS(t), false
	mustPut(t, mustOpen(t, mem, 1<<20), testRecord(1))
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if failing && op.Kind == errorfs.OpFileReadAt {
			return errorfs.ErrInjected
		}
		return nil
	}))
	s := mustOpen(t, fs, 1<<20)
	failing = true
	if records, damaged := mustReadAll(t, s); len(records) != 0 || len(damaged) != 1 {
		t.Fatalf("%v, damaged %v", records, damaged)
	}
	if _, err := Open(fs, testSpoolDir, 1<<20); err == nil {
		t.Fatal("Open succeeded although the spool is unreadable")
	}
	failing = false
	wantRecords(t, s, testRecord(1))
	if err := s.Remove(testRecord(1).EffectID); err != nil {
		t.Fatal(err)
	}
	wantRecords(t, s)
}

// The spool works on the real file system, with real fsyncs.
func TestSpoolWorksOnRealDisk(t *testing.T) {
	path := t.TempDir() + "/spool"
	s, err := Open(vfs.Default, path, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	slot := mustReserve(t, s)
	if err := slot.Put(testRecord(1)); err != nil {
		t.Fatal(err)
	}
	slot.Release()
	wantRecords(t, s, testRecord(1))
	if mode, err := os.Stat(path); err != nil || mode.Mode().Perm() != 0o700 {
		t.Fatalf("%v, %v", mode.Mode(), err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(vfs.Default, path, 1<<20); err != nil {
		t.Fatal(err)
	}
	defer s.Close() //nolint:errcheck // nothing follows
	wantRecords(t, s, testRecord(1))
	if err := s.Remove(testRecord(1).EffectID); err != nil {
		t.Fatal(err)
	}
	wantRecords(t, s)
}

func BenchmarkReserve(b *testing.B) {
	s, err := Open(vfs.Default, b.TempDir()+"/spool", 64<<20)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		slot, err := s.Reserve()
		if err != nil {
			b.Fatal(err)
		}
		slot.Release()
	}
}
