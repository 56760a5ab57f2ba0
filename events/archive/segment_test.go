package archive

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

func newKey(t *testing.T) *checkpoint.Key {
	t.Helper()
	secret, err := checkpoint.NewKey(rand.Reader, "L")
	if err != nil {
		t.Fatal(err)
	}
	key, err := checkpoint.ParseKey(secret)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// storeSegment stores entries in the segment that follows `newest`, without publishing the segment.
func storeSegment(t *testing.T, dir string, newest events.Archived, entries []events.Stored) *SegmentWriter {
	t.Helper()
	w, err := NewSegment(dir, "L", newest)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	for _, e := range entries {
		err = errors.Join(err, w.Add(e.Body))
	}
	if err = errors.Join(err, w.Store(t.Context())); err != nil {
		t.Fatal(err)
	}
	return w
}

// writeArchive splits a log into segments and writes them to a new archive. Each value in `ends` is
// the sequence number of the last entry in one segment.
func writeArchive(t *testing.T, key *checkpoint.Key, log []events.Stored, ends ...uint64) (newest events.Archived) {
	t.Helper()
	dir := t.TempDir()
	for _, end := range ends {
		m, err := storeSegment(t, dir, newest, log[newest.Last:end]).Publish(key, nil)
		if err != nil {
			t.Fatal(err)
		}
		newest = m.Event(dir)
	}
	return newest
}

func readSegments(dir string, key *checkpoint.Key) ([]events.Stored, error) {
	r, err := OpenSegments(dir, []checkpoint.Verifier{key.Verifier})
	if err != nil {
		return nil, err
	}
	return readAllEntries(r)
}

// Entries can be read in any order across frames and segments, and each segment is a valid export.
func TestSegmentsRoundTrip(t *testing.T) {
	key, log := newKey(t), newTestLog("L", 40, 40<<10)
	newest := writeArchive(t, key, log, 1, 33, 34, 40)
	segments := NewSegments("")
	for i := range log {
		want := log[i*17%len(log)]
		if got, err := segments.Bodies(newest, want.Seq, 1); err != nil || len(got) != 1 || string(got[0]) != string(want.Body) {
			t.Fatalf("entry %d: %v", want.Seq, err)
		}
	}
	got, err := readSegments(newest.Dir, key)
	if err != nil {
		t.Fatal(err)
	}
	checkEntries(t, got, log)
	m, err := ReadManifest(newest.Dir, 2)
	if err != nil || len(m.Frames) < 2 {
		t.Fatalf("%+v, %v", m, err)
	}
	if got, err = readExport(t, filepath.Join(newest.Dir, m.File())); err != nil {
		t.Fatal(err)
	}
	checkEntries(t, got, log[1:33])
	if _, err := readSegments(newest.Dir, newKey(t)); !errors.Is(err, checkpoint.ErrInvalid) {
		t.Errorf("with another key: %v", err)
	}
}

// Any change to a file in the archive is detected, and the error identifies the damaged segment.
// This is true whether the archive is verified against the log or against the ledger's public key
// (invariants S2 and S3).
func TestErrorIdentifiesDamagedSegment(t *testing.T) {
	key := newKey(t)
	newest := writeArchive(t, key, newTestLog("L", 6, 10), 2, 4, 6)
	files, _ := filepath.Glob(filepath.Join(newest.Dir, "*"))
	for _, file := range files {
		intact := readFile(t, file)
		versions := [][]byte{nil, {}, intact[:len(intact)-1], append(intact[:len(intact):len(intact)], ' ')}
		for i := 0; i < len(intact); i += 23 {
			flipped := append([]byte{}, intact...)
			flipped[i] ^= 1
			versions = append(versions, flipped)
		}
		for n, text := range versions {
			err := os.Remove(file)
			if text != nil {
				err = os.WriteFile(file, text, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			_, offline := readSegments(newest.Dir, key)
			for _, err := range []error{offline, Verify(t.Context(), newest.Dir, newest, 1)} {
				if err == nil || !strings.Contains(err.Error(), file) {
					t.Fatalf("%s, change %d: %v", file, n, err)
				}
			}
			if err := os.WriteFile(file, intact, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	// An archive of a different log is rejected even though its signature is valid, because it does
	// not match this log's `archived` event.
	other := writeArchive(t, key, newTestLog("L", 6, 20), 2, 4, 6)
	if _, err := NewSegments(other.Dir).Bodies(newest, 1, 1); !errors.Is(err, ErrAltered) {
		t.Errorf("Bodies = %v, want ErrAltered", err)
	}
}

// When two writers write the same segment concurrently, only one of them can publish it, and the
// files left by the other attempts are removed (invariant S1).
func TestOnlyOneWriterPublishesSegment(t *testing.T) {
	key, log, dir := newKey(t), newTestLog("L", 5, 10), t.TempDir()
	crashed, err := NewSegment(dir, "L", events.Archived{})
	if err != nil {
		t.Fatal(err)
	}
	defer crashed.Close()
	if crashed.Add(log[1].Body) == nil {
		t.Error("a segment accepts a gap")
	}
	slow, fast := storeSegment(t, dir, events.Archived{}, log), storeSegment(t, dir, events.Archived{}, log[:3])
	m, err := fast.Publish(key, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := slow.Publish(key, nil); !errors.Is(err, os.ErrExist) {
		t.Error(err)
	}
	if err := errors.Join(RemoveAttempts(dir, m), Verify(t.Context(), dir, m.Event(dir), 1)); err != nil {
		t.Fatal(err)
	}
	if files, _ := os.ReadDir(dir); len(files) != 2 {
		t.Error(files)
	}
}

// If the oldest entries were purged from the stream before it was backed up, the backup reader gets
// them from the archive. It does so only if an `archived` event covers all of the purged entries.
func TestBackupReadsPurgedEntriesFromArchive(t *testing.T) {
	log := newTestLog("L", 5, 10)
	next := log[4].Entry
	next.Seq, next.Prev = 6, log[4].SHA256
	next.Events = []events.Event{{V: events.Format, ID: "e", Type: events.TypeArchived, Time: next.Time, Tenant: events.SystemTenant,
		Actor: events.SystemActor, Data: writeArchive(t, newKey(t), log, 3)}}
	log = append(log, events.Seal(next))
	for first := 1; first <= 5; first++ {
		r, err := OpenBackup(writeBackupWithState(t, fmt.Sprintf(`{"first_seq":%d,"last_seq":6}`, first), log[first-1:], true), NewSegments(""))
		if err != nil {
			t.Fatal(err)
		}
		got, err := readAllEntries(r)
		if covered := first <= 4; covered != (err == nil) {
			t.Fatalf("from %d: %v", first, err)
		} else if covered {
			checkEntries(t, got, log)
		}
	}
}
