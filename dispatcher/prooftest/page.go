// Package prooftest verifies the failure tables in docs/reference/adapters.md. Every event must
// have a test, and its row must state the outcome that the test observes.
package prooftest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// These constants are the outcomes that can appear in a row of a failure table. Use [Unknown] to
// get the text for an unknown outcome.
const (
	NoEffect  = "no_effect"
	Answer    = "the response"
	Succeeded = "succeeded"
)

// Unknown returns the text that a table row uses for an unknown outcome with the given reason.
func Unknown(why events.Reason) string { return "unknown, " + string(why) }

var tableRowPattern = regexp.MustCompile(`(?m)^\| ([^|]+) \| ([^|]+) \|$`)

// Check runs one test for each event in an adapter's table. Tests are keyed by the event's text
// and return the outcome that they observed.
func Check(t *testing.T, adapter string, tests map[string]func(t *testing.T) string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "adapters.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, table, found := strings.Cut(string(text), "\n### What failures of `"+adapter+"` prove\n")
	if !found {
		t.Fatal("docs/reference/adapters.md does not have a table for adapter " + adapter)
	}
	table, _, _ = strings.Cut(table, "\n#")
	rows := tableRowPattern.FindAllStringSubmatch(table, -1)
	if len(rows) < 3 {
		t.Fatal("the table has no rows")
	}
	documented := map[string]string{}
	for _, r := range rows[2:] { // skip the header and the separator
		for event := range strings.SplitSeq(r[2], "; ") {
			documented[event] = strings.ReplaceAll(r[1], "`", "")
			if tests[event] == nil {
				t.Errorf("no test covers the event: %s", event)
			}
		}
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			if documented[name] == "" {
				t.Fatal("docs/reference/adapters.md has no event for this test")
			}
			if proven := test(t); proven != documented[name] {
				t.Errorf("the documented outcome is %q, but the test observed %q", documented[name], proven)
			}
		})
	}
}
