// Command systemtests prints the arguments with which `go test -tags system` runs only what the
// default tier has left out. Run it in the root of the module.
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
	"go/types"
	"log"
	"maps"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	s := newSuite()
	err := loadTestCode(func(dir string, file *ast.File, info *types.Info) error {
		if tests := findTestsWithoutTier(file); len(tests) > 0 {
			return fmt.Errorf("in %s, a file needs a tier's build tag, so %s must call tiertest.System or tiertest.Soak", dir, strings.Join(tests, ", "))
		}
		s.add(dir, file, info)
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	selected := s.selectTests()
	// go test starts the packages in this order, and a slow one that starts last would run alone.
	dirs := slices.Sorted(maps.Keys(selected))
	slices.SortStableFunc(dirs, func(a, b string) int { return len(selected[b]) - len(selected[a]) })
	var tests []string
	for _, dir := range dirs {
		tests = append(tests, selected[dir]...)
	}
	fmt.Printf("-run=^(%s)$\n%s\n", strings.Join(tests, "|"), strings.Join(dirs, "\n"))
}

// findTestsWithoutTier returns the tests that call neither System nor Soak, if the file needs the tag of a tier.
func findTestsWithoutTier(file *ast.File) (tests []string) {
	if !needsTierTag(file) {
		return nil
	}
	for _, declaration := range file.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok && isTest(f) && !mentions(f, "System") && !mentions(f, "Soak") {
			tests = append(tests, f.Name.Name)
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

func isTest(f *ast.FuncDecl) bool {
	return f.Recv == nil && strings.HasPrefix(f.Name.Name, "Test") && f.Name.Name != "TestMain"
}

func mentions(n ast.Node, name string) bool {
	for node := range ast.Preorder(n) {
		if word, ok := node.(*ast.Ident); ok && word.Name == name {
			return true
		}
	}
	return false
}
