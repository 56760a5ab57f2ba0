package nodetest

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// runGo runs the go command in the client's directory.
func runGo(t *testing.T, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir, cmd.Stderr = clientDir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s%s", cmd.Args, err, out, &stderr)
	}
	return string(out)
}

// The examples stay in package client for its documentation, and run here against the shared node.
func TestExamples(t *testing.T) {
	want := 0
	for _, file := range parseDir(t, clientDir) {
		for _, example := range doc.Examples(file) {
			if example.Output != "" {
				want++
			}
		}
	}
	program := filepath.Join(t.TempDir(), "client.test")
	runGo(t, "test", "-c", "-vet=off", "-o", program)
	out, err := exec.CommandContext(testContext(t), program, "-test.v", "-test.run=^Example").CombinedOutput()
	if got := strings.Count(string(out), "--- PASS: Example"); err != nil || got != want || got == 0 {
		t.Errorf("%d examples passed (%v), want all %d:\n%s", got, err, want, out)
	}
}

// `go mod tidy` loads the packages that a program imports, directly or not, and the imports of their
// tests, under all build tags. For a program that imports only the client, that must include no server.
func TestClientPullsInNoServer(t *testing.T) {
	const module = "github.com/effectd/effectd/"
	unwanted := regexp.MustCompile(`/(pebble|nats-server)(/|$)`)
	type visit struct {
		pkg       string
		withTests bool
	}
	seen := map[visit]bool{}
	var follow func(v visit, chain string)
	follow = func(v visit, chain string) {
		if unwanted.MatchString(v.pkg) {
			t.Errorf("the client pulls in %s, want no server; it is imported through:%s", v.pkg, chain)
		}
		dir, isOurs := strings.CutPrefix(v.pkg, module)
		if seen[v] || !isOurs {
			return
		}
		seen[v] = true
		for name, file := range parseDir(t, filepath.Join(clientDir, "../..", dir)) {
			isTest := strings.HasSuffix(name, "_test.go")
			if isTest && !v.withTests {
				continue
			}
			for _, spec := range file.Imports {
				follow(visit{strings.Trim(spec.Path.Value, `"`), v.withTests && !isTest}, chain+"\n"+name)
			}
		}
	}
	follow(visit{module + "events/client", true}, "")

	// The walk stops at other modules, whose tests count too.
	for line := range strings.Lines(runGo(t, "list", "-deps", "-f", `{{.ImportPath}} {{join .TestImports " "}} {{join .XTestImports " "}}`)) {
		packages := strings.Fields(line)
		if i := slices.IndexFunc(packages, unwanted.MatchString); i >= 0 {
			t.Errorf("%s pulls in %s, want no server", packages[0], packages[i])
		}
	}
}

// parseDir parses every Go file in a directory, whatever its build tags.
func parseDir(t *testing.T, dir string) map[string]*ast.File {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if len(names) == 0 {
		t.Fatalf("%s has no Go files (%v), want a package", dir, err)
	}
	files := map[string]*ast.File{}
	for _, name := range names {
		if files[name], err = parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution); err != nil {
			t.Fatal(err)
		}
	}
	return files
}
