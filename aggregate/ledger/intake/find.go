package intake

import (
	"cmp"
	"context"
	"crypto/sha256"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// A Query selects the requests that one producer has published for one step.
type Query struct {
	aggregate.Caller
	RunID    events.RunID
	CausalID events.CausalID
	// IsOwn reports whether a request that was queued at the given time is the caller's, and not
	// that of an earlier user with the same name.
	IsOwn func(queued events.Instant) bool
}

// A stepKey identifies a producer's step in an index.
type stepKey [16]byte

func newStepKey(c aggregate.Caller, run events.RunID, step events.CausalID) stepKey {
	// IDs contain no control characters.
	sum := sha256.Sum256([]byte(string(c.Actor()) + "\x00" + string(run) + "\x00" + string(step)))
	return stepKey(sum[:])
}

func (q Query) key() stepKey { return newStepKey(q.Caller, q.RunID, q.CausalID) }

// indexes contains a node's indexes of the two streams by step. They are only in memory, and are
// brought up to date before each use, so any node can answer (invariant I10).
type indexes struct {
	reader   *streamReader
	denials  *denialIndex
	queues   sync.Map // aggregate.Caller → *queueIndex, for the producers that have asked
	restored sync.Map // stepKey → when its newest restored request was queued
}

func (x *indexes) queueOf(c aggregate.Caller) *queueIndex {
	q, known := x.queues.Load(c)
	if !known {
		q, _ = x.queues.LoadOrStore(c, newQueueIndex(x.reader, c))
	}
	return q.(*queueIndex)
}

// Find reports whether a step has a queued request. If it has none, Find returns the step's newest
// denial, or nil if that is not retained.
//
// Unless a request is queued, another request for the step may have been accepted. That decision
// is in the log by the time Find returns (invariant I1), so the caller must read the log afterwards.
func (i *Intake) Find(ctx context.Context, q Query) (isQueued bool, d *wire.Denial, err error) {
	if i.Off() != "" {
		return false, nil, nil
	}
	queue := i.indexes.queueOf(q.Caller)
	if err := queue.refresh(ctx); err != nil {
		return false, nil, err
	}
	if queue.first(q) != nil {
		return true, nil, nil
	}
	restoredAt, isRestored := i.indexes.findRestored(q)
	if d, err = i.indexes.denials.find(ctx, q.key()); err != nil {
		return false, nil, err
	}
	if isRestored && (d == nil || d.QueuedAt < restoredAt) {
		return true, nil, nil
	}
	if d == nil || !q.IsOwn(cmp.Or(d.QueuedAt, d.Time)) {
		return false, nil, nil
	}
	if err := repair.CheckWhole(ctx, i.js); err != nil { // invariant I10
		return false, nil, err
	}
	// The denial may be that of a request which has just arrived, and another one may follow it.
	if err := queue.refresh(ctx); err != nil {
		return false, nil, err
	}
	if queue.first(q) != nil {
		return true, nil, nil
	}
	return false, d, nil
}

// AwaitDecision blocks until the oldest request that [Intake.Find] found queued for a step has left
// the queue, or until ctx is done. For a restored request, it only blocks for a short time.
func (i *Intake) AwaitDecision(ctx context.Context, q Query) {
	queue := i.indexes.queueOf(q.Caller)
	if r := queue.first(q); r != nil {
		queue.awaitRemoval(ctx, r)
	} else if _, isRestored := i.indexes.findRestored(q); isRestored {
		wait.For(ctx, maxPollInterval)
	}
}
