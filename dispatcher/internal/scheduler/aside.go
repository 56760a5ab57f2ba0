package scheduler

import (
	"cmp"
	"container/heap"
	"time"
)

// This file sets aside the effects whose resource or task is not ready, so that they hold up no
// others.
//
// An effect is set aside when it reaches the front of its lane. When its scope is ready, it returns
// to its place there, so the lane alone decides whose turn it is. Whatever changes a scope's
// [standing], apart from the time, must call [operationQueue.review]. So must whatever takes an entry
// from the front, because the other entries of its scopes may be waiting for its turn.

// maxReturned is the most entries that return at once. More of them return one by one, because random throttling
// would otherwise move all of them back and forth with every few sends.
const maxReturned = 256

// An asideKey identifies an [asideQueue] within its lane.
type asideKey struct {
	scope
	// During the version's hold, a resource has a second queue for the tasks that have failed too.
	hasFailedTasks bool
}

// An asideQueue has the entries that a lane has set aside for one scope. It is in no heap while the
// scope is busy, or while an entry that has returned awaits its turn. Both end with a review.
type asideQueue struct {
	key     asideKey
	waiting fairQueue

	heap  *asideHeap
	index int
	at    time.Time // see [lane.standingOf]
	rank  int       // the lowest goes first, whatever the times are
}

// moveTo puts the queue into another heap, which may be nil.
func (q *asideQueue) moveTo(to *asideHeap, at time.Time, rank int) {
	if q.heap != nil {
		heap.Remove(q.heap, q.index)
	}
	q.heap, q.at, q.rank = to, at, rank
	if to != nil {
		heap.Push(to, q)
	}
}

// An asideHeap implements [heap.Interface], with the earliest queue first.
type asideHeap []*asideQueue

func (h *asideHeap) Len() int { return len(*h) }

// Less leaves no ties, because queues are reviewed in the random order of a map.
func (h *asideHeap) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	order := cmp.Or(cmp.Compare(a.rank, b.rank), a.at.Compare(b.at), cmp.Compare(a.key.resource, b.key.resource),
		cmp.Compare(a.key.task, b.key.task), cmp.Compare(a.key.tenant, b.key.tenant))
	if order == 0 {
		return !a.key.hasFailedTasks && b.key.hasFailedTasks
	}
	return order < 0
}

func (h *asideHeap) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *asideHeap) Push(x any) {
	q := x.(*asideQueue)
	q.index, *h = len(*h), append(*h, q)
}

func (h *asideHeap) Pop() any {
	all, last := *h, len(*h)-1
	q := all[last]
	all[last], *h = nil, all[:last]
	return q
}

// review makes every lane look at the scopes again before it starts another effect.
func (q *operationQueue) review(keys ...scope) {
	for _, n := range q.lanes {
		n.review(keys...)
	}
}

func (n *lane) review(keys ...scope) {
	for _, key := range keys {
		for _, hasFailedTasks := range []bool{false, true} {
			if q := n.aside[asideKey{key, hasFailedTasks}]; q != nil {
				q.moveTo(&n.timed, time.Time{}, 0)
			}
		}
	}
}

func (n *lane) reviewAll() {
	for _, q := range n.aside {
		q.moveTo(&n.timed, time.Time{}, 0)
	}
}

// sortOut moves entries until the next one of the lane may start, or is a range that has to be read
// to tell.
func (sch *Scheduler) sortOut(n *lane, now time.Time) {
	// Only one test can take the free slot, so the others stay where they are.
	if len(n.untested) > 0 && n.hasSlotForTest() {
		n.place(n.untested[0], now)
	}
	for {
		for q := n.nextToPlace(now); q != nil; q = n.nextToPlace(now) {
			n.place(q, now)
		}
		e, front := n.peek(), n.front()
		if e == nil {
			return
		}
		key, isKept := n.obstacleOf(e, now)
		if q := n.aside[key]; !isKept || q != nil && front == &q.waiting {
			return
		}
		front.discard()
		if kept := sch.compact(e, key.scope); kept != nil {
			n.asideOf(key).waiting.push(kept)
		}
		n.review(e.resourceScope(), e.taskScope())
	}
}

// obstacleOf returns the queue in which an entry belongs, unless its resource and task are ready.
func (n *lane) obstacleOf(e *entry, now time.Time) (_ asideKey, isKept bool) {
	if !n.IsPaced {
		return asideKey{}, false
	}
	task, resource := e.taskScope(), e.resourceScope()
	ofTask, _ := n.standingOf(task, now)
	ofResource := standingReady
	if isMixed := e.rest != nil && !e.rest.key.hasResource; !isMixed {
		ofResource, _ = n.standingOf(resource, now)
	}
	switch {
	case ofTask.isWaiting():
		return asideKey{scope: task}, true
	case ofResource.isWaiting():
		return asideKey{scope: resource}, true
	case ofResource == standingBehind && !(ofTask == standingBehind && n.holds(task)):
		return asideKey{resource, ofTask == standingBehind}, true
	case ofTask == standingBehind:
		return asideKey{scope: task}, true
	}
	return asideKey{}, false
}

func (n *lane) asideOf(key asideKey) *asideQueue {
	if n.aside[key] == nil {
		n.aside[key] = &asideQueue{key: key}
	}
	return n.aside[key]
}

// nextToPlace returns a queue whose standing may have changed, or nil.
func (n *lane) nextToPlace(now time.Time) *asideQueue {
	switch {
	case len(n.timed) > 0 && !n.timed[0].at.After(now):
		return n.timed[0]
	case len(n.behind) > 0 && !n.Hold.IsInForce && !n.service.isRecent(n.behind[0].at, now):
		return n.behind[0]
	case len(n.untested) > 0 && n.hasSlotForTest() && n.waiting.isEmpty():
		return n.untested[0]
	}
	return nil
}

// place puts a queue where the standing of its scope requires.
func (n *lane) place(q *asideQueue, now time.Time) {
	switch s, at := n.standingOf(q.key.scope, now); s {
	case standingDelayed:
		q.moveTo(&n.timed, at, 0)
	case standingBehind:
		q.moveTo(&n.behind, at, n.rankOf(q.key))
	case standingUntested:
		rank := 0
		if n.holds(q.key.scope) { // a task that is only suspected is more likely to be healthy
			rank = 1
		}
		q.moveTo(&n.untested, at, rank)
	case standingBusy:
		q.moveTo(nil, at, 0)
	case standingReady:
		q.moveTo(nil, at, 0)
		count := q.waiting.size
		if n.IsPaced && (count > maxReturned || n.startsSingly(q.key.scope)) {
			count = min(count, 1)
		}
		for range count {
			n.waiting.push(q.waiting.peek())
			q.waiting.pop()
		}
	}
	n.dropIfEmpty(q)
}

func (n *lane) dropIfEmpty(q *asideQueue) {
	if q.waiting.isEmpty() {
		q.moveTo(nil, time.Time{}, 0)
		delete(n.aside, q.key)
	}
}
