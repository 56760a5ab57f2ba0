package events

import (
	"errors"
	"strings"
	"testing"
)

// PlainText returns the text of a UTF-8 file without its byte-order mark. For a file in another
// encoding, it returns an error that identifies the problem.
func TestPlainText(t *testing.T) {
	for saved, want := range map[string]string{"a: ä": "a: ä", "\ufeffa: 1": "a: 1", "": "", "ab\x00\x00": "ab\x00\x00"} {
		if got, err := PlainText([]byte(saved)); string(got) != want || err != nil {
			t.Errorf("%q is %q, %v", saved, got, err)
		}
	}
	for _, saved := range []string{"\xff\xfea\x00", "\xfe\xff\x00a", "a\x00b\x00c", "\x00a\x00b"} {
		if _, err := PlainText([]byte(saved)); !errors.Is(err, ErrUTF16) {
			t.Errorf("%q: %v", saved, err)
		}
	}
	var letter *NotUTF8Error
	if _, err := PlainText([]byte("a\n\nb: \xfc\n")); !errors.As(err, &letter) || letter.Line != 3 {
		t.Errorf("invalid UTF-8: %v", err)
	}
}

// For each common mistake in hand-edited JSON, the error describes the specific mistake and reports
// its location.
func TestSyntaxErrorMessages(t *testing.T) {
	for text, wantText := range map[string]string{
		"":                 "the input is empty",
		"{\"a\": 1,\n}":    "trailing comma (line 2, column 1)",
		"// one\n{}":       "JSON does not allow comments (line 1, column 1)",
		"{\"a\": 'x'}":     "strings must be enclosed in double quotes",
		"```json\n{}\n```": "remove the Markdown code fence",
		"{“a”: 1}":         `“ (U+201C) is used instead of " (line 1, column 2)`,
		"{\"a\":\u00a01}":  "U+00A0 is used instead of a space",
		"{\"a\":\u200b1}":  "remove the invisible character U+200B",
		`{"a": ’x’}`:       "’ (U+2019) is used instead of '",
	} {
		if _, err := Canonicalize([]byte(text)); err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%s: %v", text, err)
		}
	}
	if got := WithLookalike("wrong", "a\nb\n", 2); got != "wrong" {
		t.Error(got)
	}
}
