// Package filelock makes commands in separate processes take turns.
package filelock

import (
	"context"
	"fmt"
	"time"

	"github.com/gofrs/flock"
)

const pollInterval = 10 * time.Millisecond

// Lock waits for an exclusive lock on a file, which it creates if necessary.
func Lock(ctx context.Context, path string) (unlock func(), err error) {
	lock := flock.New(path)
	if _, err := lock.TryLockContext(ctx, pollInterval); err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() { _ = lock.Unlock() }, nil
}
