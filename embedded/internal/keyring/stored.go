package keyring

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/atomicfile"
)

func storedFile(h *home.Home) string { return filepath.Join(h.Dir(), "keyring-keys") }

// ReadStored returns the public keys that the keyring had when the node last read or wrote it. It
// returns nil if the node has never done so, or no longer maintains a keyring.
func ReadStored(h *home.Home) []string {
	text, err := os.ReadFile(storedFile(h))
	if err != nil {
		return nil
	}
	return strings.Fields(string(text))
}

// WriteStored sets the result of [ReadStored].
func WriteStored(h *home.Home, public []string) error {
	if len(public) > 0 {
		return atomicfile.Write(storedFile(h), []byte(strings.Join(public, "\n")+"\n"), 0o600)
	}
	if err := os.Remove(storedFile(h)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
