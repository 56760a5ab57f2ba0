package dispatcher

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// A lane is the queue of effects that share a route. While the route is unreachable or lacks a secret,
// the lane starts only one effect at a time, to probe whether that has changed. Other lanes are not
// affected.
type lane struct {
	route   route
	pacing           // as of the last call to [scheduler.refreshPacing]
	service *service // likewise
	waiting fairQueue
	behind  []*resourceQueue // the resource that failed longest ago comes first
	delayed []*taskEntry     // sorted by notBefore
	running int
	// ranges has the current ranges, each of which is also in one of the three queues.
	ranges    map[rangeKey]*taskEntry
	loaded    int           // number of effects that have an entry
	readAfter time.Time     // no range is read before this time
	until     time.Time     // no effect starts before this time
	backoff   time.Duration // zero unless the route is blocked
	heldBy    wire.HeldBy   // what blocks the route
	cause     string        // the details of that
}

func (n *lane) isIdle() bool {
	return n.running == 0 && n.waiting.isEmpty() && len(n.behind) == 0 && len(n.delayed) == 0
}

// push adds an effect, which waits apart from the others until its own delay has passed.
func (n *lane) push(e *taskEntry) {
	if e.notBefore.IsZero() || e.queue.isResumed(e) {
		e.notBefore = time.Time{}
		n.waiting.push(e)
		return
	}
	i, _ := slices.BinarySearchFunc(n.delayed, e, func(a, b *taskEntry) int { return a.notBefore.Compare(b.notBefore) })
	n.delayed = slices.Insert(n.delayed, i, e)
}

// endDelays lets the selected delayed effects take their turn.
func (n *lane) endDelays(isSelected func(*taskEntry) bool) {
	n.delayed = slices.DeleteFunc(n.delayed, func(e *taskEntry) bool {
		if !isSelected(e) {
			return false
		}
		e.notBefore = time.Time{}
		n.waiting.push(e)
		return true
	})
}

func (n *lane) endPassedDelays(now time.Time) {
	hasPassed := func(e *taskEntry) bool { return !e.notBefore.After(now) }
	if len(n.delayed) > 0 && hasPassed(n.delayed[0]) {
		n.endDelays(hasPassed)
	}
}

// peek returns the effect or range whose turn is next, or nil.
func (n *lane) peek() *taskEntry {
	switch {
	case !n.waiting.isEmpty():
		return n.waiting.peek()
	case len(n.behind) > 0:
		return n.behind[0].waiting.peek()
	}
	return nil
}

// replaceFront replaces the range that [lane.peek] has returned by later entries of the same producer, who keeps
// the turn.
func (n *lane) replaceFront(entries []*taskEntry, now time.Time) {
	if !n.waiting.isEmpty() {
		for _, e := range entries {
			if !e.notBefore.After(now) {
				e.notBefore = time.Time{}
			}
			n.push(e)
		}
		n.waiting.discard()
		return
	}
	first := n.behind[0]
	for _, e := range entries {
		e.notBefore = time.Time{} // a later effect of the group has already had its turn
		first.waiting.push(e)
	}
	first.waiting.discard()
	first.size += len(entries) - 1
	if first.size == 0 {
		n.behind = slices.Delete(n.behind, 0, 1)
	}
}

// pop removes the effect that [lane.peek] has returned.
func (n *lane) pop() {
	if !n.waiting.isEmpty() {
		n.waiting.pop()
		return
	}
	first := n.behind[0]
	first.waiting.pop()
	first.size--
	if first.size == 0 {
		n.behind = slices.Delete(n.behind, 0, 1)
	}
}

// precedes reports whether the next effect of one lane goes before that of the lane whose turn it is.
func (e *taskEntry) precedes(other *taskEntry) bool {
	isBehind, isOtherBehind := e.lane.isBehind(other.lane), other.lane.isBehind(e.lane)
	if isBehind != isOtherBehind {
		return isOtherBehind
	}
	isSameProducer := e.tenant == other.tenant && e.principal == other.principal
	return e.lane.waitsForService && isSameProducer && compareAdmissions(e, other) < 0
}

// isBehind reports whether the lane's next effect gives way to another lane, because its resource has
// failed. A probe does not give way to another version, whose effects could never end the hold.
func (n *lane) isBehind(other *lane) bool {
	isOwnProbe := n.hold.isInForce && n.service != other.service
	return n.waiting.isEmpty() && !isOwnProbe
}
