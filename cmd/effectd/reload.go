package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

// reloadTimeout is how long to wait for a running node to reload its configuration files.
const reloadTimeout = 30 * time.Second

const (
	// reloadSignal makes a node load all of its configuration files.
	reloadSignal = syscall.SIGHUP
	// requestSignal makes a node apply only what commands have queued.
	requestSignal = syscall.SIGUSR1
	// signalBuffer is large, because a signal of one kind cannot stand in for one of the other.
	signalBuffer = 1024
)

// handleSignals handles the first signal together with all that are waiting behind it.
func handleSignals(ctx context.Context, node *embedded.Node, log *slog.Logger, first os.Signal, waiting <-chan os.Signal) {
	received := map[os.Signal]bool{first: true}
	for range len(waiting) {
		received[<-waiting] = true
	}
	if received[requestSignal] {
		if err := node.ApplyRequests(ctx); err != nil {
			log.Error("cannot apply a command's change", "err", err)
		}
	}
	if !received[reloadSignal] {
		return
	}
	if err := node.Reload(ctx); err != nil {
		log.Error("reload failed; keeping the previous configuration", "err", err)
	} else {
		log.Info("reloaded")
	}
}

// requestChange makes the running node apply r and whatever else commands have queued, without
// loading other edits of the files. It returns the node's status, in which Refused describes this
// request, or connect.ErrNotRunning if no node is running.
func (e *env) requestChange(h *home.Home, r home.Request) (node nodefile.Info, err error) {
	if node, err = connect.Node(h); errors.Is(err, connect.ErrNotRunning) {
		return node, err
	}
	if err == nil && !node.TakesRequests { // A node of an earlier version can only reload.
		return e.reloadNode(h, func(nodefile.Info) bool { return true })
	}
	id, err := h.QueueRequest(r)
	if err != nil {
		return nodefile.Info{}, err
	}
	refused := ""
	node, err = e.awaitNode(h, requestSignal, func(_, now nodefile.Info) bool {
		i := slices.IndexFunc(now.RequestResults, func(r nodefile.RequestResult) bool { return r.ID == id })
		if i >= 0 {
			refused = now.RequestResults[i].Refused
		}
		return i >= 0
	})
	if node.Refused = refused; err != nil {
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

// reloadNode signals the running node to reload its files, and blocks until the node's published
// status satisfies isExpected. The predicate is needed because an earlier reload may still be in
// progress. reloadNode returns connect.ErrNotRunning if no node is running.
func (e *env) reloadNode(h *home.Home, isExpected func(nodefile.Info) bool) (nodefile.Info, error) {
	node, err := e.awaitNode(h, reloadSignal, func(signaled, now nodefile.Info) bool { return now.Reloads > signaled.Reloads && isExpected(now) })
	if err != nil {
		return node, err
	}
	return node, newRefusalError(node)
}

// awaitNode signals the running node, and blocks until isDone accepts its published status. The
// callback also receives the status at the time of the signal.
func (e *env) awaitNode(h *home.Home, sig syscall.Signal, isDone func(signaled, now nodefile.Info) bool) (nodefile.Info, error) {
	ctx, cancel := context.WithTimeout(e.ctx, reloadTimeout)
	defer cancel()
	var signaled nodefile.Info
	for {
		node, err := connect.Node(h)
		switch {
		case errors.Is(err, connect.ErrNotRunning):
			return node, err
		case err != nil:
		case signaled.PID != node.PID:
			if err = e.signalLockHolder(h, node, sig); err == nil {
				signaled = node
			} else if errors.Is(err, connect.ErrNotRunning) {
				return node, err
			}
		case isDone(signaled, node):
			return node, nil
		}
		select {
		case <-ctx.Done():
			return node, fmt.Errorf("timed out waiting for the running node to reload; check its log: %w", errors.Join(ctx.Err(), err))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// applyUser makes the running node load a changed user. With `reload`, the node loads all of its
// files, unless it applies them by revision. The boolean result is false if no node is running.
func (e *env) applyUser(h *home.Home, r home.Request, reload bool) (nodefile.Info, bool, error) {
	users, err := h.Users()
	if err != nil {
		return nodefile.Info{}, false, err
	}
	node, _ := connect.Node(h) // the next call reports an error
	if digest := events.DigestOf(users); reload && !node.Watch {
		node, err = e.reloadNode(h, func(r nodefile.Info) bool { return r.UsersSHA256 == digest })
	} else {
		node, err = e.requestChange(h, r)
		node.Loaded, node.Warnings = nil, nil // they describe an earlier reload
	}
	if errors.Is(err, connect.ErrNotRunning) {
		return nodefile.Info{}, false, nil
	}
	for _, w := range node.Warnings {
		e.note("warning: %s", sanitize(w))
	}
	return node, err == nil, err
}

// printLoaded lists the changes that a reload recorded in the log.
func printLoaded(p *page, loaded []string) {
	for _, change := range loaded {
		p.field("loaded", change)
	}
}

// signalRequests tells the running node to apply what commands have queued. It does not wait.
func (e *env) signalRequests(h *home.Home, node nodefile.Info) error {
	if !node.TakesRequests {
		return e.signalLockHolder(h, node, reloadSignal)
	}
	return e.signalLockHolder(h, node, requestSignal)
}

// signalLockHolder sends a signal to the running node. It trusts the node's PID only if that process
// holds the directory's lock, because the PID of a dead node may have been reused.
func (e *env) signalLockHolder(h *home.Home, node nodefile.Info, sig syscall.Signal) error {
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
	if err := e.signalNode(node, sig); err != nil {
		return fmt.Errorf("signal the node to reload: %w", err)
	}
	return nil
}
