package e2e

import (
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A list of packages shows only the first sentence of each, so that sentence must warn of every
// importable package that is not meant for users.
func TestPackagesSayWhoShouldImportThem(t *testing.T) {
	t.Parallel()
	forUsers := []string{"embedded", "events", "events/checkpoint", "events/client", "events/wire"}
	warning := regexp.MustCompile(`^Package \w+, which (only effectd should import,|users import only to) `)
	synopses := map[string]string{}
	err := fs.WalkDir(os.DirFS(repoDir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && slices.Contains([]string{".ci", ".git", ".venv", "bin", "docs", "internal", "node_modules", "testdata"}, entry.Name()) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path.Join(repoDir, name), nil, parser.PackageClauseOnly|parser.ParseComments)
		if err == nil && file.Name.Name != "main" {
			synopses[path.Dir(name)] += new(doc.Package).Synopsis(file.Doc.Text())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range forUsers {
		if synopses[dir] == "" || warning.MatchString(synopses[dir]) {
			t.Errorf("first sentence of %s = %q, want one without a warning", dir, synopses[dir])
		}
		delete(synopses, dir)
	}
	for dir, synopsis := range synopses {
		if !warning.MatchString(synopsis) {
			t.Errorf("first sentence of %s = %q, want a match for %s", dir, synopsis, warning)
		}
	}
}
