package aggregate_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// readSources returns the package's files other than tests, by name.
func readSources(t *testing.T) map[string]string {
	t.Helper()
	names, err := filepath.Glob("*.go")
	if len(names) == 0 {
		t.Fatalf("no source files were found: %v", err)
	}
	sources := map[string]string{}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		sources[name] = string(text)
	}
	return sources
}

func TestPackageCommentListsEveryFileOnce(t *testing.T) {
	unlisted := readSources(t)
	_, section, _ := strings.Cut(unlisted["doc.go"], "// # Files")
	section, _, _ = strings.Cut(section, "// # ")
	for _, name := range regexp.MustCompile(`\w+\.go`).FindAllString(section, -1) {
		if unlisted[name] == "" {
			t.Errorf("doc.go lists %s, which does not exist or is listed twice", name)
		}
		delete(unlisted, name)
	}
	for name := range unlisted {
		t.Errorf("doc.go does not list %s; add it to its topic", name)
	}
}
