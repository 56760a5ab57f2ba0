package spool

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// slotBatchSize is the number of slots that are added each time the slot file grows. Allocating
// them in batches lets concurrent claims share one fsync.
const slotBatchSize = 16

// A Slot is disk space that has been reserved for one record (invariant S4). The caller must call
// [Slot.Release] when it is done with the slot.
type Slot struct {
	spool *Spool
	index int
	done  bool // the slot was released or contains a record; guarded by spool.space
}

// Reserve returns a free slot. It returns [ErrFull] if the size limit is reached or the disk has no
// space for another slot.
func (s *Spool) Reserve() (*Slot, error) {
	s.space.Lock()
	defer s.space.Unlock()
	if len(s.free) == 0 {
		if err := s.grow(); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrFull, err)
		}
	}
	last := len(s.free) - 1
	index := s.free[last]
	s.free = s.free[:last]
	return &Slot{spool: s, index: index}, nil
}

// Release frees the slot unless it contains a record. A slot with a record is freed by
// [Spool.Remove] instead. Calling Release again does nothing.
func (slot *Slot) Release() {
	slot.spool.space.Lock()
	defer slot.spool.space.Unlock()
	if !slot.done {
		slot.done = true
		slot.spool.free = append(slot.spool.free, slot.index)
	}
}

// markUsed records that the slot contains, or may contain, a record.
func (slot *Slot) markUsed() {
	slot.spool.space.Lock()
	defer slot.spool.space.Unlock()
	slot.done = true
}

// Put durably stores a record in the slot (invariant S1). If the record has already been stored, it
// is not written again. If Put fails, it is safe to retry with the same record.
func (slot *Slot) Put(r Record) error {
	s := slot.spool
	r, body, err := encodeRecord(r)
	if err == nil && len(body) > MaxRecord {
		err = ErrTooLarge
	}
	if err != nil {
		return fmt.Errorf("spool: put %s: %w", r.EffectID, err)
	}
	s.files.Lock()
	defer s.files.Unlock()
	name := recordFileName(r.EffectID)
	before, known := s.index[name]
	index := slot.index
	switch {
	case known && before.checksum != r.Checksum:
		return fmt.Errorf("spool: put %s: %w", r.EffectID, ErrExists)
	case known && before.durable:
		return nil
	case known:
		index = before.slot
	}
	if err := s.slots.write(index, body); err != nil {
		return fmt.Errorf("spool: put %s: %w", r.EffectID, err)
	}
	if !known {
		slot.markUsed()
	}
	s.index[name] = indexEntry{checksum: r.Checksum, slot: index}
	if err := s.slots.writeHeader(index, slotHeader{EffectID: r.EffectID, Bytes: len(body)}); err != nil {
		return fmt.Errorf("spool: put %s: %w", r.EffectID, err)
	}
	s.index[name] = indexEntry{checksum: r.Checksum, slot: index, durable: true}
	return nil
}

// grow allocates more slots. The caller must hold s.space.
func (s *Spool) grow() error {
	n := min(slotBatchSize, (s.max-s.used)/slotSize-int64(s.slots.len))
	if n < 1 {
		return errors.New("the size limit has been reached")
	}
	// If the file system does not report its free space, only the size limit applies.
	switch usage, err := s.fs.GetDiskUsage(s.dir); {
	case errors.Is(err, vfs.ErrUnsupported):
	case err != nil:
		return err
	default:
		n = min(n, int64(usage.AvailBytes/slotSize))
	}
	if n < 1 {
		return errors.New("the disk is full")
	}
	first := s.slots.len
	if err := s.slots.grow(int(n)); err != nil {
		return err
	}
	for i := range int(n) {
		s.free = append(s.free, first+i)
	}
	return nil
}

// reclaim frees the space that a removed record occupied.
func (s *Spool) reclaim(h indexEntry) {
	s.space.Lock()
	defer s.space.Unlock()
	if h.slot == separateFile {
		s.used -= h.bytes
		return
	}
	s.free = append(s.free, h.slot)
}

// roundToBlocks rounds a file size up to whole blocks.
func roundToBlocks(bytes int64) int64 {
	const block = 4 << 10
	return (bytes + block - 1) / block * block
}
