package table

import (
	"bytes"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

var newline = []byte("\n")

// otherFormats describes the files that are mistaken for a table, by their first bytes.
var otherFormats = map[string]string{
	"PK\x03\x04":       "a workbook (.xlsx or .ods) or a ZIP archive",
	"\xd0\xcf\x11\xe0": "a workbook (.xls)",
	"%PDF-":            "a PDF document",
	"\x1f\x8b":         "compressed",
	"<?xml":            "an XML document",
}

// decode sets the file's text to UTF-8 whose lines end in LF or CRLF.
func (f *File) decode(saved []byte) (err error) {
	for start, format := range otherFormats {
		if bytes.HasPrefix(saved, []byte(start)) {
			return f.Errorf(0, "the file is %s; save the table as CSV", format)
		}
	}
	if from := detectEncoding(saved); from != nil {
		if saved, err = from.NewDecoder().Bytes(saved); err != nil {
			return f.Errorf(0, "%w; save the table as CSV in UTF-8", err)
		}
	}
	f.text = bytes.TrimSuffix(bytes.TrimPrefix(saved, []byte("\uFEFF")), []byte("\x1a"))
	if first, _, _ := bytes.Cut(f.text, newline); bytes.ContainsRune(bytes.TrimRight(first, "\r"), '\r') {
		f.text = bytes.ReplaceAll(bytes.ReplaceAll(f.text, []byte("\r\n"), newline), []byte("\r"), newline)
	}
	number := 0
	for line := range bytes.Lines(f.text) {
		number++
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return f.Errorf(number, "the text is damaged, cut off or in several encodings; save the table as CSV in UTF-8")
		}
		if len(line) > 1<<20 {
			return f.Errorf(number, "the line is longer than the limit of 1 MiB; save the table with one row on each line")
		}
	}
	return nil
}

// detectEncoding returns nil for UTF-8.
func detectEncoding(saved []byte) encoding.Encoding {
	switch {
	case len(saved) < 2:
		return nil
	case string(saved[:2]) == "\xfe\xff", saved[0] == 0:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	case string(saved[:2]) == "\xff\xfe", saved[1] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case utf8.Valid(saved), isMostlyUTF8(saved):
		return nil
	}
	return charmap.Windows1252
}

// isMostlyUTF8 distinguishes damaged UTF-8 from Windows-1252, in which a valid sequence is an accident.
func isMostlyUTF8(text []byte) bool {
	valid, invalid := 0, 0
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if size > 1 {
			valid++
		} else if r == utf8.RuneError {
			invalid++
		}
		text = text[size:]
	}
	return valid >= invalid
}
