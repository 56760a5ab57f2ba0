package main

import (
	"go/parser"
	"go/token"
	"slices"
	"testing"
)

func TestSelection(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "", `package p
		func TestPlain(t *testing.T)   { sized() }
		func TestSystem(t *testing.T)  { t.Run("", func(t *testing.T) { tiertest.System(t) }) }
		func TestSized(t *testing.T)   { tiertest.Pick(1, 2, 3) }
		func TestMaySkip(t *testing.T) { fixture{}.start(t) }
		func (fixture) start(t *testing.T) { require(t) }
		func require(t *testing.T)     { t.Skip() }
		func sized()                   { tiertest.Pick(1, 2, 3) }`, 0)
	if err != nil {
		t.Fatal(err)
	}
	s := suite{}
	s.add(file)
	if got, want := s.selectTests(), []string{"TestMaySkip", "TestSized", "TestSystem"}; !slices.Equal(got, want) {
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
