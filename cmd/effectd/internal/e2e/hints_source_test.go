package e2e

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file finds the commands that the source suggests. hints_parse_test.go checks them.

// computed stands for a part of a text that is only known at run time.
const computed = "§"

// A sourceText is a string in the source, or the line that a hint.Command prints.
type sourceText struct {
	place   string
	text    string
	isValue bool // the whole text is one command
	isGo    bool
}

var (
	formatVerbPattern    = regexp.MustCompile(`%(\[\d\])?[sdvqw]`)
	interpolationPattern = regexp.MustCompile(`\{\{.*?\}\}|\$?\{.*?\}`)
	testPathPattern      = regexp.MustCompile(`_test\.go$|/(\.git|\.ci|bin|docs|node_modules|testdata|tests?)$`)
)

// collectSourceTexts returns the texts of the program, its pages and its clients that name effectd.
func collectSourceTexts(t *testing.T) (all []sourceText) {
	t.Helper()
	err := filepath.WalkDir(repoDir, func(path string, entry fs.DirEntry, err error) error {
		isForTests := testPathPattern.MatchString(path)
		if err == nil && isForTests && entry.IsDir() {
			return fs.SkipDir
		}
		if err != nil || isForTests || !slices.Contains([]string{".go", ".html", ".js", ".cjs", ".py", ".yaml"}, filepath.Ext(path)) {
			return err
		}
		source, err := os.ReadFile(path)
		name := strings.TrimPrefix(path, repoDir+"/")
		if strings.HasSuffix(name, ".go") {
			all = append(all, findGoTexts(t, name, string(source))...)
			return err
		}
		for i, line := range strings.Split(string(source), "\n") {
			all = append(all, sourceText{place: name + ":" + strconv.Itoa(i+1), text: interpolationPattern.ReplaceAllString(line, computed)})
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(s sourceText) bool { return !strings.Contains(s.text, "effectd ") })
}

func findGoTexts(t *testing.T, name, source string) (all []sourceText) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	add := func(n ast.Node, text string, isValue bool) {
		all = append(all, sourceText{name + ":" + strconv.Itoa(positions.Position(n.Pos()).Line), formatVerbPattern.ReplaceAllString(text, computed), isValue, true})
	}
	variables := map[string]string{} // the command that each variable was last assigned
	extended := map[ast.Expr]bool{}  // the values that can get further arguments
	var visit func(ast.Node) bool
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				if variable, isVariable := n.Lhs[i].(*ast.Ident); isVariable && n.Tok == token.DEFINE {
					variables[variable.Name] = readCommand(t, name, value, variables)
				}
				extended[value] = true
			}
		case *ast.CallExpr:
			line := readCommand(t, name, n, variables)
			if helper, _ := n.Fun.(*ast.SelectorExpr); helper != nil && strings.HasPrefix(helper.Sel.Name, "add") && len(n.Args) > 0 {
				extended[n.Args[0]] = true
			}
			if line == "" {
				return true
			}
			if extended[n] {
				line += computed
			}
			add(n, line, true)
			return false
		case *ast.BasicLit, *ast.BinaryExpr:
			text, others := flattenString(n.(ast.Expr))
			add(n, text, false)
			for _, other := range others {
				ast.Inspect(other, visit)
			}
			return false
		}
		return true
	}
	ast.Inspect(file, visit)
	return all
}

// flattenString returns the text of a concatenation, and the operands that are not literals.
func flattenString(x ast.Expr) (text string, others []ast.Expr) {
	switch x := x.(type) {
	case *ast.BasicLit:
		text, _ = strconv.Unquote(x.Value) // a number has no text
		return text, nil
	case *ast.BinaryExpr:
		left, inLeft := flattenString(x.X)
		right, inRight := flattenString(x.Y)
		if x.Op != token.ADD {
			left += "\n"
		}
		return left + right, append(inLeft, inRight...)
	}
	return computed, []ast.Expr{x}
}

// readCommand returns the line that x prints, or "" unless x is a call of hint.New, or of With on its result.
func readCommand(t *testing.T, file string, x ast.Expr, variables map[string]string) string {
	t.Helper()
	if variable, isVariable := x.(*ast.Ident); isVariable && variables[variable.Name] != "" {
		return variables[variable.Name] + computed // another statement may have added arguments
	}
	call, isCall := x.(*ast.CallExpr)
	if !isCall {
		return ""
	}
	function, isSelector := call.Fun.(*ast.SelectorExpr)
	if !isSelector {
		return ""
	}
	var start string
	args := call.Args
	if receiver, _ := function.X.(*ast.Ident); receiver != nil && receiver.Name == "hint" && function.Sel.Name == "New" {
		name, _ := flattenString(args[0])
		start, args = "effectd "+name, args[1:]
	} else if function.Sel.Name == "With" {
		start = readCommand(t, file, function.X, variables)
	}
	if start == "" {
		return ""
	}
	format, others := flattenString(args[0])
	if want := strings.Count(format, "%s"); len(others) == 0 && !call.Ellipsis.IsValid() && len(args)-1 != want {
		t.Errorf("%s: %q has %d values, want %d", file, format, len(args)-1, want)
	}
	if len(others) > 0 && format == computed {
		return start + computed
	}
	return strings.TrimSpace(start + " " + format)
}
