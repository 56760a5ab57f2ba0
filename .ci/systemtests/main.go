// Command systemtests prints the arguments with which `go test -tags system` runs only what the
// default tier has left out.
//
//	systemtests TEST-FILE...
//
// It selects each test that depends on the tier, and each test that can skip, so that an unexpected
// skip is still reported. Sizes that a helper picks for the tier are left to the soak tier.
//
// It fails if a file that the default tier does not compile has a test without a tier, because
// neither the default nor the system tier would run that test.
package main

import (
	"fmt"
	"go/ast"
	"go/build/constraint"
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
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			log.Fatal(err)
		}
		if tests := findTestsWithoutTier(file); len(tests) > 0 {
			log.Fatalf("%s needs a tier's build tag, so %s must call tiertest.System or tiertest.Soak", name, strings.Join(tests, ", "))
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

// findTestsWithoutTier returns the tests that call neither System nor Soak, if the file needs the tag of a tier.
func findTestsWithoutTier(file *ast.File) (tests []string) {
	if !needsTierTag(file) {
		return nil
	}
	s := suite{}
	s.add(file)
	for _, name := range slices.Sorted(maps.Keys(s)) {
		isTest := strings.HasPrefix(name, "Test") && name != "TestMain"
		hasTier := s[name]["System"] || s[name]["Soak"]
		if isTest && !hasTier {
			tests = append(tests, name)
		}
	}
	return tests
}

func needsTierTag(file *ast.File) bool {
	for _, group := range file.Comments {
		if tags, err := constraint.Parse(group.List[0].Text); err == nil {
			return !tags.Eval(func(tag string) bool { return tag == "linux" || tag == "unix" })
		}
	}
	return false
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
