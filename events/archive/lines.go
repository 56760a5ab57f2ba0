package archive

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/effectd/effectd/events"
)

// maxLine is more than any entry has: what is longer is no export.
const maxLine = 16 << 20

// errTorn: the last line has no end, and is no whole entry.
var errTorn = errors.New("the last line is cut off")

// errTornMember: a compressed file ends within a member.
var errTornMember = errors.New("the compressed file is cut off")

// What programs that edit texts do to a copy.
var (
	errConverted = errors.New("this copy was converted: its lines end with CR and LF; take the file as effectd wrote it, or turn CR LF into LF")
	errMarked    = errors.New("this copy was converted: it begins with a byte-order mark; take the file as effectd wrote it, or save it as UTF-8 without one")
	errWide      = errors.New("this copy was converted to UTF-16; take the file as effectd wrote it")
	errBlank     = errors.New("this copy was edited: it has an empty line; take the file as effectd wrote it, or remove that line")
)

// lines splits text at each \n.
type lines struct {
	in  *bufio.Reader
	end int64 // of the last whole line

	usual int // length of the last one: the next is much like it
}

func newLines(r io.Reader) *lines { return &lines{in: bufio.NewReaderSize(r, 1<<16)} }

// next returns a line without its \n: a copy, of the caller. A last line without one
// counts if it is a whole entry: some editors take the \n away.
func (l *lines) next() ([]byte, error) {
	line := make([]byte, 0, l.usual+l.usual/8)
	defer func() { l.usual = len(line) }()
	for {
		part, err := l.in.ReadSlice('\n')
		line = append(line, part...)
		if l.end == 0 {
			if converted := otherEncoding(line); converted != nil {
				return nil, converted
			}
		}
		switch {
		case len(line) > maxLine:
			return nil, fmt.Errorf("a line of more than %d bytes is no entry", maxLine)
		case err == nil:
			switch {
			case l.end == 0 && bytes.HasSuffix(line, []byte("}\r\n")):
				return nil, errConverted
			case len(line) == 1:
				return nil, errBlank
			}
			l.end += int64(len(line))
			return bytes.TrimSuffix(line, []byte("\n")), nil
		case errors.Is(err, bufio.ErrBufferFull):
		case !errors.Is(err, io.EOF):
			return nil, err
		case len(line) == 0:
			return nil, io.EOF
		default:
			if _, err := events.Open(line); err != nil && !errors.Is(err, events.ErrNewer) {
				return nil, errTorn
			}
			return line, nil
		}
	}
}

// otherEncoding says what the beginning of a copy shows that was saved in another encoding.
func otherEncoding(begin []byte) error {
	if _, err := events.PlainText(begin[:min(len(begin), 4)]); errors.Is(err, events.ErrUTF16) {
		return errWide
	}
	if len(events.WithoutMark(begin)) < len(begin) {
		return errMarked
	}
	return nil
}
