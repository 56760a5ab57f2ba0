// Package filelock makes commands in separate processes take turns.
package filelock

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/effectd/effectd/events/base/wait"
)

const pollInterval = 10 * time.Millisecond

// Lock waits for an exclusive lock on a file, which it creates if necessary.
func Lock(ctx context.Context, path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			// Closing is not enough, because a forked child shares the file until it calls exec.
			return func() { _, _ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN), f.Close() }, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) || !wait.For(ctx, pollInterval) {
			return nil, fmt.Errorf("lock %s: %w", path, errors.Join(err, ctx.Err(), f.Close()))
		}
	}
}
