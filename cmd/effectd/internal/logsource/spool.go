package logsource

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"github.com/klauspost/compress/s2"

	"github.com/effectd/effectd/events"
)

// A Spool holds entries in temporary files, so that a copy of the log can be checked to its end and
// then read in any order, with constant memory. It need not have every entry.
type Spool struct {
	bodies *os.File // the compressed entries
	index  *os.File // the offset and the size of each entry, by sequence number
	size   uint64   // of bodies
	last   uint64
}

const indexSlotBytes = 16

// NewSpool returns an empty spool. Its files have no names, so a killed process leaves nothing
// behind.
func NewSpool() (*Spool, error) {
	bodies, err := createUnlinked()
	if err != nil {
		return nil, err
	}
	index, err := createUnlinked()
	if err != nil {
		return nil, errors.Join(err, bodies.Close())
	}
	return &Spool{bodies: bodies, index: index}, nil
}

func createUnlinked() (*os.File, error) {
	f, err := os.CreateTemp("", "effectd-spool-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Add stores an entry, which must be later than those that the spool has.
func (s *Spool) Add(e *events.Stored) error {
	packed := s2.Encode(nil, e.Body)
	if _, err := s.bodies.Write(packed); err != nil {
		return err
	}
	slot := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, s.size), uint64(len(packed)))
	s.size, s.last = s.size+uint64(len(packed)), e.Seq
	_, err := s.index.WriteAt(slot, int64(e.Seq)*indexSlotBytes)
	return err
}

// get returns nil if the spool lacks the entry.
func (s *Spool) get(seq uint64) (*events.Stored, error) {
	var slot [indexSlotBytes]byte
	if _, err := s.index.ReadAt(slot[:], int64(seq)*indexSlotBytes); err != nil {
		return nil, err
	}
	packed := make([]byte, binary.BigEndian.Uint64(slot[8:]))
	if len(packed) == 0 {
		return nil, nil
	}
	if _, err := s.bodies.ReadAt(packed, int64(binary.BigEndian.Uint64(slot[:8]))); err != nil {
		return nil, err
	}
	body, err := s2.Decode(nil, packed)
	if err != nil {
		return nil, err
	}
	e, err := events.Open(body)
	return &e, err
}

// Read returns up to `limit` consecutive entries. It fails at an entry that was left out.
func (s *Spool) Read(from uint64, limit int) (all []events.Stored, err error) {
	for seq := from; seq <= s.last && len(all) < limit; seq++ {
		e, err := s.get(seq)
		if err != nil {
			return all, err
		}
		if e == nil {
			return all, fmt.Errorf("entry %d was not selected", seq)
		}
		all = append(all, *e)
	}
	return all, nil
}

// Each calls `use` for the spool's entries in order, like [Entries.Each].
func (s *Spool) Each(ctx context.Context, from uint64, use func(events.Stored) error) error {
	for seq := max(from, 1); seq <= s.last && ctx.Err() == nil; seq++ {
		e, err := s.get(seq)
		if e != nil && err == nil {
			err = use(*e)
		}
		if errors.Is(err, ErrStop) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Close releases the disk space.
func (s *Spool) Close() error { return errors.Join(s.bodies.Close(), s.index.Close()) }
