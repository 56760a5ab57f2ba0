package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/effectd/effectd/events/objectstore"
)

// The `dir` of an archive is either a directory or an s3:// URL. The functions in this file read
// and remove files in both. They take no context, because the requests have their own timeouts.

// pathOf returns the path or URL of a file in an archive.
func pathOf(dir, name string) string {
	if objectstore.IsURL(dir) {
		return strings.TrimSuffix(dir, "/") + "/" + name
	}
	return filepath.Join(dir, name)
}

// listNames returns the names of the files that begin with a prefix.
func listNames(dir, prefix string) (names []string, err error) {
	if objectstore.IsURL(dir) {
		return listObjects(dir, prefix, "", 0)
	}
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if strings.HasPrefix(f.Name(), prefix) {
			names = append(names, f.Name())
		}
	}
	return names, err
}

// scanDirectory yields the names in a directory in no particular order, and then any error.
func scanDirectory(dir string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		f, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0) // opening a pipe would block
		if err != nil {
			yield("", err)
			return
		}
		defer f.Close()
		for err == nil {
			var names []string
			names, err = f.Readdirnames(256)
			for _, name := range names {
				if !yield(name, nil) {
					return
				}
			}
		}
		if !errors.Is(err, io.EOF) {
			yield("", err)
		}
	}
}

func listObjects(url, prefix, after string, limit int) (names []string, err error) {
	b, err := objectstore.Open(url)
	if err != nil {
		return nil, err
	}
	objects, err := b.List(context.Background(), prefix, after, limit)
	for _, o := range objects {
		names = append(names, o.Name)
	}
	return names, err
}

func removeFile(dir, name string) error {
	if !objectstore.IsURL(dir) {
		return os.Remove(pathOf(dir, name))
	}
	b, err := objectstore.Open(dir)
	if err != nil {
		return err
	}
	return b.Delete(context.Background(), name)
}

// readSmallFile returns the contents of a small file. The `what` argument describes the file in errors.
func readSmallFile(dir, name, what string, limit int64) ([]byte, error) {
	if !objectstore.IsURL(dir) {
		f, _, err := openRegularFile(pathOf(dir, name), what)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return io.ReadAll(io.LimitReader(f, limit))
	}
	b, err := objectstore.Open(dir)
	if err != nil {
		return nil, err
	}
	text, err := b.Get(context.Background(), name)
	if errors.Is(err, os.ErrNotExist) {
		return nil, MissingFileError{what, pathOf(dir, name)}
	}
	return text, err
}

// An openedFile is an open file or object.
type openedFile struct {
	io.ReaderAt
	path  string
	size  int64
	close func()
}

// openForReading opens a file. The `what` argument describes the file in errors.
func openForReading(dir, name, what string) (openedFile, error) {
	path := pathOf(dir, name)
	if !objectstore.IsURL(dir) {
		f, size, err := openRegularFile(path, what)
		return openedFile{f, path, size, func() { _ = f.Close() }}, err
	}
	b, err := objectstore.Open(dir)
	if err != nil {
		return openedFile{}, err
	}
	found, err := b.List(context.Background(), name, "", 1)
	if err != nil {
		return openedFile{}, err
	}
	if len(found) == 0 || found[0].Name != name {
		return openedFile{}, MissingFileError{what, path}
	}
	return openedFile{objectReader{b, name}, path, found[0].Size, func() {}}, nil
}

type objectReader struct {
	bucket *objectstore.Bucket
	name   string
}

func (r objectReader) ReadAt(p []byte, offset int64) (int, error) {
	part, err := r.bucket.GetRange(context.Background(), r.name, offset, int64(len(p)))
	return copy(p, part), err
}

// openRegularFile opens a regular file and also returns its size. The `what` argument describes the
// file in error messages.
func openRegularFile(path, what string) (*os.File, int64, error) {
	info, err := os.Stat(path) // stat before opening, because opening a pipe would block
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, 0, MissingFileError{what, path}
	case err != nil:
		return nil, 0, err
	case !info.Mode().IsRegular():
		return nil, 0, fmt.Errorf("%s %s is not a regular file", what, path)
	}
	f, err := os.Open(path)
	return f, info.Size(), err
}

// A MissingFileError reports that a file of the archive does not exist.
type MissingFileError struct {
	Kind string // "segment" or "manifest"
	Path string
}

func (e MissingFileError) Error() string {
	if objectstore.IsURL(e.Path) {
		return e.Kind + " " + e.Path + " is missing; check the URL, or restore the object from a copy of the archive"
	}
	return e.Kind + " " + e.Path + " is missing; mount the archive directory, or restore the file from a copy of the archive"
}

// Unwrap returns [os.ErrNotExist].
func (MissingFileError) Unwrap() error { return os.ErrNotExist }
