package spool

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/events"
)

// Errors that callers can test for with errors.Is.
var (
	// ErrFull is returned when there is no space for another record. In that case the caller must
	// not claim an effect, because there would be nowhere to store its result.
	ErrFull = errors.New("spool is full")
	// ErrTooLarge is returned when the encoded record exceeds [MaxRecord].
	ErrTooLarge = errors.New("record is too large")
	// ErrExists is returned when the spool already contains a different record, or a damaged one,
	// for the same effect.
	ErrExists = errors.New("the spool already contains a different record for the effect")
)

// A Spool is an open spool directory. It is safe for concurrent use.
type Spool struct {
	fs  vfs.FS
	dir string
	max int64

	files sync.Mutex // held during all I/O, except when allocating slots
	index map[string]indexEntry
	slots *slotFile

	space sync.Mutex // guards the fields below and slots.len; lock `files` first
	free  []int      // indexes of the free slots
	used  int64      // bytes used by files other than the slot file, in whole blocks
}

// An indexEntry describes where a record is stored. Damaged records have entries too.
type indexEntry struct {
	checksum events.Digest // empty if the record is damaged
	slot     int           // slot index, or separateFile
	bytes    int64         // size on disk, if the record is in a separate file
	durable  bool
}

// separateFile is used in place of a slot index for a record that is stored in its own file.
const separateFile = -1

// Damaged describes a file or slot that does not contain a valid record. The damaged data is left
// in place until an operator removes it.
type Damaged struct {
	Name   string
	Reason string
	// Newer is true if the record is intact but can be read only by a newer version of effectd.
	Newer bool
}

func (d Damaged) Error() string { return fmt.Sprintf("spool file %s: %s", d.Name, d.Reason) }

// Open opens the spool in dir and creates the directory if needed. maxBytes limits the total size
// of slots and files, and must allow at least one slot. The caller must close the spool.
func Open(fs vfs.FS, dir string, maxBytes int64) (*Spool, error) {
	if maxBytes < slotSize {
		return nil, fmt.Errorf("spool: max_bytes: must be at least %d", slotSize)
	}
	s := &Spool{fs: fs, dir: dir, max: maxBytes, index: map[string]indexEntry{}}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("spool: create the directory: %w", err)
	}
	if err := s.syncDir(fs.PathDir(dir)); err != nil {
		return nil, fmt.Errorf("spool: %w", err)
	}
	names, err := fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("spool: list: %w", err)
	}
	for _, name := range names {
		if name == FileName {
			continue
		}
		if strings.HasSuffix(name, tempSuffix) {
			if err := fs.Remove(s.path(name)); err != nil {
				return nil, fmt.Errorf("spool: remove %s: %w", name, err)
			}
			continue
		}
		if strings.HasPrefix(name, ".") || name == "lost+found" { // from a file manager or the file system
			continue
		}
		record, size, _ := s.readFile(name)
		s.index[name] = indexEntry{checksum: record.Checksum, slot: separateFile, bytes: roundToBlocks(size), durable: true}
		s.used += roundToBlocks(size)
	}
	if err := s.openSlots(); err != nil {
		return nil, fmt.Errorf("spool: %s: %w", FileName, err)
	}
	// Sync the directory, because a failed Put may have left a record that is visible but not yet
	// durable.
	if err := s.syncDir(dir); err != nil {
		return nil, errors.Join(fmt.Errorf("spool: %w", err), s.Close())
	}
	s.space.Lock()
	defer s.space.Unlock()
	if len(s.free) == 0 {
		_ = s.grow() // on failure, the first Reserve retries and reports the error
	}
	return s, nil
}

// openSlots opens the slot file and indexes the records in it. If the file is larger than the size
// limit and does not contain any records, openSlots recreates it.
func (s *Spool) openSlots() error {
	path := s.path(FileName)
	r, heads, err := openSlotFile(s.fs, path)
	if err != nil {
		return err
	}
	s.slots = r
	for i, h := range heads {
		switch {
		case h == nil:
			s.index[slotName(i)] = indexEntry{slot: i, durable: true}
		case h.EffectID == "":
			s.free = append(s.free, i)
		default:
			record, _ := r.read(i)
			s.index[recordFileName(h.EffectID)] = indexEntry{checksum: record.Checksum, slot: i, durable: true}
		}
	}
	if int64(r.len)*slotSize <= s.max || len(s.free) < r.len {
		return nil
	}
	s.free = nil
	if err := errors.Join(r.file.Close(), s.fs.Remove(path)); err != nil {
		return err
	}
	s.slots, _, err = openSlotFile(s.fs, path)
	return err
}

// Close closes the spool. It must not be called while other methods are running.
func (s *Spool) Close() error { return s.slots.file.Close() }

// Put reserves a slot and stores the record in it. See [Slot.Put].
func (s *Spool) Put(r Record) error {
	slot, err := s.Reserve()
	if err != nil {
		return fmt.Errorf("spool: put %s: %w", r.EffectID, err)
	}
	defer slot.Release()
	return slot.Put(r)
}

// All returns every valid record, in the order in which the effects were claimed, along with a list
// of the damaged records (invariant S3). It returns an error only if the directory cannot be read
// at all.
func (s *Spool) All() ([]Record, []Damaged, error) {
	s.files.Lock()
	defer s.files.Unlock()
	var records []Record
	var damaged []Damaged
	for _, name := range slices.Sorted(maps.Keys(s.index)) {
		file := s.index[name]
		record, err := s.read(name, file)
		if err != nil && !file.durable {
			continue // an incomplete record left behind by a failed Put
		}
		if err != nil {
			if file.slot != separateFile {
				name = slotName(file.slot)
			}
			damaged = append(damaged, Damaged{Name: name, Reason: err.Error(), Newer: errors.Is(err, events.ErrNewer)})
			continue
		}
		if file.checksum == "" { // the record was unreadable earlier, but is readable now
			file.checksum = record.Checksum
			s.index[name] = file
		}
		records = append(records, record)
	}
	slices.SortStableFunc(records, func(a, b Record) int {
		return cmp.Or(cmp.Compare(a.Claim.Seq, b.Claim.Seq), cmp.Compare(a.Claim.Index, b.Claim.Index))
	})
	return records, damaged, nil
}

// Remove durably deletes an effect's record (invariant S2). It returns nil if there is no such
// record, and an error if the record is damaged.
func (s *Spool) Remove(id events.EffectID) error {
	s.files.Lock()
	defer s.files.Unlock()
	name := recordFileName(id)
	file, known := s.index[name]
	if !known {
		return nil
	}
	if file.checksum == "" {
		return fmt.Errorf("spool: remove: %w", Damaged{Name: name, Reason: "the record is damaged and must be removed manually"})
	}
	var err error
	if file.slot != separateFile {
		err = s.slots.writeHeader(file.slot, slotHeader{})
	} else if err = s.fs.Remove(s.path(name)); err == nil || errors.Is(err, fs.ErrNotExist) {
		err = s.syncDir(s.dir)
	}
	if err != nil {
		return fmt.Errorf("spool: remove %s: %w", id, err)
	}
	delete(s.index, name)
	s.reclaim(file)
	return nil
}

// Len returns the number of stored records, including damaged records.
func (s *Spool) Len() int {
	s.files.Lock()
	defer s.files.Unlock()
	return len(s.index)
}

// Bytes returns how much of the spool's size limit the stored records take up, in bytes.
func (s *Spool) Bytes() (n int64) {
	s.files.Lock()
	defer s.files.Unlock()
	for _, h := range s.index {
		if h.slot == separateFile {
			n += h.bytes
		} else {
			n += slotSize
		}
	}
	return n
}

func (s *Spool) path(name string) string { return s.fs.PathJoin(s.dir, name) }

func slotName(i int) string { return fmt.Sprintf("%s: slot %d", FileName, i) }

// errUnreadable is returned when a record cannot be read because of an I/O error. The record itself
// may still be intact.
var errUnreadable = errors.New("the record cannot be read")

// read returns the record with the given name.
func (s *Spool) read(name string, h indexEntry) (r Record, err error) {
	if h.slot == separateFile {
		r, _, err = s.readFile(name)
		return r, err
	}
	r, err = s.slots.read(h.slot)
	if err == nil && recordFileName(r.EffectID) != name {
		err = errors.New("the record belongs to a different effect")
	}
	return r, err
}

// readFile returns a record that is stored in a separate file, and the file's size.
func (s *Spool) readFile(name string) (r Record, size int64, err error) {
	info, err := s.fs.Stat(s.path(name))
	if err != nil {
		return r, slotSize, errUnreadable
	}
	size = info.Size()
	if _, ok := effectIDFromFileName(name); !ok || info.IsDir() {
		return r, size, errors.New("not a spool record file")
	}
	file, err := s.fs.Open(s.path(name))
	if err != nil {
		return r, size, errUnreadable
	}
	defer file.Close()
	body, err := io.ReadAll(io.LimitReader(file, slotSize+1))
	if err != nil {
		return r, size, errUnreadable
	}
	if len(body) > slotSize {
		return r, size, ErrTooLarge
	}
	r, err = decodeRecord(name, body)
	return r, size, err
}

func (s *Spool) syncDir(name string) error {
	dir, err := s.fs.OpenDir(name)
	if err != nil {
		return fmt.Errorf("open the directory: %w", err)
	}
	if err := errors.Join(dir.Sync(), dir.Close()); err != nil {
		return fmt.Errorf("fsync the directory: %w", err)
	}
	return nil
}
