package eventlog

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
)

// startDamagedServer writes a log, damages its files while the server is down, and restarts the
// server.
func startDamagedServer(t *testing.T, list []events.Stored, damage func(t *testing.T, dir string)) jetstream.JetStream {
	t.Helper()
	store := t.TempDir()
	srv := startServer(t, store)
	appendAll(t, createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID}), list)
	srv.Stop()
	damage(t, messageDir(store))
	return connect(t, startServer(t, store).ClientURL())
}

// flipBit returns a function that flips one bit in the middle of e's stored bytes.
func flipBit(e events.Stored) func(t *testing.T, dir string) {
	return func(t *testing.T, dir string) {
		t.Helper()
		editBlockFile(t, dir, func(b []byte) ([]byte, bool) {
			at := bytes.Index(b, e.Body)
			if at < 0 {
				return nil, false
			}
			b[at+len(e.Body)/2] ^= 1
			return b, true
		})
	}
}

// truncateMidEntry returns a function that truncates a block file in the middle of e's stored
// bytes.
func truncateMidEntry(e events.Stored) func(t *testing.T, dir string) {
	return func(t *testing.T, dir string) {
		t.Helper()
		editBlockFile(t, dir, func(b []byte) ([]byte, bool) {
			at := bytes.Index(b, e.Body)
			return b[:max(at, 0)+len(e.Body)/2], at >= 0
		})
	}
}

// editBlockFile calls `change` with the contents of each block file, and rewrites the first file
// for which it returns true.
func editBlockFile(t *testing.T, dir string, change func([]byte) ([]byte, bool)) {
	t.Helper()
	for _, name := range blockFiles(t, dir) {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if b, ok := change(b); ok {
			if err := os.WriteFile(name, b, 0o600); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatal("the entry is in no block file")
}

func blockFiles(t *testing.T, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.blk"))
	if err != nil || len(names) == 0 {
		t.Fatal(names, err)
	}
	return names
}

func dropIndex(t *testing.T, dir string) {
	t.Helper()
	if err := os.Remove(filepath.Join(dir, "index.db")); err != nil {
		t.Fatal(err)
	}
}

func combineDamage(first, second func(t *testing.T, dir string)) func(t *testing.T, dir string) {
	return func(t *testing.T, dir string) {
		first(t, dir)
		second(t, dir)
	}
}

// If the server silently skips a corrupted entry, the reader reports the entry as missing
// (invariant L5).
func TestFlippedBitIsDetected(t *testing.T) {
	list := newTestEntries(20, "a", 100)
	for name, at := range map[string]int{"first": 1, "middle": 10, "last": 20} {
		t.Run(name, func(t *testing.T) {
			js := startDamagedServer(t, list, flipBit(list[at-1]))
			s, err := Attach(testContext(t), js, Config{LedgerID: testLedgerID})
			if err != nil {
				t.Fatal("Attach should not detect this damage: ", err)
			}
			wantReadsStopAtDamage(t, fixture{log: s}, uint64(at), list[:at-1])
			if at == 20 {
				wantDistrust(t, s.Append(testContext(t), newTestEntry(&list[19], "a", 0)), 20)
			}
		})
	}
}

// A log whose only entry is unreadable is not mistaken for an empty log.
func TestUnreadableOnlyEntryIsNotEmptyLog(t *testing.T) {
	list := newTestEntries(1, "a", 100)
	s, err := Attach(testContext(t), startDamagedServer(t, list, flipBit(list[0])), Config{LedgerID: testLedgerID})
	if err != nil {
		t.Fatal("Attach should not detect this damage: ", err)
	}
	wantReadsStopAtDamage(t, fixture{log: s}, 1, nil)
	wantDistrust(t, s.Append(testContext(t), list[0]), 1)
}

// If the server's index file is missing, the server truncates the log at the corrupted entry. The
// truncation can be detected by the anchor, or by any reader that has already seen a later entry.
func TestFlippedBitWithoutIndexTruncatesLog(t *testing.T) {
	list := newTestEntries(20, "a", 100)
	checkTruncationIsDetected(t, list, combineDamage(flipBit(list[9]), dropIndex))
}

func TestTornTailIsDetected(t *testing.T) {
	list := newTestEntries(20, "a", 100)
	for name, damage := range map[string]func(*testing.T, string){
		"index": truncateMidEntry(list[14]), "no index": combineDamage(truncateMidEntry(list[14]), dropIndex),
	} {
		t.Run(name, func(t *testing.T) { checkTruncationIsDetected(t, list, damage) })
	}
}

// checkTruncationIsDetected applies the given damage, and checks that either Attach fails or later
// operations detect that the log has been truncated.
func checkTruncationIsDetected(t *testing.T, list []events.Stored, damage func(*testing.T, string)) {
	t.Helper()
	js := startDamagedServer(t, list, damage)
	s, err := Attach(testContext(t), js, Config{LedgerID: testLedgerID})
	if err != nil {
		wantError(t, err, ErrUntrusted)
		t.Log(err)
		return
	}
	last, err := s.Last(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	if last >= 20 {
		_, err := readAll(testContext(t), s, 0)
		wantError(t, err, ErrUntrusted)
		t.Log(err)
		return
	}
	t.Log("the log ends at", last)
	_, err = s.Read(testContext(t), 21, 0)
	wantDistrust(t, err, 20)
	_, err = collectEntries(testContext(t), s, 21, list[19].SHA256, 21)
	wantDistrust(t, err, 20)
	wantDistrust(t, s.Append(testContext(t), newTestEntry(&list[19], "a", 0)), 20)

	// A writer that is unaware of the loss appends to the truncated log, which breaks the chain.
	before := mustReadAll(t, s)
	for tip := &before[len(before)-1]; tip.Seq < 21; {
		fork := newTestEntry(tip, "b", 0)
		appendAll(t, s, []events.Stored{fork})
		tip = &fork
	}
	_, err = collectEntries(testContext(t), s, 21, list[19].SHA256, 21)
	wantDistrust(t, err, 21)
}

// Suppose that the server restarts with a truncated log, and another writer then appends different
// entries. The original writer must refuse to append to the forked log.
func TestAppendRejectsLogForkedDuringRestart(t *testing.T) {
	store := t.TempDir()
	srv := testkit.StartNATS(t, newServerOptions(store, porttest.Free(t)))
	s := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	list := newTestEntries(20, "a", 100)
	appendAll(t, s, list)
	srv.Stop()
	combineDamage(flipBit(list[9]), dropIndex)(t, messageDir(store))
	srv.Restart()
	another := attachStream(t, srv.ClientURL())
	for tip := &list[8]; tip.Seq < 20; {
		fork := newTestEntry(tip, "b", 0)
		appendAll(t, another, []events.Stored{fork})
		tip = &fork
	}
	wantDistrust(t, s.Append(testContext(t), newTestEntry(&list[19], "a", 0)), 20)
	if last, err := another.Last(testContext(t)); last != 20 || err != nil {
		t.Fatal(last, err)
	}
}

func TestMissingBlockFileIsDetected(t *testing.T) {
	list := newTestEntries(30, "a", 400<<10) // large enough to span several block files
	js := startDamagedServer(t, list, func(t *testing.T, dir string) {
		names := blockFiles(t, dir)
		if len(names) < 2 {
			t.Fatal("one block only")
		}
		if err := os.Remove(names[0]); err != nil {
			t.Fatal(err)
		}
	})
	_, err := Attach(testContext(t), js, Config{LedgerID: testLedgerID})
	wantError(t, err, ErrUntrusted)
	t.Log(err)
	if !strings.Contains(err.Error(), "begins at entry") && !strings.Contains(err.Error(), "lost") {
		t.Fatal(err)
	}
}
