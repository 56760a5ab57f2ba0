package site

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// A command requests a data directory from its node by holding this lock in shared mode. The
// request therefore ends with the command, even if that is killed.
func newRequestLock(dir string) *flock.Flock {
	return flock.New(filepath.Join(dir, "ledger.json"), flock.SetFlag(os.O_RDONLY))
}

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
	lock := newRequestLock(dir)
	isFree, err := lock.TryLock()
	_ = lock.Unlock() // closes a file that was only read
	return !isFree && err == nil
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
	request := newRequestLock(o.Data)
	if err := request.RLock(); err != nil {
		return nil, fmt.Errorf("lock %s: %w", request.Path(), err)
	}
	withdraw := func() { _ = request.Unlock() }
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
