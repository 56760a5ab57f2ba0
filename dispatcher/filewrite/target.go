package filewrite

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A target identifies the file to write by its name and its open parent directory, which is under
// the root. Once the directory has been opened, its path is never resolved again.
type target struct {
	parent *os.Root
	dir    *os.File // the same directory as parent, opened for flock and fsync
	name   string
	temp   string // name of the temporary file, or empty if there is none
	staged fs.FileInfo
	// network reports whether other machines may write to the directory.
	network func(dir *os.File) (bool, error)
}

func openTarget(w Write) (*target, error) {
	root, err := os.OpenRoot(w.Root)
	if err != nil {
		return nil, newIOError("open the root directory", err)
	}
	defer root.Close()
	parent, err := root.OpenRoot(filepath.Dir(w.Path))
	if err != nil {
		return nil, classifyOpenError("open the directory", err)
	}
	dir, err := parent.Open(".")
	if err != nil {
		parent.Close()
		return nil, newIOError("open the directory", err)
	}
	return &target{parent: parent, dir: dir, name: filepath.Base(w.Path), network: isOnNetworkFS}, nil
}

// classifyOpenError distinguishes the error for a path that escapes the root from other errors.
// Package os does not export that error, but it can be recognized because it is the only error from
// [os.Root] that is not an errno.
func classifyOpenError(op string, err error) error {
	var errno unix.Errno
	if e := stripPathFromError(err); !errors.As(e, &errno) {
		return &notWrittenError{fault: FaultEscape, message: op, err: e}
	}
	return newIOError(op, err)
}

func (t *target) close() {
	t.dir.Close()
	t.parent.Close()
}

// checkAbsent returns an error if the name exists, even as a dangling symbolic link.
func (t *target) checkAbsent() error {
	_, err := t.parent.Lstat(t.name)
	switch {
	case err == nil:
		return newNotWrittenError(FaultExists, "the file already exists")
	case errors.Is(err, fs.ErrNotExist):
		return nil
	default:
		return newIOError("stat the file", err)
	}
}

// checkContent returns an error unless the target is a regular file with the given digest.
func (t *target) checkContent(ctx context.Context, digest string) (fs.FileInfo, error) {
	seen, err := t.parent.Lstat(t.name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, newNotWrittenError(FaultAbsent, "the file does not exist")
	case err != nil:
		return nil, newIOError("stat the file", err)
	case !seen.Mode().IsRegular():
		return nil, newNotWrittenError(FaultNotRegular, "the path is not a regular file")
	}
	// Without O_NONBLOCK, the open would block if a FIFO had replaced the file in the meantime.
	file, err := t.parent.OpenFile(t.name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, newIOError("open the file", err)
	}
	defer file.Close()
	opened, err := file.Stat()
	if err != nil {
		return nil, newIOError("stat the file", err)
	}
	if !os.SameFile(seen, opened) {
		return nil, newNotWrittenError(FaultMismatch, "the file is being replaced by another writer")
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, &contextReader{ctx, file}); err != nil {
		if ctx.Err() != nil {
			return nil, newNotWrittenError(FaultDeadline, "canceled while reading the file")
		}
		return nil, newIOError("read the file", err)
	}
	if hex.EncodeToString(hash.Sum(nil)) != digest {
		return nil, newNotWrittenError(FaultMismatch, "the file's content does not match the precondition")
	}
	return opened, nil
}

// A contextReader checks for cancellation before each read.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c *contextReader) Read(b []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(b)
}

// writeTempFile durably writes the content to a temporary file in the target's directory.
func (t *target) writeTempFile(w Write) error {
	temp := tempFilePrefix + rand.Text() + tempFileSuffix
	file, err := t.parent.OpenFile(temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return newIOError("create the temporary file", err)
	}
	t.temp = temp
	if err := errors.Join(t.writeContent(file, w), file.Close()); err != nil {
		t.removeTempFile()
		return newIOError("write the temporary file", err)
	}
	return nil
}

func (t *target) writeContent(file *os.File, w Write) error {
	if _, err := file.Write(w.Content); err != nil {
		return stripPathFromError(err)
	}
	mode := w.Mode
	if mode == 0 {
		mode = 0o600
	}
	if err := file.Chmod(mode); err != nil {
		return stripPathFromError(err)
	}
	if err := file.Sync(); err != nil {
		return stripPathFromError(err)
	}
	var err error
	t.staged, err = file.Stat()
	return err
}

// removeTempFile removes the temporary file if it still exists. Errors are ignored, because a
// leftover temporary file is harmless (invariant W7).
func (t *target) removeTempFile() {
	if t.temp != "" {
		_ = t.parent.Remove(t.temp)
		t.temp = ""
	}
}

// isStagedFile reports whether the target's name refers to the same file that was written as the
// temporary file, which means that the link or rename took effect.
func (t *target) isStagedFile() (bool, error) {
	now, err := t.parent.Lstat(t.name)
	switch {
	case err == nil:
		return os.SameFile(now, t.staged), nil
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	default:
		return false, fmt.Errorf("stat the file after moving it: %w", stripPathFromError(err))
	}
}

// sync makes the directory entry durable.
func (t *target) sync() error {
	if err := t.dir.Sync(); err != nil {
		return fmt.Errorf("fsync the directory: %w", stripPathFromError(err))
	}
	return nil
}
