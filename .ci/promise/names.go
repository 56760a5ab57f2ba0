package main

import (
	"cmp"
	"errors"
	"go/types"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// A name is a package's declaration, or one of its fields or methods.
type name struct{ importPath, declaration, member string }

func (n name) String() string {
	return strings.TrimSuffix(path.Base(n.importPath)+"."+n.declaration+"."+n.member, ".")
}

// A promise maps each promised name to its declaration in the release.
type promise map[name]types.Object

func (p promise) names() (all []string) {
	for n := range p {
		all = append(all, n.String())
	}
	slices.Sort(all)
	return all
}

var (
	exportedWord = regexp.MustCompile(`(?:\b(\w+)\.)?\b([A-Z]\w*)`)
	// The standard library calls these methods, so a program uses them without naming them.
	implicitMethod = regexp.MustCompile(`^(Error|Unwrap|Is|As|String|(Unm|M)arshal(JSON|Text))$`)
	// The manual promises a method of client.Client for every request of the protocol.
	requestMethod = regexp.MustCompile(`^func \(\*client\.Client\)\.\w+\(ctx context\.Context(, \w+ wire\.\w+)?\)`)
)

// A derivation collects the names that a manual shows, and the types and constants that they reach.
type derivation struct {
	promise
	broken []string        // the accepted breaks, which reach nothing
	called map[string]bool // the methods that the samples use
	words  map[string]bool // the words of the manual's code
}

func derivePromise(m manual, broken []string) (promise, error) {
	d := derivation{promise{}, broken, map[string]bool{}, map[string]bool{}}
	var shown []types.Object
	for dir, importPaths := range m.sampleDirs() {
		samples, err := load(filepath.Join(m.root, dir), packages.NeedSyntax|packages.NeedTypesInfo, importPaths)
		if err != nil {
			return nil, err
		}
		for _, sample := range samples {
			shown = slices.AppendSeq(shown, maps.Values(sample.TypesInfo.Uses))
		}
	}
	var importPaths []string
	for _, dir := range promisedPackages {
		if exists(filepath.Join(m.root, dir)) { // a package can be newer than the release
			importPaths = append(importPaths, path.Join(module, dir))
		}
	}
	loaded, err := load(m.root, 0, importPaths)
	if err != nil {
		return nil, err
	}
	scopes := map[string]*types.Scope{}
	for _, p := range loaded {
		scopes[p.Name] = p.Types.Scope()
	}
	var roots []types.Object
	for _, object := range shown {
		if f, isFunc := object.(*types.Func); isFunc && f.Signature().Recv() != nil {
			d.called[f.Origin().FullName()] = true
		} else if p := object.Pkg(); p != nil && slices.Contains(importPaths, p.Path()) && object.Parent() == p.Scope() {
			roots = append(roots, scopes[p.Name()].Lookup(object.Name()))
		}
	}
	for _, word := range exportedWord.FindAllStringSubmatch(strings.Join(m.code, "\n"), -1) {
		d.words[word[2]] = true
		// Only the pages about the client libraries leave out the package.
		if scope := scopes[cmp.Or(word[1], "client")]; scope != nil {
			roots = append(roots, scope.Lookup(word[2]))
		}
	}
	// The manual names some of the client's errors, and adds "and the like".
	for _, word := range scopes["client"].Names() {
		if strings.HasPrefix(word, "Err") {
			roots = append(roots, scopes["client"].Lookup(word))
		}
	}
	for _, object := range roots {
		if object != nil {
			d.add(object)
		}
	}
	return d.promise, nil
}

// load returns packages of the module in dir with their types.
func load(dir string, mode packages.LoadMode, importPaths []string) ([]*packages.Package, error) {
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: mode | packages.NeedName | packages.NeedTypes}, importPaths...)
	for _, p := range loaded {
		for _, problem := range p.Errors {
			err = errors.Join(err, problem)
		}
	}
	return loaded, err
}

func (d derivation) add(object types.Object) {
	if object.Pkg() == nil || !strings.HasPrefix(object.Pkg().Path(), module+"/") {
		return
	}
	n := name{object.Pkg().Path(), object.Name(), ""}
	if d.promise[n] != nil {
		return
	}
	d.promise[n] = object
	if _, isType := object.(*types.TypeName); !isType {
		d.reach(object.Type())
		return
	}
	t := instantiate(object.Type())
	d.reach(types.Unalias(t))
	d.reach(t.Underlying())
	for _, member := range members(t) {
		if f, isMethod := member.(*types.Func); isMethod && !d.isShown(f) {
			continue
		}
		n.member = member.Name()
		d.promise[n] = member
		if !slices.Contains(d.broken, n.String()) {
			d.reach(member.Type())
		}
	}
	scope := object.Pkg().Scope()
	for _, word := range scope.Names() {
		if c, isConstant := scope.Lookup(word).(*types.Const); isConstant && c.Exported() && types.Identical(c.Type(), t) {
			d.add(c)
		}
	}
}

func (d derivation) isShown(method *types.Func) bool {
	signature := types.ObjectString(method, (*types.Package).Name)
	isNamed := d.words[method.Name()] && !strings.Contains(signature, "embedded.Node)")
	isDeclaredByInterface := types.IsInterface(method.Signature().Recv().Type())
	return isNamed || isDeclaredByInterface || d.called[method.Origin().FullName()] ||
		implicitMethod.MatchString(method.Name()) || requestMethod.MatchString(signature)
}

// instantiate replaces the parameters of a generic type, which apidiff cannot compare apart from their type.
func instantiate(t types.Type) types.Type {
	generic, isNamed := t.(*types.Named)
	if !isNamed || generic.TypeParams().Len() == 0 {
		return t
	}
	arguments := slices.Repeat([]types.Type{types.Typ[types.UnsafePointer]}, generic.TypeParams().Len())
	instance, _ := types.Instantiate(nil, generic, arguments, false) // only validation can fail
	return instance
}

// members returns the exported fields and methods of t. It includes the promoted methods, whereas
// promoted fields are reached through the embedded field.
func members(t types.Type) (all []types.Object) {
	if s, isStruct := t.Underlying().(*types.Struct); isStruct {
		for field := range s.Fields() {
			all = append(all, field)
			if field.Embedded() && !field.Exported() {
				all = append(all, members(field.Type())...)
			}
		}
	}
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		all = append(all, method.Obj())
	}
	return slices.DeleteFunc(all, func(member types.Object) bool { return !member.Exported() })
}

// reach adds the exported types that t consists of. The members of a struct or an interface are left to add.
func (d derivation) reach(t types.Type) {
	switch t := t.(type) {
	case interface {
		Obj() *types.TypeName
		TypeArgs() *types.TypeList
	}:
		if t.Obj().Exported() {
			d.add(t.Obj())
		}
		for argument := range t.TypeArgs().Types() {
			d.reach(argument)
		}
	case *types.Map:
		d.reach(t.Key())
		d.reach(t.Elem())
	case interface{ Elem() types.Type }:
		d.reach(t.Elem())
	case *types.Signature:
		for _, tuple := range []*types.Tuple{t.Params(), t.Results()} {
			for v := range tuple.Variables() {
				d.reach(v.Type())
			}
		}
	}
}
