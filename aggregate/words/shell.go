package words

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
)

// zsh expands a word that starts with an equals sign.
var plainWordPattern = regexp.MustCompile(`^[A-Za-z0-9_./:@%+,-][A-Za-z0-9_./:@%+=,-]*$`)

// ShellWord quotes a value, if necessary, so that a shell reads it as one word with the same bytes.
// A value that cannot be displayed as it is (see [policy.Legible]) becomes a call of printf with
// octal escapes, which loses only trailing newlines.
func ShellWord(value string) string {
	if plainWordPattern.MatchString(value) {
		return value
	}
	if policy.Legible(value) == value {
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

// IsPlaceholder reports whether a value is one that effectd's suggested commands have in place of
// the user's own text.
func IsPlaceholder(value string) bool {
	switch strings.TrimSpace(value) {
	case "…", "...", "TEXT", "REF":
		return true
	}
	return false
}
