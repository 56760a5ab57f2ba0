package main

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestSelection(t *testing.T) {
	t.Chdir(t.TempDir())
	const imports = `import ("testing"; "` + tiertest + `"; "` + module + `/harness")` + "\n"
	for name, text := range map[string]string{
		"go.mod": "module " + module + "\ngo 1.27",
		"events/testkit/tiertest/tiertest.go": `package tiertest; import "testing"
			func System(t testing.TB) { t.Skip() }
			func Soak(t testing.TB)   { t.Skip() }
			func Pick(...int)         {}`,
		"harness/harness.go": `package harness; import "testing"
			type Browser struct{ *testing.T }
			func (b Browser) Open() { b.Skipf("") }
			func (b Browser) Name() {}`,
		"p/external_test.go": "package p_test\n" + imports + `
			func TestExternal(t *testing.T) { tiertest.System(t); _ = harness.Browser{} }`,
		"p/p_test.go": "package p\n" + imports + `
			func TestSystem(t *testing.T)    { t.Run("", func(t *testing.T) { tiertest.System(t) }) }
			func TestSized(t *testing.T)     { tiertest.Pick(1, 2, 3) }
			func TestMaySkip(t *testing.T)   { fixture{}.start(t) }
			func TestHarness(t *testing.T)   { harness.Browser{T: t}.Open() }
			func TestInterface(t *testing.T) { interface{ start(*testing.T) }(nil).start(t) }
			func TestVariable(t *testing.T)  { cases[0](t) }

			func TestPlain(t *testing.T)     { sized(); harness.Browser{T: t}.Name() }
			func TestSameNames(t *testing.T) { require := other{}; require.start(t) }
			func TestSoak(t *testing.T)      { tiertest.Soak(t); require(t) }

			type fixture struct{}
			type other struct{}
			var cases = []func(*testing.T){require}
			func (fixture) start(t *testing.T) { require(t) }
			func (other) start(*testing.T)     {}
			func require(t *testing.T)         { t.Skip() }
			func sized()                       { tiertest.Pick(1, 2, 3) }`,
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	s := newSuite()
	if err := loadTestCode(func(dir string, file *ast.File, info *types.Info) error { s.add(dir, file, info); return nil }); err != nil {
		t.Fatal(err)
	}
	want := []string{"TestExternal", "TestHarness", "TestInterface", "TestMaySkip", "TestSized", "TestSystem", "TestVariable"}
	if got := s.selectTests()["./p"]; !slices.Equal(got, want) {
		t.Errorf("selected %v, want %v", got, want)
	}
}

func TestTaggedFileNeedsTiers(t *testing.T) {
	for header, want := range map[string][]string{
		"":                            nil,
		"//go:build !race":            nil,
		"//go:build !system && !soak": nil,
		"//go:build system || soak":   {"TestPlain"},
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", header+`

			package p
			func TestMain(m *testing.M)   { m.Run() }
			func TestPlain(t *testing.T)  { helper() }
			func TestSystem(t *testing.T) { tiertest.System(t) }
			func TestSoak(t *testing.T)   { tiertest.Soak(t) }
			func helper()                 {}`, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		if got := findTestsWithoutTier(file); !slices.Equal(got, want) {
			t.Errorf("tests without a tier after %q = %v, want %v", header, got, want)
		}
	}
}
