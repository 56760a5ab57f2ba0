package backupstore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/events/base/atomicfile"
)

// A backup without a keyring records that the owner saves the keys (invariant B17).
const (
	ownerKeysName = "keys-saved.txt"
	ownerKeysText = "This backup has no keyring, because the ledger's owner saves its keys.\n"
)

// OlderPrefix begins the name of a subdirectory that has an older generation.
const OlderPrefix = "before-"

func (d directory) isOlder() bool {
	own, _ := filepath.Abs(string(d))
	return strings.HasPrefix(filepath.Base(own), OlderPrefix)
}

// readShared reads a file that all generations share.
func (d directory) readShared(name string) ([]byte, error) {
	text, err := os.ReadFile(d.path(name))
	if errors.Is(err, fs.ErrNotExist) && d.isOlder() {
		return os.ReadFile(filepath.Join(string(d), "..", name))
	}
	return text, err
}

func (d directory) OwnerSavesKeys(context.Context) (bool, error) {
	return wasFound(d.readShared(ownerKeysName))
}

func (s objects) OwnerSavesKeys(ctx context.Context) (bool, error) {
	return wasFound(s.bucket.Get(ctx, ownerKeysName))
}

func wasFound(_ []byte, err error) (bool, error) {
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, unreachable(err)
}

func (d directory) RecordOwnerSavesKeys(context.Context) error {
	return unreachable(atomicfile.Write(d.path(ownerKeysName), []byte(ownerKeysText), 0o600))
}

func (s objects) RecordOwnerSavesKeys(ctx context.Context) error {
	return unreachable(s.bucket.Put(ctx, ownerKeysName, []byte(ownerKeysText)))
}
