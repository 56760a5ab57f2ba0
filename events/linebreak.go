package events

import (
	"strings"
	"unicode"
)

// fakeLineBreaks lists characters that an editor may display as a line break, although they do not
// end a comment.
var fakeLineBreaks = map[rune]string{'\r': "CR without LF", '\v': "a vertical tab", '\f': "a form feed", 0x85: "U+0085", 0x2028: "U+2028", 0x2029: "U+2029"}

// Swallowed returns the name of the first character in a comment that looks like a line break but
// does not end the comment, or "" if there is none. Pass the comment's text up to the terminating
// line feed.
func Swallowed(comment string) string {
	comment = strings.TrimRightFunc(comment, unicode.IsSpace)
	for _, r := range comment {
		if name := fakeLineBreaks[r]; name != "" {
			return name
		}
	}
	return ""
}
