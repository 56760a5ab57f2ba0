package guaranteetest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Each step of docs/core-path.md names a function and a test of the default tier, and links to the
// files that declare them.
func TestCorePathPageNamesExistingFunctionsAndTests(t *testing.T) {
	steps := strings.Split(readFile(t, root+"/docs/core-path.md"), "\n### ")[1:]
	if len(steps) != 13 {
		t.Errorf("the page has %d steps, want 13", len(steps))
	}
	const link = "\\[`([\\w.]+)`\\]\\(([^)]+)\\)"
	names := regexp.MustCompile("\nCode: " + link + "\\.\nTest: " + link + "\\.\n")
	for _, step := range steps {
		title, _, _ := strings.Cut(step, "\n")
		m := names.FindStringSubmatch(step)
		if m == nil {
			t.Errorf("step %q names no function and test, want one of each", title)
			continue
		}
		function, test := m[1], m[3]
		source, testSource := filepath.Join(root, "docs", m[2]), filepath.Join(root, "docs", m[4])
		if !slices.Contains(parseFunctionNames(t, source), function) {
			t.Errorf("step %q: %s does not declare %s", title, source, function)
		}
		if !slices.Contains(parseFunctionNames(t, testSource), test) {
			t.Errorf("step %q: %s does not declare %s", title, testSource, test)
		}
		if tier := parseTestTiers(t, filepath.Dir(testSource))[test]; tier != "default" {
			t.Errorf("step %q: tier of %s = %q, want default", title, test, tier)
		}
	}
}

// parseFunctionNames returns the functions that a file declares. A method is named Type.Method.
func parseFunctionNames(t *testing.T, path string) (names []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok {
			continue
		}
		name := f.Name.Name
		if f.Recv != nil {
			name = strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + name
		}
		names = append(names, name)
	}
	return names
}
