package eventlog

import (
	"context"
	"time"

	"github.com/effectd/effectd/events/base/wait"
)

const (
	baseBackoff = 5 * time.Millisecond
	maxBackoff  = 250 * time.Millisecond
)

// backoff sleeps before the nth retry, starting at n = 1. It returns false if ctx is canceled
// first.
func backoff(ctx context.Context, n int) bool {
	d := maxBackoff
	if n < 6 {
		d = baseBackoff << n
	}
	return wait.For(ctx, d)
}
