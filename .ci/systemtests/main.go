// Command systemtests prints the arguments with which `go test -tags system` runs only what the
// default tier has left out.
//
//	systemtests TEST-FILE...
//
// It selects each test that depends on the tier, and each test that can skip, so that an unexpected
// skip is still reported. Sizes that a helper picks for the tier are left to the soak tier.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
)

// A suite maps each function in a package's test files to the names that it uses.
type suite map[string]map[string]bool

func main() {
	log.SetFlags(0)
	suites := map[string]suite{}
	for _, name := range os.Args[1:] {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			log.Fatal(err)
		}
		dir := "./" + path.Dir(name)
		if suites[dir] == nil {
			suites[dir] = suite{}
		}
		suites[dir].add(file)
	}
	var dirs, tests []string
	for _, dir := range slices.Sorted(maps.Keys(suites)) {
		if selected := suites[dir].selectTests(); len(selected) > 0 {
			dirs, tests = append(dirs, dir), append(tests, selected...)
		}
	}
	fmt.Printf("-run=^(%s)$\n%s\n", strings.Join(tests, "|"), strings.Join(dirs, "\n"))
}

// add treats functions and methods of the same name as one.
func (s suite) add(file *ast.File) {
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		if s[f.Name.Name] == nil {
			s[f.Name.Name] = map[string]bool{}
		}
		for node := range ast.Preorder(f) {
			if name, ok := node.(*ast.Ident); ok {
				s[f.Name.Name][name.Name] = true
			}
		}
	}
}

func (s suite) selectTests() (tests []string) {
	skipping := []string{"System", "Skip", "Skipf", "SkipNow"}
	for i := 0; i < len(skipping); i++ {
		for name, uses := range s {
			if uses[skipping[i]] && !slices.Contains(skipping, name) {
				skipping = append(skipping, name)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s)) {
		if strings.HasPrefix(name, "Test") && (s[name]["Pick"] || slices.Contains(skipping, name)) {
			tests = append(tests, name)
		}
	}
	return tests
}
