// Package orphan finds the TCP sockets that their processes have closed, but whose data the kernel is still
// sending. The kernel does not record which process closed a socket, so the package only rules sockets out.
package orphan

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/effectd/effectd/events/base/wait"
)

var errSending = errors.New("the kernel can still deliver data from a closed socket that may be the program's")

const pollInterval = 100 * time.Millisecond

// Await waits until the kernel has stopped sending for the sockets that a program may have closed. The
// program must have exited, and `age` returns the time since its start.
//
// Await gives up once ctx has ended and the grace period has passed. The grace period lets the sockets of
// other processes drain, even if the program has used up its time.
func Await(ctx context.Context, grace time.Duration, age func() time.Duration) error {
	suspects, err := list()
	if len(suspects) == 0 {
		return err
	}
	// The age is read last, so that a slow listing cannot make a socket look older than the program.
	idle, programAge := readIdleTimes(), age()
	suspects = slices.DeleteFunc(suspects, func(s string) bool { return idle[s] > programAge+tickMargin })
	haveEnded := func() bool {
		var current []string
		if current, err = list(); err == nil {
			suspects = slices.DeleteFunc(suspects, func(s string) bool { return !slices.Contains(current, s) })
		}
		return len(suspects) == 0
	}
	if wait.Until(context.WithoutCancel(ctx), grace, pollInterval, haveEnded) {
		return nil
	}
	for wait.For(ctx, pollInterval) {
		if haveEnded() {
			return nil
		}
	}
	return cmp.Or(err, errSending)
}

// tickMargin allows for the resolution of the kernel's TCP clock.
const tickMargin = 100 * time.Millisecond
