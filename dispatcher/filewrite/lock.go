package filewrite

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// lockFileName is the name of the file that writers lock, with a byte-range lock, to exclude
// writers on other machines. The file is never removed. If it were, a second writer could create
// and lock a new file while the first writer still held the lock on the old one.
const lockFileName = ".effectd-lock"

// lock locks the directory with flock. On a network file system, flock is local to this machine, so
// lock also takes a byte-range lock, which the file server enforces.
func (t *target) lock(ctx context.Context) (unlock func(), err error) {
	fd := int(t.dir.Fd())
	if err := acquireLock(ctx, func() error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) }); err != nil {
		return nil, classifyLockError(err)
	}
	free := func() { _ = unix.Flock(fd, unix.LOCK_UN) }
	network, err := t.network(t.dir)
	if err == nil && !network {
		return free, nil
	}
	var file *os.File
	if err == nil {
		file, err = t.lockAcrossMachines(ctx)
	}
	if err != nil {
		free()
		return nil, err
	}
	return func() { file.Close(); free() }, nil
}

// lockAcrossMachines opens the lock file, takes a byte-range lock on it, and returns it. Closing
// the file releases the lock.
func (t *target) lockAcrossMachines(ctx context.Context) (*os.File, error) {
	for {
		file, err := t.parent.OpenFile(lockFileName, os.O_CREATE|os.O_RDWR|unix.O_NONBLOCK, 0o666)
		if err != nil {
			return nil, newIOError("cannot open "+lockFileName+" (it must be writable by every node that replaces files in this directory)", err)
		}
		if err := acquireLock(ctx, func() error { return lockRange(file) }); err != nil {
			file.Close()
			return nil, classifyLockError(err)
		}
		current, err := t.isCurrentLockFile(file)
		if err == nil && current {
			return file, nil
		}
		file.Close()
		if err != nil {
			return nil, err
		}
	}
}

// isCurrentLockFile reports whether the open file is still the directory's lock file. It reopens
// the directory first, because an NFS client revalidates its cache on open and may otherwise show
// files that another machine has replaced.
func (t *target) isCurrentLockFile(file *os.File) (bool, error) {
	dir, err := t.parent.Open(".")
	if err != nil {
		return false, newIOError("open the directory", err)
	}
	dir.Close()
	opened, err := file.Stat()
	if err != nil {
		return false, newIOError("stat "+lockFileName, err)
	}
	now, err := t.parent.Lstat(lockFileName)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, newIOError("stat "+lockFileName, err)
	case !now.Mode().IsRegular():
		return false, newNotWrittenError(FaultIO, lockFileName+" is not a regular file; remove it so that effectd can recreate it")
	}
	return os.SameFile(now, opened), nil
}

// acquireLock calls try repeatedly until the lock is acquired. It polls because a blocking lock
// call cannot be canceled. The wait is normally short, because a writer holds the lock only long
// enough to compare and rename one file.
func acquireLock(ctx context.Context, try func() error) error {
	for wait := time.Millisecond; ; wait = min(2*wait, 16*time.Millisecond) {
		err := try()
		if !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EACCES) && !errors.Is(err, unix.EINTR) {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(wait):
		}
	}
}

// classifyLockError converts the error from a failed lock attempt to a notWrittenError.
func classifyLockError(err error) error {
	var errno unix.Errno
	if !errors.As(err, &errno) {
		return newNotWrittenError(FaultDeadline, "canceled while waiting for another writer to release the directory lock")
	}
	return newIOError("cannot lock the directory (mount its file system with lock support, or store the file elsewhere)", err)
}
