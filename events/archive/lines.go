package archive

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/effectd/effectd/events"
)

// maxLineBytes is the maximum line length, which is larger than any entry. A file with a longer
// line is not an export.
const maxLineBytes = 16 << 20

// errTornLine is returned if the last line has no newline and is not a complete entry.
var errTornLine = errors.New("the last line is truncated")

// errTornMember is returned if a compressed file ends in the middle of a gzip member or zstd frame.
var errTornMember = errors.New("the compressed file is truncated")

// These errors are returned when an export has been modified in a way that is typical of text
// editors.
var (
	errCRLF = errors.New("this copy of the export was converted to CRLF line endings; use the original file, or " +
		"convert the line endings back to LF")
	errByteOrderMark = errors.New("this copy of the export was re-encoded with a byte-order mark; use the original file, or " +
		"save the copy as UTF-8 without a byte-order mark")
	errUTF16     = errors.New("this copy of the export was converted to UTF-16; use the original file")
	errBlankLine = errors.New("this copy of the export was edited and contains an empty line; use the original file, or remove " +
		"the empty line")
)

// A lineReader splits its input at each \n.
type lineReader struct {
	in  *bufio.Reader
	end int64 // offset after the last complete line

	lastLen int // length of the previous line, to size the next buffer
}

func newLineReader(r io.Reader) *lineReader { return &lineReader{in: bufio.NewReaderSize(r, 1<<16)} }

// next returns the next line in a newly allocated slice, without the trailing newline. Because some
// editors strip the final newline from a file, the last line does not need one as long as it is a
// complete entry.
func (l *lineReader) next() ([]byte, error) {
	line := make([]byte, 0, l.lastLen+l.lastLen/8)
	defer func() { l.lastLen = len(line) }()
	for {
		part, err := l.in.ReadSlice('\n')
		line = append(line, part...)
		if l.end == 0 {
			if converted := checkEncoding(line); converted != nil {
				return nil, converted
			}
		}
		switch {
		case len(line) > maxLineBytes:
			return nil, fmt.Errorf("a line exceeds %d bytes, so it is not a valid entry", maxLineBytes)
		case err == nil:
			switch {
			case l.end == 0 && bytes.HasSuffix(line, []byte("}\r\n")):
				return nil, errCRLF
			case len(line) == 1:
				return nil, errBlankLine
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
				return nil, errTornLine
			}
			return line, nil
		}
	}
}

// checkEncoding returns an error if the first bytes of an export show that its text encoding was
// changed.
func checkEncoding(begin []byte) error {
	if _, err := events.PlainText(begin[:min(len(begin), 4)]); errors.Is(err, events.ErrUTF16) {
		return errUTF16
	}
	if len(events.WithoutMark(begin)) < len(begin) {
		return errByteOrderMark
	}
	return nil
}
