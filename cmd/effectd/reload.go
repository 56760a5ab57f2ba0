package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

// reloadTimeout is how long to wait for a running node to reload its configuration files.
const reloadTimeout = 30 * time.Second

// reloadNode signals the running node to reload its files, and blocks until the node's published
// status satisfies isExpected. The predicate is needed because an earlier reload may still be in
// progress. reloadNode returns connect.ErrNotRunning if no node is running.
func (e *env) reloadNode(h *home.Home, isExpected func(nodefile.Info) bool) (nodefile.Info, error) {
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
			if err = e.signalReload(h, node); err == nil {
				signaled = node
			} else if errors.Is(err, connect.ErrNotRunning) {
				return node, err
			}
		case node.Reloads > signaled.Reloads && isExpected(node):
			if node.Refused != "" {
				return node, fmt.Errorf("the running node rejected the change and kept its previous configuration: %s", node.Refused)
			}
			return node, nil
		}
		select {
		case <-ctx.Done():
			return node, fmt.Errorf("timed out waiting for the running node to reload; check its log: %w", errors.Join(ctx.Err(), err))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// reloadUsers makes the running node reload the user list. The boolean result is false if no node
// is running.
func (e *env) reloadUsers(h *home.Home) (nodefile.Info, bool, error) {
	users, err := h.Users()
	if err != nil {
		return nodefile.Info{}, false, err
	}
	digest := events.DigestOf(users)
	node, err := e.reloadNode(h, func(r nodefile.Info) bool { return r.UsersSHA256 == digest })
	if errors.Is(err, connect.ErrNotRunning) {
		return node, false, nil
	}
	return node, err == nil, err
}

// signalReload sends a reload request to the running node. It trusts the node's PID only if that
// process holds the directory's lock, because the PID of a dead node may have been reused.
func (e *env) signalReload(h *home.Home, node nodefile.Info) error {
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
	if err := e.requestReload(node); err != nil {
		return fmt.Errorf("signal the node to reload: %w", err)
	}
	return nil
}
