package background

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/filelock"
	"github.com/effectd/effectd/embedded/home"
)

// stoppingName is the file that identifies a node which has been asked to stop (invariant B5).
const stoppingName = "stopping"

// MarkStopping records that the node of dir is stopping. The node must call it before it makes the
// next signal fatal, and [ClearStopping] after it has stopped.
func MarkStopping(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // a suspended command must not delay the stop
	defer cancel()
	unlock, err := filelock.Lock(ctx, filepath.Join(dir, stoppingName))
	if err == nil {
		defer unlock()
	}
	return writeStopping(dir)
}

// ClearStopping removes the record of a stop. A record that stays behind matches no later node.
func ClearStopping(dir string) { _ = os.Remove(filepath.Join(dir, stoppingName)) }

// IsStopping reports whether the node of dir has been asked to stop, and is still running.
func IsStopping(dir string) bool {
	recorded, err := os.ReadFile(filepath.Join(dir, stoppingName))
	if err != nil {
		return false
	}
	holder, err := identifyHolder(dir)
	return err == nil && string(recorded) == holder && errors.Is(home.Unlocked(dir), home.ErrLocked)
}

// signalOnce sends SIGTERM to the node, unless it is already stopping.
func (n Node) signalOnce(ctx context.Context, pid int) error {
	dir := n.Home.Dir()
	// On a full disk there may be no file to lock, and the node must still be stopped.
	switch unlock, err := filelock.Lock(ctx, filepath.Join(dir, stoppingName)); {
	case err == nil:
		defer unlock()
	case ctx.Err() != nil:
		return err
	}
	if IsStopping(dir) {
		return nil
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("stop process %d: %w", pid, err)
	}
	// A node before 0.9.0 does not record its stop.
	if err := writeStopping(dir); err != nil && n.Warn != nil {
		n.Warn("warning: do not repeat this command while the node runs, because it would then exit immediately: %v", err)
	}
	return nil
}

func writeStopping(dir string) error {
	holder, err := identifyHolder(dir)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, stoppingName), []byte(holder), 0o600)
}

// identifyHolder returns the PID that last locked dir, and when it did so, because PIDs are reused.
func identifyHolder(dir string) (string, error) {
	lock := filepath.Join(dir, "lock")
	info, err := os.Stat(lock)
	if err != nil {
		return "", err
	}
	pid, err := os.ReadFile(lock)
	return fmt.Sprintf("%s %d\n", strings.TrimSpace(string(pid)), info.ModTime().UnixNano()), err
}
