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

// errNotExport is returned to avoid overwriting an unrelated file.
var errNotExport = errors.New("the file already exists and is not a log export")

// findResumePoint determines where to resume writing an existing export. It reads only the
// beginning and the end of the file (invariant R5).
func (w *Writer) findResumePoint() error {
	info, err := w.file.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	if err := w.checkHeader(info.Size()); err != nil {
		return err
	}
	switch w.compression {
	case compressionGzip:
		return w.resumeCompressed(info.Size(), gzipMagic, w.readGzipMember)
	case compressionZstd:
		return w.resumeCompressed(info.Size(), zstdMagic, w.readZstdFrame)
	}
	return w.resumePlain(info.Size())
}

// checkHeader returns an error if the file does not begin the way an export does. It accepts an
// export that has been truncated.
func (w *Writer) checkHeader(size int64) error {
	in := bufio.NewReader(io.NewSectionReader(w.file, 0, size))
	if w.compression != compressionNone && size < magicSize {
		return nil
	}
	if detectCompression(in) != w.compression {
		return fmt.Errorf("%w in the compression format implied by its extension", errNotExport)
	}
	text, release, err := decompress(in, w.compression)
	if err != nil {
		return nil // the file was truncated within the compression header
	}
	defer release()
	const begins = `{"events":[`
	head := make([]byte, len(begins))
	n, _ := io.ReadFull(text, head)
	if converted := checkEncoding(head[:n]); converted != nil {
		return converted
	}
	if !strings.HasPrefix(begins, string(head[:n])) {
		return errNotExport
	}
	return nil
}

// resumePlain finds the resume point of an uncompressed export from its last complete line.
func (w *Writer) resumePlain(size int64) error {
	end, err := lastIndex(w.file, size, []byte{'\n'})
	if err != nil {
		return err
	}
	before, err := lastIndex(w.file, end, []byte{'\n'})
	if err != nil {
		return err
	}
	start := before + 1
	found := readTail(io.NewSectionReader(w.file, start, size-start))
	if found.err != nil || found.end > 0 && found.last.Seq == 0 {
		return errors.New("the last line of the existing file is not a valid entry; export to another file")
	}
	w.last, w.resumeOffset, w.next = found.last, start+found.end, found.last.Seq+1
	return nil
}

// lastIndex returns the offset of the last occurrence of pattern that ends at or before the given
// offset, or -1 if there is none.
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
		before = from + int64(len(pattern)) - 1 // the pattern may span two chunks
	}
	return -1, nil
}

// An exportTail describes how a stream of JSON Lines ends: its last complete entry, and what comes
// after that entry.
type exportTail struct {
	last events.Stored // the last entry; Seq is 0 if there is none
	end  int64         // offset after the last complete line
	torn bool          // whether the input ends with an incomplete line
	err  error         // the error that stopped reading early
}

// readTail reads r to the end and decodes only the last complete line.
func readTail(r io.Reader) (t exportTail) {
	var line []byte
	in := newLineReader(r)
	for {
		next, err := in.next()
		if err != nil {
			t.end, t.torn = in.end, errors.Is(err, errTornLine)
			if !t.torn && !errors.Is(err, io.EOF) {
				t.err = err
			}
			break
		}
		if in.end == t.end {
			t.torn = true // an entry that is missing only its newline also has to be written again
			break
		}
		line, t.end = next, in.end
	}
	t.last, _ = events.Open(line)
	return t
}

// A memberReader reads the member (a gzip member or a zstd frame) that starts at the given offset
// in a compressed file. It returns a description of how the decompressed data ends, the offset at
// which the member ends, and whether the member is complete.
type memberReader func(at, size int64) (t exportTail, end int64, whole bool)

// resumeCompressed determines where to resume writing a compressed export. It finds the last
// complete gzip member or zstd frame that contains an entry, and reads forward from there.
func (w *Writer) resumeCompressed(size int64, magic []byte, read memberReader) error {
	at, err := w.findLastMember(size, magic, read)
	for err == nil && at < size {
		t, end, whole := read(at, size)
		if t.last.Seq > 0 {
			w.last = t.last
		}
		if !whole {
			break
		}
		if t.torn || t.last.Seq == 0 {
			return errors.New("a compressed block in the existing file does not end with a complete entry; export to another file")
		}
		w.resumeOffset, w.next, at = end, w.last.Seq+1, end
	}
	return err
}

// findLastMember returns the offset of the last complete gzip member or zstd frame that contains an
// entry, or 0 if there is none.
//
// It searches backward for the format's magic number. Compressed data can contain that number by
// chance, but a false match is rejected because it does not decode to an entry with a valid
// checksum. A fake member cannot be hidden inside an entry either, because neither format's magic
// number can occur in JSON.
func (w *Writer) findLastMember(size int64, magic []byte, read memberReader) (int64, error) {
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

func (w *Writer) readGzipMember(at, size int64) (t exportTail, end int64, whole bool) {
	in := &byteCounter{r: bufio.NewReader(io.NewSectionReader(w.file, at, size-at))}
	z, err := gzip.NewReader(in)
	if err != nil {
		// A truncated header is discarded, just like any other incomplete member.
		return t, size, false
	}
	z.Multistream(false)
	t = readTail(z)
	return t, at + in.n, t.err == nil
}

// byteCounter implements io.ByteReader so that the decompressor does not read ahead into the next
// member.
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

func (w *Writer) readZstdFrame(at, size int64) (t exportTail, end int64, whole bool) {
	end, whole = findFrameEnd(w.file, at, size)
	z, release, err := decompress(io.NewSectionReader(w.file, at, end-at), compressionZstd)
	if err != nil {
		return t, size, false
	}
	defer release()
	t = readTail(z)
	return t, end, whole && t.err == nil
}

// findFrameEnd returns the end offset of a zstd frame (RFC 8878, 3.1.1). If the frame is truncated,
// it returns the file size and false.
func findFrameEnd(r io.ReaderAt, at, size int64) (int64, bool) {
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
		if block>>1&3 == 1 { // an RLE block stores a single byte
			length = 1
		}
		at += 3 + length
		if block&1 == 0 {
			continue
		}
		if h.HasCheckSum {
			at += 4
		}
		return at, at <= size
	}
}
