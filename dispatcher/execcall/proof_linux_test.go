package execcall

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/prooftest"
)

// documentedOutcome returns the text that docs/reference/adapters.md uses for a result.
func documentedOutcome(a Answer) string {
	switch a.Sent {
	case NotSent:
		return prooftest.NoEffect
	case Answered:
		return prooftest.Answer
	}
	return prooftest.Unknown(a.Reason)
}

// This test runs a real program to check each row of the outcome table in
// docs/reference/adapters.md.
func TestDocumentedOutcomes(t *testing.T) { forEachContainmentMode(t, testDocumentedOutcomes) }

func testDocumentedOutcomes(t *testing.T, do doFunc) {
	runs := func(text string) func(*testing.T) string {
		return func(t *testing.T) string {
			return documentedOutcome(do(t.Context(), writeScript(t, text), defaultOptions()))
		}
	}
	prooftest.Check(t, "exec", map[string]func(*testing.T) string{
		"the program is missing or unreadable": func(t *testing.T) string {
			call := writeScript(t, "")
			call.Argv = []string{call.Argv[0] + "-not"}
			return documentedOutcome(do(t.Context(), call, defaultOptions()))
		},
		"its SHA-256 differs": func(t *testing.T) string {
			call := writeScript(t, "")
			writeProgram(t, call.Argv[0], "#!/bin/sh\n#\n")
			return documentedOutcome(do(t.Context(), call, defaultOptions()))
		},
		"it is not executable": func(t *testing.T) string {
			call := writeScript(t, "")
			if err := os.Chmod(call.Argv[0], 0o600); err != nil {
				t.Fatal(err)
			}
			return documentedOutcome(do(t.Context(), call, defaultOptions()))
		},
		"it is not a valid executable for this system": func(t *testing.T) string {
			return documentedOutcome(do(t.Context(), writePinnedProgram(t, filepath.Join(t.TempDir(), "p"), "\x7fELF"), defaultOptions()))
		},
		"the deadline passes before the start": func(t *testing.T) string {
			o := defaultOptions()
			o.Now = func() time.Time { return o.Deadline }
			return documentedOutcome(do(t.Context(), writeScript(t, ""), o))
		},
		"the node stops before the start": func(t *testing.T) string {
			ctx, stop := context.WithCancelCause(t.Context())
			stop(errStop)
			return documentedOutcome(do(ctx, writeScript(t, ""), defaultOptions()))
		},
		"any exit code":                         runs("exit 7"),
		"the program does not read the payload": runs("exec <&-"),
		"it leaves processes behind":            runs("setsid sleep 100 &"),
		"exit by a signal":                      runs("kill -TERM $$"),
		"it does not exit by the deadline": func(t *testing.T) string {
			file := filepath.Join(t.TempDir(), "runs")
			ctx := prooftest.ExpireWhen(t, func() bool { return fileExists(file) })
			return documentedOutcome(do(ctx, writeScript(t, "touch "+file+"; sleep 100"), defaultOptions()))
		},
		"the node stops while it runs": func(t *testing.T) string {
			file := filepath.Join(t.TempDir(), "runs")
			ctx, stop := context.WithCancelCause(t.Context())
			go func() {
				for !fileExists(file) && t.Context().Err() == nil {
					time.Sleep(time.Millisecond)
				}
				stop(errStop)
			}()
			return documentedOutcome(do(ctx, writeScript(t, "touch "+file+"; sleep 100"), defaultOptions()))
		},
		"its output exceeds 1 MiB": runs("head -c 1048577 /dev/zero"),
	})
}
