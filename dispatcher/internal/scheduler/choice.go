package scheduler

import (
	"slices"
	"time"
)

// This file chooses the effect that gets an operation's next slot (invariants D6 and D15).

// candidates returns the next effect of each lane that may start one, in the order of the lanes' turns. It sets the
// timer to fire when the earliest delay expires. The result is valid until the next call.
func (sch *Scheduler) candidates(q *operationQueue) []*entry {
	// A hold can move the next effect of another lane, so all are observed before any lane is read.
	for _, n := range q.lanes {
		if n.IsPaced && !n.isConnecting() {
			n.observeHold(sch.cfg.Now())
		}
	}
	q.candidates = q.candidates[:0]
	for _, n := range q.lanes {
		if n.isConnecting() || n.AwaitsRestore {
			continue
		}
		var now time.Time
		if n.IsPaced {
			now = sch.cfg.Now()
		}
		e := sch.peek(q, n, now)
		if len(n.delayed) > 0 {
			sch.scheduleWakeup(q, now, n.delayed[0].NotBefore)
		}
		if len(n.timed) > 0 {
			sch.scheduleWakeup(q, now, n.timed[0].at)
		}
		switch {
		case e == nil, e.awaitsProbe():
		case n.IsPaced && q.startTime(e).After(now):
			sch.scheduleWakeup(q, now, q.startTime(e))
		default:
			q.candidates = append(q.candidates, e)
		}
	}
	q.lanes = slices.DeleteFunc(q.lanes, (*lane).isIdle)
	return q.candidates
}

// startTime returns the earliest time at which a paced effect may start if it is the next of its lane.
func (q *operationQueue) startTime(e *entry) time.Time {
	n := e.lane
	at := maxTime(maxTime(n.until, n.service.retryAfter), e.probeTime())
	if n.Interval > 0 {
		at = maxTime(at, q.rate.next(stageStart, q.interval()))
	}
	return at
}

// choose returns the first candidate that gives way to no other, or else the oldest. It returns nil if there is none.
func choose(candidates []*entry) *entry {
	for _, e := range candidates {
		if !slices.ContainsFunc(candidates, e.givesWayTo) {
			return e
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	return slices.MinFunc(candidates, compareAdmissions)
}

// givesWayTo reports whether the next effect of one lane must wait for the lane of another candidate.
func (e *entry) givesWayTo(other *entry) bool {
	if e == other {
		return false
	}
	isBehind, isOtherBehind := e.lane.isBehind(other.lane), other.lane.isBehind(e.lane)
	if isBehind != isOtherBehind {
		return isBehind
	}
	rival := other.lane.front().firstInOrderWith(e)
	return e.lane.WaitsForService && rival != nil && compareAdmissions(rival, e) < 0
}

// isBehind reports whether the lane's next effect gives way to another lane, because its resource or
// task has failed. A probe does not give way to another version, whose effects could never end the hold.
func (n *lane) isBehind(other *lane) bool {
	isOwnProbe := n.Hold.IsInForce && n.service != other.service
	return n.waiting.isEmpty() && !isOwnProbe
}

// take removes the chosen candidate, or a better probe, from its lane. The candidates that have given way lose their
// turn, so that they do not hold up the other tasks of their lanes.
func (sch *Scheduler) take(q *operationQueue, e *entry, candidates []*entry) *entry {
	for _, other := range candidates[:slices.Index(candidates, e)] {
		other.lane.front().passTurn()
	}
	if e.lane.Hold.IsInForce {
		e = sch.chooseProbe(e)
	}
	e.lane.pop()
	q.lanes = append(slices.DeleteFunc(q.lanes, func(n *lane) bool { return n == e.lane }), e.lane)
	return e
}
