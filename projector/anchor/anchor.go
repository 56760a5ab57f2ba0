package anchor

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Sentinel errors that callers can test for.
var (
	// ErrMissing is returned when the anchor file does not exist.
	ErrMissing = errors.New("the anchor is missing")
	// ErrDamaged is returned when neither of the two slots in the anchor file is intact.
	ErrDamaged = errors.New("the anchor is damaged")
	// ErrExists is returned by [Create] when the anchor file already exists.
	ErrExists = errors.New("the anchor already exists")
	// ErrOther is returned when a [Mark] belongs to a different log than the one that the anchor
	// records.
	ErrOther = errors.New("the log does not match the anchor")
)

const fileName = "anchor"

// An Anchor is an open anchor file. It is safe for concurrent use. The data directory's lock
// ensures that only one process opens it.
type Anchor struct {
	file vfs.File

	mu        sync.Mutex
	durable   slotRecord
	slot      int          // the slot that contains the durable mark
	nextGroup *commitGroup // the next group of callers that will share a write
}

// Create durably creates the anchor for a new ledger. It fails if an anchor already exists, even a
// damaged one.
func Create(fs vfs.FS, dir string, first Mark) error {
	path := fs.PathJoin(dir, fileName)
	if _, err := fs.Stat(path); err == nil {
		return fmt.Errorf("create %s: %w", path, ErrExists)
	} else if !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("create anchor: %w", err)
	}
	var content []byte
	for count := range uint64(2) {
		slot, err := slotRecord{Count: count + 1, Mark: first}.encode()
		if err != nil {
			return fmt.Errorf("create anchor: %w", err)
		}
		content = append(content, slot...)
	}
	if err := writeAtomically(fs, dir, path, content); err != nil {
		return fmt.Errorf("create anchor: %w", err)
	}
	return nil
}

// writeAtomically replaces a file atomically and durably.
func writeAtomically(fs vfs.FS, dir, path string, content []byte) error {
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	temporary := path + ".tmp"
	f, err := fs.Create(temporary, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(temporary, path); err != nil {
		return err
	}
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Read returns the most recent [Mark] in the anchor file. It is safe to call while another process
// has the anchor open. On failure, it returns [ErrMissing], [ErrDamaged] or a file system error.
func Read(fs vfs.FS, dir string) (Mark, error) {
	f, err := fs.Open(fs.PathJoin(dir, fileName))
	if errors.Is(err, os.ErrNotExist) {
		return Mark{}, ErrMissing
	}
	if err != nil {
		return Mark{}, fmt.Errorf("read anchor: %w", err)
	}
	last, _, err := readNewestSlot(f)
	return last.Mark, errors.Join(err, f.Close())
}

// Open opens the anchor for writing. On failure, it returns [ErrMissing], [ErrDamaged] or a file
// system error.
//
// Open rewrites the newest slot in place, because after a failed sync, a file system can return
// data that never reached the disk. If Open trusted that data, the next write would overwrite the
// only durable slot (invariant K2).
func Open(fs vfs.FS, dir string) (*Anchor, error) {
	path := fs.PathJoin(dir, fileName)
	if _, err := fs.Stat(path); errors.Is(err, os.ErrNotExist) {
		return nil, ErrMissing
	} else if err != nil {
		return nil, fmt.Errorf("open anchor: %w", err)
	}
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("open anchor: %w", err)
	}
	a := &Anchor{file: f, nextGroup: newCommitGroup()}
	a.nextGroup.turn <- struct{}{}
	if a.durable, a.slot, err = readNewestSlot(f); err == nil {
		err = a.write(a.slot, a.durable)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open anchor: %w", err), f.Close())
	}
	return a, nil
}

// readNewestSlot returns the record in the newest intact slot, along with that slot's index. If the
// file has been truncated, the missing slots are skipped.
func readNewestSlot(f io.ReaderAt) (last slotRecord, at int, err error) {
	at = -1
	for i := range 2 {
		slot := make([]byte, slotSize)
		n, err := f.ReadAt(slot, int64(i)*slotSize)
		if err != nil && !errors.Is(err, io.EOF) {
			return slotRecord{}, 0, fmt.Errorf("read slot %d: %w", i, err)
		}
		if n < slotSize {
			continue
		}
		r, intact, err := decode(slot)
		if err != nil {
			return slotRecord{}, 0, err
		}
		if intact && (at < 0 || r.Count > last.Count) {
			last, at = r, i
		}
	}
	if at < 0 {
		return slotRecord{}, 0, ErrDamaged
	}
	return last, at, nil
}

// Load returns the last durable mark.
func (a *Anchor) Load() Mark {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.durable.Mark
}

// Close closes the file. It must not be called concurrently with Ensure or Replace.
func (a *Anchor) Close() error { return a.file.Close() }
