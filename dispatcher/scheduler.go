package dispatcher

import (
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The delay between attempts to reach a service starts at minBackoff and doubles after each
// failure, up to maxBackoff.
const (
	minBackoff = 250 * time.Millisecond
	maxBackoff = 5 * time.Second
)

// A scheduler queues the admitted effects that this process has not claimed yet. Each effect waits
// in its operation's queue, and does not use a concurrency slot or a goroutine while it waits.
type scheduler struct {
	now func() time.Time
	// pacingOf returns the current pacing of an operation version, and must not block.
	pacingOf func(name events.OperationName, version int64) pacing
	// start is called for each effect that is assigned a slot, and must not block. It is called
	// with the lock held, so that no effect starts after [scheduler.stop].
	start func(dispatchTask)

	mu       sync.Mutex
	known    map[events.EffectID]*taskEntry // all effects that are waiting or running
	queues   map[events.OperationName]*operationQueue
	arrivals uint64
	stopped  bool // if true, no more effects are started
}

// A dispatchTask is one effect to dispatch, with the settings of its operation version.
type dispatchTask struct {
	id        events.EffectID
	operation events.OperationName
	tenant    events.Tenant
	principal events.Principal
	route     route
	slots     int
	resource  string
	admission events.Position
	notBefore time.Time // zero unless the effect waits for its own delay
	isResumed bool      // an operator has ended its delay
	isHelping bool      // the current attempt began on a standby
	// The scheduler copies these from the lane's [pacing] when it assigns a slot.
	paced           bool
	interval        time.Duration
	isProbe         bool
	waitsForService bool
	serviceID       serviceID
}

// A route identifies a group of effects that connect to the service in the same way, so that a
// connection failure affects all of them.
type route struct {
	version    int64
	credential events.Digest
	tenant     events.Tenant // set only for executors, which each tenant runs for itself
}

// A taskEntry tracks a task's progress through the scheduler.
type taskEntry struct {
	dispatchTask
	queue   *operationQueue
	lane    *lane
	arrival uint64
	running bool
	// the queue's minimum time between sends, as of when the effect was assigned a slot
	spacing time.Duration
	stage   rateLimitStage // the next rate-limiting stage that the effect must pass
}

// An operationQueue holds the slots and pacing state that all versions of one operation share.
type operationQueue struct {
	name        events.OperationName
	lanes       []*lane // in round-robin order
	services    map[serviceID]*service
	running     int
	rate        rateLimiter
	secretCheck time.Time   // when the lanes that lack a secret look for it again
	timer       *time.Timer // calls [scheduler.assignFreeSlots] when a delay expires
	wakeup      time.Time   // when the timer fires
	turns       []*turn     // waiting queries and resubmissions
	// turnWasLast makes effects and turns alternate, so that neither can starve the other.
	turnWasLast bool
}

// interval returns the minimum time between sends of rate-limited effects. The lanes differ only if
// the operation's newest version sets no rate. The newest lane that has a rate then decides.
func (q *operationQueue) interval() (interval time.Duration) {
	var newest int64
	for _, n := range q.lanes {
		if n.interval > 0 && n.route.version >= newest {
			newest, interval = n.route.version, n.interval
		}
	}
	return interval
}

func newScheduler(now func() time.Time, pacingOf func(events.OperationName, int64) pacing, start func(dispatchTask)) *scheduler {
	return &scheduler{now: now, pacingOf: pacingOf, start: start, known: map[events.EffectID]*taskEntry{}, queues: map[events.OperationName]*operationQueue{}}
}

// add queues the effects that are not waiting or running yet. None starts before all are queued.
func (sch *scheduler) add(tasks ...dispatchTask) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	changed := map[*operationQueue]bool{}
	for _, t := range tasks {
		switch e := sch.known[t.id]; {
		case e == nil:
			changed[sch.insert(t)] = true
		case t.notBefore.IsZero() && !e.notBefore.IsZero(): // the operation was resumed
			e.lane.endDelay(slices.Index(e.lane.delayed, e))
			changed[e.queue] = true
		default:
			continue
		}
		if t.isResumed { // the response that delayed it has also delayed its operation
			sch.queues[t.operation].endDelays()
		}
	}
	for q := range changed {
		sch.assignFreeSlots(q)
	}
}

// insert queues a new effect, and returns its queue. The caller must hold sch.mu.
func (sch *scheduler) insert(t dispatchTask) *operationQueue {
	l := sch.queueOf(t.operation)
	i := slices.IndexFunc(l.lanes, func(n *lane) bool { return n.route == t.route })
	if i < 0 {
		i, l.lanes = len(l.lanes), append(l.lanes, &lane{route: t.route})
	}
	sch.arrivals++
	e := &taskEntry{dispatchTask: t, queue: l, lane: l.lanes[i], arrival: sch.arrivals}
	sch.known[t.id] = e
	e.lane.push(e)
	return l
}

// queueOf returns an operation's queue. The caller must hold sch.mu.
func (sch *scheduler) queueOf(name events.OperationName) *operationQueue {
	if sch.queues[name] == nil {
		sch.queues[name] = &operationQueue{name: name, services: map[serviceID]*service{}}
	}
	return sch.queues[name]
}

// updateQueue applies change to an operation's queue, and then assigns any free slots.
func (sch *scheduler) updateQueue(name events.OperationName, change func(*operationQueue)) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	q := sch.queueOf(name)
	change(q)
	sch.assignFreeSlots(q)
}

// reassign assigns the free slots of every operation, whose pacing may have changed.
func (sch *scheduler) reassign() {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	for _, q := range sch.queues {
		sch.assignFreeSlots(q)
	}
}

// refreshPacing updates the pacing of an operation's lanes. The caller must hold sch.mu.
func (sch *scheduler) refreshPacing(q *operationQueue) {
	for _, n := range q.lanes {
		n.pacing = sch.pacingOf(q.name, n.route.version)
		n.service = q.serviceOf(n.serviceID)
	}
}

// done frees an effect's slot and removes the effect from the scheduler. It is called when this
// process has finished with the effect.
func (sch *scheduler) done(t dispatchTask) {
	sch.update(t, func(e *taskEntry) {
		e.release()
		delete(sch.known, t.id)
		if e.lane.isIdle() {
			e.queue.lanes = slices.DeleteFunc(e.queue.lanes, func(n *lane) bool { return n == e.lane })
		}
	})
}

// requeue frees the slot of an effect that was not sent, and puts the effect back in the queue for
// its route. That queue is then blocked for at least the given delay.
func (sch *scheduler) requeue(t dispatchTask, delay time.Duration) {
	sch.update(t, func(e *taskEntry) {
		e.release()
		e.lane.until = maxTime(e.lane.until, sch.now().Add(delay))
		e.lane.waiting.push(e)
	})
}

func (e *taskEntry) release() {
	if e.stage < numStages {
		e.queue.rate.refund(e.stage, e.spacing)
	}
	if e.lane.service.probe == e {
		e.lane.service.probe = nil
	}
	e.running, e.stage = false, stageStart
	e.queue.running--
	e.lane.running--
}

// markUnreachable records that a running effect could not reach its service, and starts or extends
// the backoff for the effect's route. It reports whether the route was considered reachable before
// this call.
func (sch *scheduler) markUnreachable(t dispatchTask, cause string) (first bool) {
	sch.update(t, func(e *taskEntry) {
		n, now := e.lane, sch.now()
		first = n.heldBy != wire.HeldByUnreachable
		n.heldBy, n.cause = wire.HeldByUnreachable, cause
		// failures that happen concurrently increase the backoff only once
		if first || !now.Before(n.until) {
			n.backoff = min(max(2*n.backoff, minBackoff), maxBackoff)
			n.until = now.Add(n.backoff)
		}
	})
	return first
}

// markReachable records that a running effect has reached its service, and clears the backoff for
// the effect's route. It returns what had blocked the route, if anything.
func (sch *scheduler) markReachable(t dispatchTask) (ended wire.HeldBy) {
	sch.update(t, func(e *taskEntry) {
		if n := e.lane; n.backoff > 0 {
			ended = n.heldBy
			n.until, n.backoff, n.heldBy, n.cause = time.Time{}, 0, "", ""
		}
	})
	return ended
}

// delaySends prevents all paced requests to a service from being sent for at least the given delay.
// It reports whether that begins a delay, or extends one by at least a second.
func (sch *scheduler) delaySends(name events.OperationName, id serviceID, delay time.Duration) (isNew bool) {
	if delay <= 0 {
		return false
	}
	sch.updateQueue(name, func(q *operationQueue) {
		s, now := q.serviceOf(id), sch.now()
		isNew = !now.Before(s.retryAfter) || now.Add(delay).Sub(s.retryAfter) >= time.Second
		s.retryAfter = maxTime(s.retryAfter, now.Add(delay))
	})
	return isNew
}

// isDelayed reports whether a running effect is blocked by [scheduler.delaySends].
func (sch *scheduler) isDelayed(t dispatchTask) bool {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	return sch.now().Before(sch.known[t.id].lane.service.retryAfter)
}

// reserve reserves a time at which a running effect can pass the given rate-limiting stage, and
// returns how long the effect must wait until then.
func (sch *scheduler) reserve(t dispatchTask, s rateLimitStage) (wait time.Duration) {
	if t.interval > 0 {
		sch.update(t, func(e *taskEntry) { wait, e.stage = e.queue.rate.reserve(s, sch.now(), e.spacing), s+1 })
	}
	return wait
}

// update applies change to a running effect's entry, and then assigns any free slots of its
// operation to waiting effects.
func (sch *scheduler) update(t dispatchTask, change func(*taskEntry)) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e := sch.known[t.id]
	change(e)
	sch.assignFreeSlots(e.queue)
}

// assignFreeSlots assigns free slots to waiting effects, and grants waiting turns. The caller must
// hold sch.mu.
func (sch *scheduler) assignFreeSlots(l *operationQueue) {
	sch.refreshPacing(l)
	for !sch.stopped {
		e := sch.next(l)
		canStart := e != nil && l.running < e.slots
		if (!canStart || !l.turnWasLast) && sch.grantTurn(l) {
			continue
		}
		if !canStart {
			return
		}
		l.turnWasLast = false
		e.lane.pop()
		l.lanes = append(slices.DeleteFunc(l.lanes, func(n *lane) bool { return n == e.lane }), e.lane)
		e.isProbe, e.waitsForService, e.serviceID = e.lane.hold.isInForce, e.lane.waitsForService, e.lane.serviceID
		if e.isProbe {
			e.lane.service.probe = e
		}
		if e.paced, e.interval = e.lane.isPaced, e.lane.interval; e.interval > 0 {
			e.spacing, e.stage = l.interval(), stageClaim
			l.rate.reserve(stageStart, sch.now(), e.spacing)
		}
		e.running = true
		l.running++
		e.lane.running++
		sch.start(e.dispatchTask)
	}
}

// next returns the next effect to start, or nil. It skips the routes and effects that are delayed, and
// sets the timer to fire when the earliest delay expires.
func (sch *scheduler) next(l *operationQueue) (first *taskEntry) {
	for _, n := range l.lanes {
		isConnecting := n.backoff > 0 && n.running > 0
		if isConnecting || n.awaitsProbe() {
			continue
		}
		var now time.Time
		if n.isPaced {
			now = sch.now()
			n.service.failures.observe(n.hold, now)
		}
		e := n.peek(now)
		if len(n.delayed) > 0 {
			sch.scheduleWakeup(l, now, n.delayed[0].notBefore)
		}
		switch {
		case e == nil:
		case n.isPaced && l.startTime(e).After(now):
			sch.scheduleWakeup(l, now, l.startTime(e))
		case first == nil, e.precedes(first):
			first = e
		}
	}
	return first
}

// startTime returns the earliest time at which a paced effect may start if it is the next of its lane.
func (q *operationQueue) startTime(e *taskEntry) time.Time {
	n := e.lane
	at := maxTime(maxTime(n.until, n.service.retryAfter), n.hold.probeTime(e.resource))
	if n.interval > 0 {
		at = maxTime(at, q.rate.next(stageStart, q.interval()))
	}
	return at
}

// scheduleWakeup makes the timer fire at the given time, unless it is going to fire earlier.
func (sch *scheduler) scheduleWakeup(l *operationQueue, now, at time.Time) {
	if !l.wakeup.IsZero() && l.wakeup.Before(at) {
		return
	}
	l.wakeup = at
	d := at.Sub(now)
	if l.timer != nil {
		l.timer.Reset(d)
		return
	}
	l.timer = time.AfterFunc(d, func() {
		sch.mu.Lock()
		defer sch.mu.Unlock()
		l.wakeup = time.Time{}
		sch.assignFreeSlots(l)
	})
}

// stop permanently prevents the scheduler from starting any more effects.
func (sch *scheduler) stop() {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	sch.stopped = true
	for _, l := range sch.queues {
		if l.timer != nil {
			l.timer.Stop()
		}
		for _, t := range l.turns {
			t.result <- errStopped
		}
		l.turns = nil
	}
}
