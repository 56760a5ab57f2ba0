package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	citedTestPattern = regexp.MustCompile("`([a-z0-9/]+)\\.(Test\\w+)`(?: \\((system|soak)\\))?")
	citedFilePattern = regexp.MustCompile("`([a-z0-9_/]+(?:\\.go|/))`")
)

// Every file and test cited in docs/concepts/guarantees.md exists, and each test is cited with its
// correct tier. Each table row cites a test, and each guarantee cites a file.
func TestGuaranteesPageCitesExistingFilesAndTests(t *testing.T) {
	t.Parallel()
	page := readDocPage(t, "guarantees.md")
	rows := 0
	for line := range strings.Lines(page) {
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| ---") || strings.Contains(line, "| verified by |") {
			continue
		}
		rows++
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		if len(cells) != 3 {
			t.Errorf("%d cells: %s", len(cells), line)
			continue
		}
		if left := strings.Trim(citedTestPattern.ReplaceAllString(cells[2], ""), ", "); left != "" || cells[2] == "" {
			t.Errorf("these are no tests: %s", cells[2])
		}
	}
	if rows < 30 {
		t.Errorf("only %d rows", rows)
	}
	promises, _, found := strings.Cut(page, "\n## Failures known from other systems")
	if !found {
		t.Error("the page has no failures of other systems")
	}
	for line := range strings.Lines(promises) {
		if citedTestPattern.MatchString(line) && strings.HasPrefix(line, "| ") && !citedFilePattern.MatchString(line) {
			t.Errorf("no file keeps it: %s", line)
		}
	}
	for _, m := range citedFilePattern.FindAllStringSubmatch(page, -1) {
		if _, err := os.Stat(filepath.Join("../..", m[1])); err != nil {
			t.Error(err)
		}
	}
	packages := map[string]map[string]string{}
	for _, m := range citedTestPattern.FindAllStringSubmatch(page, -1) {
		dir, name, cited := m[1], m[2], cmp.Or(m[3], "default")
		if packages[dir] == nil {
			packages[dir] = parseTestTiers(t, filepath.Join("../..", dir))
		}
		switch tier := packages[dir][name]; tier {
		case cited:
		case "":
			t.Errorf("%s has no %s", dir, name)
		default:
			t.Errorf("%s.%s is in the %s tier, but is cited for the %s tier", dir, name, tier, cited)
		}
	}
}

func TestTierDetection(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFileInDir(t, dir, "a_test.go", `package a
func TestPlain(t *testing.T)   { /* tiertest.Soak(t) */ n := tiertest.Pick(1, 2, 3) }
func TestSystem(t *testing.T)  { tiertest.System(t) }
func TestSoak(t *testing.T)    { t.Parallel(); tiertest.Soak(t); tiertest.System(t) }
func TestSubtest(t *testing.T) { t.Run("slow", func(t *testing.T) { tiertest.Soak(t) }) }
func helper(t *testing.T)      { tiertest.Soak(t) }`)
	want := map[string]string{"TestPlain": "default", "TestSystem": "system", "TestSoak": "soak", "TestSubtest": "default"}
	if got := parseTestTiers(t, dir); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// parseTestTiers returns the tier of each test function in a directory.
func parseTestTiers(t *testing.T, dir string) map[string]string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	tiers := map[string]string{}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && strings.HasPrefix(f.Name.Name, "Test") {
				tiers[f.Name.Name] = detectTestTier(f)
			}
		}
	}
	return tiers
}

// detectTestTier returns the tier selected by a test's top-level statements. Calls inside subtests,
// conditionals and helpers are ignored.
func detectTestTier(test *ast.FuncDecl) string {
	tier := "default"
	for _, statement := range test.Body.List {
		expression, ok := statement.(*ast.ExprStmt)
		if !ok {
			continue
		}
		if call, ok := expression.X.(*ast.CallExpr); ok {
			switch types.ExprString(call.Fun) {
			case "tiertest.Soak":
				return "soak"
			case "tiertest.System":
				tier = "system"
			}
		}
	}
	return tier
}
