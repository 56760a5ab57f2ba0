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
	until   time.Time     // no effect starts before this time
	backoff time.Duration // zero unless the route is blocked
	heldBy  wire.HeldBy   // what blocks the route
	cause   string        // the details of that
}

func (n *lane) isIdle() bool {
	return n.running == 0 && n.waiting.isEmpty() && len(n.behind) == 0 && len(n.delayed) == 0
}

// push adds an effect, which waits apart from the others until its own delay has passed.
func (n *lane) push(e *taskEntry) {
	if e.notBefore.IsZero() {
		n.waiting.push(e)
		return
	}
	i, _ := slices.BinarySearchFunc(n.delayed, e, func(a, b *taskEntry) int { return a.notBefore.Compare(b.notBefore) })
	n.delayed = slices.Insert(n.delayed, i, e)
}

// endDelay lets the i-th delayed effect take its turn.
func (n *lane) endDelay(i int) {
	e := n.delayed[i]
	n.delayed, e.notBefore = slices.Delete(n.delayed, i, i+1), time.Time{}
	n.waiting.push(e)
}

// peek returns the effect whose turn is next, or nil.
func (n *lane) peek(now time.Time) *taskEntry {
	for len(n.delayed) > 0 && !n.delayed[0].notBefore.After(now) {
		n.endDelay(0)
	}
	n.sortOutFailed(&n.service.failures, now)
	switch {
	case !n.waiting.isEmpty():
		return n.waiting.peek()
	case len(n.behind) > 0:
		return n.behind[0].waiting.peek()
	}
	return nil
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
