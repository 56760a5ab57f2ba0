package events

import (
	"slices"
	"unicode"
)

// blankRunes lists characters that render as blank space but cannot be detected by any Unicode
// property. They are the blank Braille pattern, the fillers and blanks of certain scripts, and the
// musical symbol "null notehead".
var blankRunes = []rune{0x2800, 0x13441, 0x13442, 0x16fe4, 0x1d159}

// IsInvisible reports whether r is a control, format, ignorable or blank character. It returns
// false for spaces.
func IsInvisible(r rune) bool {
	if r < 0x7f {
		return r < ' '
	}
	return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector) ||
		slices.Contains(blankRunes, r)
}
