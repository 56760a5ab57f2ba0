package backupstore

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
)

func (d directory) Digest(ctx context.Context, seq uint64) (events.Digest, error) {
	end, err := d.End(ctx)
	if end.Seq == 0 {
		return "", err
	}
	if seq > end.Seq {
		return "", nil
	}
	f, err := os.Open(d.path(LogFile))
	if err != nil {
		return "", unreachable(err)
	}
	defer f.Close()
	line, _, err := findEntry(f, seq)
	if err != nil {
		return "", err
	}
	return events.DigestBytes(line), nil
}

// LogAfter stops at the entry that End returns, like [directory.wholeLog].
func (d directory) LogAfter(ctx context.Context, seq uint64) (*archive.Reader, error) {
	if seq == 0 {
		return d.wholeLog(ctx)
	}
	end, err := d.End(ctx)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(d.path(LogFile))
	if err != nil {
		return nil, unreachable(err)
	}
	last := min(seq, end.Seq)
	_, offset, err := findEntry(f, last)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	lines := bufio.NewScanner(io.NewSectionReader(f, offset, math.MaxInt64-offset))
	lines.Buffer(make([]byte, 64<<10), maxTailBytes)
	return archive.NewReader(end.Seq-last, func() ([]byte, error) {
		switch {
		case last == end.Seq:
			return nil, io.EOF
		case lines.Scan():
			last = cmp.Or(archive.HeaderOf(lines.Bytes()).Seq, last)
			return bytes.Clone(lines.Bytes()), nil
		case lines.Err() == nil, errors.Is(lines.Err(), bufio.ErrTooLong):
			return nil, damaged(fmt.Errorf("entry %d is missing from %s", last+1, f.Name()))
		}
		return nil, unreachable(lines.Err())
	}, func() { _ = f.Close() }), nil
}

// findEntry bisects a file, whose lines are in the order of their entries. It returns an entry and the
// offset of the line after it.
func findEntry(f *os.File, seq uint64) (line []byte, next int64, err error) {
	info, err := f.Stat()
	if err != nil {
		return nil, 0, unreachable(err)
	}
	// The entry's line begins in [low, high).
	for low, high := int64(0), info.Size(); low < high; {
		middle := low + (high-low)/2
		line, next, err := readEntryFrom(f, middle, info.Size())
		switch found := archive.HeaderOf(line).Seq; {
		case err != nil:
			return nil, 0, unreachable(fmt.Errorf("read %s: %w", f.Name(), err))
		case found == seq:
			return line, next, nil
		case found == 0 || found > seq:
			high = middle
		default:
			low = next
		}
	}
	return nil, 0, damaged(fmt.Errorf("entry %d is missing from %s", seq, f.Name()))
}

// readEntryFrom returns the first intact entry that begins at or after an offset, and the offset of
// the line after it. It returns nil if there is none.
func readEntryFrom(f io.ReaderAt, offset, size int64) (line []byte, next int64, err error) {
	next = max(offset-1, 0)
	r := bufio.NewReader(io.NewSectionReader(f, next, size-next))
	for isPartial := offset > 0; ; isPartial = false {
		if line, err = r.ReadBytes('\n'); errors.Is(err, io.EOF) {
			return nil, size, nil
		} else if err != nil {
			return nil, 0, err
		}
		next += int64(len(line))
		if !isPartial && archive.HeaderOf(line[:len(line)-1]).Seq > 0 {
			return line[:len(line)-1], next, nil
		}
	}
}

// Digest reads at most one object.
func (s objects) Digest(ctx context.Context, seq uint64) (events.Digest, error) {
	end, err := s.End(ctx)
	if err != nil || seq > end.Seq {
		return "", err
	}
	c := &logCursor{store: s, end: end, last: seq - 1}
	defer c.closeObject()
	if err := c.list(ctx); err != nil {
		return "", err
	}
	line, err := c.next(ctx)
	if err != nil {
		return "", err
	}
	return events.DigestBytes(line), nil
}
