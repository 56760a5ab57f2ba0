package projector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Stored is a copy of a projection's store, used for inspection. A copy can be made even if the
// projection is inconsistent or open in another process. The original is never modified.
type Stored struct {
	store any    // an *openedCopy; see "Build time" in CONTRIBUTING.md
	dir   string // directory of the copy
	seq   uint64
}

type openedCopy struct {
	db      *pebble.DB
	monitor *storeMonitor
}

func copyOf(s *Stored) *openedCopy { return s.store.(*openedCopy) }

// maxCopyAttempts is the maximum number of times to try copying a store whose files keep changing.
const maxCopyAttempts = 20

// ReadStored makes a temporary copy of the projection in dir and opens the copy. Call
// [Stored.Close] to remove the copy.
func ReadStored(dir string) (*Stored, error) {
	for n := 1; ; n++ {
		before, err := filepath.Glob(filepath.Join(dir, "*"))
		if err != nil {
			return nil, err
		}
		s, err := copyAndOpenStored(dir)
		if err == nil {
			return s, nil
		}
		if after, _ := filepath.Glob(filepath.Join(dir, "*")); n == maxCopyAttempts || slices.Equal(before, after) {
			return nil, fmt.Errorf("read projection %s: %w", dir, describeCorruption(err))
		}
	}
}

// describeCorruption replaces Pebble's report of a corrupt store, which has several lines, with its first line and
// [ErrRebuild]. It returns other errors unchanged.
func describeCorruption(err error) error {
	if !pebble.IsCorruptionError(err) {
		return err
	}
	cause, _, _ := strings.Cut(err.Error(), "\n")
	return fmt.Errorf("%w: %s", ErrRebuild, cause)
}

func copyAndOpenStored(dir string) (*Stored, error) {
	to, err := os.MkdirTemp("", "effectd-projection-")
	if err != nil {
		return nil, err
	}
	s := &Stored{dir: to, store: &openedCopy{monitor: newStoreMonitor(Options{}.withDefaults())}}
	if err := s.open(dir); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Stored) open(dir string) error {
	if err := copyStore(s.dir, dir); err != nil {
		return err
	}
	db, err := openStore(s.dir, copyOf(s).monitor, rowsConfig)
	if err != nil {
		return err
	}
	copyOf(s).db = db
	if empty, err := isEmpty(db); empty || err != nil {
		return err
	}
	found, err := get(db, formatVersionKey())
	switch {
	case err != nil && !errors.Is(err, pebble.ErrNotFound):
		return err
	case string(found) == projectionFormat.withoutCohorts:
		v := newViews()
		if err := errors.Join(projectionFormat.open(db, v, copyOf(s).monitor), v.close()); err != nil {
			return err
		}
	case string(found) != projectionFormat.current:
		return fmt.Errorf("%w: %w", ErrRebuild, errOtherFormat)
	}
	// The last row scanned has the highest sequence number.
	return scan(db, []byte{tableTrace}, func(rest, _ []byte) error {
		s.seq = decodeSequence(rest)
		return nil
	})
}

// copyStore copies a store's files to another directory. It copies the manifest first and the
// sstables last. An sstable is never modified, but sstables can be added or deleted while the copy
// is in progress.
func copyStore(to, from string) error {
	files, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	sort.SliceStable(files, func(i, j int) bool { return !isSSTable(files[i]) && isSSTable(files[j]) })
	for _, f := range files {
		if !belongsInCopy(f) {
			continue
		}
		body, err := fs.ReadFile(os.DirFS(from), f.Name())
		if err == nil {
			err = os.WriteFile(filepath.Join(to, f.Name()), body, 0o600)
		}
		// Ignore an sstable that has been deleted in the meantime. If it is still needed, opening
		// the copy will fail.
		if err != nil && !(isSSTable(f) && errors.Is(err, fs.ErrNotExist)) {
			return err
		}
	}
	return nil
}

// belongsInCopy is false for the lock file, directories, and temporary files, which are incomplete.
func belongsInCopy(f fs.DirEntry) bool {
	return f.Name() != "LOCK" && !f.IsDir() && filepath.Ext(f.Name()) != filepath.Ext(rowsTempFile)
}

func isSSTable(f fs.DirEntry) bool { return filepath.Ext(f.Name()) == ".sst" }

// Close removes the copy.
func (s *Stored) Close() error {
	var err error
	if c := copyOf(s); c.db != nil {
		err = c.monitor.close(c.db)
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}

// Seq returns the sequence number of the last stored entry, or 0 if the projection has not stored
// anything yet.
func (s *Stored) Seq() uint64 { return s.seq }

// Replayed replays the log up to the last stored entry. It returns the sequence number of the first
// entry at which the stored projection diverges from the replay, or 0 if they match.
func (s *Stored) Replayed(log Entries) (parted uint64, err error) {
	state, t := aggregate.New(), aggregate.Trace{}
	err = s.forEachStoredEntry(log, func(e *events.Stored) (more bool, err error) {
		if _, err := applyAndTrace(state, &t, e); err != nil {
			return false, err
		}
		stored, err := readTrace(copyOf(s).db, e.Seq)
		if err != nil && !errors.Is(err, pebble.ErrNotFound) {
			return false, err
		}
		if err != nil || stored != t {
			parted = e.Seq
		}
		return parted == 0, nil
	})
	return parted, err
}

// Beside compares s with another projection of the same log, up to the last entry that both have
// stored. It returns the sequence number of the first entry at which the two projections diverge,
// or 0 if they match.
func (s *Stored) Beside(other *Stored) (parted uint64, err error) {
	both := min(s.seq, other.seq)
	n := sort.Search(int(both), func(i int) bool {
		a, e := readTrace(copyOf(s).db, uint64(i)+1)
		b, f := readTrace(copyOf(other).db, uint64(i)+1)
		err = errors.Join(err, e, f)
		return a != b
	})
	if err != nil || n == int(both) {
		return 0, err
	}
	return uint64(n) + 1, nil
}

// Entries passes each entry of a log to the callback in order, until the callback returns false.
type Entries func(use func(*events.Stored) (more bool, err error)) error

// forEachStoredEntry calls `use` for each log entry, up to and including the last entry that the
// projection has stored.
func (s *Stored) forEachStoredEntry(log Entries, use func(*events.Stored) (bool, error)) error {
	var last uint64
	enough := s.seq == 0
	err := log(func(e *events.Stored) (bool, error) {
		if enough {
			return false, nil
		}
		more, err := use(e)
		last = e.Seq
		enough = !more || last == s.seq
		return !enough, err
	})
	if err == nil && !enough {
		return fmt.Errorf("the log ends at entry %d, but the projection has applied entry %d", last, s.seq)
	}
	return err
}

// A RowDifference describes a row that differs between a stored projection and a rebuilt one.
type RowDifference struct {
	Table string `json:"table"`
	ID    string `json:"id"`
	// "missing", "unfounded" (only in the stored projection) or "different"
	How string `json:"how"`
}

// Compare rebuilds a projection from the log, up to the last entry that s has stored, and calls
// `found` for every row that differs between s and the rebuilt projection.
func (s *Stored) Compare(ctx context.Context, log Entries, found func(RowDifference)) (err error) {
	dir, err := os.MkdirTemp("", "effectd-projection-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	p, err := Open(dir, Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	err = s.forEachStoredEntry(log, func(e *events.Stored) (bool, error) { return true, p.Apply(ctx, *e) })
	if err != nil {
		return err
	}
	if s.seq == 0 {
		return nil
	}
	return p.withSnapshot(func(fresh snapshot) error { return describeCorruption(compareRows(copyOf(s).db, fresh.rows, found)) })
}

// compareRows iterates over two stores in lockstep and calls `found` for every row that differs.
func compareRows(stored, fresh pebble.Reader, found func(RowDifference)) (err error) {
	a, err := newRowIterator(stored)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	b, err := newRowIterator(fresh)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	for a.valid || b.valid {
		order := -1
		if !a.valid {
			order = 1
		} else if b.valid {
			order = bytes.Compare(a.key, b.key)
		}
		switch {
		case order < 0:
			found(newRowDifference(a.key, "unfounded"))
		case order > 0:
			found(newRowDifference(b.key, "missing"))
		case !bytes.Equal(a.value, b.value):
			found(newRowDifference(a.key, "different"))
		}
		if order <= 0 {
			a.next()
		}
		if order >= 0 {
			b.next()
		}
	}
	return nil
}
