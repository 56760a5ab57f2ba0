// Package prooftest holds the page about adapters to what they do: every row of its
// tables is shown by a test, and says what that test has found.
package prooftest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// What a row can say, beside [Unknown].
const (
	NoEffect  = "no_effect"
	Answer    = "the answer"
	Succeeded = "succeeded"
)

// Unknown is what a row says where nothing is proven.
func Unknown(why events.Reason) string { return "unknown, " + string(why) }

var row = regexp.MustCompile(`(?m)^\| ([^|]+) \| ([^|]+) \| ([^|]+) \|$`)

// Check runs a test for each row of an adapter's table; they have the same names. A
// test returns what it found to be proven.
func Check(t *testing.T, adapter string, tests map[string]func(t *testing.T) string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "adapters.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, table, found := strings.Cut(string(text), "\n### What failures of `"+adapter+"` prove\n")
	if !found {
		t.Fatal("the page has no table of " + adapter)
	}
	table, _, _ = strings.Cut(table, "\n#")
	rows := row.FindAllStringSubmatch(table, -1)
	if len(rows) < 3 {
		t.Fatal("the table has no rows")
	}
	says := map[string]string{}
	for _, r := range rows[2:] { // behind the head
		says[r[1]] = strings.ReplaceAll(r[2], "`", "")
		if tests[r[1]] == nil {
			t.Errorf("no test shows the row: %s", r[1])
		}
	}
	for what, test := range tests {
		t.Run(what, func(t *testing.T) {
			if says[what] == "" {
				t.Fatal("the page has no such row")
			}
			if proven := test(t); proven != says[what] {
				t.Errorf("the page says %q, it is %q", says[what], proven)
			}
		})
	}
}
