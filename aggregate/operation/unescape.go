package operation

import (
	"html"
	"sort"
	"strconv"
	"strings"
	"unicode/utf16"
)

// An escapeSyntax describes an escape syntax, such as URL encoding, that a [Scrubber] can decode.
// Decoding never fails, because anything that is not a valid escape sequence is left unchanged.
type escapeSyntax struct {
	starts string // the bytes that can start an escape sequence
	// unescape decodes the escape sequence at the start of s. It returns a size of 0 if s does not
	// start with a valid sequence.
	unescape func(s string) (value string, size int)
}

var escapeSyntaxes = []escapeSyntax{
	{"%", unescapeURL},
	{`\`, unescapeJSON},
	{"&", unescapeXML},
	{"\r\n", func(string) (string, int) { return "", 1 }}, // base64 is often split across lines
}

// A decodedText holds the result of decoding a string, along with the information needed to map
// offsets in the result back to the original string.
type decodedText struct {
	text   string
	shifts []offsetPair // sorted by offset
}

// An offsetPair records the position just after an escape sequence, as an offset in both the
// decoded text and the source text.
type offsetPair struct{ decoded, source int32 }

// sourceOffset returns the offset in the source text that corresponds to an offset in d.text.
func (d decodedText) sourceOffset(offset int) int {
	i := sort.Search(len(d.shifts), func(i int) bool { return int(d.shifts[i].decoded) > offset })
	if i == 0 {
		return offset
	}
	return offset + int(d.shifts[i-1].source-d.shifts[i-1].decoded)
}

func (e escapeSyntax) decode(text string) (d decodedText, changed bool) {
	var out strings.Builder
	copied := 0
	for i := 0; ; {
		skip := strings.IndexAny(text[i:], e.starts)
		if skip < 0 {
			break
		}
		i += skip
		value, size := e.unescape(text[i:])
		if size == 0 {
			i++
			continue
		}
		if copied == 0 {
			out.Grow(len(text))
		}
		out.WriteString(text[copied:i])
		out.WriteString(value)
		i += size
		copied = i
		d.shifts = append(d.shifts, offsetPair{int32(out.Len()), int32(i)})
	}
	if copied == 0 {
		return d, false
	}
	out.WriteString(text[copied:])
	d.text = out.String()
	return d, true
}

// parsePrefixedHex parses a fixed number of hexadecimal digits that follow prefix at the start of
// s.
func parsePrefixedHex(s, prefix string, digits int) (rune, bool) {
	s, ok := strings.CutPrefix(s, prefix)
	if !ok || len(s) < digits {
		return 0, false
	}
	n, err := strconv.ParseUint(s[:digits], 16, 16)
	return rune(n), err == nil
}

func unescapeURL(s string) (string, int) {
	if b, ok := parsePrefixedHex(s, "%", 2); ok {
		return string([]byte{byte(b)}), 3
	}
	return "", 0
}

func unescapeJSON(s string) (string, int) {
	if r, ok := parsePrefixedHex(s, `\u`, 4); ok {
		if low, ok := parsePrefixedHex(s[6:], `\u`, 4); ok && utf16.IsSurrogate(r) {
			return string(utf16.DecodeRune(r, low)), 12
		}
		return string(r), 6
	}
	if len(s) > 1 {
		if i := strings.IndexByte(`"\/bfnrt`, s[1]); i >= 0 {
			return "\"\\/\b\f\n\r\t"[i : i+1], 2
		}
	}
	return "", 0
}

func unescapeXML(s string) (string, int) {
	const longest = 12
	entity := s[:strings.IndexByte(s[:min(len(s), longest)], ';')+1]
	if value := html.UnescapeString(entity); value != entity && strings.Count(entity, "&") == 1 {
		return value, len(entity)
	}
	return "", 0
}
