package node

import (
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/aggregate/operation"
)

// ContractNames returns the sorted names of the operation files that "init --example" can write.
func ContractNames(bundled fs.FS) []string {
	files, err := fs.Glob(bundled, "contracts/*.yaml")
	if err != nil {
		panic(err) // cannot happen, because the pattern is valid
	}
	names := make([]string, len(files))
	for i, f := range files {
		names[i] = strings.TrimSuffix(path.Base(f), ".yaml")
	}
	return names
}

// An exampleName is the name of an example operation that `init` can add to a ledger.
type exampleName string

// noteExample is the default example because it does not require an external service.
const noteExample exampleName = "note"

// ExampleOption returns the parser option that decodes "init --example".
func ExampleOption(bundled fs.FS) kong.Option {
	return kong.TypeMapper(reflect.TypeFor[exampleName](), exampleMapper{bundled})
}

type exampleMapper struct{ bundled fs.FS }

// IsBool tells kong that the flag is valid without a value.
func (exampleMapper) IsBool() bool { return true }

// Decode implements [kong.Mapper]. It consumes the example name that follows the flag, if there is
// one.
func (m exampleMapper) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	n := target.Addr().Interface().(*exampleName)
	next := ctx.Scan.Peek()
	given := fmt.Sprint(next.Value)
	known := append(ContractNames(m.bundled), string(noteExample))
	switch {
	case next.Type != kong.FlagValueToken && (next.Type != kong.UntypedToken || strings.HasPrefix(given, "-")):
		*n = noteExample
		return nil
	case slices.Contains(known, given):
		*n = exampleName(given)
	case given == "true":
		*n = noteExample
	case given != "false":
		return fmt.Errorf("unknown example %q; valid examples are %s", given, strings.Join(known, ", "))
	}
	ctx.Scan.Pop()
	return nil
}

// secretPaths returns the paths of the files from which the node reads the example operation's
// secrets.
func (n exampleName) secretPaths(bundled fs.FS, dir string) (files []string) {
	text, err := fs.ReadFile(bundled, "contracts/"+string(n)+".yaml")
	if err != nil {
		return nil
	}
	c, err := operation.Propose(string(n), text)
	if err != nil {
		return nil
	}
	for _, name := range c.OutgoingSecrets() {
		files = append(files, filepath.Join(dir, "secrets", name))
	}
	return files
}
