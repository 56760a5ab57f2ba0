package projector

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
)

// measureRecordSizes returns the total size of all effect records, both as stored and uncompressed,
// and the number of compression dictionaries.
func measureRecordSizes(t *testing.T, p *Projection) (stored, whole, dictionaries int) {
	t.Helper()
	err := p.withSnapshot(func(s snapshot) error {
		return scan(s.rows, nil, func(key, value []byte) error {
			switch key[0] {
			case tableDictionary:
				dictionaries++
			case byte(aggregate.KindEffect):
				record, err := p.views.dicts.unpack(s.rows, key, value)
				stored, whole = stored+len(value), whole+len(record)
				return err
			}
			return nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return stored, whole, dictionaries
}

// Compression shrinks records without changing their contents (invariant P2), and the dictionaries
// are reused after a restart.
func TestRecordsAreCompressed(t *testing.T) {
	w, dir := newSimulatedLedger(t), t.TempDir()
	for range 40 {
		w.createSettledEffect()
	}
	p := mustOpen(t, dir, nil)
	mustApply(t, p, w.entries...)
	if err := p.Sync(); err != nil {
		t.Fatal(err)
	}
	stored, whole, dictionaries := measureRecordSizes(t, p)
	if dictionaries != 1 || stored*2 > whole {
		t.Errorf("%d bytes of records take %d, with %d dictionaries", whole, stored, dictionaries)
	}
	mustClose(t, p)
	p = mustOpen(t, dir, nil)
	defer mustClose(t, p)
	for range 40 {
		w.createSettledEffect()
	}
	mustApply(t, p, w.entries[p.State().Seq():]...)
	stored, whole, dictionaries = measureRecordSizes(t, p)
	if dictionaries != 1 || stored*2 > whole {
		t.Errorf("after a restart, %d bytes of records take %d, with %d dictionaries", whole, stored, dictionaries)
	}
	if mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
		t.Error("the rows differ from a rebuilt projection")
	}
}

// A damaged compressed record, or a missing dictionary, is reported as corruption.
func TestDamagedCompressedRecordIsReported(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	p := mustOpen(t, t.TempDir(), nil)
	defer mustClose(t, p)
	mustApply(t, p, w.entries...)
	if err := p.Sync(); err != nil {
		t.Fatal(err)
	}
	key := recordKey(aggregate.Key{Kind: aggregate.KindEffect, ID: string(id)})
	value, err := get(p.db, key)
	if err != nil || value[0] != compressedMarker {
		t.Fatalf("%q %v", value, err)
	}
	for name, damaged := range map[string][]byte{"cut": value[:len(value)/2], "empty": value[:1], "dictionary": append([]byte{compressedMarker, 99}, value[2:]...)} {
		if record, err := newDictionaries().unpack(p.db, key, damaged); !pebble.IsCorruptionError(err) {
			t.Errorf("%s: %q %v", name, record, err)
		}
	}
}

// If a record's compression dictionary has been lost, the record is reported as damaged, never as
// missing (invariant P6).
func TestLostDictionaryIsReportedAsDamage(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	p := mustOpen(t, t.TempDir(), nil)
	defer func() { _ = p.Close() }() // Close is expected to fail, because the store is damaged
	mustApply(t, p, w.entries...)
	if err := p.Sync(); err != nil {
		t.Fatal(err)
	}
	if err := p.db.Delete(dictionaryKey(1), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	v := newViews()
	defer v.close()
	record, err := v.openView(p.db, p.monitor, 0, "").Record(aggregate.Key{Kind: aggregate.KindEffect, ID: string(id)})
	if !errors.Is(err, ErrUnread) || !pebble.IsCorruptionError(p.Fault()) {
		t.Errorf("%q %v, and the store has %v", record, err, p.Fault())
	}
}
