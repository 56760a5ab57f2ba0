package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const module = "github.com/effectd/effectd"

type listedPackage struct {
	ImportPath, Dir, Export            string
	GoFiles, TestGoFiles, XTestGoFiles []string
	Imports, TestImports, XTestImports []string
}

func list(arguments ...string) (all []listedPackage, err error) {
	cmd := exec.Command("go", append([]string{"list", "-tags=system", "-json"}, arguments...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	for listed := json.NewDecoder(bytes.NewReader(out)); err == nil && listed.More(); {
		var p listedPackage
		err = listed.Decode(&p)
		all = append(all, p)
	}
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	return all, nil
}

// loadTestCode calls visit for the test files of the system tier, and for the packages of their helpers.
// It compiles no test.
func loadTestCode(visit func(dir string, file *ast.File, info *types.Info) error) error {
	packages, err := list("./...")
	if err != nil {
		return err
	}
	var imports []string
	for _, p := range packages {
		imports = slices.Concat(imports, p.Imports, p.TestImports, p.XTestImports)
	}
	slices.Sort(imports)
	compiled, err := list(append([]string{"-export"}, slices.Compact(imports)...)...)
	if err != nil {
		return err
	}
	exports := map[string]string{}
	for _, p := range compiled {
		exports[p.ImportPath] = p.Export
	}
	positions := token.NewFileSet()
	config := types.Config{
		Importer: importer.ForCompiler(positions, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }),
		// An external test misses the names of export_test.go. The compiler reports real errors.
		Error: func(error) {},
	}
	for _, p := range packages {
		if len(p.TestGoFiles) == 0 && !slices.Contains(p.Imports, "testing") {
			p.GoFiles = nil
		}
		for path, names := range map[string][]string{p.ImportPath: slices.Concat(p.GoFiles, p.TestGoFiles), p.ImportPath + "_test": p.XTestGoFiles} {
			var files []*ast.File
			for _, name := range names {
				file, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
				if err != nil {
					return err
				}
				files = append(files, file)
			}
			info := &types.Info{Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}}
			_, _ = config.Check(path, positions, files, info)
			for i, file := range files {
				if !strings.HasSuffix(names[i], "_test.go") && !slices.Contains(p.Imports, "testing") {
					continue
				}
				if err := visit("."+strings.TrimPrefix(p.ImportPath, module), file, info); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
