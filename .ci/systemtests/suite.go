package main

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

const tiertest = module + "/events/testkit/tiertest"

// A suite records which functions and variables of the test code use each other.
type suite struct {
	users map[string][]string // by the key of what they use
	tests []test
}

type test struct {
	dir, name, key string
	isSized        bool
}

func newSuite() *suite { return &suite{users: map[string][]string{}} }

// keyOf identifies a function or a package's variable across packages. It returns "" for other objects.
// An interface's method stands for all methods of its name.
func keyOf(object types.Object) string {
	switch object := object.(type) {
	case *types.Func:
		if receiver := object.Signature().Recv(); receiver != nil && types.IsInterface(receiver.Type()) {
			return "." + object.Name()
		}
		return object.Origin().FullName()
	case *types.Var:
		if object.Pkg() != nil && object.Parent() == object.Pkg().Scope() {
			return object.Pkg().Path() + "." + object.Name()
		}
	}
	return ""
}

func (s *suite) add(dir string, file *ast.File, info *types.Info) {
	for _, declaration := range file.Decls {
		switch d := declaration.(type) {
		case *ast.FuncDecl:
			key := keyOf(info.Defs[d.Name])
			s.addUses(key, d, info)
			if d.Recv != nil {
				s.users[key] = append(s.users[key], "."+d.Name.Name)
			}
			if isTest(d) && !beginsWithSoak(d) {
				s.tests = append(s.tests, test{dir, d.Name.Name, key, mentions(d, "Pick")})
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				if variables, ok := spec.(*ast.ValueSpec); ok {
					for _, name := range variables.Names {
						s.addUses(keyOf(info.Defs[name]), variables, info)
					}
				}
			}
		}
	}
}

func (s *suite) addUses(user string, n ast.Node, info *types.Info) {
	for node := range ast.Preorder(n) {
		word, ok := node.(*ast.Ident)
		if !ok {
			continue
		}
		key := keyOf(info.Uses[word])
		if isUnresolved := info.Uses[word] == nil && info.Defs[word] == nil; isUnresolved || isSkip(key) {
			key = "." + word.Name
		}
		if key != "" {
			s.users[key] = append(s.users[key], user)
		}
	}
}

func isSkip(key string) bool { return strings.HasPrefix(key, "(*testing.common).Skip") }

// beginsWithSoak reports whether the system tier would skip the test at once.
func beginsWithSoak(f *ast.FuncDecl) bool {
	if len(f.Body.List) == 0 {
		return false
	}
	first, ok := f.Body.List[0].(*ast.ExprStmt)
	return ok && types.ExprString(first.X) == "tiertest.Soak(t)"
}

// selectTests returns the selected tests by their directories.
func (s *suite) selectTests() map[string][]string {
	// What Soak skips in the default tier, it skips in the system tier too.
	reached := map[string]bool{tiertest + ".Soak": false}
	for open := []string{tiertest + ".System", ".Skip", ".Skipf", ".SkipNow"}; len(open) > 0; open = open[1:] {
		if _, isDecided := reached[open[0]]; !isDecided {
			reached[open[0]], open = true, append(open, s.users[open[0]]...)
		}
	}
	selected := map[string][]string{}
	for _, t := range s.tests {
		if t.isSized || reached[t.key] {
			selected[t.dir] = append(selected[t.dir], t.name)
			slices.Sort(selected[t.dir])
		}
	}
	return selected
}
