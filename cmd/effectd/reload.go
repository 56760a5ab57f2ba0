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

// reloadTime is how long a running node may take to load the owner's files.
const reloadTime = 30 * time.Second

// reloaded has the running node load the owner's files, and waits until it says
// that it has loaded, or refused, what is meant: another reload may be under way
// with what stood there before. It returns connect.ErrNotRunning if no node runs.
func (e *env) reloaded(h *home.Home, meant func(nodefile.Info) bool) (nodefile.Info, error) {
	ctx, cancel := context.WithTimeout(e.ctx, reloadTime)
	defer cancel()
	var told nodefile.Info
	for {
		node, err := connect.Node(h)
		switch {
		case errors.Is(err, connect.ErrNotRunning):
			return node, err
		case err != nil:
		case told.PID != node.PID:
			if err = e.hangUp(h, node); err == nil {
				told = node
			} else if errors.Is(err, connect.ErrNotRunning) {
				return node, err
			}
		case node.Reloads > told.Reloads && meant(node):
			if node.Refused != "" {
				return node, fmt.Errorf("the running node refuses it, and what was loaded before stays: %s", node.Refused)
			}
			return node, nil
		}
		select {
		case <-ctx.Done():
			return node, fmt.Errorf("the running node has not loaded it in time; see its log: %w", errors.Join(ctx.Err(), err))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// reloadedUsers is reloaded for the table of users; false if no node runs.
func (e *env) reloadedUsers(h *home.Home) (nodefile.Info, bool, error) {
	users, err := h.Users()
	if err != nil {
		return nodefile.Info{}, false, err
	}
	digest := events.DigestOf(users)
	node, err := e.reloaded(h, func(r nodefile.Info) bool { return r.UsersSHA256 == digest })
	if errors.Is(err, connect.ErrNotRunning) {
		return node, false, nil
	}
	return node, err == nil, err
}

// hangUp tells the running node to load its files. Its number is believed only
// when it is that of the process that holds the directory: a number that a dead
// node left behind may be any process by now.
func (e *env) hangUp(h *home.Home, node nodefile.Info) error {
	err := home.Unlocked(h.Dir())
	switch {
	case err == nil:
		return connect.ErrNotRunning
	case !errors.Is(err, home.ErrLocked):
		return err
	}
	holder, err := os.ReadFile(filepath.Join(h.Dir(), "lock"))
	if err != nil || strings.TrimSpace(string(holder)) != strconv.Itoa(node.PID) {
		return errors.New("the node is starting")
	}
	if err := e.requestReload(node); err != nil {
		return fmt.Errorf("tell the node to reload: %w", err)
	}
	return nil
}
