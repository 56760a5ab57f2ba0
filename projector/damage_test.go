package projector

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// checkRebuild verifies that opening dir returns ErrRebuild, and that a rebuild succeeds.
func checkRebuild(t *testing.T, w *simulatedLedger, dir string) {
	t.Helper()
	if _, err := Open(dir, Options{}); !errors.Is(err, ErrRebuild) {
		t.Errorf("opened: %v", err)
	}
	if err := Reset(dir, Options{}); err != nil {
		t.Fatal(err)
	}
	p := mustOpen(t, dir, nil)
	defer mustClose(t, p)
	if err := p.CatchUp(context.Background(), w.log, nil); err != nil {
		t.Fatal(err)
	}
	if mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
		t.Error("the rows differ from a rebuilt projection")
	}
}

// Open detects missing and inconsistent rows (invariant P6).
func TestOpenDetectsMissingRows(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	waits := w.createAdmittedEffect()
	unknown := w.createAdmittedEffect()
	w.mustExecute(w.newClaimCommand(unknown))
	w.mustExecute(w.newReportCommand(unknown, events.OutcomeUnknown))
	older, _ := w.state.Record(recordName{Kind: 'e', ID: string(unknown)})
	w.mustExecute(aggregate.Acknowledge{Caller: operator, EffectID: unknown, Reason: "known"})
	e := w.state.Effect(id)
	head, _ := findRecordKey(t, w, 'h', "")
	for name, change := range map[string]func(b *pebble.Batch) error{
		"no format":    func(b *pebble.Batch) error { return b.Delete(formatVersionKey(), nil) },
		"other format": func(b *pebble.Batch) error { return b.Set(formatVersionKey(), []byte("6"), nil) },
		"no head":      func(b *pebble.Batch) error { return b.Delete(head, nil) },
		"no effect":    func(b *pebble.Batch) error { k, _ := findRecordKey(t, w, 'e', string(id)); return b.Delete(k, nil) },
		"older effect": func(b *pebble.Batch) error {
			k, _ := findRecordKey(t, w, 'e', string(unknown))
			return b.Set(k, older, nil)
		},
		"no run":         func(b *pebble.Batch) error { k, _ := findRecordKey(t, w, 'r', "main\x00r1"); return b.Delete(k, nil) },
		"no task":        func(b *pebble.Batch) error { k, _ := findRecordKey(t, w, 't', "main\x00root"); return b.Delete(k, nil) },
		"unknown member": func(b *pebble.Batch) error { return b.Set(head, []byte(`{"seq":1,"more":1}`), nil) },
		"not JSON": func(b *pebble.Batch) error {
			k, _ := findRecordKey(t, w, 'e', string(id))
			return b.Set(k, []byte("x"), nil)
		},
		"no charge": func(b *pebble.Batch) error { c := newCharge(e); return b.Delete(c.key(id), nil) },
		"no sums": func(b *pebble.Batch) error {
			return b.DeleteRange([]byte{tableDailySpending}, []byte{tableDailySpending + 1}, nil)
		},
		"no list row":     func(b *pebble.Batch) error { return b.Delete(listIndexKeys(e)[2], nil) },
		"stale list row":  func(b *pebble.Batch) error { return b.Set(append(statePrefix("main", "unknown"), id...), nil, nil) },
		"broken list row": func(b *pebble.Batch) error { return b.Set([]byte{tableTask, 200}, nil, nil) },
		"list row moved": func(b *pebble.Batch) error {
			return errors.Join(b.Delete(listIndexKeys(w.state.Effect(waits))[1], nil), b.Set(append(statePrefix("main", "settled"), waits...), nil, nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			p := mustOpen(t, dir, nil)
			mustApply(t, p, w.entries...)
			if err := p.Sync(); err != nil {
				t.Fatal(err)
			}
			b := p.db.NewBatch()
			if err := errors.Join(change(b), b.Commit(pebble.NoSync), b.Close()); err != nil {
				t.Fatal(err)
			}
			mustClose(t, p)
			checkRebuild(t, w, dir)
		})
	}
}

func findRecordKey(t *testing.T, w *simulatedLedger, kind byte, id string) (key []byte, ok bool) {
	t.Helper()
	w.state.EachRecord(func(k recordName, _ []byte) {
		ok = ok || byte(k.Kind) == kind && k.ID == id
	})
	if !ok {
		t.Fatalf("no record %c %q", kind, id)
	}
	return append([]byte{kind}, id...), ok
}

// If a byte of a store file is flipped or a file is deleted, either the damage is reported or it
// has no effect on the data (invariant P6).
func TestFileDamageIsReportedOrHarmless(t *testing.T) {
	w := newSimulatedLedger(t).growLog(40, 2*tiertest.Seed(t))
	whole := t.TempDir()
	p := mustOpen(t, whole, nil)
	half := len(w.entries) / 2
	mustApply(t, p, w.entries[:half]...)
	if err := p.Sync(); err != nil {
		t.Fatal(err)
	}
	mustApply(t, p, w.entries[half:]...)
	mustClose(t, p)
	files, err := os.ReadDir(whole)
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]int{}
	for _, f := range files {
		info, err := f.Info()
		if err != nil || f.Name() == "LOCK" {
			continue
		}
		kind := filepath.Ext(f.Name())
		if kind == "" {
			kind, _, _ = strings.Cut(f.Name(), "-")
		}
		for _, at := range chooseDamageOffsets(info.Size()) {
			if !isDamageHarmless(t, w, copyWithDamage(t, whole, f.Name(), at)) {
				found[kind]++
			}
		}
	}
	if found[".sst"] == 0 || found["MANIFEST"] == 0 {
		t.Errorf("damage was found in %v only", found)
	}
}

// chooseDamageOffsets returns the offsets at which to flip a byte in a file of the given size. The
// result includes the special offset -1, which means that the file should be deleted.
func chooseDamageOffsets(size int64) []int64 {
	out := []int64{-1}
	for at := int64(0); at < size; at += 1 + size/tiertest.Pick[int64](2, 12, 12) {
		out = append(out, at)
	}
	return out
}

// copyWithDamage returns a copy of dir with one byte flipped or one file deleted.
func copyWithDamage(t *testing.T, dir, name string, at int64) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(to, name)
	if at < 0 {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		return to
	}
	b, err := fs.ReadFile(os.DirFS(to), name)
	if err != nil {
		t.Fatal(err)
	}
	b[at] ^= 0x10
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return to
}

// isDamageHarmless reports whether a damaged store can be opened. If so, it also checks that the
// store reflects a prefix of the log and catches up to the same rows as a rebuild.
func isDamageHarmless(t *testing.T, w *simulatedLedger, dir string) bool {
	t.Helper()
	p, err := Open(dir, Options{})
	if errors.Is(err, ErrRebuild) {
		return false
	}
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, p)
	at := p.State().Seq()
	if p.State().Digest() != w.replayEntries(at).Digest() {
		t.Fatalf("at entry %d the state is not the fold", at)
	}
	if err := p.CatchUp(context.Background(), w.log, nil); err != nil {
		t.Fatal(err)
	}
	if mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
		t.Fatal("the rows differ from a rebuilt projection")
	}
	return true
}

// Once corruption has been detected in an open store, the store does not serve any more reads
// (invariant P6).
func TestReadsFailAfterCorruptionIsDetected(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	p := mustOpen(t, "p", vfs.NewMem())
	defer func() { _ = p.Close() }()
	mustApply(t, p, w.entries...)
	p.monitor.onCorruption(pebble.DataCorruptionInfo{Details: errors.New("block")})
	if _, err := p.Positions(id, events.Position{}); err == nil {
		t.Error("Positions succeeded on a damaged store")
	}
	if p.Fault() == nil {
		t.Error("Fault is nil")
	}
}
