package scheduler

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

// RangeLimits bounds the memory and the work of a lane.
type RangeLimits struct {
	Loaded int // from this many effects on, a lane puts further ones into ranges
	Page   int // how many effects a range is replaced by
	Reads  int // how many pages a lane reads before it releases the scheduler's lock
}

var defaultRangeLimits = RangeLimits{Loaded: 2048, Page: 256, Reads: 8}

// unreadableDelay is how long a lane waits after it could not read a range.
const unreadableDelay = time.Second

// ErrNotSendable means that this process must not send a group now. The group is queued again when that changes.
var ErrNotSendable = errors.New("the effects are paused, or left to the leader")

// A RangeReader calls f for a group's effects that were admitted from `first` through `last`, until f returns false.
type RangeReader func(group string, first, last events.Position, f func(Ticket) bool) error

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

// A Group asks the scheduler to queue a group. Its ticket is that of the group's stand-in.
type Group struct {
	Ticket
	Last events.Position
	// rewinds is set if the effects that an earlier Group covered are to be queued again.
	Rewinds bool
}

func after(p events.Position) events.Position { return events.Position{Seq: p.Seq, Index: p.Index + 1} }

func laterOf(a, b events.Position) events.Position {
	if a.Less(b) {
		return b
	}
	return a
}

// addGroup queues the effects of a group that have not been queued yet. The caller must hold sch.mu.
func (sch *Scheduler) addGroup(q *operationQueue, g Group) {
	ticket, key := g.Ticket, rangeKey{group: g.Group}
	if covered, isKnown := q.covered[g.Group]; isKnown && !g.Rewinds {
		if !covered.Less(g.Last) {
			return
		}
		ticket.Admission = laterOf(ticket.Admission, after(covered))
	}
	q.covered[g.Group] = g.Last
	n, last := q.laneOf(ticket), g.Last
	if r := n.ranges[key]; r != nil {
		r.rest.last = laterOf(r.rest.last, last)
		if !ticket.Admission.Less(r.Admission) {
			return
		}
		last = r.rest.last // the old entry stays in its queue, and is discarded at the front
	}
	n.push(sch.newRange(q, n, ticket, backlogRange{key: key, last: last}))
}

// ForgetOtherGroups drops what is known about the groups that no longer exist.
func (sch *Scheduler) ForgetOtherGroups(exists map[string]bool) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	for _, q := range sch.queues {
		maps.DeleteFunc(q.covered, func(group string, _ events.Position) bool { return !exists[group] })
	}
}

// newRange returns the entry of a range that begins with t. The caller must put it into a queue.
func (sch *Scheduler) newRange(q *operationQueue, n *lane, ticket Ticket, rest backlogRange) *entry {
	ticket.ID = ""
	sch.arrivals++
	e := &entry{Ticket: ticket, queue: q, lane: n, arrival: sch.arrivals, rest: &rest}
	n.ranges[rest.key] = e
	if rest.key.hasResource {
		n.resourceRanges++
	}
	return e
}

// putInRange makes a range cover the ticket, if the lane has one that can or is full. It reports whether it did, and returns
// the range if that is new.
func (sch *Scheduler) putInRange(q *operationQueue, n *lane, ticket Ticket) (created *entry, isCovered bool) {
	key := rangeKey{group: ticket.Group}
	r := n.ranges[key]
	switch {
	case ticket.Group == "":
		return nil, false
	case r == nil && n.loaded >= sch.cfg.Limits.Loaded:
		return sch.newRange(q, n, ticket, backlogRange{key: key, last: ticket.Admission}), true
	case r == nil, ticket.Admission.Less(r.Admission):
		return nil, false
	}
	r.rest.last = laterOf(r.rest.last, ticket.Admission)
	return nil, true
}

// compact moves an effect that is set aside for a scope into a range, if it can. It returns the entry
// that the caller must put into a queue, if any. An effect that has had a slot keeps its entry,
// because it may have a claim to resolve, and a range reads only admitted effects.
func (sch *Scheduler) compact(e *entry, obstacle scope) *entry {
	switch {
	case e.rest != nil, e.Group == "", e.service != nil:
		return e
	case !obstacle.isTask:
		return sch.compactResource(e, obstacle.resource)
	case e.lane.holds(obstacle):
		return sch.compactGroup(e)
	}
	return e // the wait is short, and the range would have to be read again
}

// compactGroup makes the range of an effect's group, which has only one task, cover the effect.
func (sch *Scheduler) compactGroup(e *entry) *entry {
	key, last := rangeKey{group: e.Group}, e.Admission
	sch.forget(e)
	if r := e.lane.ranges[key]; r != nil {
		r.rest.last = laterOf(r.rest.last, last)
		if !e.Admission.Less(r.Admission) {
			return nil
		}
		last = r.rest.last // as in [Scheduler.addGroup]
	}
	return sch.newRange(e.queue, e.lane, e.Ticket, backlogRange{key: key, last: last})
}

func (sch *Scheduler) compactResource(e *entry, resource string) *entry {
	key := rangeKey{e.Group, true, resource}
	r := e.lane.ranges[key]
	switch {
	case r != nil && e.Admission.Less(r.Admission):
		return e
	case r == nil:
		sch.forget(e)
		return sch.newRange(e.queue, e.lane, e.Ticket, backlogRange{key, e.Admission, []events.Position{e.Admission}})
	}
	sch.forget(e)
	if i, found := slices.BinarySearchFunc(r.rest.admissions, e.Admission, comparePositions); !found {
		r.rest.admissions, r.rest.last = slices.Insert(r.rest.admissions, i, e.Admission), laterOf(r.rest.last, e.Admission)
	}
	return nil
}

// covers reports whether one of the lane's ranges has the effect.
func (n *lane) covers(ticket Ticket) bool {
	for _, key := range []rangeKey{{group: ticket.Group}, {ticket.Group, true, ticket.resourceScope().resource}} {
		if r := n.ranges[key]; r != nil && !ticket.Admission.Less(r.Admission) && r.rest.has(ticket.Admission) {
			return true
		}
	}
	return false
}

// peek returns the lane's next effect, which is never a range. It returns nil if there is none, or if the lane has to
// read more first, in which case it sets the timer. The caller must hold sch.mu.
func (sch *Scheduler) peek(q *operationQueue, n *lane, now time.Time) *entry {
	for reads := 0; ; reads++ {
		n.endPassedDelays(now)
		sch.sortOut(n, now)
		e := n.peek()
		if e == nil || e.rest == nil {
			return e
		}
		if at := sch.cfg.Now(); reads == sch.cfg.Limits.Reads || at.Before(n.readAfter) {
			sch.scheduleWakeup(q, at, maxTime(at, n.readAfter))
			return nil
		}
		sch.readFront(n, e, now)
	}
}

// readFront replaces the range at the front of a lane by its first effects, and a range for the rest.
func (sch *Scheduler) readFront(n *lane, r *entry, now time.Time) {
	q, rest := r.queue, *r.rest
	defer n.review(r.taskScope())
	if n.ranges[rest.key] != r {
		n.replaceFront(nil, now)
		return
	}
	wanted, unread := sch.pageSize(n, r), sch.cfg.Limits.Page
	var found []Ticket
	var next *Ticket
	err := sch.cfg.ReadRange(rest.key.group, r.Admission, rest.last, func(ticket Ticket) bool {
		if len(found) == wanted || unread == 0 || !rest.has(ticket.Admission) {
			next = new(ticket)
			return false
		}
		unread--
		if sch.known[ticket.ID] == nil {
			found = append(found, ticket)
		}
		return true
	})
	if errors.Is(err, ErrNotSendable) {
		delete(q.covered, rest.key.group)
	} else if err != nil {
		n.readAfter = sch.cfg.Now().Add(unreadableDelay)
		return
	}
	delete(n.ranges, rest.key)
	var entries []*entry
	for _, ticket := range found {
		entries = append(entries, sch.newEntry(q, n, ticket))
	}
	if next != nil && rest.key.hasResource {
		i, _ := slices.BinarySearchFunc(rest.admissions, next.Admission, comparePositions)
		rest.admissions = rest.admissions[i:]
		next.Resource, next.Admission = r.Resource, rest.admissions[0]
	}
	if next != nil {
		entries = append(entries, sch.newRange(q, n, *next, rest))
	}
	n.replaceFront(entries, now)
	if rest.key.hasResource {
		n.resourceRanges--
		if len(entries) == 0 { // the resource's other entries have been waiting for this one's turn
			n.review(r.resourceScope())
		}
	}
}

// pageSize returns how many effects replace a range. The ranges of a kind share the lane's limit.
func (sch *Scheduler) pageSize(n *lane, r *entry) int {
	if n.holds(r.taskScope()) {
		return 1
	}
	sharing := len(n.ranges) - n.resourceRanges
	if r.rest.key.hasResource {
		if n.startsSingly(r.resourceScope()) {
			return 1
		}
		sharing = n.resourceRanges
	}
	return min(max(sch.cfg.Limits.Loaded/sharing, 1), sch.cfg.Limits.Page)
}

// newestEntries is how many log entries before the end of a range [Scheduler.loadNewest] searches.
const newestEntries = 16

// loadNewest gives the newest selected effect near the ends of a lane's ranges an entry, if there is one.
func (sch *Scheduler) loadNewest(n *lane, isSelected func(*Ticket) bool) {
	var newest Ticket
	for key, r := range n.ranges {
		last := r.rest.last
		if key.hasResource || last.Less(newest.Admission) {
			continue
		}
		// After an error, the effects stay in their range.
		_ = sch.cfg.ReadRange(key.group, laterOf(r.Admission, events.Position{Seq: last.Seq - min(last.Seq, newestEntries)}), last, func(ticket Ticket) bool {
			if newest.Admission.Less(ticket.Admission) && sch.known[ticket.ID] == nil && isSelected(&ticket) {
				newest = ticket
			}
			return true
		})
	}
	if newest.ID != "" {
		n.push(sch.newEntry(n.queue, n, newest))
	}
}

// loadFirst gives the first effect of a range in n.waiting an entry there, if it is selected and has
// none. Otherwise it returns nil.
func (sch *Scheduler) loadFirst(r *entry, isSelected func(*Ticket) bool) (first *entry) {
	if r.rest.key.hasResource || r.lane.ranges[r.rest.key] != r {
		return nil
	}
	// After an error, the effect stays in its range.
	_ = sch.cfg.ReadRange(r.Group, r.Admission, r.rest.last, func(ticket Ticket) bool {
		if sch.known[ticket.ID] == nil && isSelected(&ticket) {
			first = sch.newEntry(r.queue, r.lane, ticket)
			r.lane.push(first)
		}
		return false
	})
	return first
}
