package intake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

const (
	// concurrentQueues is how many principals' queues are read at a time.
	concurrentQueues = 16
	// firstListingTimeout is short, because a stream that is electing a leader drops requests silently.
	firstListingTimeout = time.Second
	// offPollInterval is how often the corrections of a queue that is off are read.
	offPollInterval = 2 * maxPollInterval
)

// UnreadQueues lists the queues that may have a correction whose stop is not in the log. The zero value
// lists none.
type UnreadQueues struct {
	Err     error // the first cause
	IsAll   bool
	Callers map[aggregate.Caller]bool
}

// Has reports whether the list includes a principal's queue.
func (u UnreadQueues) Has(c aggregate.Caller) bool { return u.IsAll || u.Callers[c] }

func (u *UnreadQueues) add(c aggregate.Caller, err error) {
	if u.Callers == nil {
		u.Callers = map[aggregate.Caller]bool{}
	}
	u.Callers[c], u.Err = true, cmp.Or(u.Err, err)
}

// TryAllStops is like [Intake.LogStops] for every tenant, and also for the restored requests. It allows the
// stream more time for each of the caller's consecutive `failures`.
func (i *Intake) TryAllStops(ctx context.Context, restored []archive.Message, failures int) UnreadQueues {
	saved := i.logRestoredStops(ctx, restored)
	unread := i.logQueuedStops(ctx, min(firstListingTimeout<<min(failures, 3), apiTimeout), func(aggregate.Caller) bool { return true })
	for c := range saved.Callers {
		unread.add(c, saved.Err)
	}
	return unread
}

// AwaitStall returns when the workers may not be reading new corrections, or ctx is canceled.
func (i *Intake) AwaitStall(ctx context.Context) {
	if i.Off() != "" {
		wait.For(ctx, offPollInterval)
		return
	}
	select {
	case <-i.stalls:
	case <-ctx.Done():
	}
}

// noteStall wakes [Intake.AwaitStall].
func (i *Intake) noteStall() {
	select {
	case i.stalls <- struct{}{}:
	default:
	}
}

func (i *Intake) logRestoredStops(ctx context.Context, restored []archive.Message) (unread UnreadQueues) {
	for _, m := range restored {
		c, isValid := callerFromSubject(m.Subject)
		if !isValid || unread.Has(c) {
			continue
		}
		if refusal := (&worker{Intake: i, caller: c}).logStop(ctx, newRequest(c, m.Header, m.Data, m.Time, m.Seq)); refusal != nil {
			unread.add(c, refusal)
		}
	}
	return unread
}

// logQueuedStops logs the stops of some principals' queues. A failure in one queue does not affect the others.
func (i *Intake) logQueuedStops(ctx context.Context, listingTimeout time.Duration, includes func(aggregate.Caller) bool) (unread UnreadQueues) {
	listed, err := i.listWholeQueue(ctx, listingTimeout)
	if err != nil {
		return UnreadQueues{Err: fmt.Errorf("list the requests in the stream %s: %w", wire.RequestStream, err), IsAll: true}
	}
	var mu sync.Mutex
	var reading errgroup.Group
	reading.SetLimit(concurrentQueues)
	for subject := range listed.Subjects {
		c, isValid := callerFromSubject(subject)
		if !isValid || !includes(c) {
			continue
		}
		reading.Go(func() error {
			if _, err := (&worker{Intake: i, caller: c}).logStops(ctx, listed.LastSeq, math.MaxInt); err != nil {
				mu.Lock()
				defer mu.Unlock()
				unread.add(c, err)
			}
			return nil
		})
	}
	_ = reading.Wait()
	return unread
}

// listWholeQueue fails while a repair holds requests outside the stream. A stream that is lost has none.
func (i *Intake) listWholeQueue(ctx context.Context, timeout time.Duration) (jetstream.StreamState, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := repair.CheckWhole(ctx, i.js); err != nil {
		return jetstream.StreamState{}, err
	}
	_, state, err := i.listWaitingSubjects(ctx)
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		err = repair.CheckWhole(ctx, i.js)
	}
	return state, err
}
