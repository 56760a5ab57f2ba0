package scheduler

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// A lane is the queue of effects that share a route. While the route is unreachable or lacks a secret,
// the lane starts only one effect at a time, to probe whether that has changed. Other lanes are not
// affected.
type lane struct {
	queue   *operationQueue
	Route   Route
	Slots   int
	Pacing           // as of the last call to [Scheduler.refreshPacing]
	service *service // likewise
	waiting fairQueue
	delayed []*entry // sorted by notBefore
	// aside has the scopes that were not ready. They are in the heap for their [standing], if it has one.
	aside                   map[asideKey]*asideQueue
	timed, behind, untested asideHeap
	running                 int
	probesFromEnd           bool // see [Scheduler.chooseProbe]
	// ranges has the current ranges, each of which is also in one of the queues.
	ranges         map[rangeKey]*entry
	resourceRanges int           // how many of them have a resource
	loaded         int           // number of effects that have an entry
	readAfter      time.Time     // no range is read before this time
	until          time.Time     // no effect starts before this time
	backoff        time.Duration // zero unless the route is blocked
	heldBy         wire.HeldBy   // what blocks the route
	cause          string        // the details of that
}

func (n *lane) isIdle() bool {
	return n.running == 0 && n.waiting.isEmpty() && len(n.aside) == 0 && len(n.delayed) == 0
}

func (n *lane) isConnecting() bool { return n.backoff > 0 && n.running > 0 }

// push adds an effect, which waits apart from the others until its own delay has passed.
func (n *lane) push(e *entry) {
	if e.NotBefore.IsZero() || e.queue.isResumed(e) {
		e.NotBefore = time.Time{}
		n.waiting.push(e)
		return
	}
	i, _ := slices.BinarySearchFunc(n.delayed, e, func(a, b *entry) int { return a.NotBefore.Compare(b.NotBefore) })
	n.delayed = slices.Insert(n.delayed, i, e)
}

// endDelays lets the selected delayed effects take their turn.
func (n *lane) endDelays(isSelected func(*entry) bool) {
	n.delayed = slices.DeleteFunc(n.delayed, func(e *entry) bool {
		if !isSelected(e) {
			return false
		}
		e.NotBefore = time.Time{}
		n.waiting.push(e)
		return true
	})
}

func (n *lane) endPassedDelays(now time.Time) {
	hasPassed := func(e *entry) bool { return !e.NotBefore.After(now) }
	if len(n.delayed) > 0 && hasPassed(n.delayed[0]) {
		n.endDelays(hasPassed)
	}
}

// front returns the queue from which the lane takes its next entry.
func (n *lane) front() *fairQueue {
	if n.waiting.isEmpty() && len(n.behind) > 0 {
		return &n.behind[0].waiting
	}
	return &n.waiting
}

// peek returns the effect or range whose turn is next, or nil.
func (n *lane) peek() *entry {
	if q := n.front(); !q.isEmpty() {
		return q.peek()
	}
	return nil
}

// replaceFront replaces the range that [lane.peek] has returned by later entries of the same task, which keeps
// the turn.
func (n *lane) replaceFront(entries []*entry, now time.Time) {
	q := n.front()
	hadTurn := q.peek().rest.key.hasResource // so their delays are over
	for _, e := range entries {
		if hadTurn || !e.NotBefore.After(now) {
			e.NotBefore = time.Time{}
			q.push(e)
		} else {
			n.push(e)
		}
	}
	q.discard()
	if len(n.behind) > 0 {
		n.dropIfEmpty(n.behind[0])
	}
}

// pop removes the effect that [lane.peek] has returned.
func (n *lane) pop() {
	n.front().pop()
	if len(n.behind) > 0 {
		n.dropIfEmpty(n.behind[0])
	}
}
