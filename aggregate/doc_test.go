package aggregate_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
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

// listedChapters returns the chapters in the package comment's table of contents.
func listedChapters(t *testing.T) (chapters []string) {
	t.Helper()
	_, section, _ := strings.Cut(readSources(t)["doc.go"], "// # Chapters\n")
	section, _, _ = strings.Cut(section, "// # ")
	for _, m := range regexp.MustCompile(`(?m)^//\t([a-z]+)  +[a-z]`).FindAllStringSubmatch(section, -1) {
		if slices.Contains(chapters, m[1]) {
			t.Errorf("doc.go lists the chapter %s twice, want once", m[1])
		}
		chapters = append(chapters, m[1])
	}
	return chapters
}

func TestEveryFileBelongsToAChapter(t *testing.T) {
	chapters := listedChapters(t)
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		chapter, _, _ := strings.Cut(strings.TrimSuffix(name, ".go"), "_")
		if chapter != "doc" && !slices.Contains(chapters, chapter) {
			t.Errorf("%s belongs to no chapter, want a name that begins with one that doc.go lists", name)
		}
	}
}

func TestEveryChapterHasAnOpening(t *testing.T) {
	sources := readSources(t)
	openingPattern := regexp.MustCompile(`\n\n// # .+\n(//.*\n)+\n`)
	for _, chapter := range listedChapters(t) {
		opening := openingPattern.FindString(sources[chapter+".go"])
		if !strings.Contains(opening, "\n//\n// Replay: ") {
			t.Errorf(`%s.go has no opening, want a comment with a "# Title" and a paragraph that begins with "Replay:"`, chapter)
			continue
		}
		for name := range sources {
			if strings.HasPrefix(name, chapter+"_") && !strings.Contains(opening, name) {
				t.Errorf("the opening of %s.go does not mention %s, want it to name each of the chapter's files", chapter, name)
			}
		}
	}
}
