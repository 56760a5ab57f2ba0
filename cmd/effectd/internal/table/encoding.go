package table

import (
	"bytes"
	"cmp"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var newline = []byte("\n")

// An Encoding is the one in which a file without a byte order mark was saved. The zero value is UTF-8.
type Encoding struct {
	label   string
	charset encoding.Encoding
}

// UnmarshalText accepts a label of the WHATWG Encoding Standard.
func (e *Encoding) UnmarshalText(label []byte) error {
	charset, err := htmlindex.Get(string(label))
	if err != nil || charset == encoding.Replacement {
		return fmt.Errorf("%q is not a supported encoding; pass the WHATWG label of the file's encoding "+
			"(https://encoding.spec.whatwg.org/#names-and-labels), or save the table as CSV in UTF-8", label)
	}
	*e = Encoding{string(label), charset}
	return nil
}

// String returns the label, which is empty for the zero value.
func (e Encoding) String() string { return e.label }

// otherFormats describes the files that are mistaken for a table, by their first bytes.
var otherFormats = map[string]string{
	"PK\x03\x04":       "a workbook (.xlsx or .ods) or a ZIP archive",
	"\xd0\xcf\x11\xe0": "a workbook (.xls)",
	"%PDF-":            "a PDF document",
	"\x1f\x8b":         "compressed",
	"<?xml":            "an XML document",
}

// decode sets the file's text to UTF-8 whose lines end in LF or CRLF (invariant T5).
func (f *File) decode(saved []byte, e Encoding) error {
	for start, format := range otherFormats {
		if bytes.HasPrefix(saved, []byte(start)) {
			return f.Errorf(0, "the file is %s; save the table as CSV", format)
		}
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(cmp.Or(e.charset, encoding.Nop).NewDecoder()), saved)
	if err != nil {
		return f.Errorf(0, "%w; save the table as CSV in UTF-8", err)
	}
	isConverted := !bytes.HasSuffix(saved, text)
	if isConverted && isPlainUTF8(saved) {
		return f.Errorf(0, "the file is valid UTF-8, which --encoding %s would garble; omit --encoding, or if the file really has that "+
			"encoding, save it as CSV in UTF-8", e)
	}
	if isConverted && e.charset != nil {
		f.saved = saved
	}
	f.text = withLineFeeds(text)
	number := 0
	for line := range bytes.Lines(f.text) {
		number++
		// A decoder returns U+FFFD for the bytes that it cannot decode.
		if !isPlainUTF8(line) || isConverted && bytes.ContainsRune(line, utf8.RuneError) {
			return f.Errorf(number, "the text cannot be decoded, so the file is damaged or has another encoding; save it as CSV in UTF-8, or "+
				"pass --encoding NAME with its real encoding; do not guess, because a wrong one garbles names")
		}
		if len(line) > 1<<20 {
			return f.Errorf(number, "the line is longer than the limit of 1 MiB; save the table with one row on each line")
		}
	}
	return nil
}

// isPlainUTF8 excludes NUL and ESC, with which UTF-16 and ISO-2022-JP would pass for UTF-8.
func isPlainUTF8(text []byte) bool {
	return utf8.Valid(text) && bytes.IndexByte(text, 0) < 0 && bytes.IndexByte(text, 0x1b) < 0
}

// withLineFeeds converts the line endings of classic Mac OS, and removes the end-of-file mark of DOS.
func withLineFeeds(text []byte) []byte {
	text = bytes.TrimSuffix(text, []byte("\x1a"))
	if first, _, _ := bytes.Cut(text, newline); bytes.ContainsRune(bytes.TrimRight(first, "\r"), '\r') {
		return bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), newline), []byte("\r"), newline)
	}
	return text
}

// IsRecoded reports whether the text may depend on the [Encoding] that the caller has named.
func (f *File) IsRecoded() bool { return f.saved != nil }

// AsWindows1252 returns the rows of a recoded file as that encoding reads them, with the same columns and lines.
func (f *File) AsWindows1252() *File {
	other := *f
	text, _ := charmap.Windows1252.NewDecoder().Bytes(f.saved) // a character map never fails
	other.text = withLineFeeds(text)
	for range f.HeaderLine - 1 {
		_, other.text, _ = bytes.Cut(other.text, newline)
	}
	return &other
}
