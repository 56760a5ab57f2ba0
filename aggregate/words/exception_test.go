package words

import (
	"strings"
	"testing"
)

func TestExceptionType(t *testing.T) {
	for text, want := range map[string]string{
		"ConnectionRefusedError: [Errno 111]": "ConnectionRefusedError",
		"ECONNREFUSED+sent: fetch failed: x":  "ECONNREFUSED+sent",
		"*net.OpError:\nread":                 "*net.OpError",
		"TimeoutError":                        "TimeoutError",
		"":                                    "untyped",
		"dial tcp: refused":                   "untyped",
		"https://user:secret@host":            "untyped",
		"--yes: x":                            "untyped",
		"\x1b[2J: x":                          "untyped",
		strings.Repeat("x", 201) + ": x":      "untyped",
	} {
		if got := ExceptionType(text); got != want {
			t.Errorf("ExceptionType(%q) = %q, want %q", text, got, want)
		}
	}
}
