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

// memberBytes is how much text a compressed member holds. A crash takes the members that
// are not written yet, and the next export writes them again.
const memberBytes = 8 << 20

// mostCompressing bounds the members that are compressed at a time, however many processors there are.
const mostCompressing = 8

// member is compressed text.
type member struct {
	bytes []byte
	err   error
}

// Writer appends entries to an export. It is not safe for concurrent use.
type Writer struct {
	file *os.File
	form form
	last events.Stored // that the file holds whole, whether it stays or not
	good int64         // where writing goes on
	next uint64        // the first entry behind that

	memberBytes int // see the constant; tests have smaller members

	out         *bufio.Writer // nil until the first entry
	text        []byte        // lines of the next member
	compressing []chan member // members that are not written yet, the oldest first
	failed      error         // of a member: nothing may stand behind one that is missing
}

// Append opens an export to go on with it, or a new one, compressed as its name
// says: .gz, .zst, or not. Nothing is changed before the first Write (R4). Another
// process that writes the file, or something in it that is no export, is an error.
func Append(name string) (*Writer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	w := &Writer{file: f, form: formNamed(name), next: 1, memberBytes: memberBytes}
	if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		err = errors.New("another process writes it")
	}
	if err == nil {
		err = w.survey()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.Close())
	}
	return w, nil
}

// Last is the last entry that the file holds whole: only the log that has it may go
// on here. Its Seq is 0 in a new file.
func (w *Writer) Last() events.Stored { return w.last }

// Next is the first entry that the file has yet to be given; 1 in a new file.
func (w *Writer) Next() uint64 { return w.next }

// begin gives up what stands behind the last good line.
func (w *Writer) begin() error {
	if w.out != nil {
		return nil
	}
	if err := w.file.Truncate(w.good); err != nil {
		return err
	}
	if _, err := w.file.Seek(w.good, io.SeekStart); err != nil {
		return err
	}
	w.out = bufio.NewWriterSize(w.file, 1<<16)
	return nil
}

// Write appends the stored bytes of an entry. Members are compressed on every processor, so an
// error may be about an entry that was given before.
func (w *Writer) Write(body []byte) (int, error) {
	if err := w.begin(); err != nil {
		return 0, err
	}
	if w.form == plain {
		n, err := w.out.Write(body)
		if err == nil {
			err = w.out.WriteByte('\n')
		}
		return n, err
	}
	if w.failed != nil {
		return 0, w.failed
	}
	if w.text = append(append(w.text, body...), '\n'); len(w.text) >= w.memberBytes {
		w.endMember()
		w.writeMembers(min(runtime.GOMAXPROCS(0), mostCompressing))
		w.text = make([]byte, 0, w.memberBytes+w.memberBytes/8)
	}
	return len(body), w.failed
}

// endMember has the gathered lines compressed.
func (w *Writer) endMember() {
	text, done := w.text, make(chan member, 1)
	if len(text) == 0 {
		return
	}
	w.text, w.compressing = nil, append(w.compressing, done)
	go func() {
		compressed, err := compress(text, w.form)
		done <- member{compressed, err}
	}()
}

// writeMembers writes the oldest members, until no more than so many are left. Each is durable
// before the next is written, so a power loss can damage only the last one (R5).
func (w *Writer) writeMembers(left int) {
	for ; len(w.compressing) > left; w.compressing = w.compressing[1:] {
		m := <-w.compressing[0]
		if w.failed = cmp.Or(w.failed, m.err); w.failed == nil {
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

// Close makes everything durable and closes the file. It must be called, and its
// error be looked at.
func (w *Writer) Close() error {
	w.endMember()
	w.writeMembers(0)
	err := w.failed
	if err == nil && w.out != nil {
		err = w.sync()
	}
	return errors.Join(err, w.file.Close())
}
