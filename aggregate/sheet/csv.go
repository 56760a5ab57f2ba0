package sheet

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/effectd/effectd/events"
)

// A csvWriter builds a CSV file in memory. Invariant S1 requires every text cell to be quoted, and
// [encoding/csv] does not have an option for that.
type csvWriter struct {
	bytes []byte
	inRow bool
}

// addUnquoted adds cells that need no quotes, such as numbers, dates and column names.
func (w *csvWriter) addUnquoted(cells ...string) {
	for _, c := range cells {
		if w.inRow {
			w.bytes = append(w.bytes, ',')
		}
		w.bytes, w.inRow = append(w.bytes, c...), true
	}
}

// addText adds cells that contain untrusted text, quoting and escaping each one.
func (w *csvWriter) addText(cells ...string) {
	for _, c := range cells {
		w.addUnquoted(Quote(c))
	}
}

func (w *csvWriter) endRow() { w.bytes, w.inRow = append(w.bytes, "\r\n"...), false }

// finish returns the contents of the file, preceded by a byte order mark if they include non-ASCII
// text (invariant S3).
func (w *csvWriter) finish() []byte {
	if !isASCII(string(w.bytes)) {
		return append([]byte(byteOrderMark), w.bytes...)
	}
	return w.bytes
}

const byteOrderMark = "\ufeff"

func isASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf })
}

// Quote returns untrusted text as a CSV cell that no spreadsheet evaluates (invariant S1).
func Quote(text string) string {
	if text == "" {
		return ""
	}
	var b strings.Builder
	b.WriteByte('"')
	if isFormula(text) {
		b.WriteByte('\'')
	}
	var previous rune
	for _, r := range text {
		switch {
		case r == '"':
			b.WriteString(`""`)
		case !needsEscape(previous, r):
			b.WriteRune(r)
		case r > 0xffff:
			fmt.Fprintf(&b, `\U%08x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		previous = r
	}
	b.WriteByte('"')
	return b.String()
}

// needsEscape reports whether r could hide or reorder text (invariant S4). Joiners and variation
// selectors are part of the spelling of emoji, and of scripts such as Persian.
func needsEscape(previous, r rune) bool {
	if previous >= utf8.RuneSelf && unicode.In(r, unicode.Join_Control, unicode.Variation_Selector) {
		return false
	}
	return events.IsInvisible(r) || r == '\u2028' || r == '\u2029'
}

// isFormula reports whether a spreadsheet may evaluate text as a formula. Some spreadsheets ignore
// leading spaces, and some accept full-width operators.
func isFormula(text string) bool {
	text = strings.TrimLeftFunc(text, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) })
	first, _ := utf8.DecodeRuneInString(text)
	return strings.ContainsRune("=+-@＝＋－＠", first)
}
