// Command assignments reports each `if` and `switch` in the given Go files whose header changes an existing
// variable. A reader takes that header for a test, and misses the change. The usual
// `if err = f(); err != nil` is allowed, also with further results.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"slices"
)

func main() {
	status := 0
	for _, name := range os.Args[1:] {
		found, err := findHidden(name, nil)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			status = 1
		}
		for _, at := range found {
			fmt.Printf("%s: write this assignment as a statement of its own; an `else if` becomes `else { … }`\n", at)
			status = 1
		}
	}
	os.Exit(status)
}

// findHidden takes the arguments of [parser.ParseFile].
func findHidden(name string, source any) (found []token.Position, err error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for node := range ast.Preorder(file) {
		switch s := node.(type) {
		case *ast.IfStmt:
			if changesVariable(s.Init) && !isErrorCheck(s) {
				found = append(found, files.Position(s.Pos()))
			}
		case *ast.SwitchStmt:
			if changesVariable(s.Init) {
				found = append(found, files.Position(s.Pos()))
			}
		}
	}
	return found, nil
}

func changesVariable(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.IncDecStmt:
		return true
	case *ast.AssignStmt:
		return s.Tok != token.DEFINE
	}
	return false
}

func isErrorCheck(s *ast.IfStmt) bool {
	assignment, isAssignment := s.Init.(*ast.AssignStmt)
	return isAssignment && isErr(assignment.Lhs[len(assignment.Lhs)-1]) && slices.ContainsFunc(slices.Collect(ast.Preorder(s.Cond)), isErr)
}

func isErr(node ast.Node) bool {
	name, isName := node.(*ast.Ident)
	return isName && name.Name == "err"
}
