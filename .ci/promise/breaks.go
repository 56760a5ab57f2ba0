package main

import (
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// findBreaks maps each promised name that the module in dir has removed or changed incompatibly to
// that change.
func (p promise) findBreaks(dir string) (map[string]string, error) {
	importPaths := map[string]bool{}
	for n := range p {
		importPaths[n.importPath] = true
	}
	loaded, err := load(dir, 0, slices.Collect(maps.Keys(importPaths)))
	if err != nil {
		return nil, err
	}
	today := map[string]*types.Package{}
	for _, each := range loaded {
		today[each.PkgPath] = each.Types
	}
	for n, released := range p {
		if n.member == "" {
			undoMove(released, today[n.importPath].Scope().Lookup(n.declaration))
		}
	}
	breaks := map[string]string{}
	for n, released := range p {
		object := today[n.importPath].Scope().Lookup(n.declaration)
		if n.member != "" && object == nil {
			continue // the break is the type's
		}
		if n.member != "" {
			object, _, _ = types.LookupFieldOrMethod(instantiate(object.Type()), true, nil, n.member)
		}
		for _, change := range apidiff.Changes(isolate(released), isolate(object)).Changes {
			if !change.Compatible {
				_, breaks[n.String()], _ = strings.Cut(change.Message, ": ")
			}
		}
	}
	return breaks, nil
}

// undoMove gives a type its released name and package again if it has left an alias there. A program
// cannot notice such a move, but apidiff compares the paths.
func undoMove(released, today types.Object) {
	before, wasType := released.(*types.TypeName)
	alias, isType := today.(*types.TypeName)
	if !wasType || !isType || before.IsAlias() || !alias.IsAlias() {
		return
	}
	if moved, isNamed := types.Unalias(alias.Type()).(*types.Named); isNamed {
		*moved.Obj() = *types.NewTypeName(token.NoPos, alias.Pkg(), alias.Name(), moved)
	}
}

// isolate returns a package that declares only the object. Given the real packages, apidiff would
// compare the names that are not promised too, and not the fields of an alias for another package's type.
func isolate(object types.Object) *types.Package {
	p := types.NewPackage("promised", "promised")
	const name = "Name"
	switch object := object.(type) {
	case *types.Const:
		p.Scope().Insert(types.NewConst(token.NoPos, p, name, object.Type(), object.Val()))
	case *types.Var:
		p.Scope().Insert(types.NewVar(token.NoPos, p, name, object.Type()))
	case *types.Func:
		p.Scope().Insert(types.NewFunc(token.NoPos, p, name, object.Signature()))
	case *types.TypeName:
		p.Scope().Insert(types.NewVar(token.NoPos, p, name, withoutMembers(instantiate(object.Type()).Underlying())))
	}
	return p
}

// withoutMembers empties a struct or an interface, whose members are names of their own.
func withoutMembers(t types.Type) types.Type {
	switch t.(type) {
	case *types.Struct:
		return types.NewStruct(nil, nil)
	case *types.Interface:
		return types.NewInterfaceType(nil, nil)
	}
	return t
}
