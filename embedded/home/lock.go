package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrLocked is wrapped by the error that [Acquire] returns when another process holds the lock.
var ErrLocked = errors.New("another effectd process is using this directory")

// A Lock grants exclusive use of a directory (invariant H3). The kernel releases the lock when the
// process exits for any reason. Child processes do not inherit it.
type Lock struct{ file *os.File }

// Acquire locks a directory without blocking.
func Acquire(dir string) (*Lock, error) {
	f, err := tryLock(dir, unix.LOCK_EX)
	if err != nil {
		return nil, err
	}
	// The PID is written only for information. Mutual exclusion depends solely on the kernel's file
	// lock.
	err = f.Truncate(0)
	if err == nil {
		_, err = f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", dir, errors.Join(err, (&Lock{f}).Release()))
	}
	return &Lock{file: f}, nil
}

// Release releases the lock. It unlocks the file explicitly instead of only closing it, because a
// forked child process shares the open file until it calls exec.
func (l *Lock) Release() error {
	return errors.Join(unix.Flock(int(l.file.Fd()), unix.LOCK_UN), l.file.Close())
}

// Unlocked returns nil if no process holds the directory's lock. It tests the lock rather than the
// PID, because a killed process may linger as a zombie and PIDs are reused.
func Unlocked(dir string) error {
	f, err := tryLock(dir, unix.LOCK_SH)
	if err != nil {
		return err
	}
	return (&Lock{f}).Release()
}

func tryLock(dir string, how int) (*os.File, error) {
	f, err := flock(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, how|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, fmt.Errorf("lock %s: %w%s", dir, ErrLocked, describeLockHolder(dir))
	}
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return f, nil
}

func describeLockHolder(dir string) string {
	b, err := os.ReadFile(filepath.Join(dir, "lock"))
	if pid := strings.TrimSpace(string(b)); err == nil && pid != "" {
		return " (process " + pid + ")"
	}
	return ""
}

// flock opens a file or directory and locks it. Unlock it with [Lock.Release]. Unlike gofrs/flock, it
// returns the file, because SMB refuses a write to a locked file through another descriptor.
func flock(path string, flag, how int) (*os.File, error) {
	f, err := os.OpenFile(path, flag, secretMode)
	if err != nil {
		return nil, err
	}
	for {
		err = unix.Flock(int(f.Fd()), how)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
