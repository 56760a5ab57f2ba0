package home

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ledgerFiles are the entries of a data directory that belong to one ledger. The file "lock" is not
// among them, because a command that refuses the directory leaves it behind.
var ledgerFiles = []string{
	"ledger.json", "init-unfinished", "place.json", "basis.json", "marks.json", "anchor.json", "restored.json", "moved.json",
	"node.json", "refusals.json", "ends.json", "sightings.json", "needs-backup", "keyring-keys", "effectd.yaml", usersName,
	"consumers.json", "keys", "local-keys", "token", "metrics.token", "oauth", "undelivered", "node.log", "console-address",
	"nats", "projection", "tree", "anchor", "spool", "default-limits.json",
}

// FindRemnant returns the path of a file that shows that dir has had a ledger, or "" if there is none.
// The policy, the operations and their secrets show nothing, because a Git clone can have them too.
func FindRemnant(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	for _, e := range entries {
		if slices.Contains(ledgerFiles, e.Name()) || strings.HasPrefix(e.Name(), "reached-") {
			return filepath.Join(dir, e.Name()), nil
		}
	}
	return "", nil
}
