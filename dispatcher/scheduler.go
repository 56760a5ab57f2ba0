package dispatcher

import (
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
)

// The backoff between attempts to reach a service doubles from minBackoff to maxBackoff.
const (
	minBackoff = 250 * time.Millisecond
	maxBackoff = 5 * time.Second
)

// A scheduler queues the admitted effects that this process has yet to claim. An effect waits in
// the queue of its operation, where it occupies neither a slot nor a goroutine.
type scheduler struct {
	now func() time.Time
	// start is called for each effect that is assigned a slot, and must not block. It is called
	// with the lock held, so that no effect starts after [scheduler.stop].
	start func(dispatchTask)

	mu       sync.Mutex
	known    map[events.EffectID]*taskEntry // waiting or running
	queues   map[events.OperationName]*operationQueue
	arrivals uint64
	stopped  bool // no more slots are assigned
}

// A dispatchTask is one effect to dispatch, with the settings of its operation version.
type dispatchTask struct {
	id        events.EffectID
	operation events.OperationName
	tenant    events.Tenant
	principal events.Principal
	route     route
	slots     int
	paced     bool          // the version sets `rate` or `on_unreachable: wait`
	interval  time.Duration // minimum time between sends; zero if there is no rate limit
}

// A route identifies a group of effects that connect to the service in the same way, so that a
// connection failure affects all of them.
type route struct {
	version    int64
	credential events.Digest
}

// A taskEntry tracks a task's progress through the scheduler.
type taskEntry struct {
	dispatchTask
	queue   *operationQueue
	lane    *lane
	arrival uint64
	running bool
	spacing time.Duration // the queue's send interval when the effect got its slot
	stage   stage         // the first rate-limiting stage that the effect has not passed
}

// An operationQueue holds the slots and pacing state that all versions of one operation share.
type operationQueue struct {
	lanes      []*lane // in round-robin order
	running    int
	rate       rateLimiter
	retryAfter time.Time   // paced effects are not sent before this time
	timer      *time.Timer // calls fill when a delay expires
}

// interval returns the minimum time between sends of rate-limited effects. The value comes from the
// newest rate-limited version that has an effect in the queue, so a corrected rate limit applies
// immediately.
func (q *operationQueue) interval() (interval time.Duration) {
	var newest int64
	for _, n := range q.lanes {
		if n.interval > 0 && n.route.version >= newest {
			newest, interval = n.route.version, n.interval
		}
	}
	return interval
}

// A lane queues the effects of one route. While the route is unreachable, only one effect at a time
// is started as a probe. Other lanes are not affected.
type lane struct {
	route    route
	interval time.Duration // send interval of the route's version
	waiting  fairQueue
	running  int
	until    time.Time     // no effect starts before this time
	backoff  time.Duration // zero unless the route is unreachable
	cause    string        // why the route is unreachable
}

func newScheduler(now func() time.Time, start func(dispatchTask)) *scheduler {
	return &scheduler{now: now, start: start, known: map[events.EffectID]*taskEntry{}, queues: map[events.OperationName]*operationQueue{}}
}

// add queues an effect unless it is already waiting or running.
func (sch *scheduler) add(t dispatchTask) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	if sch.known[t.id] != nil {
		return
	}
	l := sch.queues[t.operation]
	if l == nil {
		l = &operationQueue{}
		sch.queues[t.operation] = l
	}
	i := slices.IndexFunc(l.lanes, func(n *lane) bool { return n.route == t.route })
	if i < 0 {
		i, l.lanes = len(l.lanes), append(l.lanes, &lane{route: t.route, interval: t.interval})
	}
	sch.arrivals++
	e := &taskEntry{dispatchTask: t, queue: l, lane: l.lanes[i], arrival: sch.arrivals}
	sch.known[t.id] = e
	e.lane.waiting.push(e)
	sch.fill(l)
}

// done frees the slot of an effect that needs no more work from this process.
func (sch *scheduler) done(t dispatchTask) {
	sch.update(t, func(e *taskEntry) {
		e.release()
		delete(sch.known, t.id)
		if e.lane.running == 0 && e.lane.waiting.isEmpty() {
			e.queue.lanes = slices.DeleteFunc(e.queue.lanes, func(n *lane) bool { return n == e.lane })
		}
	})
}

// requeue frees the slot of an effect that was not sent, and blocks its lane for at least delay.
func (sch *scheduler) requeue(t dispatchTask, delay time.Duration) {
	sch.update(t, func(e *taskEntry) {
		e.release()
		e.lane.until = laterOf(e.lane.until, sch.now().Add(delay))
		e.lane.waiting.push(e)
	})
}

func (e *taskEntry) release() {
	if e.stage < stages {
		e.queue.rate.refund(e.stage, e.spacing)
	}
	e.running, e.stage = false, stageStart
	e.queue.running--
	e.lane.running--
}

// markUnreachable starts or extends the backoff of a running effect's lane. It reports whether the
// lane was reachable until now.
func (sch *scheduler) markUnreachable(t dispatchTask, cause string) (first bool) {
	sch.update(t, func(e *taskEntry) {
		n, now := e.lane, sch.now()
		n.cause, first = cause, n.backoff == 0
		if first || !now.Before(n.until) { // concurrent failures count once
			n.backoff = min(max(2*n.backoff, minBackoff), maxBackoff)
			n.until = now.Add(n.backoff)
		}
	})
	return first
}

// markReachable ends the backoff of a running effect's lane.
func (sch *scheduler) markReachable(t dispatchTask) {
	sch.update(t, func(e *taskEntry) {
		if n := e.lane; n.backoff > 0 {
			n.until, n.backoff, n.cause = time.Time{}, 0, ""
		}
	})
}

// delaySends blocks all paced effects of the running task's operation for at least the given delay.
func (sch *scheduler) delaySends(t dispatchTask, delay time.Duration) {
	sch.update(t, func(e *taskEntry) { e.queue.retryAfter = laterOf(e.queue.retryAfter, sch.now().Add(delay)) })
}

// isDelayed reports whether a running effect is blocked by [scheduler.delaySends].
func (sch *scheduler) isDelayed(t dispatchTask) bool {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	return sch.now().Before(sch.known[t.id].queue.retryAfter)
}

// reserve reserves a running effect's turn at a rate-limiting stage, and returns how long the
// effect must wait.
func (sch *scheduler) reserve(t dispatchTask, s stage) (wait time.Duration) {
	if t.interval > 0 {
		sch.update(t, func(e *taskEntry) { wait, e.stage = e.queue.rate.reserve(s, sch.now(), e.spacing), s+1 })
	}
	return wait
}

// update modifies a running effect's entry, and then fills any free slots in the effect's queue.
func (sch *scheduler) update(t dispatchTask, change func(*taskEntry)) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e := sch.known[t.id]
	change(e)
	sch.fill(e.queue)
}

// fill assigns free slots to waiting effects. The caller holds the lock.
func (sch *scheduler) fill(l *operationQueue) {
	for !sch.stopped {
		e := sch.next(l)
		if e == nil || l.running >= e.slots {
			return
		}
		e.lane.waiting.pop()
		l.lanes = append(slices.DeleteFunc(l.lanes, func(n *lane) bool { return n == e.lane }), e.lane)
		if e.interval > 0 {
			e.spacing, e.stage = l.interval(), stageClaim
			l.rate.reserve(stageStart, sch.now(), e.spacing)
		}
		e.running = true
		l.running++
		e.lane.running++
		sch.start(e.dispatchTask)
	}
}

// next returns the next effect to start, skipping lanes that must wait. If all lanes must wait, it
// returns nil and sets the timer for the earliest wake-up.
func (sch *scheduler) next(l *operationQueue) *taskEntry {
	var now, wake time.Time
	for _, n := range l.lanes {
		if n.waiting.isEmpty() || n.backoff > 0 && n.running > 0 {
			continue
		}
		e := n.waiting.peek()
		if !e.paced {
			return e
		}
		if now.IsZero() {
			now = sch.now()
		}
		at := laterOf(n.until, l.retryAfter)
		if e.interval > 0 {
			at = laterOf(at, l.rate.next(stageStart, l.interval()))
		}
		if !at.After(now) {
			return e
		}
		if wake.IsZero() || at.Before(wake) {
			wake = at
		}
	}
	if !wake.IsZero() {
		sch.wakeAfter(l, wake.Sub(now))
	}
	return nil
}

func (sch *scheduler) wakeAfter(l *operationQueue, d time.Duration) {
	if l.timer != nil {
		l.timer.Reset(d)
		return
	}
	l.timer = time.AfterFunc(d, func() {
		sch.mu.Lock()
		defer sch.mu.Unlock()
		sch.fill(l)
	})
}

// stop permanently stops assigning slots.
func (sch *scheduler) stop() {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	sch.stopped = true
	for _, l := range sch.queues {
		if l.timer != nil {
			l.timer.Stop()
		}
	}
}
