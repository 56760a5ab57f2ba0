package embedded

import (
	"context"
	"errors"
	"maps"
	"math"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

const (
	// queuePatience is how long a new leader keeps all sends in order behind a queue that it cannot read, and
	// how long a hold goes unreported. An election usually ends sooner.
	queuePatience = 3 * time.Second
	// freshStepAge is how long a new step counts as being sent at once, which no queued correction can rely on
	// preventing.
	freshStepAge = 5 * time.Second
	// correctionRetryInterval is the pause between attempts to read the corrections.
	correctionRetryInterval = 200 * time.Millisecond

	correctionsCheck = "queue_corrections"
	correctionsHeld  = "the leader cannot read the queued corrections, so it holds the sends that they could stop"
)

// A correctionHold describes the corrections that the leader cannot read.
type correctionHold struct {
	since   events.Instant // no step had begun later when the reading first failed
	queues  intake.UnreadQueues
	damage  error        // why the file of restored requests cannot be read to its end
	hasHeld *atomic.Bool // shared by the holds of one outage
}

// covers reports whether an unread correction can name the step of e.
func (h *correctionHold) covers(e *aggregate.Effect, now events.Instant) bool {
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
func (h *correctionHold) mayRelease(next *correctionHold) bool {
	return next == nil || h.damage != nil && next.damage == nil ||
		h.queues.IsAll != next.queues.IsAll || !maps.Equal(h.queues.Callers, next.queues.Callers)
}

// describe returns the cause, and how the hold ends.
func (h *correctionHold) describe() string {
	if h.damage != nil {
		return h.damage.Error() + "; stop the node, and put back a sound copy of that file, or delete it if its requests may be lost"
	}
	return h.queues.Err.Error() + "; the sends continue by themselves once that is fixed"
}

// listHeldSends returns the item of `ledger.attention` for a hold that has kept an effect back.
func (g *correctionGate) listHeldSends() []wire.AttentionItem {
	if _, h := g.current(); h != nil && h.hasHeld.Load() {
		return []wire.AttentionItem{attention.QueueOutage(h.since, correctionsHeld, h.describe(), wire.AttentionChoice{})}
	}
	return nil
}

// readQueuedCorrections is the leader's task that opens the gate. It reads the corrections again whenever the
// queue's workers stall, and keeps a hold for as long as that fails.
func (n *Node) readQueuedCorrections(ctx context.Context) {
	gate, began := n.sending.gate, time.Now()
	opened, _ := gate.current()
	defer n.monitor.Clear(correctionsCheck)
	var hold *correctionHold
	needsRestored := true
	for failures := 0; ; {
		next := n.tryQueuedCorrections(ctx, needsRestored, failures)
		if ctx.Err() != nil {
			return
		}
		if next != nil && hold != nil {
			next.since, next.hasHeld = hold.since, hold.hasHeld
		}
		if next == nil || isGateOpen(opened) || time.Since(began) >= queuePatience {
			if !gate.open(opened, next) {
				return
			}
			if hold != nil && hold.mayRelease(next) {
				n.sending.effects.LookAfter(math.MaxInt64)
			}
		}
		hold = next
		if hold == nil {
			needsRestored, failures = false, 0
			n.monitor.Clear(correctionsCheck)
			n.queue.intake.AwaitStall(ctx)
			continue
		}
		if hold.hasHeld.Load() {
			n.monitor.Raise(monitor.Problem{Check: correctionsCheck, After: queuePatience, Message: correctionsHeld + ": " + hold.describe()})
		}
		failures++
		wait.For(ctx, correctionRetryInterval)
	}
}

// tryQueuedCorrections logs the stops of the queued corrections, and returns nil if it has read them all.
func (n *Node) tryQueuedCorrections(ctx context.Context, withRestored bool, failures int) *correctionHold {
	hold := &correctionHold{hasHeld: new(atomic.Bool)}
	var restored []archive.Message
	if withRestored {
		_, hold.damage = archive.ReadMessages(site.RestoredRequestsFile(n.queue.dir), func(m archive.Message) error {
			restored = append(restored, m)
			return nil
		})
	}
	hold.queues = n.queue.intake.TryAllStops(ctx, restored, failures)
	if errors.Join(hold.damage, hold.queues.Err) == nil {
		return nil
	}
	hold.since = n.ledger.State().Head().Time
	return hold
}
