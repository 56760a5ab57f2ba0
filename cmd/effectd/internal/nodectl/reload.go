package nodectl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/nodefile"
)

// ReloadTimeout is how long to wait for a running node to reload its configuration files.
const ReloadTimeout = 30 * time.Second

var errOldNode = errors.New("the running node is too old for this program; stop it, and start it with this version")

// RequestChange makes the running node apply r and whatever else commands have queued, without
// loading other edits of the files. It returns the node's status, in which Refused describes this
// request, or connect.ErrNotRunning if no node is running.
func RequestChange(e *cli.Env, h *home.Home, r home.Request) (node nodefile.Info, err error) {
	if node, err = connect.Node(h); errors.Is(err, connect.ErrNotRunning) {
		return node, err
	}
	if err == nil && !node.TakesRequests {
		return node, errOldNode
	}
	id, err := h.QueueRequest(r)
	if err != nil {
		return nodefile.Info{}, err
	}
	refused := ""
	node, err = awaitNode(e, h, cli.RequestSignal, func(_, now nodefile.Info) bool {
		i := slices.IndexFunc(now.RequestResults, func(r nodefile.RequestResult) bool { return r.ID == id })
		if i >= 0 {
			refused = now.RequestResults[i].Refused
		}
		return i >= 0
	})
	node.Refused = refused
	if err != nil {
		_, undone := h.DequeueRequest(id)
		return node, errors.Join(err, undone)
	}
	return node, newRefusalError(node)
}

func newRefusalError(node nodefile.Info) error {
	if node.Refused == "" {
		return nil
	}
	return fmt.Errorf("the running node rejected the change and kept its previous configuration: %s", node.Refused)
}

// Reload signals the running node to reload its files, and blocks until the node's published
// status satisfies isExpected. The predicate is needed because an earlier reload may still be in
// progress. Reload returns connect.ErrNotRunning if no node is running.
func Reload(e *cli.Env, h *home.Home, isExpected func(nodefile.Info) bool) (nodefile.Info, error) {
	node, err := awaitNode(e, h, cli.ReloadSignal, func(signaled, now nodefile.Info) bool { return now.Reloads > signaled.Reloads && isExpected(now) })
	if err != nil {
		return node, err
	}
	return node, newRefusalError(node)
}

// awaitNode signals the running node, and blocks until isDone accepts its published status. The
// callback also receives the status at the time of the signal.
func awaitNode(e *cli.Env, h *home.Home, sig syscall.Signal, isDone func(signaled, now nodefile.Info) bool) (nodefile.Info, error) {
	ctx, cancel := context.WithTimeout(e.Ctx, ReloadTimeout)
	defer cancel()
	var signaled nodefile.Info
	for {
		node, err := connect.Node(h)
		switch {
		case errors.Is(err, connect.ErrNotRunning):
			return node, err
		case err != nil:
		case signaled.PID != node.PID:
			if err = signalLockHolder(e, h, node, sig); err == nil {
				signaled = node
			} else if errors.Is(err, connect.ErrNotRunning) {
				return node, err
			}
		case isDone(signaled, node):
			return node, nil
		}
		if !wait.For(ctx, 20*time.Millisecond) {
			return node, fmt.Errorf("timed out waiting for the running node to reload; check its log: %w", errors.Join(ctx.Err(), err))
		}
	}
}

// SignalRequests tells the running node to apply what commands have queued. It does not wait.
func SignalRequests(e *cli.Env, h *home.Home, node nodefile.Info) error {
	if !node.TakesRequests {
		return errOldNode
	}
	return signalLockHolder(e, h, node, cli.RequestSignal)
}

// signalLockHolder sends a signal to the running node. It trusts the node's PID only if that process
// holds the directory's lock, because the PID of a dead node may have been reused.
func signalLockHolder(e *cli.Env, h *home.Home, node nodefile.Info, sig syscall.Signal) error {
	err := home.Unlocked(h.Dir())
	switch {
	case err == nil:
		return connect.ErrNotRunning
	case !errors.Is(err, home.ErrLocked):
		return err
	}
	holder, err := os.ReadFile(filepath.Join(h.Dir(), "lock"))
	if err != nil || strings.TrimSpace(string(holder)) != strconv.Itoa(node.PID) {
		return errors.New("the node is still starting")
	}
	if err := e.SignalNode(node, sig); err != nil {
		return fmt.Errorf("signal the node to reload: %w", err)
	}
	return nil
}
