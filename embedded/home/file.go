package home

import (
	"encoding/json/v2"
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

// readJSON decodes a file into v. It leaves v unchanged if the file does not exist.
func readJSON(file string, v any) (found bool, err error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		return false, fmt.Errorf("%s: %w", file, err)
	}
	return true, nil
}

// writeJSON replaces a file with the encoding of v, on one line.
func writeJSON(file string, v any, mode os.FileMode) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return atomicfile.Write(file, append(text, '\n'), mode)
}
