package wait

import (
	"context"
	"time"
)

// IdleInterval is how often an idle process checks the conditions that have no notification, such
// as a jump of the clock or a full disk.
//
// Those checks wake together, on the whole second. On an external server, an idle node also wakes
// on the half second, for the heartbeats and probes of a failover.
const IdleInterval = time.Second

// UntilTick returns the time until the wall clock next reaches a multiple of the period. Loops that
// sleep until a tick wake together, so the process wakes once for all of them.
func UntilTick(period time.Duration) time.Duration {
	now := time.Now() //nolint:forbidigo // the clock determines only the phase of a periodic check
	return period - now.Sub(now.Truncate(period))
}

// WhileIdle lets a polling loop sleep. It returns when isIdle reports false, when the channel from
// `changed` is closed, or when ctx is canceled. It calls isIdle again at least every
// [IdleInterval].
//
// WhileIdle gets the channel before it calls isIdle. A change is therefore never lost: either
// isIdle sees it, or it closes the channel.
func WhileIdle(ctx context.Context, changed func() <-chan struct{}, isIdle func() bool) {
	for next := changed(); isIdle(); next = changed() {
		select {
		case <-time.After(UntilTick(IdleInterval)):
		case <-next:
			return
		case <-ctx.Done():
			return
		}
	}
}
