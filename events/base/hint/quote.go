package hint

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/effectd/effectd/events"
)

// zsh expands a word that starts with an equals sign.
var plainWordPattern = regexp.MustCompile(`^[A-Za-z0-9_./:@%+,-][A-Za-z0-9_./:@%+=,-]*$`)

// Quote quotes a value, if necessary, so that a shell reads it as one word with the same bytes. A
// value that a terminal cannot display faithfully becomes a call of printf with octal escapes, which
// loses only trailing newlines.
func Quote(value string) string {
	if plainWordPattern.MatchString(value) {
		return value
	}
	if utf8.ValidString(value) && norm.NFC.IsNormalString(value) && !strings.ContainsFunc(value, lacksGlyph) {
		return "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
	}
	var format strings.Builder
	for i, b := range []byte(value) {
		isOption := i == 0 && b == '-'
		if isOption || b < ' ' || b > '~' || strings.IndexByte(`'\%`, b) >= 0 {
			fmt.Fprintf(&format, `\%03o`, b)
		} else {
			format.WriteByte(b)
		}
	}
	return `"$(printf '` + format.String() + `')"`
}

func lacksGlyph(r rune) bool {
	return events.IsInvisible(r) || !unicode.IsPrint(r)
}
