package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Every path that the architecture page names exists, and every package has a doc comment, which
// the page relies on instead of listing the packages.
func TestArchitecturePageMatchesSourceTree(t *testing.T) {
	t.Parallel()
	cited := regexp.MustCompile("`([a-z0-9_/]+(?:\\.go|/))`").FindAllStringSubmatch(readDocPage(t, "architecture.md"), -1)
	if len(cited) == 0 {
		t.Error("architecture.md names no paths, want some")
	}
	for _, m := range cited {
		if strings.Contains(m[1], "/") && !exists(filepath.Join("../..", m[1])) {
			t.Errorf("architecture.md names %s, want a path that exists", m[1])
		}
	}
	docComment := regexp.MustCompile(`(?m)^//\s.*\npackage \w+$`)
	isDocumented := map[string]bool{}
	for path, text := range readGoFiles(t) {
		dir := filepath.Dir(path)
		isDocumented[dir] = isDocumented[dir] || docComment.MatchString(text)
	}
	for dir, ok := range isDocumented {
		if !ok {
			t.Errorf("package %s has no doc comment, want one that states its job", dir)
		}
	}
}

// Every citation of the form "specification section n" in the code refers to a section that exists
// in the specification.
func TestCitedSpecSectionsExist(t *testing.T) {
	t.Parallel()
	sections := map[string]bool{}
	for _, part := range []string{"model", "processing", "rules", "storage", "interfaces"} {
		for _, m := range regexp.MustCompile(`(?m)^## ([0-9]+) `).FindAllStringSubmatch(readDocPage(t, "specification/"+part+".md"), -1) {
			sections[m[1]] = true
		}
	}
	cited := 0
	for path, text := range readGoFiles(t) {
		unwrapped := regexp.MustCompile(`\n\s*// `).ReplaceAllString(text, " ")
		for _, m := range regexp.MustCompile(`specification sections? ([0-9]+(?:, [0-9]+)*)`).FindAllStringSubmatch(unwrapped, -1) {
			for section := range strings.SplitSeq(m[1], ", ") {
				if cited++; !sections[section] {
					t.Errorf("%s cites section %s of the specification, which does not exist", path, section)
				}
			}
		}
	}
	if len(sections) == 0 || cited == 0 {
		t.Errorf("%d sections, cited %d times", len(sections), cited)
	}
}

// readGoFiles returns the contents of the repository's Go files, keyed by relative path.
func readGoFiles(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir("../..", func(path string, d os.DirEntry, err error) error {
		if name := d.Name(); err == nil && d.IsDir() && (name == "bin" || name == "testdata" || name == "node_modules" || len(name) > 2 && name[0] == '.') {
			return filepath.SkipDir
		}
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		below, err := filepath.Rel("../..", path)
		files[below] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
