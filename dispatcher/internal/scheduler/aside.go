package scheduler

import (
	"container/heap"
	"time"
)

// This file sets aside the effects whose resource is not ready, so that they hold up no others.
//
// An effect is set aside when it reaches the front of its lane. When its resource is ready, it returns to its place
// there, so the lane alone decides whose turn it is. Whatever changes a resource's [standing], apart from the time,
// must call [operationQueue.review].

// maxReturned is the most entries that return at once. More of them return one by one, because random throttling
// would otherwise move all of them back and forth with every few sends.
const maxReturned = 256

// A resourceQueue has the entries that a lane has set aside for one resource. It is in no heap while the resource is
// busy, or while an entry that has returned awaits its turn. Both end with a review.
type resourceQueue struct {
	key     resourceKey
	waiting fairQueue

	heap   *resourceHeap
	index  int
	at     time.Time // see [lane.standingOf]
	isLast bool      // sorts after all others
}

// moveTo puts the queue into another heap, which may be nil.
func (q *resourceQueue) moveTo(to *resourceHeap, at time.Time, isLast bool) {
	if q.heap != nil {
		heap.Remove(q.heap, q.index)
	}
	q.heap, q.at, q.isLast = to, at, isLast
	if to != nil {
		heap.Push(to, q)
	}
}

// A resourceHeap implements [heap.Interface], with the earliest queue first.
type resourceHeap []*resourceQueue

func (h *resourceHeap) Len() int { return len(*h) }

func (h *resourceHeap) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	switch {
	case a.isLast != b.isLast:
		return b.isLast
	case a.at.Equal(b.at):
		return a.key.name < b.key.name
	}
	return a.at.Before(b.at)
}

func (h *resourceHeap) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *resourceHeap) Push(x any) {
	q := x.(*resourceQueue)
	q.index, *h = len(*h), append(*h, q)
}

func (h *resourceHeap) Pop() any {
	all, last := *h, len(*h)-1
	q := all[last]
	all[last], *h = nil, all[:last]
	return q
}

// review makes every lane look at a resource again before it starts another effect.
func (q *operationQueue) review(key resourceKey) {
	for _, n := range q.lanes {
		n.review(key)
	}
}

func (n *lane) review(key resourceKey) {
	if q := n.aside[key]; q != nil {
		q.moveTo(&n.timed, time.Time{}, false)
	}
}

func (n *lane) reviewAll() {
	for key := range n.aside {
		n.review(key)
	}
}

// sortOut moves entries until the first of n.waiting has a resource that is ready, or is a range that has to be
// read to tell.
func (sch *Scheduler) sortOut(n *lane, now time.Time) {
	for q := n.nextToPlace(now); q != nil; q = n.nextToPlace(now) {
		n.place(q, now)
	}
	for n.IsPaced && !n.waiting.isEmpty() {
		e := n.waiting.peek()
		if isMixed := e.rest != nil && !e.rest.key.hasResource; isMixed {
			return
		}
		key := e.resourceKey()
		if s, _ := n.standingOf(key, now); s == standingReady {
			return
		}
		n.waiting.discard()
		if e = sch.compact(e, key); e != nil {
			n.asideOf(key).waiting.push(e)
		}
		n.place(n.asideOf(key), now)
	}
}

func (n *lane) asideOf(key resourceKey) *resourceQueue {
	if n.aside[key] == nil {
		n.aside[key] = &resourceQueue{key: key}
	}
	return n.aside[key]
}

// nextToPlace returns a queue whose standing may have changed, or nil.
func (n *lane) nextToPlace(now time.Time) *resourceQueue {
	switch {
	case len(n.timed) > 0 && !n.timed[0].at.After(now):
		return n.timed[0]
	case len(n.behind) > 0 && !n.Hold.IsInForce && !n.service.isRecent(n.behind[0].at, now):
		return n.behind[0]
	case len(n.untested) > 0 && n.hasSlotForTest():
		return n.untested[0]
	}
	return nil
}

// place puts a queue where the standing of its resource requires.
func (n *lane) place(q *resourceQueue, now time.Time) {
	switch s, at := n.standingOf(q.key, now); s {
	case standingDelayed:
		q.moveTo(&n.timed, at, false)
	case standingBehind:
		q.moveTo(&n.behind, at, n.Hold.IsInForce && n.service.failsAlone(q.key)) // it is the worst choice for a probe
	case standingUntested:
		q.moveTo(&n.untested, at, false)
	case standingBusy:
		q.moveTo(nil, at, false)
	case standingReady:
		q.moveTo(nil, at, false)
		count := q.waiting.size
		if n.IsPaced && (count > maxReturned || n.startsSingly(q.key)) {
			count = min(count, 1)
		}
		for range count {
			n.waiting.push(q.waiting.peek())
			q.waiting.pop()
		}
	}
	n.dropIfEmpty(q)
}

func (n *lane) dropIfEmpty(q *resourceQueue) {
	if q.waiting.isEmpty() {
		q.moveTo(nil, time.Time{}, false)
		delete(n.aside, q.key)
	}
}
