package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/events/base/atomicfile"
)

const (
	dirMode    = 0o700
	fileMode   = 0o644
	secretMode = 0o600
)

// makeDir durably creates a directory. Its parent must exist.
func makeDir(path string) error {
	if err := os.Mkdir(path, dirMode); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if info, err := os.Stat(path); err != nil {
		return err
	} else if !info.IsDir() {
		return fmt.Errorf("%s is not a directory", path)
	}
	return atomicfile.Sync(filepath.Dir(path))
}

// removeFile durably removes a file. A missing file is not an error.
func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return atomicfile.Sync(filepath.Dir(path))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
