// Package wait provides cancelable sleeping and polling.
package wait

import (
	"context"
	"time"
)

// For sleeps for d, or until ctx is canceled. It reports whether ctx is still active.
func For(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	return ctx.Err() == nil
}

// Until polls a condition at the given interval until the condition is true, the timeout expires or
// ctx is canceled. It reports whether the condition became true.
func Until(ctx context.Context, timeout, interval time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for !done() {
		if !For(ctx, interval) {
			return false
		}
	}
	return true
}
