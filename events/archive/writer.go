package archive

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events"
)

// memberBytes is the amount of uncompressed data in each independently compressed part of an export
// (a gzip member or a zstd frame). If a crash loses some of these parts, the next export writes
// them again.
const memberBytes = 8 << 20

// maxCompressors is the maximum number of gzip members or zstd frames that are compressed
// concurrently.
const maxCompressors = 8

// compressedMember is the result of compressing a group of lines.
type compressedMember struct {
	bytes []byte
	err   error
}

// Writer appends entries to an export. It is not safe for concurrent use.
type Writer struct {
	file        *os.File
	compression compression
	// last is the last complete entry in the file, even if it has to be written again.
	last         events.Stored
	resumeOffset int64  // offset at which writing resumes
	next         uint64 // sequence number of the first entry to write

	memberBytes int // uncompressed size of each member; tests use a smaller value

	out         *bufio.Writer           // nil until the first entry is written
	text        []byte                  // lines that are buffered but not yet being compressed
	compressing []chan compressedMember // pending compression results, oldest first
	// failed is the first error from compressing or writing a member. Once it is set, no more
	// members are written, because that would leave a gap in the file.
	failed error
}

// Append opens an export file for appending, and creates it if necessary. The export is compressed
// if the file name ends in .gz or .zst. An existing file is not modified until the first call to
// Write (invariant R4). Append fails if another process is writing to the file, or if the file is
// not an export.
func Append(name string) (*Writer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	w := &Writer{file: f, compression: compressionFromExtension(name), next: 1, memberBytes: memberBytes}
	if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		err = errors.New("another process is writing to this file")
	}
	if err == nil {
		err = w.findResumePoint()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.Close())
	}
	return w, nil
}

// Last returns the last complete entry in the file. For a new file, it returns an entry whose Seq
// is 0. Before appending to an existing export, the caller must make sure that the source log
// contains this entry.
func (w *Writer) Last() events.Stored { return w.last }

// Next returns the sequence number of the first entry that the caller should write. For a new file,
// it returns 1.
func (w *Writer) Next() uint64 { return w.next }

// prepareForFirstWrite truncates the file to the resume point before the first write.
func (w *Writer) prepareForFirstWrite() error {
	if w.out != nil {
		return nil
	}
	if err := w.file.Truncate(w.resumeOffset); err != nil {
		return err
	}
	if _, err := w.file.Seek(w.resumeOffset, io.SeekStart); err != nil {
		return err
	}
	w.out = bufio.NewWriterSize(w.file, 1<<16)
	return nil
}

// Write appends one encoded entry to the export. Compression runs in the background, so the
// returned error may have been caused by an earlier entry.
func (w *Writer) Write(body []byte) (int, error) {
	if err := w.prepareForFirstWrite(); err != nil {
		return 0, err
	}
	if w.compression == compressionNone {
		n, err := w.out.Write(body)
		if err == nil {
			err = w.out.WriteByte('\n')
		}
		return n, err
	}
	if w.failed != nil {
		return 0, w.failed
	}
	w.text = append(append(w.text, body...), '\n')
	if len(w.text) >= w.memberBytes {
		w.startCompression()
		w.writeMembers(min(runtime.GOMAXPROCS(0), maxCompressors))
		w.text = make([]byte, 0, w.memberBytes+w.memberBytes/8)
	}
	return len(body), w.failed
}

// startCompression starts compressing the buffered lines.
func (w *Writer) startCompression() {
	text, done := w.text, make(chan compressedMember, 1)
	if len(text) == 0 {
		return
	}
	w.text, w.compressing = nil, append(w.compressing, done)
	go func() {
		compressed, err := compress(text, w.compression)
		done <- compressedMember{compressed, err}
	}()
}

// writeMembers writes compressed members to the file, oldest first, until no more than `left` are
// pending. It syncs the file after each member, so a power failure can damage only the last one
// (invariant R5).
func (w *Writer) writeMembers(left int) {
	for ; len(w.compressing) > left; w.compressing = w.compressing[1:] {
		m := <-w.compressing[0]
		w.failed = cmp.Or(w.failed, m.err)
		if w.failed == nil {
			_, w.failed = w.out.Write(m.bytes)
		}
		if w.failed == nil {
			w.failed = w.sync()
		}
	}
}

func (w *Writer) sync() error {
	if err := w.out.Flush(); err != nil {
		return err
	}
	return w.file.Sync()
}

// Close flushes, syncs and closes the file. Callers must call it and check its error.
func (w *Writer) Close() error {
	w.startCompression()
	w.writeMembers(0)
	err := w.failed
	if err == nil && w.out != nil {
		err = w.sync()
	}
	return errors.Join(err, w.file.Close())
}
