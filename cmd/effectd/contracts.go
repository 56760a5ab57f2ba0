package main

import (
	"embed"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/atomicfile"
)

// contracts contains the operation files that "init --example" can write.
//
//go:embed contracts/*.yaml
var contracts embed.FS

// contractNames returns the sorted names of the embedded contracts.
func contractNames() []string {
	files, err := contracts.ReadDir("contracts")
	if err != nil {
		panic(err) // cannot happen, because the directory is embedded in the binary
	}
	names := make([]string, len(files))
	for i, f := range files {
		names[i] = strings.TrimSuffix(f.Name(), ".yaml")
	}
	return names
}

// An exampleName is the name of an example operation that `init` can add to a new ledger.
type exampleName string

// noteExample is the default example because it does not require an external service.
const noteExample exampleName = "note"

// IsBool tells kong that the flag is valid without a value.
func (*exampleName) IsBool() bool { return true }

// Decode implements [kong.MapperValue]. It consumes the example name that follows the flag, if
// there is one.
func (n *exampleName) Decode(ctx *kong.DecodeContext) error {
	next := ctx.Scan.Peek()
	given := fmt.Sprint(next.Value)
	known := append(contractNames(), string(noteExample))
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

// write creates the example's operation file in a data directory and returns the file's path.
func (n exampleName) write(dir string) (string, error) {
	if n == noteExample {
		return writeNoteExample(dir)
	}
	text, err := contracts.ReadFile("contracts/" + string(n) + ".yaml")
	file := filepath.Join(dir, "operations", string(n)+".yaml")
	if err := errors.Join(err, atomicfile.Write(file, text, 0o600), atomicfile.MkdirAll(filepath.Join(dir, "secrets"), 0o700)); err != nil {
		return "", fmt.Errorf("the ledger was created, but writing the example failed: %w", err)
	}
	return file, nil
}

// secretPaths returns the paths of the files from which the node reads the example operation's
// secrets.
func (n exampleName) secretPaths(dir string) (files []string) {
	text, err := contracts.ReadFile("contracts/" + string(n) + ".yaml")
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
