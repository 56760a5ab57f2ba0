package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/hint"
)

// add writes the example's operation file to a data directory, and returns its path. It never
// replaces a file. If the directory already has the operation, add returns that file instead.
func (n exampleName) add(bundled fs.FS, dir string) (file string, isNew bool, err error) {
	h, err := home.Open(dir, "")
	if err != nil {
		return "", false, err
	}
	if _, err := os.Stat(h.PolicyFile()); errors.Is(err, fs.ErrNotExist) { // the node would ignore the file
		return "", false, clierr.Hint(fmt.Errorf("the example was not added, because %s does not hold the ledger's rules", dir),
			"run this command with an empty directory, and copy the operation file to the directory that has policy.cedar")
	}
	files, _, err := h.OperationFiles()
	if err != nil {
		return "", false, err
	}
	for _, file := range files {
		if n.isDefinedBy(file) {
			return file, false, nil
		}
	}
	file = filepath.Join(h.OperationsDir(), string(n)+".yaml")
	if _, err := os.Lstat(file); err == nil {
		return "", false, clierr.Hint(fmt.Errorf("the example was not added, because %s exists, and is not a valid operation named %s", file, n),
			"rename that file and repeat the command, or check it: effectd operation check %s", hint.Quote(file))
	}
	if err := n.write(bundled, dir, file); err != nil {
		return "", false, fmt.Errorf("the ledger exists, but writing the example failed: %w", err)
	}
	return file, true, nil
}

func (n exampleName) isDefinedBy(file string) bool {
	text, err := os.ReadFile(file)
	if err != nil {
		return false
	}
	c, err := operation.Propose(file, text)
	return err == nil && string(c.Name) == string(n)
}

// write creates the operation file, and the directory that the operation uses.
func (n exampleName) write(bundled fs.FS, dir, file string) (err error) {
	uses := filepath.Join(dir, "notes")
	text := []byte(strings.Replace(NoteContract, "ROOT", strconv.Quote(uses), 1))
	if n != noteExample {
		uses = filepath.Join(dir, "secrets")
		text, err = fs.ReadFile(bundled, "contracts/"+string(n)+".yaml")
	}
	if err := errors.Join(err, atomicfile.MkdirAll(uses, 0o700), atomicfile.MkdirAll(filepath.Dir(file), 0o700)); err != nil {
		return err
	}
	return atomicfile.Write(file, text, 0o600)
}
