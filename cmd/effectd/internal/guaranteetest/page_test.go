package guaranteetest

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

const (
	root     = "../../../.."
	pageFile = root + "/docs/verification.md"
)

var (
	citedTestPattern = regexp.MustCompile("`([a-z0-9/]+)\\.(Test\\w+)`(?: \\((system|soak)\\))?")
	citedFilePattern = regexp.MustCompile("`([a-z0-9_/]+(?:\\.go|/))`")
)

// A row is one row of a table of guarantees on the page.
type row struct {
	section string
	cells   []string // always three
}

func readRows(t *testing.T) (rows []row) {
	t.Helper()
	section, listsGuarantees := "", false
	for line := range strings.Lines(readFile(t, pageFile)) {
		if heading, ok := strings.CutPrefix(line, "## "); ok {
			section = strings.TrimSpace(heading)
		}
		if isHeader := strings.Contains(line, "| verified by |"); isHeader || !strings.HasPrefix(line, "| ") {
			listsGuarantees = isHeader
			continue
		}
		if !listsGuarantees || strings.HasPrefix(line, "| ---") {
			continue
		}
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		if len(cells) != 3 {
			t.Fatalf("the row has %d cells, want 3: %s", len(cells), line)
		}
		rows = append(rows, row{section, cells})
	}
	return rows
}

// A citation is a test as the page names it.
type citation struct{ dir, name, tier string }

func citations(text string) (all []citation) {
	for _, m := range citedTestPattern.FindAllStringSubmatch(text, -1) {
		all = append(all, citation{m[1], m[2], cmp.Or(m[3], "default")})
	}
	return all
}

// Every file and test cited in docs/verification.md exists, and each test is cited with its
// correct tier. Each guarantee cites a test and a file.
func TestGuaranteesPageCitesExistingFilesAndTests(t *testing.T) {
	page, rows := readFile(t, pageFile), readRows(t)
	if len(rows) < 30 {
		t.Errorf("the page has %d rows, want at least 30", len(rows))
	}
	for _, r := range rows {
		if left := strings.Trim(citedTestPattern.ReplaceAllString(r.cells[2], ""), ", "); left != "" || r.cells[2] == "" {
			t.Errorf("the last cell is %q, want a list of tests", r.cells[2])
		}
		if !citedFilePattern.MatchString(r.cells[1]) {
			t.Errorf("the guarantee %q cites no file", r.cells[0])
		}
	}
	for _, m := range citedFilePattern.FindAllStringSubmatch(page, -1) {
		if _, err := os.Stat(filepath.Join(root, m[1])); err != nil {
			t.Error(err)
		}
	}
	packages := map[string]map[string]string{}
	for _, c := range citations(page) {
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
