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

// A Reader reads the entries of an export or a backup in file order. It is not safe for concurrent
// use.
type Reader struct {
	next  func() ([]byte, error) // returns the next entry in a newly allocated slice, or io.EOF
	close func()
	file  *os.File
	read  *countingReader
	size  int64

	last   events.Stored // the most recently read entry; Seq is 0 until one has been read
	bodies uint64
}

// Open opens an export and detects its compression. If the file cannot be opened, the error matches
// [eventlog.ErrUnavailable].
func Open(file string) (*Reader, error) {
	r, err := openFile(file)
	if err != nil {
		return nil, err
	}
	in := bufio.NewReaderSize(r.read, 1<<16)
	plain, release, err := decompress(in, detectCompression(in))
	if err != nil {
		_ = r.file.Close()
		return nil, fmt.Errorf("%w: %s: %w", eventlog.ErrUnavailable, file, err)
	}
	lines := newLineReader(plain)
	r.close = release
	r.next = func() ([]byte, error) {
		line, err := lines.next()
		if err == nil || errors.Is(err, io.EOF) {
			return line, err
		}
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = errTornMember
		}
		return nil, r.wrapReadError(err)
	}
	return r, nil
}

// NewReader returns a reader of a log that has the given number of entries. The `next` function
// returns the stored bytes of each entry in a newly allocated slice, and then [io.EOF].
// [Reader.Close] calls `release`, unless it is nil. Progress is measured in entries.
func NewReader(entries uint64, next func() ([]byte, error), release func()) *Reader {
	r := &Reader{read: &countingReader{}, size: int64(entries), close: release}
	r.next = func() ([]byte, error) {
		r.read.n++
		return next()
	}
	return r
}

func openFile(name string) (*Reader, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", eventlog.ErrUnavailable, err)
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", name)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", eventlog.ErrUnavailable, err), f.Close())
	}
	return &Reader{file: f, read: &countingReader{r: f}, size: info.Size()}, nil
}

// wrapReadError converts a read error into an [eventlog.Distrust], so that the error is not
// mistaken for the end of the log.
func (r *Reader) wrapReadError(err error) error {
	return &eventlog.Distrust{Seq: r.nextSeq(), Reason: unreadablePrefix + err.Error()}
}

// IsTorn reports whether a [Reader] failed because the last line of its file is incomplete.
func IsTorn(err error) bool {
	var distrust *eventlog.Distrust
	return errors.As(err, &distrust) && distrust.Reason == unreadablePrefix+errTornLine.Error()
}

const unreadablePrefix = "cannot be read: "

// nextSeq returns the best estimate of the next entry's sequence number.
func (r *Reader) nextSeq() uint64 {
	if r.last.Seq > 0 {
		return r.last.Seq + 1
	}
	return r.bodies + 1
}

// Body returns the raw bytes of the next entry without validating them. The caller may retain the
// slice. Body returns [io.EOF] at the end of the file, and a [*eventlog.Distrust] error if the rest
// of the file cannot be read.
func (r *Reader) Body() ([]byte, error) {
	body, err := r.next()
	if err == nil {
		r.bodies++
	}
	return body, err
}

// Entry returns the next entry, or [io.EOF] at the end of the file. Like a reader of the live log,
// it returns a [*eventlog.Distrust] error if an entry is not the successor of the previous one. The
// first entry in the file can have any sequence number.
func (r *Reader) Entry() (events.Stored, error) {
	body, err := r.Body()
	if err != nil {
		return events.Stored{}, err
	}
	s, err := events.Open(body)
	if err != nil {
		return events.Stored{}, eventlog.Unread(r.nextSeq(), err)
	}
	if before := &r.last; before.Seq > 0 {
		reason := ""
		switch {
		case s.Seq != before.Seq+1:
			reason = fmt.Sprintf("an entry is missing or out of order: entry %d comes directly after entry %d", s.Seq, before.Seq)
		case s.LedgerID != before.LedgerID:
			reason = "the entry belongs to another ledger"
		case s.Prev != before.SHA256:
			reason = "broken hash chain: the entry does not contain the hash of the previous entry"
		}
		if reason != "" {
			return events.Stored{}, &eventlog.Distrust{Seq: before.Seq + 1, Reason: reason}
		}
	}
	r.last = s
	return s, nil
}

// Progress returns the number of bytes read and the size of the file.
func (r *Reader) Progress() (done, total uint64) {
	return uint64(min(r.read.n, r.size)), uint64(r.size)
}

// Close closes the file.
func (r *Reader) Close() {
	if r.close != nil {
		r.close()
	}
	if r.file != nil {
		_ = r.file.Close() // the file is read-only
	}
}

// countingReader counts the bytes read through it.
type countingReader struct {
	r io.Reader
	n int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}
