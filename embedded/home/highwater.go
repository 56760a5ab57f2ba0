package home

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
)

// highWaterPrefix is the file name prefix of the marker file that records the log's
// high-water mark. The sequence number is part of the name, so copying an older backup over the
// directory does not overwrite the marker.
const highWaterPrefix = "reached-"

// Reached returns the highest sequence number recorded by a marker file, or 0 if there is none.
func (h *Home) Reached() (last uint64, err error) {
	names, err := h.markerFiles()
	for _, name := range names {
		last = max(last, markerSeq(name))
	}
	return last, err
}

// A ReachedEntry identifies the entry at the high-water mark.
type ReachedEntry struct {
	LedgerID events.LedgerID `json:"ledger_id"`
	Seq      uint64          `json:"seq"`
	SHA256   events.Digest   `json:"sha256"`
	Time     events.Instant  `json:"time"`
}

// ReachedEntry returns the newest entry that a marker file records, or zero if there is none. Only
// Seq is set if no file identifies its entry, as in a directory of an earlier release.
func (h *Home) ReachedEntry() (newest ReachedEntry) {
	names, _ := h.markerFiles()
	for _, name := range names {
		var e ReachedEntry
		if text, err := os.ReadFile(filepath.Join(h.dir, name)); err != nil || json.Unmarshal(text, &e) != nil || e.LedgerID == "" {
			e = ReachedEntry{Seq: markerSeq(name)}
		} else if e.LedgerID != h.LedgerID() {
			continue
		}
		if cmp.Or(cmp.Compare(e.Time, newest.Time), cmp.Compare(e.Seq, newest.Seq)) > 0 {
			newest = e
		}
	}
	return newest
}

// markerSeq returns the sequence number in the name of a marker file, or 0 if there is none.
func markerSeq(name string) uint64 {
	seq, err := strconv.ParseUint(strings.TrimPrefix(name, highWaterPrefix), 10, 64)
	if err != nil {
		return 0
	}
	return seq
}

// Reach is like [Home.ReachEntry] for an entry of which only the position is known.
func (h *Home) Reach(seq uint64) error { return h.ReachEntry(ReachedEntry{Seq: seq}) }

// ReachEntry records an entry as the log's high-water mark. The anchor must already have advanced to
// at least that entry.
func (h *Home) ReachEntry(e ReachedEntry) error {
	names, err := h.markerFiles()
	if err != nil {
		return err
	}
	now := filepath.Join(h.dir, highWaterPrefix+strconv.FormatUint(e.Seq, 10))
	file := now
	if len(names) > 0 {
		file = filepath.Join(h.dir, names[0])
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE, fileMode)
	if err != nil {
		return err
	}
	// One write of a fixed size, so that a crash leaves the old entry or the new one. A full disk may
	// refuse it, and the name must advance even then.
	_, _ = fmt.Fprintf(f, "%-255s\n", events.CanonicalOf(e))
	err = errors.Join(f.Close(), os.Rename(file, now))
	for _, name := range names {
		if old := filepath.Join(h.dir, name); old != now && old != file {
			err = errors.Join(err, os.Remove(old))
		}
	}
	return err
}

// markerFiles returns the names of the marker files. There is more than one only if a backup was
// copied over the directory.
func (h *Home) markerFiles() (names []string, err error) {
	all, err := os.ReadDir(h.dir)
	for _, entry := range all {
		if strings.HasPrefix(entry.Name(), highWaterPrefix) && entry.Type() == fs.FileMode(0) {
			names = append(names, entry.Name())
		}
	}
	return names, err
}
