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
