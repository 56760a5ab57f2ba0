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
	// readRange is called with the lock held. It is needed only for tasks that have a group.
	readRange rangeReader
	limits    rangeLimits
	// hasEnded is called with the lock held. It is needed only if versions differ in their slots.
	hasEnded func(dispatchTask) bool

	mu       sync.Mutex
	known    map[events.EffectID]*taskEntry // the effects that are running, or waiting outside a range
	queues   map[events.OperationName]*operationQueue
	arrivals uint64
	stopped  bool // if true, no more effects are started
}

// A dispatchTask is one effect to dispatch, with the settings of its operation version.
type dispatchTask struct {
	id           events.EffectID
	group        string // see [aggregate.BacklogGroup]; empty if the effect has none
	operation    events.OperationName
	tenant       events.Tenant
	principal    events.Principal
	task         events.TaskID
	route        route
	slots        int
	resource     string
	admission    events.Position
	notBefore    time.Time       // zero unless the effect waits for its own delay
	delayedUntil events.Instant  // the end of that delay on the ledger's clock
	resumedIn    events.Position // not zero if an operator has ended its delay
	isHelping    bool            // the current attempt began on a standby
	handover     *handover       // set if the effect has taken an offered slot
	// The scheduler copies these from the lane's [pacing] when it assigns a slot.
	paced           bool
	interval        time.Duration
	perResource     resourceLimits
	isProbe         bool
	isResourceTest  bool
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
	rest    *backlogRange // set if the entry is a range
	running bool
	offer   *handover       // set once it has offered its slot
	service *service        // as of the latest slot; nil before the first
	pace    *resourcePace   // set while the effect runs under `per_resource`
	tested  *resourceHealth // set while it runs for a resource that is held or suspected
	// the queue's minimum time between sends, as of when the effect was assigned a slot
	spacing time.Duration
	stage   rateLimitStage // the next rate-limiting stage that the effect must pass
}

// An operationQueue holds the slots and pacing state that all versions of one operation share.
type operationQueue struct {
	name        events.OperationName
	lanes       []*lane      // in round-robin order
	candidates  []*taskEntry // see [scheduler.candidates]
	services    map[serviceID]*service
	paces       resourceTable[resourcePace]
	running     int         // the slots in use, including the offered ones
	offers      []*handover // those that no effect has taken
	rate        rateLimiter
	secretCheck time.Time   // when the lanes that lack a secret look for it again
	timer       *time.Timer // calls [scheduler.assignFreeSlots] when a delay expires
	wakeup      time.Time   // when the timer fires
	turns       []*turn     // waiting queries and resubmissions
	// turnWasLast makes effects and turns alternate, so that neither can starve the other.
	turnWasLast bool
	// covered has, for each group, the admission through which its effects have been queued.
	covered          map[string]events.Position
	resumed          map[events.Tenant]events.Position // see [operationQueue.applyResume]
	resourcesResumed events.Position                   // see [Dispatcher.resumeResources]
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
	return &scheduler{now: now, pacingOf: pacingOf, start: start, limits: defaultRangeLimits,
		known: map[events.EffectID]*taskEntry{}, queues: map[events.OperationName]*operationQueue{}}
}

// add queues the effects that are not waiting or running yet.
func (sch *scheduler) add(tasks ...dispatchTask) { sch.addAll(nil, tasks) }

// addAll is like add, and also queues whole groups. No effect starts before all are queued.
func (sch *scheduler) addAll(groups []groupTask, tasks []dispatchTask) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	changed := map[*operationQueue]bool{}
	for _, g := range groups {
		q := sch.queueOf(g.operation)
		q.applyResume(g.dispatchTask)
		sch.addGroup(q, g)
		changed[q] = true
	}
	for _, t := range tasks {
		q := sch.queueOf(t.operation)
		q.applyResume(t)
		if sch.known[t.id] == nil {
			sch.insert(q, t)
		}
		changed[q] = true
	}
	for q := range changed {
		sch.assignFreeSlots(q)
	}
}

// insert queues a new effect. The caller must hold sch.mu.
func (sch *scheduler) insert(q *operationQueue, t dispatchTask) {
	n := q.laneOf(t)
	created, isCovered := sch.putInRange(q, n, t)
	if created != nil {
		n.push(created)
	}
	if !isCovered {
		n.push(sch.newEntry(q, n, t))
	}
}

// newEntry returns the entry of an effect. The caller must put it into a queue.
func (sch *scheduler) newEntry(q *operationQueue, n *lane, t dispatchTask) *taskEntry {
	sch.arrivals++
	e := &taskEntry{dispatchTask: t, queue: q, lane: n, arrival: sch.arrivals}
	sch.known[t.id] = e
	n.loaded++
	return e
}

// forget undoes newEntry.
func (sch *scheduler) forget(e *taskEntry) {
	delete(sch.known, e.id)
	e.lane.loaded--
}

// findLane returns the lane of a route, or nil.
func (q *operationQueue) findLane(r route) *lane {
	if i := slices.IndexFunc(q.lanes, func(n *lane) bool { return n.route == r }); i >= 0 {
		return q.lanes[i]
	}
	return nil
}

func (q *operationQueue) laneOf(t dispatchTask) *lane {
	n := q.findLane(t.route)
	if n == nil {
		n = &lane{queue: q, route: t.route, slots: t.slots, ranges: map[rangeKey]*taskEntry{}, aside: map[resourceKey]*resourceQueue{}}
		q.lanes = append(q.lanes, n)
	}
	return n
}

// applyResume ends the delays of a tenant's attempts, if t is the first to show that an operator has resumed them.
func (q *operationQueue) applyResume(t dispatchTask) {
	if !q.resumed[t.tenant].Less(t.resumedIn) {
		return
	}
	q.resumed[t.tenant] = t.resumedIn
	for _, n := range q.lanes {
		n.endDelays(q.isResumed)
	}
	q.endDelays() // the response that delayed an attempt has also delayed its operation
}

func (q *operationQueue) isResumed(e *taskEntry) bool { return e.admission.Less(q.resumed[e.tenant]) }

// queueOf returns an operation's queue. The caller must hold sch.mu.
func (sch *scheduler) queueOf(name events.OperationName) *operationQueue {
	if sch.queues[name] == nil {
		sch.queues[name] = &operationQueue{name: name, rate: rateLimiter{slack: rateSlack}, services: map[serviceID]*service{},
			covered: map[string]events.Position{}, resumed: map[events.Tenant]events.Position{}}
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

// reassign assigns the free slots of every operation, whose pacing may have changed. It also ends the delays that
// have passed by the ledger's clock, which can be ahead of the scheduler's.
func (sch *scheduler) reassign(at events.Instant) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	for _, q := range sch.queues {
		for _, n := range q.lanes {
			n.endDelays(func(e *taskEntry) bool { return e.delayedUntil <= at })
		}
		sch.assignFreeSlots(q)
	}
}

// refreshPacing updates the pacing of an operation's lanes. The caller must hold sch.mu.
func (sch *scheduler) refreshPacing(q *operationQueue) {
	for _, n := range q.lanes {
		p := sch.pacingOf(q.name, n.route.version)
		if p.settings != n.settings || p.hold.logged.Since != n.hold.logged.Since {
			n.reviewAll()
		}
		n.pacing = p
		n.service = q.serviceOf(n.serviceID)
	}
}

// remove frees an effect's slot and removes the effect from the scheduler. It is called when this
// process has finished with the effect. If the effect is still waiting, the next scan queues it again.
func (sch *scheduler) remove(t dispatchTask, isWaiting bool) {
	sch.update(t, func(e *taskEntry) {
		e.release()
		sch.forget(e)
		if isWaiting {
			clear(e.queue.covered)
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
	if e.service.probe == e {
		e.service.probe = nil
	}
	if e.service.untriedProbe == e {
		e.service.untriedProbe = nil
	}
	if e.paced {
		e.releaseResource()
	}
	e.running, e.stage = false, stageStart
	e.returnSlot()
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

// delayOwnResource applies the delay that a response has requested to the resource of a running effect, and reports
// whether that is enough. It is for a service that throttles each resource, and for the test of one that fails alone.
func (sch *scheduler) delayOwnResource(t dispatchTask, delay time.Duration) (isEnough bool) {
	sch.update(t, func(e *taskEntry) {
		key := t.resourceKey()
		isEnough = e.lane.perResource.isSet || t.isResourceTest && e.service.failsAlone(key)
		if isEnough {
			e.queue.delayResource(e.service, key, sch.now(), delay)
		}
	})
	return isEnough
}

// isDelayed reports whether a running effect must return its slot, because a requested delay or the hold of its
// resource has begun since it got the slot.
func (sch *scheduler) isDelayed(t dispatchTask) bool {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	n, key := sch.known[t.id].lane, t.resourceKey()
	until := n.service.retryAfter
	if h := n.service.health.records[key]; h != nil {
		until = maxTime(until, h.retryAfter)
	}
	isNewlyHeld := n.holdsResource(key) && !t.isResourceTest
	return sch.now().Before(until) || isNewlyHeld
}

// reserve reserves a time at which a running effect can pass the given rate-limiting stage, and
// returns how long the effect must wait until then. The time suits both the operation and the resource.
func (sch *scheduler) reserve(t dispatchTask, s rateLimitStage) (wait time.Duration) {
	own := t.perResource.interval
	if t.interval == 0 && own == 0 {
		return 0
	}
	sch.update(t, func(e *taskEntry) {
		now := sch.now()
		if own > 0 {
			wait = e.pace.rate.reserve(s, now, own)
		}
		if t.interval > 0 {
			wait += e.queue.rate.reserve(s, now.Add(wait), e.spacing)
		}
		if own > 0 {
			e.pace.rate.last[s] = now.Add(wait)
			e.queue.review(t.resourceKey())
		}
		e.stage = s + 1
	})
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
		candidates := sch.candidates(l)
		e := choose(candidates)
		canStart := e != nil && e.canTakeSlot()
		// A replaced attempt must not keep a version with more slots at the limit of its own.
		blocksOthers := !canStart && slices.ContainsFunc(candidates, (*taskEntry).canTakeSlot)
		if blocksOthers && sch.hasEnded(e.dispatchTask) {
			e.lane.pop()
			sch.forget(e)
			e.lane.review(e.resourceKey()) // its other entries may have been waiting for this one's turn
			continue
		}
		if (!canStart || !l.turnWasLast) && sch.grantTurn(l) {
			continue
		}
		if !canStart {
			return
		}
		l.turnWasLast = false
		e = sch.take(l, e, candidates)
		sch.acquire(e)
		sch.start(e.dispatchTask)
	}
}

// acquire gives an effect its slot, and the current pacing of its lane. [taskEntry.release] undoes it.
func (sch *scheduler) acquire(e *taskEntry) {
	q, n := e.queue, e.lane
	e.isProbe, e.waitsForService, e.serviceID, e.service = n.hold.isInForce, n.waitsForService, n.serviceID, n.service
	if e.isUntried() {
		e.service.untriedProbe = e
	} else if e.isProbe {
		e.service.probe = e
	}
	e.paced, e.interval, e.perResource, e.spacing, e.stage = n.isPaced, n.interval, n.perResource, 0, stageClaim
	if e.interval > 0 {
		e.spacing = q.interval()
		q.rate.reserve(stageStart, sch.now(), e.spacing)
	}
	if e.paced {
		e.acquireResource(sch.now())
	}
	e.running = true
	e.takeSlot()
	n.running++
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
