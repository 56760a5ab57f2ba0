package anchor

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/events"
)

// headFileName is the name of the file in the anchor directory that stores the last signed head.
// Like the anchor, this file must survive rebuilds, because a newly signed head must never
// contradict an earlier one.
const headFileName = "signed-head"

// SaveHead durably replaces the last signed head.
func SaveHead(fs vfs.FS, dir, signed string) error {
	content := string(events.DigestBytes([]byte(signed))) + "\n" + signed
	if err := writeAtomically(fs, dir, fs.PathJoin(dir, headFileName), []byte(content)); err != nil {
		return fmt.Errorf("save the signed head: %w", err)
	}
	return nil
}

// ForgetHead deletes the last signed head, so that the next head does not have to be consistent
// with it. Call it after the owner has confirmed that the log's history has changed.
func ForgetHead(fs vfs.FS, dir string) error {
	if err := fs.Remove(fs.PathJoin(dir, headFileName)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("delete the signed head: %w", err)
	}
	return nil
}

// LoadHead returns the last saved head, or "" if there is none. It returns [ErrDamaged] if the
// checksum does not match.
func LoadHead(fs vfs.FS, dir string) (string, error) {
	f, err := fs.Open(fs.PathJoin(dir, headFileName))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read the last signed head: %w", err)
	}
	defer f.Close()
	content, err := io.ReadAll(f)
	if err != nil {
		return "", fmt.Errorf("read the last signed head: %w", err)
	}
	sum, signed, _ := strings.Cut(string(content), "\n")
	if sum != string(events.DigestBytes([]byte(signed))) {
		return "", fmt.Errorf("last signed head: %w", ErrDamaged)
	}
	return signed, nil
}
