// Command print writes the exported API of every importable package as Go source without bodies,
// including every type that their signatures, fields and methods reach. It writes
// ../released, and is run from the root of a checkout of the newest release:
//
//	rm -r .ci/api/released && go run ./.ci/api/print .ci/api/released
package main

import (
	"bytes"
	"fmt"
	"go/format"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/effectd/effectd"

// generatedName matches the names that the compiler gives to unnamed results.
var generatedName = regexp.MustCompile(`#rv\d+`)

func main() {
	to := os.Args[1]
	packages := slices.DeleteFunc(goList("-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./..."),
		func(path string) bool { return strings.Contains(path+"/", "/internal/") })
	files := map[string]string{}
	for _, line := range goList(append([]string{"-export", "-deps", "-f", "{{.ImportPath}}={{.Export}}"}, packages...)...) {
		path, file, _ := strings.Cut(line, "=")
		files[path] = file
	}
	load := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	a := api{seen: map[types.Type]bool{}, objects: map[*types.Package]map[string]types.Object{}}
	for _, p := range packages {
		pkg, err := load.Import(p)
		if err != nil {
			log.Fatal(err)
		}
		if a.objects[pkg] == nil { // a package without exported names can be imported too
			a.objects[pkg] = map[string]types.Object{}
		}
		for _, name := range pkg.Scope().Names() {
			if o := pkg.Scope().Lookup(name); o.Exported() {
				a.add(o)
				a.reach(o.Type())
			}
		}
	}
	for pkg, objects := range a.objects {
		dir := filepath.Join(to, strings.TrimPrefix(pkg.Path(), module))
		text, err := format.Source(source(pkg, objects))
		if err == nil {
			err = os.MkdirAll(dir, 0o755)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "api.go"), text, 0o644)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}

// goList returns the lines that `go list` prints.
func goList(args ...string) []string {
	list := exec.Command("go", append([]string{"list"}, args...)...)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		log.Fatal("go list: ", err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// api collects the declarations that are reachable from the exported API.
type api struct {
	seen    map[types.Type]bool
	objects map[*types.Package]map[string]types.Object
}

func (a *api) add(o types.Object) {
	if a.objects[o.Pkg()] == nil {
		a.objects[o.Pkg()] = map[string]types.Object{}
	}
	a.objects[o.Pkg()][o.Name()] = o
}

func (a *api) reach(t types.Type) {
	if a.seen[t] {
		return
	}
	a.seen[t] = true
	switch t := t.(type) {
	case *types.Alias:
		if pkg := t.Obj().Pkg(); pkg != nil && strings.HasPrefix(pkg.Path(), module) {
			a.add(t.Obj()) // a signature prints its name
		}
		a.reach(types.Unalias(t))
	case *types.Named:
		for of := range t.TypeArgs().Types() {
			a.reach(of)
		}
		t = t.Origin()
		if t.Obj().Pkg() == nil || !strings.HasPrefix(t.Obj().Pkg().Path(), module) {
			return
		}
		a.add(t.Obj())
		for m := range t.Methods() {
			if m.Exported() {
				a.reach(m.Type())
			}
		}
		a.reach(t.Underlying())
	case *types.Struct:
		for f := range t.Fields() {
			if f.Exported() || f.Embedded() {
				a.reach(f.Type())
			}
		}
	case *types.Interface:
		for embedded := range t.EmbeddedTypes() {
			a.reach(embedded)
		}
		for m := range t.Methods() {
			a.reach(m.Type())
		}
	case *types.Signature:
		a.reach(t.Params())
		a.reach(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			a.reach(v.Type())
		}
	case *types.Map:
		a.reach(t.Key())
		a.reach(t.Elem())
	case interface{ Elem() types.Type }:
		a.reach(t.Elem())
	}
}

// source returns the source of a package that contains only the collected declarations.
func source(pkg *types.Package, objects map[string]types.Object) []byte {
	imports := map[string]string{}
	name := func(other *types.Package) string {
		if other == pkg {
			return ""
		}
		alias := other.Name()
		for strings.HasPrefix(other.Path(), module) && imports[alias] != "" && imports[alias] != other.Path() {
			alias += "_"
		}
		imports[alias] = other.Path()
		return alias
	}
	say := func(t types.Type) string { return generatedName.ReplaceAllString(types.TypeString(t, name), "_") }
	var body bytes.Buffer
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		switch o := objects[key].(type) {
		case *types.Const:
			of := ""
			if b, basic := o.Type().(*types.Basic); !basic || b.Info()&types.IsUntyped == 0 {
				of = say(o.Type())
			}
			fmt.Fprintf(&body, "const %s %s = %s\n", key, of, o.Val().ExactString())
		case *types.Var:
			fmt.Fprintf(&body, "var %s %s\n", key, say(o.Type()))
		case *types.Func:
			fmt.Fprintf(&body, "func %s%s { panic(0) }\n", key, strings.TrimPrefix(say(o.Type()), "func"))
		case *types.TypeName:
			if o.IsAlias() {
				fmt.Fprintf(&body, "type %s = %s\n", key, say(types.Unalias(o.Type())))
				continue
			}
			named := o.Type().(*types.Named)
			var with, of []string
			for p := range named.TypeParams().TypeParams() {
				with, of = append(with, p.Obj().Name()+" "+say(p.Constraint())), append(of, p.Obj().Name())
			}
			receiver := key
			fmt.Fprintf(&body, "\ntype %s", key)
			if len(with) > 0 {
				fmt.Fprintf(&body, "[%s]", strings.Join(with, ", "))
				receiver += "[" + strings.Join(of, ", ") + "]"
			}
			fmt.Fprintf(&body, " %s\n", definition(named.Underlying(), say))
			for m := range named.Methods() {
				if !m.Exported() {
					continue
				}
				pointer := ""
				if _, is := types.Unalias(m.Signature().Recv().Type()).(*types.Pointer); is {
					pointer = "*"
				}
				fmt.Fprintf(&body, "func (%s%s) %s%s { panic(0) }\n", pointer, receiver, m.Name(), strings.TrimPrefix(say(m.Type()), "func"))
			}
		}
	}
	var out bytes.Buffer
	fmt.Fprintf(&out, "// Code generated by .ci/api/print. DO NOT EDIT.\n\npackage %s\n\nimport (\n", pkg.Name())
	for _, alias := range slices.Sorted(maps.Keys(imports)) {
		fmt.Fprintf(&out, "%s %q\n", alias, imports[alias])
	}
	fmt.Fprintf(&out, ")\n\n%s", body.Bytes())
	return out.Bytes()
}

// definition returns a type's definition without the parts that other packages cannot use.
func definition(t types.Type, say func(types.Type) string) string {
	s, is := t.(*types.Struct)
	if !is {
		return say(t)
	}
	var out strings.Builder
	hidden := false
	out.WriteString("struct {\n")
	for i := range s.NumFields() {
		f := s.Field(i)
		switch {
		case !f.Exported() && !f.Embedded(): // an embedded type may promote exported names
			hidden = true
			continue
		case !f.Embedded():
			out.WriteString(f.Name() + " ")
		}
		out.WriteString(say(f.Type()))
		if tag := s.Tag(i); tag != "" {
			fmt.Fprintf(&out, " `%s`", tag)
		}
		out.WriteString("\n")
	}
	switch {
	case hidden && !types.Comparable(t):
		out.WriteString("_ []int\n")
	case hidden:
		out.WriteString("_ int\n")
	}
	return out.String() + "}"
}
