package guaranteetest

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Compiling each mutant takes hours, so one overlay has all mutants that change the body of a function. The function
// begins with a mutated copy of its body, which runs if the switch file has the mutant's name. A variable would not
// reach the programs that a test starts with an empty environment.
const switchSource = `package %s

import "os"

var activeMutant, _ = os.ReadFile(%q)
`

// writeSharedOverlay returns the path of that overlay, and the names of its mutants.
func writeSharedOverlay(t *testing.T, mutants map[string]mutant, switchFile string) (overlay string, isShared map[string]bool) {
	t.Helper()
	files, isShared := map[string]string{}, map[string]bool{}
	copies := map[string]map[int]string{} // by file and offset
	for _, name := range slices.Sorted(maps.Keys(mutants)) {
		m := mutants[name]
		if filepath.Ext(m.File) != ".go" {
			continue
		}
		source := readFile(t, filepath.Join(root, m.File))
		file, err := parser.ParseFile(token.NewFileSet(), m.File, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		offset, code := m.switchedCopy(name, file, source)
		if code == "" {
			continue
		}
		if copies[m.File] == nil {
			copies[m.File] = map[int]string{}
		}
		copies[m.File][offset] += code
		isShared[name] = true
		files[filepath.Join(filepath.Dir(m.File), "activemutant.go")] = fmt.Sprintf(switchSource, file.Name.Name, switchFile)
	}
	for name, byOffset := range copies {
		source := readFile(t, filepath.Join(root, name))
		for _, offset := range slices.Backward(slices.Sorted(maps.Keys(byOffset))) {
			source = source[:offset] + byOffset[offset] + source[offset:]
		}
		files[name] = source
	}
	return writeOverlay(t, files), isShared
}

// switchedCopy returns the code to insert at an offset of the source, or "" if no function's body contains the change.
func (m mutant) switchedCopy(name string, file *ast.File, source string) (offset int, code string) {
	at := func(p token.Pos) int { return int(p - file.FileStart) }
	from := strings.Index(source, m.Old)
	to := from + len(m.Old)
	for _, declaration := range file.Decls {
		f, isFunction := declaration.(*ast.FuncDecl)
		if !isFunction || from <= at(f.Body.Lbrace) || at(f.Body.Rbrace) < to {
			continue
		}
		body := source[at(f.Body.Pos()):from] + m.New + source[to:at(f.Body.End())]
		call := "func() " + body + "()\nreturn"
		if results := f.Type.Results; results != nil {
			call = "return func() " + source[at(results.Pos()):at(results.End())] + body + "()"
		}
		return at(f.Body.Lbrace) + 1, fmt.Sprintf("\nif string(activeMutant) == %q {\n%s\n}\n", name, call)
	}
	return 0, ""
}

// writeOverlay returns the path of a file for `go test -overlay` that gives the files of the checkout these texts.
func writeOverlay(t *testing.T, files map[string]string) string {
	t.Helper()
	dir, replace := t.TempDir(), map[string]string{}
	for name, text := range files {
		original, err := filepath.Abs(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		replace[original] = writeFile(t, dir, fmt.Sprint(len(replace), ".go"), text)
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	return writeFile(t, dir, "overlay.json", string(overlay))
}
