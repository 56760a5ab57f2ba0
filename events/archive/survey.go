package archive

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/effectd/effectd/events"
)

// errNoExport: a file that holds something else is not written to.
var errNoExport = errors.New("it is there already, and is no export")

// survey finds out where an existing file can be gone on with. It reads its beginning and its end
// alone (R5).
func (w *Writer) survey() error {
	info, err := w.file.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	if err := w.recognize(info.Size()); err != nil {
		return err
	}
	switch w.form {
	case gzipped:
		return w.surveyMembers(info.Size(), gzipMagic, w.gzipMember)
	case zstandard:
		return w.surveyMembers(info.Size(), zstdMagic, w.zstdMember)
	}
	return w.surveyPlain(info.Size())
}

// recognize refuses a file that does not begin as an export does, cut off or not.
func (w *Writer) recognize(size int64) error {
	in := bufio.NewReader(io.NewSectionReader(w.file, 0, size))
	if w.form != plain && size < magicSize {
		return nil
	}
	if formOf(in) != w.form {
		return fmt.Errorf("%w that is compressed as its name says", errNoExport)
	}
	text, release, err := expand(in, w.form)
	if err != nil {
		return nil // cut off in its first bytes
	}
	defer release()
	const begins = `{"events":[`
	head := make([]byte, len(begins))
	n, _ := io.ReadFull(text, head)
	if converted := otherEncoding(head[:n]); converted != nil {
		return converted
	}
	if !strings.HasPrefix(begins, string(head[:n])) {
		return errNoExport
	}
	return nil
}

// surveyPlain looks at the last whole line alone.
func (w *Writer) surveyPlain(size int64) error {
	end, err := lastIndex(w.file, size, []byte{'\n'})
	if err != nil {
		return err
	}
	before, err := lastIndex(w.file, end, []byte{'\n'})
	if err != nil {
		return err
	}
	start := before + 1
	found := tailOf(io.NewSectionReader(w.file, start, size-start))
	if found.err != nil || found.end > 0 && found.last.Seq == 0 {
		return errors.New("its last line is no entry: name another file")
	}
	w.last, w.good, w.next = found.last, start+found.end, found.last.Seq+1
	return nil
}

// lastIndex is where a pattern stands last in the bytes before an offset; -1 if nowhere.
func lastIndex(r io.ReaderAt, before int64, pattern []byte) (int64, error) {
	chunk := make([]byte, 64<<10)
	for before >= int64(len(pattern)) {
		from := max(0, before-int64(len(chunk)))
		text := chunk[:before-from]
		if _, err := r.ReadAt(text, from); err != nil {
			return 0, err
		}
		if i := bytes.LastIndex(text, pattern); i >= 0 {
			return from + int64(i), nil
		}
		before = from + int64(len(pattern)) - 1 // it may stand across the border
	}
	return -1, nil
}

// tail is what a text of lines ends with.
type tail struct {
	last events.Stored // Seq 0: there is no entry
	end  int64         // of the last line with an end
	torn bool          // something stands behind it
	err  error         // that ended the text early
}

// tailOf reads a text to its end, keeps the last whole line, and opens only that.
func tailOf(r io.Reader) (t tail) {
	var line []byte
	in := newLines(r)
	for {
		next, err := in.next()
		if err != nil {
			t.end, t.torn = in.end, errors.Is(err, errTorn)
			if !t.torn && !errors.Is(err, io.EOF) {
				t.err = err
			}
			break
		}
		if in.end == t.end {
			t.torn = true // a whole entry without an end of line: written again
			break
		}
		line, t.end = next, in.end
	}
	t.last, _ = events.Open(line)
	return t
}

// readMember reads the member that begins at an offset of a file of some size: what its text ends
// with, where it ends itself, and whether it is whole.
type readMember func(at, size int64) (t tail, end int64, whole bool)

// surveyMembers looks at the last whole member that has an entry, and at what stands behind it.
func (w *Writer) surveyMembers(size int64, magic []byte, read readMember) error {
	at, err := w.lastMember(size, magic, read)
	for err == nil && at < size {
		t, end, whole := read(at, size)
		if t.last.Seq > 0 {
			w.last = t.last
		}
		if !whole {
			break
		}
		if t.torn || t.last.Seq == 0 {
			return errors.New("it has a whole compressed member that does not end with an entry: name another file")
		}
		w.good, w.next, at = end, w.last.Seq+1, end
	}
	return err
}

// lastMember is where the last whole member with an entry begins; 0 if there is none. Compressed
// bytes may look like the beginning of a member, but then no checksum and no entry follow. Nor can
// an entry hold a member: JSON has neither of the magic numbers.
func (w *Writer) lastMember(size int64, magic []byte, read readMember) (int64, error) {
	for before := size; ; {
		at, err := lastIndex(w.file, before, magic)
		if at <= 0 || err != nil {
			return 0, err
		}
		if t, _, whole := read(at, size); whole && t.last.Seq > 0 {
			return at, nil
		}
		before = at
	}
}

func (w *Writer) gzipMember(at, size int64) (t tail, end int64, whole bool) {
	in := &byteCounter{r: bufio.NewReader(io.NewSectionReader(w.file, at, size-at))}
	z, err := gzip.NewReader(in)
	if err != nil {
		return t, size, false // a torn header is given up, as a torn member is
	}
	z.Multistream(false)
	t = tailOf(z)
	return t, at + in.n, t.err == nil
}

// byteCounter gives the decompressor bytes one by one, so that it takes none of the
// next member.
type byteCounter struct {
	r *bufio.Reader
	n int64
}

func (c *byteCounter) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

func (c *byteCounter) ReadByte() (byte, error) {
	b, err := c.r.ReadByte()
	if err == nil {
		c.n++
	}
	return b, err
}

func (w *Writer) zstdMember(at, size int64) (t tail, end int64, whole bool) {
	end, whole = frameEnd(w.file, at, size)
	z, release, err := expand(io.NewSectionReader(w.file, at, end-at), zstandard)
	if err != nil {
		return t, size, false
	}
	defer release()
	t = tailOf(z)
	return t, end, whole && t.err == nil
}

// frameEnd finds where a zstd frame ends (RFC 8878, 3.1.1); size and false if the
// file ends before it.
func frameEnd(r io.ReaderAt, at, size int64) (int64, bool) {
	head := make([]byte, zstd.HeaderMaxSize)
	n, _ := r.ReadAt(head, at)
	var h zstd.Header
	if h.Decode(head[:n]) != nil || h.Skippable {
		return size, false
	}
	for at += int64(h.HeaderSize); ; {
		var b [4]byte
		if _, err := r.ReadAt(b[:3], at); err != nil {
			return size, false
		}
		block := binary.LittleEndian.Uint32(b[:])
		length := int64(block >> 3)
		if block>>1&3 == 1 { // one byte, repeated
			length = 1
		}
		if at += 3 + length; block&1 == 0 {
			continue
		}
		if h.HasCheckSum {
			at += 4
		}
		return at, at <= size
	}
}
