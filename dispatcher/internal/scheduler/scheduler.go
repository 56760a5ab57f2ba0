package scheduler

import (
	"cmp"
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

// Config connects a [Scheduler] to the ledger and the sender. The scheduler calls the functions with
// its lock held, so they must not call it.
type Config struct {
	Now func() time.Time
	// PacingOf returns the current pacing of an operation version, and must not block.
	PacingOf func(name events.OperationName, version int64) Pacing
	// Start is called for each effect that is assigned a slot, and must not block. The effect keeps
	// the slot until [Scheduler.Remove] or [Scheduler.Requeue].
	Start func(Ticket)
	// ReadRange is needed only for tickets that have a group.
	ReadRange RangeReader
	// HasEnded reports whether a queued effect will never be sent. It is needed only if versions
	// differ in their slots.
	HasEnded func(Ticket) bool
	Limits   RangeLimits // zero selects the default
}

// A Scheduler queues the admitted effects that this process has not claimed yet. Each effect waits
// in its operation's queue, and does not use a concurrency slot or a goroutine while it waits.
type Scheduler struct {
	cfg Config

	mu       sync.Mutex
	known    map[events.EffectID]*entry // the effects that are running, or waiting outside a range
	queues   map[events.OperationName]*operationQueue
	arrivals uint64
	stopped  bool // if true, no more effects are started
}

// A Ticket is one effect to dispatch, with the settings of its operation version.
type Ticket struct {
	ID           events.EffectID
	Group        string // see [aggregate.BacklogGroup]; empty if the effect has none
	Operation    events.OperationName
	Tenant       events.Tenant
	Principal    events.Principal
	Task         events.TaskID
	Route        Route
	Slots        int
	Resource     string
	Admission    events.Position
	NotBefore    time.Time       // zero unless the effect waits for its own delay
	DelayedUntil events.Instant  // the end of that delay on the ledger's clock
	ResumedIn    events.Position // not zero if an operator has ended its delay
	Handover     *Handover       // set if the effect has taken an offered slot
	// The scheduler copies these from the lane's [Pacing] when it assigns a slot.
	IsPaced         bool
	Interval        time.Duration
	PerResource     ResourceLimits
	IsProbe         bool
	IsTest          bool // the claim states `resource_test`, also for the test of a task
	WaitsForService bool
	ServiceID       ServiceID
}

// A Route identifies a group of effects that connect to the service in the same way, so that a
// connection failure affects all of them.
type Route struct {
	Version    int64
	Credential events.Digest
	Tenant     events.Tenant // set only for executors, which each tenant runs for itself
}

// An entry tracks a ticket's progress through the scheduler.
type entry struct {
	Ticket
	queue        *operationQueue
	lane         *lane
	arrival      uint64
	rest         *backlogRange // set if the entry is a range
	running      bool
	offer        *Handover     // set once it has offered its slot
	service      *service      // as of the latest slot; nil before the first
	pace         *resourcePace // set while the effect runs under `per_resource`
	tested       []*health     // the held or suspected scopes that it runs for
	usesTestSlot bool
	// the queue's minimum time between sends, as of when the effect was assigned a slot
	spacing time.Duration
	stage   Stage // the next rate-limiting stage that the effect must pass
	// the numbers of its reservations at StageClaim, for the operation and for its resource
	claimTurn, resourceClaimTurn uint64
}

// An operationQueue holds the slots and pacing state that all versions of one operation share.
type operationQueue struct {
	name        events.OperationName
	lanes       []*lane  // in round-robin order
	candidates  []*entry // see [Scheduler.candidates]
	services    map[ServiceID]*service
	paces       scopeTable[resourcePace]
	running     int         // the slots in use, including the offered ones
	offers      []*Handover // those that no effect has taken
	rate        rateLimiter
	secretCheck time.Time   // when the lanes that lack a secret look for it again
	timer       *time.Timer // calls [Scheduler.assignFreeSlots] when a delay expires
	wakeup      time.Time   // when the timer fires
	turns       []*turn     // waiting queries and resubmissions
	// turnWasLast makes effects and turns alternate, so that neither can starve the other.
	turnWasLast bool
	// covered has, for each group, the admission through which its effects have been queued.
	covered         map[string]events.Position
	resumed         map[events.Tenant]events.Position // see [operationQueue.applyResume]
	holdsResumed    events.Position                   // see [Scheduler.Resume]
	firstTask       scope
	hasSeveralTasks bool
}

// interval returns the minimum time between sends of rate-limited effects. The lanes differ only if
// the operation's newest version sets no rate. The newest lane that has a rate then decides.
func (q *operationQueue) interval() (interval time.Duration) {
	var newest int64
	for _, n := range q.lanes {
		if n.Interval > 0 && n.Route.Version >= newest {
			newest, interval = n.Route.Version, n.Interval
		}
	}
	return interval
}

// New returns an empty scheduler.
func New(cfg Config) *Scheduler {
	cfg.Limits = cmp.Or(cfg.Limits, defaultRangeLimits)
	return &Scheduler{cfg: cfg, known: map[events.EffectID]*entry{}, queues: map[events.OperationName]*operationQueue{}}
}

// Add queues the effects that are not waiting or running yet.
func (sch *Scheduler) Add(tickets ...Ticket) { sch.AddAll(nil, tickets) }

// AddAll is like Add, and also queues whole groups. No effect starts before all are queued.
func (sch *Scheduler) AddAll(groups []Group, tickets []Ticket) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	changed := map[*operationQueue]bool{}
	for _, g := range groups {
		q := sch.queueOf(g.Operation)
		q.applyResume(g.Ticket)
		q.noteTask(&g.Ticket)
		sch.addGroup(q, g)
		changed[q] = true
	}
	for _, ticket := range tickets {
		q := sch.queueOf(ticket.Operation)
		q.applyResume(ticket)
		q.noteTask(&ticket)
		if sch.known[ticket.ID] == nil {
			sch.insert(q, ticket)
		}
		changed[q] = true
	}
	for q := range changed {
		sch.assignFreeSlots(q)
	}
}

// insert queues a new effect. The caller must hold sch.mu.
func (sch *Scheduler) insert(q *operationQueue, ticket Ticket) {
	n := q.laneOf(ticket)
	created, isCovered := sch.putInRange(q, n, ticket)
	if created != nil {
		n.push(created)
	}
	if !isCovered {
		n.push(sch.newEntry(q, n, ticket))
	}
}

// newEntry returns the entry of an effect. The caller must put it into a queue.
func (sch *Scheduler) newEntry(q *operationQueue, n *lane, ticket Ticket) *entry {
	sch.arrivals++
	e := &entry{Ticket: ticket, queue: q, lane: n, arrival: sch.arrivals}
	sch.known[ticket.ID] = e
	n.loaded++
	return e
}

// forget undoes newEntry.
func (sch *Scheduler) forget(e *entry) {
	delete(sch.known, e.ID)
	e.lane.loaded--
}

// findLane returns the lane of a route, or nil.
func (q *operationQueue) findLane(r Route) *lane {
	if i := slices.IndexFunc(q.lanes, func(n *lane) bool { return n.Route == r }); i >= 0 {
		return q.lanes[i]
	}
	return nil
}

func (q *operationQueue) laneOf(ticket Ticket) *lane {
	n := q.findLane(ticket.Route)
	if n == nil {
		n = &lane{queue: q, Route: ticket.Route, Slots: ticket.Slots, ranges: map[rangeKey]*entry{}, aside: map[asideKey]*asideQueue{}}
		q.lanes = append(q.lanes, n)
	}
	return n
}

// applyResume ends the delays of a tenant's attempts, if the ticket is the first to show that an operator has resumed them.
func (q *operationQueue) applyResume(ticket Ticket) {
	if !q.resumed[ticket.Tenant].Less(ticket.ResumedIn) {
		return
	}
	q.resumed[ticket.Tenant] = ticket.ResumedIn
	for _, n := range q.lanes {
		n.endDelays(q.isResumed)
	}
	q.endDelays() // the response that delayed an attempt has also delayed its operation
}

func (q *operationQueue) isResumed(e *entry) bool { return e.Admission.Less(q.resumed[e.Tenant]) }

// queueOf returns an operation's queue. The caller must hold sch.mu.
func (sch *Scheduler) queueOf(name events.OperationName) *operationQueue {
	if sch.queues[name] == nil {
		sch.queues[name] = &operationQueue{name: name, rate: rateLimiter{slack: rateSlack}, services: map[ServiceID]*service{},
			covered: map[string]events.Position{}, resumed: map[events.Tenant]events.Position{}}
	}
	return sch.queues[name]
}

// updateQueue applies change to an operation's queue, and then assigns any free slots.
func (sch *Scheduler) updateQueue(name events.OperationName, change func(*operationQueue)) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	q := sch.queueOf(name)
	change(q)
	sch.assignFreeSlots(q)
}

// Reassign assigns the free slots of every operation, whose pacing may have changed. It also ends the delays that
// have passed by the ledger's clock, which can be ahead of the scheduler's.
func (sch *Scheduler) Reassign(at events.Instant) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	for _, q := range sch.queues {
		for _, n := range q.lanes {
			n.endDelays(func(e *entry) bool { return e.DelayedUntil <= at })
		}
		sch.assignFreeSlots(q)
	}
}

// refreshPacing updates the pacing of an operation's lanes. The caller must hold sch.mu.
func (sch *Scheduler) refreshPacing(q *operationQueue) {
	for _, n := range q.lanes {
		p := sch.cfg.PacingOf(q.name, n.Route.Version)
		if p.Settings != n.Settings || p.Hold.Logged.Since != n.Hold.Logged.Since {
			n.reviewAll()
		}
		n.Pacing = p
		n.service = q.serviceOf(n.ServiceID)
	}
}

// Remove frees an effect's slot and removes the effect from the scheduler. It is called when this
// process has finished with the effect. If the effect is still waiting, the next scan queues it again.
func (sch *Scheduler) Remove(ticket Ticket, isWaiting bool) {
	sch.update(ticket, func(e *entry) {
		e.release()
		sch.forget(e)
		if isWaiting {
			clear(e.queue.covered)
		}
	})
}

// Requeue frees the slot of an effect that was not sent, and puts the effect back in the queue for
// its route. That queue is then blocked for at least the given delay.
func (sch *Scheduler) Requeue(ticket Ticket, delay time.Duration) {
	sch.update(ticket, func(e *entry) {
		e.release()
		e.lane.until = maxTime(e.lane.until, sch.cfg.Now().Add(delay))
		e.lane.waiting.push(e)
	})
}

func (e *entry) release() {
	if e.stage < numStages {
		e.queue.rate.refund(e.stage, e.claimTurn, e.spacing)
	}
	if e.service.probe == e {
		e.service.probe = nil
	}
	if e.service.untriedProbe == e {
		e.service.untriedProbe = nil
	}
	if e.IsPaced {
		e.releaseScopes()
	}
	e.running, e.stage = false, stageStart
	e.returnSlot()
	e.lane.running--
}

// MarkUnreachable records that a running effect could not reach its service, and starts or extends
// the backoff for the effect's route. It reports whether the route was considered reachable before
// this call.
func (sch *Scheduler) MarkUnreachable(ticket Ticket, cause string) (first bool) {
	sch.update(ticket, func(e *entry) {
		n, now := e.lane, sch.cfg.Now()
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

// secretCheckInterval is how often a route looks for a missing secret.
const secretCheckInterval = time.Second

// MarkMissingSecret blocks the route of a running effect until its next look for the secret. It
// reports whether the secret was not missing before.
func (sch *Scheduler) MarkMissingSecret(ticket Ticket, cause string) (isFirst bool) {
	sch.update(ticket, func(e *entry) {
		// All routes look at the same time, so that the oldest effect is the first to find the secret.
		if now := sch.cfg.Now(); !now.Before(e.queue.secretCheck) {
			e.queue.secretCheck = now.Add(secretCheckInterval)
		}
		n := e.lane
		isFirst = n.heldBy != wire.HeldByCredential
		n.heldBy, n.cause, n.backoff, n.until = wire.HeldByCredential, cause, minBackoff, e.queue.secretCheck
	})
	return isFirst
}

// MarkReachable records that a running effect has reached its service, and clears the backoff for
// the effect's route. It returns what had blocked the route, if anything.
func (sch *Scheduler) MarkReachable(ticket Ticket) (ended wire.HeldBy) {
	sch.update(ticket, func(e *entry) {
		if n := e.lane; n.backoff > 0 {
			ended = n.heldBy
			n.until, n.backoff, n.heldBy, n.cause = time.Time{}, 0, "", ""
		}
	})
	return ended
}

// DelaySends prevents all paced requests to a service from being sent for at least the given delay.
// It reports whether that begins a delay, or extends one by at least a second.
func (sch *Scheduler) DelaySends(name events.OperationName, id ServiceID, delay time.Duration) (isNew bool) {
	if delay <= 0 {
		return false
	}
	sch.updateQueue(name, func(q *operationQueue) {
		s, now := q.serviceOf(id), sch.cfg.Now()
		isNew = !now.Before(s.retryAfter) || now.Add(delay).Sub(s.retryAfter) >= time.Second
		s.retryAfter = maxTime(s.retryAfter, now.Add(delay))
	})
	return isNew
}

// DelayAlone applies the delay that a response has requested to the resource or task of a running
// effect, and reports whether that is enough. It is for a service that throttles each resource, and
// for the test of a scope that fails alone.
func (sch *Scheduler) DelayAlone(ticket Ticket, delay time.Duration) (isEnough bool) {
	sch.update(ticket, func(e *entry) {
		key := ticket.resourceScope()
		isEnough = e.lane.PerResource.IsSet || ticket.IsTest && e.service.failsAlone(key)
		if !isEnough {
			key = ticket.taskScope()
			isEnough = ticket.IsTest && e.service.failsAlone(key)
		}
		if isEnough {
			e.queue.delayScope(e.service, key, sch.cfg.Now(), delay)
		}
	})
	return isEnough
}

// IsDelayed reports whether a running effect must return its slot, because a requested delay or the
// hold of its resource or task has begun since it got the slot.
func (sch *Scheduler) IsDelayed(ticket Ticket) bool {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e, now := sch.known[ticket.ID], sch.cfg.Now()
	n := e.lane
	for _, key := range ticket.scopes() {
		h := n.service.health.records[key]
		isNewlyHeld := n.holds(key) && !(ticket.IsTest && slices.Contains(e.tested, h))
		if isNewlyHeld || h != nil && now.Before(h.retryAfter) {
			return true
		}
	}
	return now.Before(n.service.retryAfter)
}

// Reserve reserves a time at which a running effect can pass the given rate-limiting stage, and
// returns how long the effect must wait until then. The time suits both the operation and the resource.
func (sch *Scheduler) Reserve(ticket Ticket, s Stage) (wait time.Duration) {
	own := ticket.PerResource.Interval
	if ticket.Interval == 0 && own == 0 {
		return 0
	}
	sch.update(ticket, func(e *entry) {
		now := sch.cfg.Now()
		if own > 0 {
			wait = e.pace.rate.reserve(s, now, own)
			e.resourceClaimTurn = e.pace.rate.claims
		}
		if ticket.Interval > 0 {
			wait += e.queue.rate.reserve(s, now.Add(wait), e.spacing)
			e.claimTurn = e.queue.rate.claims
		}
		if own > 0 {
			e.pace.rate.last[s] = now.Add(wait)
			e.queue.review(ticket.resourceScope())
		}
		e.stage = s + 1
	})
	return wait
}

// Depart reports whether an effect whose turn at StageSend has come can be sent now, and records the
// send if so. Otherwise, the effect needs another turn.
func (sch *Scheduler) Depart(ticket Ticket) (ok bool) {
	own := ticket.PerResource.Interval
	if ticket.Interval == 0 && own == 0 {
		return true
	}
	sch.update(ticket, func(e *entry) {
		now := sch.cfg.Now()
		suitsOperation := ticket.Interval == 0 || e.queue.rate.canDepart(now, e.spacing)
		suitsResource := own == 0 || e.pace.rate.canDepart(now, own)
		ok = suitsOperation && suitsResource
		if !ok {
			return
		}
		if ticket.Interval > 0 {
			e.queue.rate.depart(now, e.spacing)
		}
		if own > 0 {
			e.pace.rate.depart(now, own)
			e.queue.review(ticket.resourceScope())
		}
	})
	return ok
}

// update applies change to a running effect's entry, and then assigns any free slots of its
// operation to waiting effects.
func (sch *Scheduler) update(ticket Ticket, change func(*entry)) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e := sch.known[ticket.ID]
	change(e)
	sch.assignFreeSlots(e.queue)
}

// assignFreeSlots assigns free slots to waiting effects, and grants waiting turns. The caller must
// hold sch.mu.
func (sch *Scheduler) assignFreeSlots(l *operationQueue) {
	sch.refreshPacing(l)
	for !sch.stopped {
		candidates := sch.candidates(l)
		e := choose(candidates)
		canStart := e != nil && e.canTakeSlot()
		// A replaced attempt must not keep a version with more slots at the limit of its own.
		blocksOthers := !canStart && slices.ContainsFunc(candidates, (*entry).canTakeSlot)
		if blocksOthers && sch.cfg.HasEnded(e.Ticket) {
			e.lane.pop()
			sch.forget(e)
			e.lane.review(e.resourceScope(), e.taskScope())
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
		sch.cfg.Start(e.Ticket)
	}
}

// acquire gives an effect its slot, and the current pacing of its lane. [entry.release] undoes it.
func (sch *Scheduler) acquire(e *entry) {
	q, n := e.queue, e.lane
	e.IsProbe, e.WaitsForService, e.ServiceID, e.service = n.Hold.IsInForce, n.WaitsForService, n.ServiceID, n.service
	if e.IsProbe {
		e.acquireProbe()
	}
	e.IsPaced, e.Interval, e.PerResource, e.spacing, e.stage = n.IsPaced, n.Interval, n.PerResource, 0, StageClaim
	if e.Interval > 0 {
		e.spacing = q.interval()
		q.rate.reserve(stageStart, sch.cfg.Now(), e.spacing)
	}
	if e.IsPaced {
		e.acquireScopes(sch.cfg.Now())
	}
	e.running = true
	e.takeSlot()
	n.running++
}

// scheduleWakeup makes the timer fire at the given time, unless it is going to fire earlier.
func (sch *Scheduler) scheduleWakeup(l *operationQueue, now, at time.Time) {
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

// Stop permanently prevents the scheduler from starting any more effects.
func (sch *Scheduler) Stop() {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	sch.stopped = true
	for _, l := range sch.queues {
		if l.timer != nil {
			l.timer.Stop()
		}
		for _, t := range l.turns {
			t.result <- ErrStopped
		}
		l.turns = nil
	}
}

// Has reports whether an effect is waiting or running.
func (sch *Scheduler) Has(id events.EffectID) bool {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	return sch.known[id] != nil
}

// HasUndelayed reports whether an effect is running, or waits for something other than its own delay.
func (sch *Scheduler) HasUndelayed(id events.EffectID) bool {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e := sch.known[id]
	return e != nil && e.NotBefore.IsZero()
}

// Len returns the number of effects and ranges that the scheduler has in memory.
func (sch *Scheduler) Len() int {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	n := len(sch.known)
	for _, q := range sch.queues {
		for _, l := range q.lanes {
			n += len(l.ranges)
		}
	}
	return n
}
