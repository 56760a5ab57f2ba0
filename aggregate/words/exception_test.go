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

func TestExceptionSubgroup(t *testing.T) {
	for text, want := range map[string]string{
		"HTTPError+sent: HTTP 502: Bad Gateway": "HTTPError+sent/502",
		"Error+sent: HTTP 429":                  "Error+sent/429",
		"SMTPDataError+sent: SMTP 451: later":   "SMTPDataError+sent/451",
		"once.ExitError: exit 7: the program":   "once.ExitError/7",
		"HTTPError+sent: 502 Server Error":      "HTTPError+sent/none",
		"Error: order 7: HTTP 502":              "Error/none",
		"Error: HTTP 5021":                      "Error/none",
		"dial tcp: HTTP 502":                    "untyped/none",
		"":                                      "untyped/none",
	} {
		if got := ExceptionSubgroup(text); got != want {
			t.Errorf("ExceptionSubgroup(%q) = %q, want %q", text, got, want)
		}
	}
}
