package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/go-json-experiment/json"
)

// A cmdResult is the exit code and output of a command.
type cmdResult struct {
	code     int
	out, err string
}

var connectionFlagsPattern = regexp.MustCompile(` --(?:data|config|as|nats|nkey|tls-ca) [^ ;,\n]+`)

// want checks the exit code.
func (r cmdResult) want(t *testing.T, code int) cmdResult {
	t.Helper()
	if r.code != code {
		t.Fatalf("exit code %d, want %d\nstdout: %s\nstderr: %s", r.code, code, r.out, r.err)
	}
	return r
}

// wantStderr checks that standard error contains all the given strings. It ignores the connection
// flags, such as `--data`, that effectd adds to the commands it suggests.
func (r cmdResult) wantStderr(t *testing.T, words ...string) cmdResult {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(r.err, w) && !strings.Contains(connectionFlagsPattern.ReplaceAllString(r.err, ""), w) {
			t.Errorf("stderr lacks %q: %s", w, r.err)
		}
	}
	return r
}

// wantStdout checks that standard output contains all the strings.
func (r cmdResult) wantStdout(t *testing.T, words ...string) cmdResult {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(r.out, w) {
			t.Errorf("stdout lacks %q: %s", w, r.out)
		}
	}
	return r
}

// decodeJSON decodes the single line of JSON on standard output.
func decodeJSON[T any](t *testing.T, r cmdResult) T {
	t.Helper()
	var v T
	if strings.Count(r.out, "\n") != 1 {
		t.Fatalf("want one line, got %q (stderr %s)", r.out, r.err)
	}
	if err := json.Unmarshal([]byte(r.out), &v); err != nil {
		t.Fatalf("%v: %s", err, r.out)
	}
	return v
}
