package events

import (
	"strings"
	"unicode"
)

// fakeLineBreaks lists the characters that an editor may display as a line break, but that a parser
// does not treat as the end of a comment.
var fakeLineBreaks = map[rune]string{'\r': "CR without LF", '\v': "a vertical tab", '\f': "a form feed", 0x85: "U+0085", 0x2028: "U+2028", 0x2029: "U+2029"}

// Swallowed checks a comment for characters that look like a line break but do not end the comment.
// It returns the name of the first such character, or "" if there is none. The argument is the
// comment's text up to the terminating line feed.
func Swallowed(comment string) string {
	comment = strings.TrimRightFunc(comment, unicode.IsSpace)
	for _, r := range comment {
		if name := fakeLineBreaks[r]; name != "" {
			return name
		}
	}
	return ""
}
