package guaranteetest

import (
	"cmp"
	"fmt"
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

	"go.yaml.in/yaml/v3"
)

const root = "../../../.."

var (
	testPattern = regexp.MustCompile(`^([a-z0-9/]+)\.(Test\w+)(?: \((system|soak)\))?$`)
	codePattern = regexp.MustCompile(`^[a-z0-9_/]+(?:\.go|/)$`)
)

// A guarantee is an entry of testdata/guarantees.yaml, which describes the fields.
type guarantee struct {
	Text  string `yaml:"guarantee"`
	Code  []string
	Tests []citation

	section string
}

func readGuarantees(t *testing.T) (all []guarantee) {
	t.Helper()
	var sections []struct {
		Section    string
		Guarantees []guarantee
	}
	readYAML(t, "testdata/guarantees.yaml", &sections)
	for _, s := range sections {
		for _, g := range s.Guarantees {
			g.section = s.Section
			all = append(all, g)
		}
	}
	return all
}

// A citation names a test and its tier.
type citation struct{ dir, name, tier string }

func (c *citation) UnmarshalText(text []byte) error {
	m := testPattern.FindStringSubmatch(string(text))
	if m == nil {
		return fmt.Errorf("the test is %q, want DIRECTORY.NAME and an optional (system) or (soak)", text)
	}
	*c = citation{m[1], m[2], cmp.Or(m[3], "default")}
	return nil
}

// Each guarantee cites a test and a file. They exist, and each test is cited with its correct tier.
// The same holds for the tests and files that docs/verification.md cites.
func TestCitedFilesAndTestsExist(t *testing.T) {
	guarantees := readGuarantees(t)
	if len(guarantees) < 30 {
		t.Errorf("found %d guarantees, want at least 30", len(guarantees))
	}
	files, tests := readPageCitations(t)
	for _, g := range guarantees {
		if g.Text == "" || len(g.Code) == 0 || len(g.Tests) == 0 {
			t.Errorf("the guarantee %q cites %d files and %d tests, want a text and at least one of each", g.Text, len(g.Code), len(g.Tests))
		}
		files, tests = append(files, g.Code...), append(tests, g.Tests...)
	}
	for _, file := range files {
		if !codePattern.MatchString(file) {
			t.Errorf("the code is %q, want a Go file or a directory with a final slash", file)
		}
		if _, err := os.Stat(filepath.Join(root, file)); err != nil {
			t.Error(err)
		}
	}
	packages := map[string]map[string]string{}
	for _, c := range tests {
		if packages[c.dir] == nil {
			packages[c.dir] = parseTestTiers(t, filepath.Join(root, c.dir))
		}
		switch tier := packages[c.dir][c.name]; tier {
		case c.tier:
		case "":
			t.Errorf("%s has no %s", c.dir, c.name)
		default:
			t.Errorf("%s.%s is in the %s tier, but is cited for the %s tier", c.dir, c.name, tier, c.tier)
		}
	}
}

// readPageCitations returns the files and tests that docs/verification.md names in code spans.
func readPageCitations(t *testing.T) (files []string, tests []citation) {
	t.Helper()
	span := regexp.MustCompile("`([^`\\s]+)`( \\((?:system|soak)\\))?")
	for _, m := range span.FindAllStringSubmatch(readFile(t, root+"/docs/verification.md"), -1) {
		var c citation
		if c.UnmarshalText([]byte(m[1]+m[2])) == nil {
			tests = append(tests, c)
		}
		if codePattern.MatchString(m[1]) {
			files = append(files, m[1])
		}
	}
	return files, tests
}

// readYAML decodes a file, and fails on an unknown field.
func readYAML(t *testing.T, file string, into any) {
	t.Helper()
	decoder := yaml.NewDecoder(strings.NewReader(readFile(t, file)))
	decoder.KnownFields(true)
	if err := decoder.Decode(into); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
}

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// writeFile writes a file and returns its path.
func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestTierDetection(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "a_test.go", `package a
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
