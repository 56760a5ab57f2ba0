package eventlog

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/events/base/wait"
)

// stallTimeout is how long a consumer may take to deliver an entry that is known to exist.
const stallTimeout = 500 * time.Millisecond

var errStalled = errors.New("the consumer has stalled")

// awaitStall returns true when the consumer withholds an entry, and false when ctx is canceled.
// Heartbeats cannot reveal that, because a paused consumer and a lagging replica go on sending them.
func (t *tailer) awaitStall(ctx context.Context) bool {
	for wait.For(ctx, wait.UntilTick(wait.IdleInterval)) {
		awaited := t.awaited.Load()
		if awaited == 0 || !t.s.hasEntry(ctx, awaited) {
			continue
		}
		if wait.For(ctx, stallTimeout) && t.awaited.Load() == awaited {
			return true
		}
	}
	return false
}

// hasEntry reports whether the log is known to have reached seq. The tailers of a process ask at the
// same moment, and share one request.
func (s *Stream) hasEntry(ctx context.Context, seq uint64) bool {
	if s.acknowledged.Load() >= seq {
		return true
	}
	if s.cfg.Alone {
		return false
	}
	select {
	case r := <-s.lastLookup.DoChan("", func() (any, error) { return s.Last(ctx) }):
		last, _ := r.Val.(uint64)
		return last >= seq
	case <-ctx.Done():
		return false
	}
}
