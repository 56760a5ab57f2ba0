package eventlog

import (
	"context"
	"time"

	"github.com/effectd/effectd/events/wait"
)

const (
	firstPause = 5 * time.Millisecond
	maxPause   = 250 * time.Millisecond
)

// backoff sleeps before the nth retry, starting at n = 1. It returns false if ctx is canceled
// first.
func backoff(ctx context.Context, n int) bool {
	d := maxPause
	if n < 6 {
		d = firstPause << n
	}
	return wait.For(ctx, d)
}
