package archive

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// Reader reads stored entries, in the order in which they lie there. It is not safe
// for concurrent use.
type Reader struct {
	next  func() ([]byte, error) // a copy of its own, io.EOF at the end
	close func()
	file  *os.File
	read  *counter
	size  int64

	last   events.Stored // the one before; Seq 0 before the first
	bodies uint64
}

// Open opens an export, compressed or not: its first bytes say how. What cannot be
// opened is [eventlog.ErrUnavailable].
func Open(file string) (*Reader, error) {
	r, err := openFile(file)
	if err != nil {
		return nil, err
	}
	in := bufio.NewReaderSize(r.read, 1<<16)
	plain, release, err := expand(in, formOf(in))
	if err != nil {
		_ = r.file.Close()
		return nil, fmt.Errorf("%w: %s: %w", eventlog.ErrUnavailable, file, err)
	}
	lines := newLines(plain)
	r.close = release
	r.next = func() ([]byte, error) {
		line, err := lines.next()
		if err == nil || errors.Is(err, io.EOF) {
			return line, err
		}
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = errTornMember
		}
		return nil, r.cut(err)
	}
	return r, nil
}

func openFile(name string) (*Reader, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", eventlog.ErrUnavailable, err)
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a file", name)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", eventlog.ErrUnavailable, err), f.Close())
	}
	return &Reader{file: f, read: &counter{r: f}, size: info.Size()}, nil
}

// cut is the end of what can be read, which is not the end of the log.
func (r *Reader) cut(err error) error {
	return &eventlog.Distrust{Seq: r.following(), Reason: "it cannot be read: " + err.Error()}
}

// following is the sequence that should come next, as far as that is known.
func (r *Reader) following() uint64 {
	if r.last.Seq > 0 {
		return r.last.Seq + 1
	}
	return r.bodies + 1
}

// Body returns the next stored bytes, whatever they are, which the caller may keep;
// io.EOF after the last ones, and a *eventlog.Distrust where they cannot be read.
func (r *Reader) Body() ([]byte, error) {
	body, err := r.next()
	if err == nil {
		r.bodies++
	}
	return body, err
}

// Entry returns the next entry; io.EOF after the last one. One that does not follow
// the entry before it is a *eventlog.Distrust, as the log itself gives it. The first
// one may stand anywhere in the log.
func (r *Reader) Entry() (events.Stored, error) {
	body, err := r.Body()
	if err != nil {
		return events.Stored{}, err
	}
	s, err := events.Open(body)
	if err != nil {
		return events.Stored{}, eventlog.Unread(r.following(), err)
	}
	if before := &r.last; before.Seq > 0 {
		reason := ""
		switch {
		case s.Seq != before.Seq+1:
			reason = fmt.Sprintf("missing: entry %d comes after entry %d", s.Seq, before.Seq)
		case s.LedgerID != before.LedgerID:
			reason = "the entry belongs to another ledger"
		case s.Prev != before.SHA256:
			reason = "broken chain: it does not follow the entry before it"
		}
		if reason != "" {
			return events.Stored{}, &eventlog.Distrust{Seq: before.Seq + 1, Reason: reason}
		}
	}
	r.last = s
	return s, nil
}

// Progress is how much of the file was read, in bytes.
func (r *Reader) Progress() (done, total uint64) {
	return uint64(min(r.read.n, r.size)), uint64(r.size)
}

// Close closes the file.
func (r *Reader) Close() {
	if r.close != nil {
		r.close()
	}
	_ = r.file.Close() // it was only read
}

// counter counts what is read through it.
type counter struct {
	r io.Reader
	n int64
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}
