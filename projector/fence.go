package projector

import (
	"errors"
	"io"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// errFenced is returned for writes to an abandoned store.
var errFenced = errors.New("the store has failed and is rejecting writes")

// A fence wraps a store's file system so that writes can be cut off. A failed store may still have
// running goroutines. Closing the fence rejects their writes, so that a new store can safely be
// opened in the same directory.
type fence struct {
	vfs.FS

	writing sync.RWMutex // read-locked during each write; guards the `closed` and `locks` fields
	closed  bool
	locks   []io.Closer
}

// close blocks all further writes and releases the file locks.
func (f *fence) close() {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.closed = true
	for _, l := range f.locks {
		_ = l.Close()
	}
	f.locks = nil
}

func (f *fence) guardWrite(work func() error) error {
	f.writing.RLock()
	defer f.writing.RUnlock()
	if f.closed {
		return errFenced
	}
	return work()
}

func (f *fence) open(work func() (vfs.File, error)) (file vfs.File, err error) {
	err = f.guardWrite(func() (err error) {
		file, err = work()
		return err
	})
	if err != nil {
		return nil, err
	}
	return &fencedFile{File: file, fence: f}, nil
}

func (f *fence) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.open(func() (vfs.File, error) { return f.FS.Create(name, c) })
}

func (f *fence) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return f.open(func() (vfs.File, error) { return f.FS.OpenReadWrite(name, c, o...) })
}

func (f *fence) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.open(func() (vfs.File, error) { return f.FS.ReuseForWrite(from, to, c) })
}

func (f *fence) Link(from, to string) error {
	return f.guardWrite(func() error { return f.FS.Link(from, to) })
}

func (f *fence) Rename(from, to string) error {
	return f.guardWrite(func() error { return f.FS.Rename(from, to) })
}

func (f *fence) Remove(name string) error {
	return f.guardWrite(func() error { return f.FS.Remove(name) })
}

func (f *fence) RemoveAll(name string) error {
	return f.guardWrite(func() error { return f.FS.RemoveAll(name) })
}

func (f *fence) MkdirAll(dir string, mode os.FileMode) error {
	return f.guardWrite(func() error { return f.FS.MkdirAll(dir, mode) })
}

// Unwrap implements [vfs.FS].
func (f *fence) Unwrap() vfs.FS { return f.FS }

// Lock acquires a file lock. The lock is released automatically when the fence is closed.
func (f *fence) Lock(name string) (io.Closer, error) {
	f.writing.Lock()
	defer f.writing.Unlock()
	if f.closed {
		return nil, errFenced
	}
	l, err := f.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	once := closerFunc(sync.OnceValue(l.Close))
	f.locks = append(f.locks, once)
	return once, nil
}

type closerFunc func() error

func (c closerFunc) Close() error { return c() }

// fencedFile is a file whose writes go through a fence.
type fencedFile struct {
	vfs.File
	fence *fence
}

func (f *fencedFile) Write(b []byte) (n int, err error) {
	err = f.fence.guardWrite(func() (err error) {
		n, err = f.File.Write(b)
		return err
	})
	return n, err
}

func (f *fencedFile) WriteAt(b []byte, at int64) (n int, err error) {
	err = f.fence.guardWrite(func() (err error) {
		n, err = f.File.WriteAt(b, at)
		return err
	})
	return n, err
}
