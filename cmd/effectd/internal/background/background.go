// Package background starts and stops a node that outlives the command which needs it.
//
// The package maintains the following invariants:
//
//	B1  Callers take turns, by a lock on start.lock, so any number of them start one node. The lock
//	    also keeps their tests of the node's own lock from failing the node's start.
//	B2  A process counts as the node only while it holds the directory's lock. A PID alone proves
//	    nothing, because a killed node leaves its files behind.
//	B3  The console keeps its port, because a passkey works only at the address where it was
//	    registered.
//	B4  A node that is ready is not a descendant of its caller, because some MCP clients kill all
//	    descendants of their servers.
//	B5  Stop does not signal a node that is already stopping, because a second signal ends the node
//	    at once. The node and Stop both record a stop, under a lock on the file that records it.
package background

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/semver"
	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/cmd/effectd/internal/filelock"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/nodefile"
)

const (
	logName      = "node.log"
	maxLogBytes  = 8 << 20 // a longer log is renamed at the next start
	pollInterval = 10 * time.Millisecond
	timeout      = 2 * time.Minute // for a start, including the wait for other callers
	// stopTimeout covers the longest valid shutdown_budget, because the file may have changed since the node read it.
	stopTimeout = time.Hour + timeout
)

// A Node is the node of a data directory.
type Node struct {
	Home *home.Home
	Warn func(format string, args ...any)
	Env  []string // of a node that Start launches; by default, that of this process
}

// CheckStartable returns an error if the ledger's node needs flags that Start does not know.
func CheckStartable(h *home.Home) error {
	b, err := h.Basis()
	if err == nil && (h.Elsewhere() || !h.HoldsFiles() || b.Config != "") {
		return fmt.Errorf("the node of %s needs --nats or --config, so it cannot be started in the background", h.Dir())
	}
	return err
}

// Start returns the running node's information, and first starts the node if none is running.
func (n Node) Start(ctx context.Context) (info nodefile.Info, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	unlock, err := filelock.Lock(ctx, filepath.Join(n.Home.Dir(), "start.lock"))
	if err != nil {
		return info, err
	}
	defer unlock()
	for attempt := 1; ; attempt++ {
		info, isRunning, err := n.find(ctx)
		if isRunning || err != nil {
			return info, err
		}
		// Another command may have held the directory's lock for a moment.
		if info, err = n.launchDetached(ctx); err == nil || attempt == 5 || !logTextReportsLock(err) {
			return info, err
		}
	}
}

// logTextReportsLock reports whether the end of node.log, which the error of a launch quotes, shows that
// the directory was locked. The exit code of `serve` does not distinguish that failure.
func logTextReportsLock(err error) bool { return strings.Contains(err.Error(), home.ErrLocked.Error()) }

// find waits until the directory is unused, or its node is ready (invariant B2).
func (n Node) find(ctx context.Context) (info nodefile.Info, isRunning bool, err error) {
	for {
		busy := home.Unlocked(n.Home.Dir())
		if !errors.Is(busy, home.ErrLocked) {
			return nodefile.Info{}, false, busy
		}
		holder, _ := os.ReadFile(filepath.Join(n.Home.Dir(), "lock")) // on error, no PID matches
		if info, err = nodefile.Read(n.Home.Dir()); err == nil && strings.TrimSpace(string(holder)) == strconv.Itoa(info.PID) {
			return info, true, nil
		}
		if !wait.For(ctx, pollInterval) {
			return info, false, fmt.Errorf("wait for the node: %w", errors.Join(busy, ctx.Err()))
		}
	}
}

func ownProgram() (string, error) {
	program, err := os.Executable()
	// After an upgrade has replaced the program, Linux marks the old path.
	return strings.TrimSuffix(program, " (deleted)"), err
}

// IsInBackground reports whether the running node was launched by Start, and not by its owner or a
// service manager.
func (n Node) IsInBackground(info nodefile.Info) bool {
	log, err := os.Stat(filepath.Join(n.Home.Dir(), logName))
	if session, _ := unix.Getsid(info.PID); err != nil || session != info.PID {
		return false
	}
	if runtime.GOOS != "linux" {
		return true
	}
	out, err := os.Stat(fmt.Sprintf("/proc/%d/fd/1", info.PID))
	return err == nil && os.SameFile(log, out)
}

// IsOlder reports whether the program in a node's status is of an earlier version than this one.
func IsOlder(program string) bool {
	return semver.Compare("v"+strings.TrimPrefix(program, "effectd/"), "v"+site.Version) < 0
}

func openLog(path string) (log *os.File, size int, err error) {
	if info, err := os.Stat(path); err == nil && (info.Size() < maxLogBytes || os.Rename(path, path+".1") != nil) {
		size = int(info.Size())
	}
	log, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	return log, size, err
}

// Stop asks the node to shut down, and waits until it has released the directory. It reports
// whether a node was running.
func (n Node) Stop(ctx context.Context) (wasRunning bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	unlock, err := filelock.Lock(ctx, filepath.Join(n.Home.Dir(), "start.lock"))
	if err != nil {
		return false, err
	}
	defer unlock()
	info, isRunning, err := n.find(ctx)
	switch {
	case !isRunning:
		return false, err
	case info.PID <= 1:
		return true, errors.New("the node runs in a container; stop the container instead")
	}
	if err := n.signalOnce(ctx, info.PID); err != nil {
		return true, err
	}
	if err := n.awaitExit(ctx, info.PID); err != nil {
		return true, err
	}
	ClearStopping(n.Home.Dir())
	return true, nil
}

// awaitExit waits until the directory is unused, and explains a long wait.
func (n Node) awaitExit(ctx context.Context, pid int) error {
	warn, start := n.Warn, time.Now()
	for errors.Is(home.Unlocked(n.Home.Dir()), home.ErrLocked) {
		if next, err := nodefile.Read(n.Home.Dir()); err == nil && next.PID != pid {
			return fmt.Errorf("process %d has stopped, but process %d now runs the node; if a service manager started it, stop the service", pid, next.PID)
		}
		if warn != nil && time.Since(start) > 2*time.Second {
			warn("waiting for process %d to stop; it first finishes any sends in flight, for up to shutdown_budget (default: 10m)", pid)
			warn = nil
		}
		if !wait.For(ctx, max(pollInterval, time.Since(start)/1000)) {
			return fmt.Errorf("process %d was asked to stop and is still running; killing it can leave sends in flight unknown: %w", pid, ctx.Err())
		}
	}
	return nil
}
