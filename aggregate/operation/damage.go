package operation

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/xml"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file recognizes a body that was cut or padded by its content. The framing cannot show that,
// because a proxy gives a valid length to whatever it has received.

// maxStrayBytes is the number of visible bytes before a document that count as padding.
const maxStrayBytes = 8

var (
	jsonStart   = regexp.MustCompile(`^(\{|\[\s*([-0-9"\[\]{tfn]|$))`)
	markupStart = regexp.MustCompile(`^<([?!_\pL]|$)`)
	htmlStart   = regexp.MustCompile(`(?i)^<(!doctype html|html|head|body)\b`)
)

// trimInvisible removes leading white space, control characters, byte order marks and invalid UTF-8.
func trimInvisible(body []byte) []byte {
	return bytes.TrimLeftFunc(body, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) || r == utf8.RuneError })
}

// resemblesJSON reports whether a body that is not valid JSON is probably a damaged document: it
// starts like one, has one after a few stray bytes, or ends with one.
func resemblesJSON(body []byte) bool {
	text := trimInvisible(body)
	// The escape sequence for a terminal's color also starts with a bracket.
	if jsonStart.Match(text) && !bytes.HasPrefix(bytes.TrimSpace(body), []byte("\x1b[")) || isCutJSON(body) {
		return true
	}
	return slices.ContainsFunc(findJSONStarts(text), func(i int) bool {
		values, err := scanJSON(text[i:])
		return values > 0 && (errors.Is(err, io.EOF) || i <= maxStrayBytes && text[i] == '{')
	})
}

// resemblesXML reports whether a body starts like XML, after at most a few stray bytes.
func resemblesXML(body []byte) bool {
	text := trimInvisible(body)
	for i := range min(len(text), maxStrayBytes+1) {
		if rest := bytes.TrimSpace(text[i:]); markupStart.Match(rest) {
			_, err := scanJSON(text)
			return !htmlStart.Match(rest) && !errors.Is(err, io.EOF)
		}
	}
	return false
}

// findJSONStarts returns the offsets at which JSON may begin in a text: the first bracket, the first
// object, and the same two in the last line.
func findJSONStarts(text []byte) (starts []int) {
	lastLine := bytes.LastIndexByte(bytes.TrimRight(text, " \t\r\n"), '\n') + 1
	for _, from := range []int{0, lastLine} {
		for _, i := range []int{bytes.IndexAny(text[from:], "{["), bytes.Index(text[from:], []byte(`{"`))} {
			if i >= 0 && !slices.Contains(starts, from+i) {
				starts = append(starts, from+i)
			}
		}
	}
	return starts
}

// scanJSON reads a sequence of JSON values, and returns their number and the error that ended it.
func scanJSON(text []byte) (values int, err error) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
	for ; ; values++ {
		if _, err := dec.ReadValue(); err != nil {
			return values, err
		}
	}
}

// isCutJSON reports whether a body ends inside a JSON value. Other values or text may precede that
// value, as in newline-delimited JSON.
func isCutJSON(body []byte) bool {
	text := trimInvisible(body)
	starts := findJSONStarts(text)
	if bytes.HasPrefix(text, []byte(`"`)) {
		starts = slices.Insert(starts, 0, 0)
	}
	for _, i := range starts {
		switch _, err := scanJSON(text[i:]); {
		case errors.Is(err, io.ErrUnexpectedEOF):
			return true
		case errors.Is(err, io.EOF):
			return false // the later offsets are inside a complete value
		}
	}
	return false
}

// isCutMarkup reports whether a body starts like XML or HTML, and does not close its outermost
// element. It tolerates the syntax errors that are common in HTML.
func isCutMarkup(body []byte, isXML bool) bool {
	text := trimInvisible(body)
	if !markupStart.Match(text) {
		return false
	}
	dec := xml.NewDecoder(bytes.NewReader(text))
	dec.Strict = false
	dec.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	root, depth := "", 0
	for {
		token, err := dec.RawToken()
		switch token := token.(type) {
		case xml.StartElement:
			if depth == 0 && (isXML || !slices.Contains(xml.HTMLAutoClose, token.Name.Local)) {
				root = token.Name.Local
			}
			if strings.EqualFold(token.Name.Local, root) {
				depth++
			}
		case xml.EndElement:
			if depth > 0 && strings.EqualFold(token.Name.Local, root) {
				depth--
			}
		}
		switch {
		case err == nil:
		case errors.Is(err, io.EOF):
			return depth > 0 || root == "" && (text[1] == '?' || text[1] == '!')
		case dec.InputOffset() == int64(len(text)):
			return true
		default: // a syntax error hides the rest, so only the last tag can show the end
			last := strings.ToLower(string(bytes.TrimSpace(text[bytes.LastIndexByte(text, '<'):])))
			return depth > 0 && !(strings.HasPrefix(last, "</") && strings.HasSuffix(last, strings.ToLower(root)+">"))
		}
	}
}

// endsInsideRune reports whether a body ends with the beginning of a UTF-8 sequence.
func endsInsideRune(body []byte) bool {
	for i := len(body) - 1; i >= 0 && i > len(body)-utf8.UTFMax; i-- {
		if utf8.RuneStart(body[i]) {
			return !utf8.FullRune(body[i:])
		}
	}
	return false
}
