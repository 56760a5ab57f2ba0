package dispatcher

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
)

// This file keeps a large backlog out of the scheduler's memory (invariant D19).
//
// A range is a queue entry that stands for many effects of one [aggregate.BacklogGroup]. It sorts like the first of
// them, and is replaced by the next few when it reaches the front, so the order is that of a queue with every effect.
// A range may cover more than it has to: an effect that has ended is no longer listed, and one that is queued is skipped.

// rangeLimits bounds the memory and the work of a lane.
type rangeLimits struct {
	loaded int // from this many effects on, a lane puts further ones into ranges
	page   int // how many effects a range is replaced by
	reads  int // how many pages a lane reads before it releases the scheduler's lock
}

var defaultRangeLimits = rangeLimits{loaded: 2048, page: 256, reads: 8}

// unreadableDelay is how long a lane waits after it could not read a range.
const unreadableDelay = time.Second

// errNotSendable means that this process must not send a group now. The group is queued again when that changes.
var errNotSendable = errors.New("the effects are paused, or left to the leader")

// A rangeReader calls f for a group's effects that were admitted from `first` through `last`, until f returns false.
type rangeReader func(group string, first, last events.Position, f func(dispatchTask) bool) error

// A rangeKey identifies a range within its lane.
type rangeKey struct {
	group string
	// A range of effects that were set aside has only those of their resource.
	hasResource bool
	resource    string
}

// A backlogRange is the rest of a range. Its entry has the first admission, and the end of the first delay.
type backlogRange struct {
	key  rangeKey
	last events.Position
	// admissions lists the effects of a range with a resource, in order. Without the list, each resource would
	// have to read its whole group.
	admissions []events.Position
}

// has reports whether the range has an effect of its group that is not before its first.
func (r *backlogRange) has(admission events.Position) bool {
	if !r.key.hasResource {
		return !r.last.Less(admission)
	}
	_, found := slices.BinarySearchFunc(r.admissions, admission, comparePositions)
	return found
}

// A groupTask asks the scheduler to queue a group. Its task is that of the group's stand-in.
type groupTask struct {
	dispatchTask
	last events.Position
	// rewinds is set if the effects that an earlier groupTask covered are to be queued again.
	rewinds bool
}

func after(p events.Position) events.Position { return events.Position{Seq: p.Seq, Index: p.Index + 1} }

func laterOf(a, b events.Position) events.Position {
	if a.Less(b) {
		return b
	}
	return a
}

// addGroup queues the effects of a group that have not been queued yet. The caller must hold sch.mu.
func (sch *scheduler) addGroup(q *operationQueue, g groupTask) {
	t, key := g.dispatchTask, rangeKey{group: g.group}
	if covered, isKnown := q.covered[g.group]; isKnown && !g.rewinds {
		if !covered.Less(g.last) {
			return
		}
		t.admission = laterOf(t.admission, after(covered))
	}
	q.covered[g.group] = g.last
	n, last := q.laneOf(t), g.last
	if r := n.ranges[key]; r != nil {
		r.rest.last = laterOf(r.rest.last, last)
		if !t.admission.Less(r.admission) {
			return
		}
		last = r.rest.last // the old entry stays in its queue, and is discarded at the front
	}
	n.push(sch.newRange(q, n, t, backlogRange{key: key, last: last}))
}

// forgetOtherGroups drops what is known about the groups that no longer exist.
func (sch *scheduler) forgetOtherGroups(exists map[string]bool) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	for _, q := range sch.queues {
		maps.DeleteFunc(q.covered, func(group string, _ events.Position) bool { return !exists[group] })
	}
}

// newRange returns the entry of a range that begins with t. The caller must put it into a queue.
func (sch *scheduler) newRange(q *operationQueue, n *lane, t dispatchTask, rest backlogRange) *taskEntry {
	t.id = ""
	sch.arrivals++
	e := &taskEntry{dispatchTask: t, queue: q, lane: n, arrival: sch.arrivals, rest: &rest}
	n.ranges[rest.key] = e
	if rest.key.hasResource {
		n.resourceRanges++
	}
	return e
}

// putInRange makes a range cover t, if the lane has one that can or is full. It reports whether it did, and returns
// the range if that is new.
func (sch *scheduler) putInRange(q *operationQueue, n *lane, t dispatchTask) (created *taskEntry, isCovered bool) {
	key := rangeKey{group: t.group}
	r := n.ranges[key]
	switch {
	case t.group == "":
		return nil, false
	case r == nil && n.loaded >= sch.limits.loaded:
		return sch.newRange(q, n, t, backlogRange{key: key, last: t.admission}), true
	case r == nil, t.admission.Less(r.admission):
		return nil, false
	}
	r.rest.last = laterOf(r.rest.last, t.admission)
	return nil, true
}

// compact moves an effect that is set aside into the range of its resource, if it can. It returns the entry that the
// caller must put into a queue, if any. An effect that has had a slot keeps its entry, because it may have a claim
// to resolve, and a range reads only admitted effects.
func (sch *scheduler) compact(e *taskEntry, resource resourceKey) *taskEntry {
	key := rangeKey{e.group, true, resource.name}
	r := e.lane.ranges[key]
	switch {
	case e.rest != nil, e.group == "", e.service != nil, r != nil && e.admission.Less(r.admission):
		return e
	case r == nil:
		sch.forget(e)
		return sch.newRange(e.queue, e.lane, e.dispatchTask, backlogRange{key, e.admission, []events.Position{e.admission}})
	}
	sch.forget(e)
	if i, found := slices.BinarySearchFunc(r.rest.admissions, e.admission, comparePositions); !found {
		r.rest.admissions, r.rest.last = slices.Insert(r.rest.admissions, i, e.admission), laterOf(r.rest.last, e.admission)
	}
	return nil
}

// covers reports whether one of the lane's ranges has the effect.
func (n *lane) covers(t dispatchTask) bool {
	for _, key := range []rangeKey{{group: t.group}, {t.group, true, t.resourceKey().name}} {
		if r := n.ranges[key]; r != nil && !t.admission.Less(r.admission) && r.rest.has(t.admission) {
			return true
		}
	}
	return false
}

// peek returns the lane's next effect, which is never a range. It returns nil if there is none, or if the lane has to
// read more first, in which case it sets the timer. The caller must hold sch.mu.
func (sch *scheduler) peek(q *operationQueue, n *lane, now time.Time) *taskEntry {
	for reads := 0; ; reads++ {
		n.endPassedDelays(now)
		sch.sortOut(n, now)
		e := n.peek()
		if e == nil || e.rest == nil {
			return e
		}
		if at := sch.now(); reads == sch.limits.reads || at.Before(n.readAfter) {
			sch.scheduleWakeup(q, at, maxTime(at, n.readAfter))
			return nil
		}
		sch.readFront(n, e, now)
	}
}

// readFront replaces the range at the front of a lane by its first effects, and a range for the rest.
func (sch *scheduler) readFront(n *lane, r *taskEntry, now time.Time) {
	q, rest := r.queue, *r.rest
	if n.ranges[rest.key] != r {
		n.replaceFront(nil, now)
		return
	}
	wanted, unread := sch.pageSize(n, r), sch.limits.page
	var found []dispatchTask
	var next *dispatchTask
	err := sch.readRange(rest.key.group, r.admission, rest.last, func(t dispatchTask) bool {
		if len(found) == wanted || unread == 0 || !rest.has(t.admission) {
			next = new(t)
			return false
		}
		unread--
		if sch.known[t.id] == nil {
			found = append(found, t)
		}
		return true
	})
	if errors.Is(err, errNotSendable) {
		delete(q.covered, rest.key.group)
	} else if err != nil {
		n.readAfter = sch.now().Add(unreadableDelay)
		return
	}
	delete(n.ranges, rest.key)
	var entries []*taskEntry
	for _, t := range found {
		entries = append(entries, sch.newEntry(q, n, t))
	}
	if next != nil && rest.key.hasResource {
		i, _ := slices.BinarySearchFunc(rest.admissions, next.admission, comparePositions)
		rest.admissions = rest.admissions[i:]
		next.resource, next.admission = r.resource, rest.admissions[0]
	}
	if next != nil {
		entries = append(entries, sch.newRange(q, n, *next, rest))
	}
	n.replaceFront(entries, now)
	if rest.key.hasResource {
		n.resourceRanges--
		if len(entries) == 0 { // the resource's other entries have been waiting for this one's turn
			n.review(r.resourceKey())
		}
	}
}

// pageSize returns how many effects replace a range. The ranges of a kind share the lane's limit.
func (sch *scheduler) pageSize(n *lane, r *taskEntry) int {
	sharing := len(n.ranges) - n.resourceRanges
	if r.rest.key.hasResource {
		if n.startsSingly(r.resourceKey()) {
			return 1
		}
		sharing = n.resourceRanges
	}
	return min(max(sch.limits.loaded/sharing, 1), sch.limits.page)
}

// newestEntries is how many log entries before the end of a range [scheduler.loadNewest] searches.
const newestEntries = 16

// loadNewest gives the newest selected effect near the ends of a lane's ranges an entry, if there is one.
func (sch *scheduler) loadNewest(n *lane, isSelected func(*dispatchTask) bool) {
	var newest dispatchTask
	for key, r := range n.ranges {
		last := r.rest.last
		if key.hasResource || last.Less(newest.admission) {
			continue
		}
		// After an error, the effects stay in their range.
		_ = sch.readRange(key.group, laterOf(r.admission, events.Position{Seq: last.Seq - min(last.Seq, newestEntries)}), last, func(t dispatchTask) bool {
			if newest.admission.Less(t.admission) && sch.known[t.id] == nil && isSelected(&t) {
				newest = t
			}
			return true
		})
	}
	if newest.id != "" {
		n.push(sch.newEntry(n.queue, n, newest))
	}
}
