package aggregate_test

import (
	"flag"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite "+applyReachesFile)

const applyReachesFile = "testdata/apply_reaches.txt"

const applyReachesHeader = `# State.Apply can reach these functions, variables and constants, so an edit to one of them can change how
# existing logs are replayed.
# The last lines are its calls into the packages below aggregate/. TestApplyReachesTheListedFunctions keeps the list.
`

const applyReachesAdvice = `the functions that State.Apply reaches have changed.

Apply must compute the same state from every existing log as the release that wrote it, or users no longer see what they saw.
  - A function that is new here must behave in all released formats as the fold did before, and is fixed from now on. If it adds
    a rule, guard it with a name from core_formats.go for an unreleased format. If it belongs to a view, call it elsewhere.
  - For a function that is gone, check that the fold still does its work.
If TestRecordedLogs passes unchanged, run: go test ./aggregate -run TestApplyReaches -update`

func TestApplyReachesTheListedFunctions(t *testing.T) {
	got := loadCallGraph(t).reachedFrom("State.Apply")
	if *update {
		if err := os.WriteFile(applyReachesFile, []byte(applyReachesHeader+strings.Join(got, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(applyReachesFile)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Split(strings.TrimSpace(strings.TrimPrefix(string(text), applyReachesHeader)), "\n")
	if !slices.Equal(got, want) {
		t.Errorf("%s\n\nnew:  %q\ngone: %q", applyReachesAdvice, linesNotIn(want, got), linesNotIn(got, want))
	}
}

func linesNotIn(known, lines []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(known, line) })
}

func TestRulesCompareFormatsByName(t *testing.T) {
	bareNumber := regexp.MustCompile(`(?i)(format(\(\))?|CreatedIn) *(>=|<=|<|>|==|!=) *[1-9]`)
	for name, text := range readSources(t) {
		if found := bareNumber.FindString(text); found != "" {
			t.Errorf("%s has %q, want a name from core_formats.go", name, found)
		}
	}
}

// A callGraph has the declarations of the package's functions, variables and constants.
type callGraph struct {
	files        *token.FileSet
	pkg          *types.Package
	info         types.Info
	declarations map[types.Object]ast.Node
}

func loadCallGraph(t *testing.T) *callGraph {
	t.Helper()
	g := &callGraph{files: token.NewFileSet(), declarations: map[types.Object]ast.Node{},
		info: types.Info{Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}}}
	var parsed []*ast.File
	for name, text := range readSources(t) {
		file, err := parser.ParseFile(g.files, name, text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		parsed = append(parsed, file)
	}
	list, err := exec.CommandContext(t.Context(), "go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", ".").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(list)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	open := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }
	config := types.Config{Importer: importer.ForCompiler(g.files, "gc", open)}
	if g.pkg, err = config.Check("github.com/effectd/effectd/aggregate", g.files, parsed, &g.info); err != nil {
		t.Fatal(err)
	}
	for _, file := range parsed {
		for node := range ast.Preorder(file) {
			g.declare(node)
		}
	}
	return g
}

func (g *callGraph) declare(node ast.Node) {
	switch d := node.(type) {
	case *ast.FuncDecl:
		g.declarations[g.info.Defs[d.Name]] = d
	case *ast.ValueSpec:
		for _, name := range d.Names {
			if v := g.info.Defs[name]; v != nil && v.Parent() == g.pkg.Scope() {
				g.declarations[v] = d
			}
		}
	}
}

// reachedFrom returns the sorted lines for everything that the named method mentions, directly or not.
func (g *callGraph) reachedFrom(method string) []string {
	own, foreign := map[string]bool{}, map[string]bool{}
	var visit func(types.Object)
	visit = func(o types.Object) {
		line := g.files.Position(o.Pos()).Filename + " " + qualifiedName(o)
		if own[line] {
			return
		}
		own[line] = true
		for node := range ast.Preorder(g.declarations[o]) {
			name, _ := node.(*ast.Ident)
			used := g.info.Uses[name]
			for _, target := range g.targetsOf(used) {
				visit(target)
			}
			if f, isFunc := used.(*types.Func); isFunc && f.Pkg() != nil && strings.HasPrefix(f.Pkg().Path(), g.pkg.Path()+"/") {
				foreign[f.Pkg().Name()+"/ "+qualifiedName(f)] = true
			}
		}
	}
	for o := range g.declarations {
		if qualifiedName(o) == method {
			visit(o)
		}
	}
	return slices.Concat(slices.Sorted(maps.Keys(own)), slices.Sorted(maps.Keys(foreign)))
}

// targetsOf returns the declared objects that a use can mean. The method of an interface means that of each
// type that implements it.
func (g *callGraph) targetsOf(used types.Object) (targets []types.Object) {
	f, isFunc := used.(*types.Func)
	if isFunc {
		used = f.Origin()
	}
	if g.declarations[used] != nil {
		return []types.Object{used}
	}
	if !isFunc || f.Pkg() != g.pkg {
		return nil
	}
	wanted := f.Signature().Recv().Type().Underlying().(*types.Interface)
	for o := range g.declarations {
		if !strings.HasSuffix(qualifiedName(o), "."+f.Name()) {
			continue
		}
		receiver := o.Type().(*types.Signature).Recv().Type()
		if types.Implements(receiver, wanted) || types.Implements(types.NewPointer(receiver), wanted) {
			targets = append(targets, o)
		}
	}
	return targets
}

func qualifiedName(o types.Object) string {
	f, isFunc := o.(*types.Func)
	if !isFunc || f.Signature().Recv() == nil {
		return o.Name()
	}
	receiver := types.TypeString(f.Signature().Recv().Type(), func(*types.Package) string { return "" })
	receiver, _, _ = strings.Cut(strings.TrimPrefix(receiver, "*"), "[")
	return receiver + "." + o.Name()
}
