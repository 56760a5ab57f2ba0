// Package atomicfile replaces files atomically and durably. After a crash, a file has either its
// old content or all of its new content.
//
// The new content is written to PATH.tmp first, so crashes leave at most one temporary file for
// each path. Callers must therefore not replace the same path concurrently.
package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
)

// Write replaces the file at path with content.
func Write(path string, content []byte, mode os.FileMode) error {
	return Replace(path, mode, func(f *os.File) error {
		_, err := f.Write(content)
		return err
	})
}

// Replace replaces the file at path with a new file, which the callback writes. If the callback
// fails, the old file is unchanged. The callback must not close the file.
func Replace(path string, mode os.FileMode, fill func(*os.File) error) error {
	temporary := path + ".tmp"
	// Do not reuse a temporary file left by a crash, because its permissions may be too broad.
	if err := os.Remove(temporary); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	if err = errors.Join(fill(f), f.Sync(), f.Close()); err == nil {
		err = os.Rename(temporary, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return Sync(filepath.Dir(path))
}

// MkdirAll is like [os.MkdirAll], but the directories that it creates survive a power failure.
func MkdirAll(path string, mode os.FileMode) error {
	path = filepath.Clean(path)
	parent := filepath.Dir(path)
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) || parent == path {
		return os.MkdirAll(path, mode)
	}
	if err := MkdirAll(parent, mode); err != nil {
		return err
	}
	if err := os.MkdirAll(path, mode); err != nil {
		return err
	}
	return Sync(parent)
}

// Sync flushes a file or a directory to disk.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
