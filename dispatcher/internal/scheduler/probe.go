package scheduler

import (
	"cmp"
	"slices"
	"time"
)

// This file chooses the probes of a version's hold, so that failing tasks and resources do not
// prolong it for the others (invariant D25).
//
// The ledger decides when a probe is due. It has a main schedule, which every test uses, and one for
// the resources that the hold has not tried (see aggregate.Hold). The scheduler picks the effect:
//
//   - A probe prefers a task that has not failed since its last answer, and then an untried resource.
//     Among such tasks, it takes in rotation the one that was answered last, the one whose work
//     arrived last, and the one whose turn it is. A new leader continues the rotation.
//   - Among failed resources, the one that failed longest ago comes first.
//   - If a failing task is a child task, or the operation has a second task, its probes are sent as
//     tests. That leaves the schedule of untried resources to the other tasks. This stops once a tried
//     resource or a held scope has been probed, except for a child task that has `hold_after` failures
//     while the operation has another task.
//   - With `per_resource`, every second probe of an untried resource comes from the end of a
//     producer's backlog, unless another task is preferred.
//   - An effect that ends without a claim is not a probe, and the next effect takes its place.

// maxProbeReads limits the ranges that are read to find a probe. Their effects may all have ended.
const maxProbeReads = 64

// noteTask records whether an operation has more than one task.
func (q *operationQueue) noteTask(ticket *Ticket) {
	q.firstTask = cmp.Or(q.firstTask, ticket.taskScope())
	q.hasSeveralTasks = q.hasSeveralTasks || q.firstTask != ticket.taskScope()
}

// isPoorProbe reports whether a scope has failed, so that the version's hold prefers others. A task
// counts only if there are others, or if it is a child task, whose siblings may have work later.
func (n *lane) isPoorProbe(key scope) bool {
	if !key.isTask {
		return n.Hold.hasTried(key.resource)
	}
	h := n.service.health.records[key]
	return h != nil && !h.failedAt.IsZero() && (h.isChildTask || n.queue.hasSeveralTasks)
}

// yieldsSchedule reports whether an effect with an untried resource is probed as a test, because
// its task is failing. That leaves the schedule of the untried resources to the other tasks.
func (e *entry) yieldsSchedule() bool {
	n, task := e.lane, e.taskScope()
	if !n.Hold.IsInForce || !n.isPoorProbe(task) || !n.Hold.Logged.IsUntried(e.Resource) {
		return false
	}
	h := n.service.health.records[task]
	if h.hasFailedEnough() && h.isChildTask && n.queue.hasSeveralTasks {
		return true
	}
	// Otherwise the effect must lose nothing by it, and a failure before this outage proves nothing.
	return !n.service.hasProbedTried && n.ownFailures(task) != 1
}

// rankOf orders the queues that are behind. The lowest rank is the best choice for a probe.
func (n *lane) rankOf(key asideKey) int {
	switch {
	case !n.Hold.IsInForce:
		return 0
	case n.service.failsAlone(key.scope):
		return 3
	case key.isTask:
		return 1
	case key.hasFailedTasks:
		return 2
	case n.queue.hasSeveralTasks && n.holds(key.scope): // each new task would put it first again
		return 2
	}
	return 0
}

// acquireProbe records that an effect is the probe of one of the hold's two schedules.
func (e *entry) acquireProbe() {
	s := e.service
	if e.isUntried() {
		s.untriedProbe = e
		return
	}
	s.probe = e
	s.hasProbedTried = s.hasProbedTried || e.isHeld() || !e.yieldsSchedule()
}

// chooseProbe returns the lane's next effect, after it has moved a better probe than e to the front.
// Otherwise a run of broken tasks or resources there would be mistaken for a long outage.
func (sch *Scheduler) chooseProbe(e *entry) *entry {
	n, now := e.lane, sch.cfg.Now()
	if !n.Hold.Logged.IsUntried(e.Resource) || e.isHeld() {
		return e
	}
	var place asideKey // where a better probe waits
	if key, _ := n.obstacleOf(e, now); key.isTask {
		place = key
	}
	isLike := func(ticket *Ticket) bool {
		other, _ := n.obstacleOf(&entry{Ticket: *ticket}, now)
		return other == place && ticket.ID != "" && ticket.NotBefore.IsZero()
	}
	n.service.probes++
	var better *entry
	if n.queue.hasSeveralTasks && !n.waiting.isEmpty() {
		better = sch.probeOfOtherTask(n, isLike, now)
	}
	// This changes the order within a task, which only `per_resource` allows.
	if better == nil && n.PerResource.IsSet {
		n.probesFromEnd = !n.probesFromEnd
		if n.probesFromEnd {
			sch.loadNewest(n, isLike)
			better = n.front().last(func(e *entry) bool { return isLike(&e.Ticket) })
		}
	}
	if better != nil {
		n.front().promote(better)
	}
	return n.peek()
}

// probeOfOtherTask returns the next effect of one of the tasks that have not failed, or nil for the
// task whose turn it is. It chooses in rotation the task that was answered last, the one whose work
// arrived last, and none, because any one of these rules can pick broken tasks again and again.
func (sch *Scheduler) probeOfOtherTask(n *lane, isReady func(*Ticket) bool, now time.Time) *entry {
	rule := n.service.probes % 3
	if rule == 0 {
		return nil
	}
	compare := func(a, b *entry) int {
		if rule == 1 {
			answers := &n.service.answers
			return cmp.Or(comparePositions(answers.of(a.taskScope()), answers.of(b.taskScope())), compareAdmissions(a, b))
		}
		return compareAdmissions(a, b)
	}
	var firsts []*entry
	for e := range n.waiting.firstOfEachTask() {
		if _, isKept := n.obstacleOf(e, now); !isKept {
			firsts = append(firsts, e)
		}
	}
	if len(firsts) < 2 {
		return nil
	}
	slices.SortFunc(firsts, func(a, b *entry) int { return compare(b, a) })
	for _, e := range firsts[:min(len(firsts), maxProbeReads)] {
		if e.rest != nil {
			e = sch.loadFirst(e, isReady)
		}
		if e != nil {
			return e
		}
	}
	return nil
}
