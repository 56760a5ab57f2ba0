package correction

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/wait"
)

const (
	// Patience is how long a new leader keeps all sends in order behind a queue that it cannot read, and
	// how long a hold goes unreported. An election usually ends sooner.
	Patience = 3 * time.Second
	// freshStepAge is how long a new step counts as being sent at once, which no queued correction can rely on
	// preventing.
	freshStepAge = 5 * time.Second
	// retryInterval is the pause between attempts to read the corrections.
	retryInterval = 200 * time.Millisecond

	// Held describes every hold.
	Held = "the leader cannot read the queued corrections, so it holds the sends that they could stop"
)

// An unreadQueue describes the corrections that the leader cannot read.
type unreadQueue struct {
	since   events.Instant // no step had begun later when the reading first failed
	queues  intake.UnreadQueues
	damage  error        // why the file of restored requests cannot be read to its end
	hasHeld *atomic.Bool // shared by the holds of one outage
}

// covers reports whether an unread correction can name the step of e.
func (h *unreadQueue) covers(e *aggregate.Effect, now events.Instant) bool {
	isNew := e.Prepared.Binding.Retry == nil && e.CreatedAt > h.since
	if h.damage != nil && !isNew {
		return true
	}
	isFresh := isNew && now.Sub(e.CreatedAt) < freshStepAge
	return !isFresh && h.queues.Has(producerOf(e))
}

func producerOf(e *aggregate.Effect) aggregate.Caller {
	return aggregate.Caller{Tenant: e.Tenant, Principal: e.Principal}
}

// mayRelease reports whether `next`, which may be nil, can cover fewer effects than h.
func (h *unreadQueue) mayRelease(next *unreadQueue) bool {
	return next == nil || h.damage != nil && next.damage == nil ||
		h.queues.IsAll != next.queues.IsAll || !maps.Equal(h.queues.Callers, next.queues.Callers)
}

// describe returns the cause, and how the hold ends.
func (h *unreadQueue) describe() string {
	if h.damage != nil {
		return h.damage.Error() + "; stop the node, and put back a sound copy of that file, or delete it if its requests may be lost"
	}
	return h.queues.Err.Error() + "; the sends continue by themselves once that is fixed"
}

// A Reader reads the queued corrections on the leader.
type Reader struct {
	Gate     *Gate
	Queue    *intake.Intake
	Restored string // the file of the requests that were restored from a backup
	Now      func() time.Time
	// Release makes the dispatcher look at the held effects again.
	Release func()
	// Report receives the description of a hold that has kept an effect back, and "" when there is no hold.
	Report func(trouble string)
}

// Run is the leader's task that opens the gate. It reads the corrections again whenever the
// queue's workers stall, and keeps a hold for as long as that fails.
func (r *Reader) Run(ctx context.Context) {
	gate, began := r.Gate, r.Now()
	opened, _ := gate.current()
	defer r.Report("")
	var hold *unreadQueue
	needsRestored := true
	for failures := 0; ; {
		next := r.tryQueuedCorrections(ctx, needsRestored, failures)
		if ctx.Err() != nil {
			return
		}
		if next != nil && hold != nil {
			next.since, next.hasHeld = hold.since, hold.hasHeld
		}
		if next == nil || isGateOpen(opened) || r.Now().Sub(began) >= Patience {
			if !gate.open(opened, next) {
				return
			}
			if hold != nil && hold.mayRelease(next) {
				r.Release()
			}
		}
		hold = next
		if hold == nil {
			needsRestored, failures = false, 0
			r.Report("")
			r.Queue.AwaitStall(ctx)
			continue
		}
		if hold.hasHeld.Load() {
			r.Report(Held + ": " + hold.describe())
		}
		failures++
		wait.For(ctx, retryInterval)
	}
}

// tryQueuedCorrections logs the stops of the queued corrections, and returns nil if it has read them all.
func (r *Reader) tryQueuedCorrections(ctx context.Context, withRestored bool, failures int) *unreadQueue {
	hold := &unreadQueue{hasHeld: new(atomic.Bool)}
	var restored []archive.Message
	if withRestored {
		_, hold.damage = archive.ReadMessages(r.Restored, func(m archive.Message) error {
			restored = append(restored, m)
			return nil
		})
	}
	hold.queues = r.Queue.TryAllStops(ctx, restored, failures)
	if errors.Join(hold.damage, hold.queues.Err) == nil {
		return nil
	}
	hold.since = r.Gate.Ledger.State().Head().Time
	return hold
}
