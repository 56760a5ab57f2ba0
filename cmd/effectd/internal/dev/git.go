package dev

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// onlyRules is a .gitignore that lists what Git may see, so that it also hides the files of later releases.
const onlyRules = `# Only the rules belong in Git. The other files are secrets, or the state of one ledger.
*
!/.gitignore
!/policy.cedar
!/retired.yaml
!/operations/
!/operations/*.yaml
!/operations/*.yml
/operations/.*
`

// IsClone reports whether a directory has rules, but no trace of a ledger.
func IsClone(data string) bool {
	h, err := home.Inspect(data, "")
	if err != nil {
		return false
	}
	if remnant, err := home.FindRemnant(data); err != nil || remnant != "" {
		return false
	}
	operations, _, _ := h.OperationFiles()
	_, noPolicy := os.Stat(h.PolicyFile())
	return noPolicy == nil || len(operations) > 0
}

// HideState keeps the files of a future ledger out of Git.
func HideState(data string) error { return ignoreInGit(data, onlyRules) }

// ignoreInGit writes a .gitignore. An existing one keeps its lines, and gains `lines` only if it does not
// already hide those files.
func ignoreInGit(data, lines string) error {
	file := filepath.Join(data, ".gitignore")
	saved, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return atomicfile.Write(file, []byte(onlyRules), 0o644)
	}
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(saved)) {
		if slices.Contains([]string{"*", "/*", strings.TrimSpace(lines)}, strings.TrimRight(line, " \r\n")) {
			return nil
		}
	}
	// The owner's lines come last, so that their exceptions still apply.
	return atomicfile.Write(file, append([]byte(lines), saved...), 0o644)
}
