package table

import (
	"strings"
	"testing"
)

func TestEncodingIsNeverGuessed(t *testing.T) {
	const utf16 = "n\x00\n\x00A\x01\n\x00"
	for _, c := range []struct{ saved, label, want string }{
		{"n\n\xa3ukasz\n", "windows-1250", "Łukasz"}, {"n\n\xa3ukasz\n", "CP1252", "£ukasz"}, {"n\n\x83\x5c\x83\x7c\n", "shift_jis", "ソポ"},
		{"n\rM\x9fller\r", "macintosh", "Müller"}, {utf16, "utf-16le", "Ł"}, {"\xff\xfe" + utf16, "", "Ł"}, {"n\nŁ\n", "utf8", "Ł"},
		{"n\n\x1b$B;3\x1b(B\n", "iso-2022-jp", "山"}, {"n\nA\n", "windows-1250", "A"}, {"n\n\uFFFD\n", "", "\uFFFD"},
		{"\uFEFFn\nŁ\n", "windows-1250", "Ł"}, {"\xff\xfe" + utf16, "windows-1250", "Ł"}, {"{\"n\":\"\xa3\"}\n", "windows-1250", "Ł"},

		{"n\nA\n\xa3ukasz\n", "", "f, line 3: the text cannot be decoded"}, {"n\rA\r\x9f\r", "", "f, line 3: the text cannot be decoded"},
		{"n\n\xa3\n", "utf-8", "f, line 2: the text cannot be decoded"}, {"\uFEFFn\n\xa3\n", "", "f, line 2: the text cannot be decoded"},
		{"n\n\x81\n", "windows-1250", "f, line 2: the text cannot be decoded"}, {"n\n\x83\n", "shift_jis", "f, line 2: the text cannot be decoded"},
		{utf16, "", "f, line 1: the text cannot be decoded"}, {"\xff\xfe" + utf16 + "\x00\xd8A\x00", "", "f, line 3: the text cannot be decoded"},
		{"\xff\xfe" + utf16 + "A", "", "f, line 3: the text cannot be decoded"}, {"n\n\x1b$B;3\x1b(B\n", "", "f, line 2: the text cannot be decoded"},
		{"{\"n\":\"\xa3\"}\n", "", "f, line 1: the text cannot be decoded"}, {`{"n":"\ud800"}`, "", "f, line 1: "},
		{"n\nü\n", "windows-1252", "f: the file is valid UTF-8"}, {"n\n", "cp437", `"cp437" is not`}, {"n\n", "replacement", `"replacement" is not`},
	} {
		if got := readFirstCell(c.saved, c.label); !strings.HasPrefix(got, c.want) {
			t.Errorf("%q as %q: got %q, want %q", c.saved, c.label, got, c.want)
		}
	}
}

// readFirstCell returns the cell or the error.
func readFirstCell(saved, label string) string {
	var e Encoding
	if err := e.UnmarshalText([]byte(label)); err != nil && label != "" {
		return err.Error()
	}
	f, err := Read("f", strings.NewReader(saved), e, "n")
	if err != nil {
		return err.Error()
	}
	for row := range f.Rows() {
		return row.Cells[0]
	}
	return ""
}
