package dispatcher

import (
	"maps"
	"slices"
	"time"
)

// This file puts the effects of a resource that has just failed behind the others (invariant D15).

const (
	// behindFor is how long a failure counts, from when it happened or a hold ended. Without this limit,
	// a steady stream of other effects would starve the resource.
	behindFor = time.Minute
	// A success brings at most this many effects forward. More of them wait for behindFor, because
	// random throttling would otherwise move a whole backlog back and forth with every few sends.
	maxBroughtForward = 256
)

// failedResources has the resources of one [service] whose latest send failed.
type failedResources struct {
	at       map[string]time.Time
	isHeld   bool      // a hold was in force at the last look
	heldAt   time.Time // when a hold was last in force
	prunedAt time.Time
}

func (f *failedResources) isRecent(failedAt, now time.Time) bool {
	return now.Sub(maxTime(failedAt, f.heldAt)) < behindFor
}

func (f *failedResources) add(resource string, now time.Time) {
	if f.at == nil {
		f.at = map[string]time.Time{}
	}
	if now.Sub(f.prunedAt) > behindFor {
		maps.DeleteFunc(f.at, func(_ string, at time.Time) bool { return !f.isRecent(at, now) })
		f.prunedAt = now
	}
	f.at[resource] = now
}

// observe adds the failures that began a hold, which another process may have seen.
func (f *failedResources) observe(h hold, now time.Time) {
	if f.isHeld || h.isInForce {
		f.heldAt = now
	}
	f.isHeld = h.isInForce
	for _, resource := range h.logged.Resources {
		if _, isKnown := f.at[resource]; !isKnown {
			f.add(resource, now)
		}
	}
}

// A resourceQueue has a lane's effects of one failed resource.
type resourceQueue struct {
	resource string
	failedAt time.Time
	waiting  fairQueue
	size     int // number of entries
}

// sortOutFailed moves effects until the first of n.waiting has a resource without a recent failure, or is a range
// that has to be read to tell.
func (sch *scheduler) sortOutFailed(n *lane, now time.Time) {
	f := &n.service.failures
	for len(n.behind) > 0 && !f.isRecent(n.behind[0].failedAt, now) {
		n.bringForward(0)
	}
	for n.waitsForService && !n.waiting.isEmpty() {
		e := n.waiting.peek()
		failedAt, hasFailed := f.at[e.resource]
		isMixed := e.rest != nil && !e.rest.key.hasResource
		if isMixed || !hasFailed || !f.isRecent(failedAt, now) {
			return
		}
		n.waiting.pop()
		sch.putBehind(n, e, failedAt)
	}
}

func (sch *scheduler) putBehind(n *lane, e *taskEntry, failedAt time.Time) {
	if e.rest == nil {
		created, isCovered := sch.putInRange(e.queue, n, e.dispatchTask, rangeKey{e.group, true, e.resource})
		if isCovered {
			sch.forget(e)
			e = created
		}
	}
	if e == nil {
		return
	}
	i := n.indexBehind(e.resource)
	if i < 0 {
		i, _ = slices.BinarySearchFunc(n.behind, failedAt, func(q *resourceQueue, at time.Time) int { return q.failedAt.Compare(at) })
		n.behind = slices.Insert(n.behind, i, &resourceQueue{resource: e.resource, failedAt: failedAt})
	}
	n.behind[i].waiting.push(e)
	n.behind[i].size++
}

// countBehind estimates the number of effects in n.behind[i].
func (n *lane) countBehind(i int) int {
	q := n.behind[i]
	count := q.size
	for key, r := range n.ranges {
		if key.hasResource && key.resource == q.resource {
			count += r.rest.size - 1
		}
	}
	return count
}

func (n *lane) indexBehind(resource string) int {
	return slices.IndexFunc(n.behind, func(q *resourceQueue) bool { return q.resource == resource })
}

func (n *lane) bringForward(i int) {
	for q := &n.behind[i].waiting; !q.isEmpty(); q.pop() {
		n.waiting.push(q.peek())
	}
	n.behind = slices.Delete(n.behind, i, i+1)
}

// markFailed puts the effects of a running effect's resource behind all others.
func (sch *scheduler) markFailed(t dispatchTask) {
	sch.update(t, func(e *taskEntry) {
		now := sch.now()
		e.lane.service.failures.add(t.resource, now)
		for _, n := range e.queue.lanes {
			if i := n.indexBehind(t.resource); i >= 0 && n.service == e.lane.service {
				q := n.behind[i]
				q.failedAt, n.behind = now, append(slices.Delete(n.behind, i, i+1), q)
			}
		}
	})
}

// markAnswered returns the effects of a running effect's resource to their places.
func (sch *scheduler) markAnswered(t dispatchTask) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e := sch.known[t.id]
	s := e.lane.service
	if _, hasFailed := s.failures.at[t.resource]; !hasFailed {
		return
	}
	for _, n := range e.queue.lanes {
		switch i := n.indexBehind(t.resource); {
		case i < 0, n.service != s:
		case n.countBehind(i) > maxBroughtForward:
			return
		default:
			n.bringForward(i)
		}
	}
	delete(s.failures.at, t.resource)
}
