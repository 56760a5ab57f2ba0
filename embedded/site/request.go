package site

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// A command requests a data directory from its node by holding a shared lock on this file. The
// request therefore ends with the command, even if that is killed.
const requestLockFile = "ledger.json"

const (
	// RequestPollInterval is how often a command and a node check whether the other has finished.
	RequestPollInterval = 50 * time.Millisecond
	// yieldTimeout is longer than a node's default shutdown budget.
	yieldTimeout = time.Minute
)

// CanYield reports whether a node with the given verdict gives up its directory on request. A twin
// does not, because its restart would displace the process that has its identity.
func CanYield(cause wire.Cause) bool { return cause != "" && cause != wire.CauseTwin }

// IsRequested reports whether a command has requested a data directory.
func IsRequested(dir string) bool {
	unlock, err := lockRequestFile(dir, unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		unlock()
	}
	return errors.Is(err, unix.EWOULDBLOCK)
}

func lockRequestFile(dir string, how int) (unlock func(), err error) {
	f, err := os.Open(filepath.Join(dir, requestLockFile))
	if err != nil {
		return nil, err
	}
	// A forked child shares the open file until it calls exec, so closing it may not unlock it.
	unlock = func() { _, _ = unix.Flock(int(f.Fd()), unix.LOCK_UN), f.Close() }
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Flock(int(f.Fd()), how)
	}
	if err != nil {
		unlock()
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return unlock, nil
}

// RequestDirectory is like [OpenDirectory], but takes the directory from a node that is not writing.
// That node starts again when the directory is released.
func RequestDirectory(ctx context.Context, o Options) (*Directory, error) {
	d, err := OpenDirectory(o)
	if !errors.Is(err, home.ErrLocked) {
		return d, err
	}
	switch node, unread := nodefile.Read(o.Data); {
	case unread != nil:
		return nil, err
	case !CanYield(node.Cause):
		return nil, fmt.Errorf("%w; that node is not waiting for a repair, so check effectd ledger status, or stop it first", err)
	}
	withdraw, err := lockRequestFile(o.Data, unix.LOCK_SH)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	for d, err = OpenDirectory(o); errors.Is(err, home.ErrLocked) && wait.For(ctx, RequestPollInterval); {
		d, err = OpenDirectory(o)
	}
	if err != nil {
		withdraw()
		return nil, fmt.Errorf("wait for the node to release its directory: %w", err)
	}
	d.withdrawRequest = withdraw
	return d, nil
}
