package eventlog

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// An appendNotifier forwards locally appended entries to Tail calls in the same process.
type appendNotifier struct {
	mu          sync.Mutex
	subscribers map[chan events.Stored]struct{}
}

// missedEntries is a sentinel value that tells a slow subscriber to read the entries it missed from
// the log.
var missedEntries = events.Stored{Entry: events.Entry{Seq: math.MaxUint64}}

// subscribe returns a channel that receives subsequently appended entries. A subscriber that falls
// behind receives missedEntries instead.
func (a *appendNotifier) subscribe() (entries chan events.Stored, leave func()) {
	entries = make(chan events.Stored, 16)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.subscribers == nil {
		a.subscribers = map[chan events.Stored]struct{}{}
	}
	a.subscribers[entries] = struct{}{}
	return entries, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.subscribers, entries)
	}
}

// notify passes a stored entry to all subscribers without blocking.
func (a *appendNotifier) notify(e events.Stored) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for to := range a.subscribers { // sends cannot block, because notify is the only sender
		switch cap(to) - len(to) {
		case 0: // the channel is full, and its last value is already missedEntries
		case 1:
			to <- missedEntries
		default:
			to <- e
		}
	}
}

// lostAckPollInterval is how often Tail polls the log when [Config.Alone] is set. Polling finds
// entries that were stored even though their acknowledgement was lost.
const lostAckPollInterval = time.Second

// followLocalAppends delivers locally appended entries until it detects a gap.
func (t *tailer) followLocalAppends(ctx context.Context) error {
	poll := time.NewTimer(wait.UntilTick(lostAckPollInterval))
	defer poll.Stop()
	for seen := t.next; ; {
		select {
		case e := <-t.local:
			if e.Seq < t.next { // already delivered
				continue
			}
			if e.Seq > t.next {
				return nil
			}
			if err := t.deliver(e); err != nil {
				return err
			}
		case <-poll.C:
			poll.Reset(wait.UntilTick(lostAckPollInterval))
			if seen == t.next {
				if last, err := t.s.Last(ctx); err != nil || last >= t.next {
					return err
				}
			}
			seen = t.next
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
