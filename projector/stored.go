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

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Stored is what a projection has stored, as it stands there: good or not, and
// whoever has the projection open. It is a copy, so nothing of the original changes.
type Stored struct {
	db    *pebble.DB
	fault *fault
	dir   string // of the copy
	seq   uint64
}

// copies is how often a store that changed meanwhile is copied anew.
const copies = 20

// ReadStored copies and opens the rows of the projection in a directory. Close
// removes the copy.
func ReadStored(dir string) (*Stored, error) {
	for n := 1; ; n++ {
		before, err := filepath.Glob(filepath.Join(dir, "*"))
		if err != nil {
			return nil, err
		}
		s, err := readStored(dir)
		if err == nil {
			return s, nil
		}
		if after, _ := filepath.Glob(filepath.Join(dir, "*")); n == copies || slices.Equal(before, after) {
			return nil, fmt.Errorf("read projection %s: %w", dir, err)
		}
	}
}

func readStored(dir string) (*Stored, error) {
	to, err := os.MkdirTemp("", "effectd-projection-")
	if err != nil {
		return nil, err
	}
	s := &Stored{dir: to, fault: newFault(Options{}.withDefaults())}
	if err := s.open(dir); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Stored) open(dir string) error {
	if err := copyStore(s.dir, dir); err != nil {
		return err
	}
	db, err := openStore(s.dir, s.fault, forRows)
	if err != nil {
		return err
	}
	s.db = db
	if empty, err := isEmpty(db); empty || err != nil {
		return err
	}
	found, err := get(db, formatKey())
	if errors.Is(err, pebble.ErrNotFound) || err == nil && !readable(found) {
		return fmt.Errorf("%w: another program version made it", ErrRebuild)
	}
	if err != nil {
		return err
	}
	return scan(db, []byte{tableTrace}, func(rest, _ []byte) error { // the last one stays
		s.seq = sequenceOf(rest)
		return nil
	})
}

// copyStore copies what names the tables first: tables do not change, they come and go.
func copyStore(to, from string) error {
	files, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	sort.SliceStable(files, func(i, j int) bool { return !isTable(files[i]) && isTable(files[j]) })
	for _, f := range files {
		if f.Name() == "LOCK" || f.IsDir() || filepath.Ext(f.Name()) == filepath.Ext(rowsTable) { // the last are not finished
			continue
		}
		body, err := fs.ReadFile(os.DirFS(from), f.Name())
		if err == nil {
			err = os.WriteFile(filepath.Join(to, f.Name()), body, 0o600)
		}
		if err != nil && !(isTable(f) && errors.Is(err, fs.ErrNotExist)) { // one that is needed is missed on opening
			return err
		}
	}
	return nil
}

func isTable(f fs.DirEntry) bool { return filepath.Ext(f.Name()) == ".sst" }

// Close removes the copy.
func (s *Stored) Close() error {
	var err error
	if s.db != nil {
		err = s.fault.close(s.db)
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}

// Seq is the last entry that is stored: 0 when a new projection has everything in
// memory yet.
func (s *Stored) Seq() uint64 { return s.seq }

// Replayed folds the log anew, up to the last entry that is stored, and returns the
// first one after which the stored projection had another state; 0 if there is none.
func (s *Stored) Replayed(log Entries) (parted uint64, err error) {
	state, t := aggregate.New(), aggregate.Trace{}
	err = s.upTo(log, func(e *events.Stored) (more bool, err error) {
		if _, err := trace(state, &t, e); err != nil {
			return false, err
		}
		stored, err := readTrace(s.db, e.Seq)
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

// Beside compares with another projection of the same log, as far as both have come,
// and returns the first entry after which they differ; 0 if there is none.
func (s *Stored) Beside(other *Stored) (parted uint64, err error) {
	both := min(s.seq, other.seq)
	n := sort.Search(int(both), func(i int) bool {
		a, e := readTrace(s.db, uint64(i)+1)
		b, f := readTrace(other.db, uint64(i)+1)
		err = errors.Join(err, e, f)
		return a != b
	})
	if err != nil || n == int(both) {
		return 0, err
	}
	return uint64(n) + 1, nil
}

// Entries hands out a log from its first entry on, in order, as long as more is
// wanted.
type Entries func(use func(*events.Stored) (more bool, err error)) error

// upTo hands out the entries that are stored.
func (s *Stored) upTo(log Entries, use func(*events.Stored) (bool, error)) error {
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
		return fmt.Errorf("the log ends at entry %d, the projection has seen %d", last, s.seq)
	}
	return err
}

// RowDifference is a row that a projection and a fresh one do not both have, with the
// same value.
type RowDifference struct {
	Table string `json:"table"`
	ID    string `json:"id"`
	How   string `json:"how"` // missing, unfounded, or different
}

// Compare folds a fresh projection from the log, up to the last entry that is stored,
// and calls found for every row that differs.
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
	err = s.upTo(log, func(e *events.Stored) (bool, error) { return true, p.Apply(ctx, *e) })
	if err != nil {
		return err
	}
	if s.seq == 0 {
		return nil
	}
	return p.snapshot(func(fresh snapshot) error { return compareRows(s.db, fresh.rows, found) })
}

// compareRows walks two stores side by side.
func compareRows(stored, fresh pebble.Reader, found func(RowDifference)) (err error) {
	a, err := walkOf(stored)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	b, err := walkOf(fresh)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	for a.there || b.there {
		order := -1
		if !a.there {
			order = 1
		} else if b.there {
			order = bytes.Compare(a.key, b.key)
		}
		switch {
		case order < 0:
			found(differs(a.key, "unfounded"))
		case order > 0:
			found(differs(b.key, "missing"))
		case !bytes.Equal(a.value, b.value):
			found(differs(a.key, "different"))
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
