package main

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

func read(t *testing.T, module fs.FS) ([]part, []test) {
	t.Helper()
	parts, err := readParts(module)
	if err != nil {
		t.Fatal(err)
	}
	tests, err := findTests(module)
	if err != nil {
		t.Fatal(err)
	}
	return parts, tests
}

func TestFirstMatchOfAKindOwnsATest(t *testing.T) {
	parts, tests := read(t, fstest.MapFS{
		".ci/parts":            {Data: []byte("# a b c\nlint step\none soak Long ^a\ntwo soak Long ^[^a]\nrest soak .\nlate soak Short\nraced race ^a:\n")},
		"a/a_test.go":          {Data: []byte("func TestMain(\nfunc TestLong(\nfunc TestShort(\n")},
		"a/testdata/a_test.go": {Data: []byte("func TestData(\n")},
		"b/b_test.go":          {Data: []byte("func Example(\nfunc FuzzB(\nfunc BenchmarkB(\n")},
		"c/go.mod":             {},
		"c/c_test.go":          {Data: []byte("func TestOtherModule(\n")},
	})
	for name, want := range map[string]string{
		"one":   "-run=^(TestLong)$/^a ./a",
		"two":   "-run=^(TestLong)$/^[^a] ./a",
		"rest":  "-run=^(TestShort|Example|FuzzB)$ ./a ./b",
		"raced": "-run=^(TestLong|TestShort)$ ./a",
		"late":  "",
		"lint":  "",
	} {
		arguments, err := argumentsOf(name, parts, tests)
		if got := strings.Join(arguments, " "); got != want || (err != nil) != (want == "") {
			t.Errorf("arguments of %s = %q, %v, want %q", name, got, err, want)
		}
	}
}

func TestPartsLeaveNothingOut(t *testing.T) {
	parts, tests := read(t, os.DirFS("../.."))
	for _, p := range parts {
		if _, err := argumentsOf(p.name, parts, tests); err != nil {
			t.Error(err)
		}
	}
	for _, x := range tests {
		subtests := map[string][]string{}
		for _, p := range parts {
			if p.owns(x, parts) {
				subtests[p.kind] = append(subtests[p.kind], p.subtests)
			}
		}
		if !coversEveryName(subtests["soak"]) {
			t.Errorf("the soak parts run the subtests %q of %v, want all", subtests["soak"], x)
		}
		isRaced := !strings.HasPrefix(x.dir, "cmd/") && !strings.HasPrefix(x.dir, "docs/")
		if isRaced && !coversEveryName(subtests["race"]) {
			t.Errorf("the race parts run the subtests %q of %v, want all", subtests["race"], x)
		}
	}
}

// coversEveryName assumes that the patterns divide the names by one character.
func coversEveryName(patterns []string) bool {
	union := regexp.MustCompile(strings.Join(patterns, "|"))
	for c := '!'; c <= '~'; c++ {
		if !union.MatchString(string(c)) {
			return false
		}
	}
	return len(patterns) > 0
}
