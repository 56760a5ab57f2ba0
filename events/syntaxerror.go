package events

import (
	"bytes"
	"unicode"
	"unicode/utf8"
)

// describeSyntaxError returns a description of a JSON syntax error, identifying the common editing
// mistake that probably caused it. The description may quote punctuation from the input, but
// nothing else.
func describeSyntaxError(before, rest []byte) string {
	const space = " \t\r\n"
	before, rest = bytes.TrimRight(before, space), bytes.TrimLeft(rest, space)
	next, _ := utf8.DecodeRune(rest)
	last, _ := utf8.DecodeLastRune(before)
	expectsValue := last == ':' || last == ',' || last == '['
	switch {
	case len(before)+len(rest) == 0:
		return "truncated: the input is empty"
	case expectsValue && unicode.IsLetter(next):
		return "strings must be enclosed in double quotes"
	case last == ',' && (next == '}' || next == ']'):
		return "malformed: trailing comma"
	case next == '\'':
		return "malformed: strings must be enclosed in double quotes"
	case next == '/', next == '#':
		return "malformed: JSON does not allow comments"
	case next == '`':
		return "malformed: remove the Markdown code fence around the JSON"
	}
	if hint := Lookalike(string(next)); hint != "" {
		return "malformed: " + hint
	}
	return "the input is truncated or malformed"
}
