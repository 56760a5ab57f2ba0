package events

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// ErrUTF16 is returned for a file that is encoded as UTF-16.
var ErrUTF16 = errors.New("the file is encoded as UTF-16; save it as UTF-8")

// A NotUTF8Error reports that a file contains invalid UTF-8. The usual cause is a non-ASCII
// character that was saved in a legacy encoding.
type NotUTF8Error struct{ Line int }

func (e *NotUTF8Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Says()) }

// Says returns the message without the line number.
func (*NotUTF8Error) Says() string {
	return "found a character that is not valid UTF-8; save the file as UTF-8"
}

// byteOrderMark is the prefix that some editors add to UTF-8 files.
var byteOrderMark = []byte("\ufeff")

// WithoutMark returns text without a leading byte-order mark.
func WithoutMark(text []byte) []byte { return bytes.TrimPrefix(text, byteOrderMark) }

// PlainText returns the contents of a hand-edited file with any byte-order mark removed. It returns
// [ErrUTF16] for UTF-16, and a [*NotUTF8Error] for any other invalid UTF-8.
func PlainText(saved []byte) ([]byte, error) {
	if isUTF16(saved) {
		return nil, ErrUTF16
	}
	if line := firstInvalidLine(saved); line > 0 {
		return nil, &NotUTF8Error{line}
	}
	return WithoutMark(saved), nil
}

// isUTF16 reports whether saved starts with a UTF-16 byte-order mark or with alternating zero
// bytes.
func isUTF16(saved []byte) bool {
	if bytes.HasPrefix(saved, []byte{0xff, 0xfe}) || bytes.HasPrefix(saved, []byte{0xfe, 0xff}) {
		return true
	}
	return len(saved) > 3 && (saved[0] == 0 && saved[2] == 0 && saved[1] != 0 && saved[3] != 0 || saved[1] == 0 && saved[3] == 0 && saved[0] != 0 && saved[2] != 0)
}

// firstInvalidLine returns the number of the first line with invalid UTF-8, or 0 if there is none.
func firstInvalidLine(text []byte) int {
	if utf8.Valid(text) {
		return 0
	}
	for i := 0; ; {
		r, size := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && size == 1 {
			return 1 + bytes.Count(text[:i], []byte("\n"))
		}
		i += size
	}
}

// UnixLines converts CRLF line endings to LF.
func UnixLines(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) }

// SavedAnew normalizes text so that it is unaffected by the white space changes that editors make
// when saving a file. In the result, every line ends with LF, and there are no trailing blank
// lines.
func SavedAnew(text []byte) []byte {
	text = bytes.TrimRight(UnixLines(text), " \t\n")
	if len(text) == 0 {
		return nil
	}
	return append(bytes.Clone(text), '\n')
}

// lookalikes maps typographic characters to the syntax characters that they resemble. Word
// processors, chat tools and web pages often make these substitutions.
var lookalikes = map[rune]string{
	'“': `"`, '”': `"`, '„': `"`, '«': `"`, '»': `"`, '＂': `"`, '‘': "'", '’': "'", '‚': "'", '′': "'", '–': "-", '—': "--", '‑': "-", '−': "-",
	'：': ":", '，': ",", '\u00a0': plainSpace, '\u202f': plainSpace, '\u3000': plainSpace, '\u200b': invisible, '\ufeff': invisible,
}

const plainSpace, invisible = " ", ""

// Lookalike finds the first character in text that looks like a syntax character but is not one,
// such as a curly quote. It returns a description to include in a syntax error, or "" if there is
// no such character. For example:
//
//	“ (U+201C) is used instead of "
func Lookalike(text string) string {
	for _, r := range text {
		meant, known := lookalikes[r]
		switch {
		case !known:
		case meant == invisible:
			return fmt.Sprintf("remove the invisible character U+%04X", r)
		case meant == plainSpace:
			return fmt.Sprintf("U+%04X is used instead of a space", r)
		default:
			return fmt.Sprintf("%c (U+%04X) is used instead of %s", r, r, meant)
		}
	}
	return ""
}

// WithLookalike checks the given line of text for a lookalike character (see [Lookalike]). If it
// finds one, it returns message with a description of that character appended. Otherwise it returns
// message unchanged.
func WithLookalike(message, text string, line int) string {
	lines := strings.SplitN(text, "\n", line+1)
	if line < 1 || line > len(lines) {
		return message
	}
	if is := Lookalike(lines[line-1]); is != "" {
		return message + "; " + is
	}
	return message
}
