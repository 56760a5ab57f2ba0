package dispatcher

import (
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	resourceLimitDetail = "that is the limit for one resource, and others are not affected"
	sharedDelayDetail   = "the delay applies to all resources; if the service throttles each separately, set per_resource"
)

// HeldBy reports why an effect is waiting in this process's queue and, if known, when the next
// attempt to send it is due. The boolean result is false unless the effect has been admitted and is
// still waiting. Effects of paced operations are queued only on the leader.
func (d *Dispatcher) HeldBy(id events.EffectID) (wire.Held, bool) {
	state := d.ledger.State()
	return d.heldBy(state, state.Effect(id))
}

// HeldCohort is like [Dispatcher.HeldBy] for a cohort of s. The reason of the oldest effect stands for all.
func (d *Dispatcher) HeldCohort(s *aggregate.State, c aggregate.Cohort) (wire.Held, bool) {
	held, ok := d.heldBy(s, c.Effect)
	held.Effects = c.Count
	return held, ok
}

func (d *Dispatcher) heldBy(state *aggregate.State, e *aggregate.Effect) (wire.Held, bool) {
	// Expired, revoked and paused effects stay in the queue until they reach the front.
	// So do paced ones on a node that no longer leads.
	if !isClaimable(state, e) {
		return wire.Held{}, false
	}
	if !d.cfg.Last() && isPaced(state, e) {
		return wire.Held{}, false
	}
	held, ok := d.scheduler.waitReason(d.newDelayedTask(state, e))
	held.Until = state.Head().Clock.LedgerTime(held.Until)
	if held.HeldBy == wire.HeldByFailing {
		held.Detail, held.OlderVersion = state.HoldDetail(e), state.IsHeldInOlderVersion(e)
		if !state.IsHeld(e) {
			held.Detail = words.ResourceHold(e.Operation())
		}
	}
	return held, ok
}

// Backlog counts the admitted effects that are waiting in this process, grouped by operation and
// reason.
func (d *Dispatcher) Backlog() []wire.Held {
	var groups []wire.Held
	state := d.ledger.State()
	state.EachCohort(func(c aggregate.Cohort) bool {
		if held, ok := d.HeldCohort(state, c); ok {
			groups = wire.AddHeld(groups, held)
		}
		return true
	})
	return groups
}

// entryOf returns a task's entry, or nil if it is not queued. For a stand-in or an effect in a range, it returns
// the entry that the task would have. The caller must hold sch.mu.
func (sch *scheduler) entryOf(t dispatchTask) *taskEntry {
	if e := sch.known[t.id]; e != nil {
		return e
	}
	q := sch.queueOf(t.operation)
	n := q.findLane(t.route)
	if n == nil {
		return nil
	}
	if t.id == "" || n.covers(t) {
		return &taskEntry{dispatchTask: t, queue: q, lane: n}
	}
	return nil
}

func (sch *scheduler) waitReason(t dispatchTask) (wire.Held, bool) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e := sch.entryOf(t)
	if e == nil {
		return wire.Held{}, false
	}
	held, now := wire.Held{Operation: e.operation, Effects: 1}, sch.now()
	sch.refreshPacing(e.queue)
	isHeld := e.lane.hold.isInForce && !e.running
	// A probe that is due but cannot connect is reported with the connection's error.
	isProbeUnreachable := e.lane.backoff > 0 && !now.Before(e.probeTime())
	own, ownUntil := e.waitForResource(now)
	var until time.Time
	switch {
	case isHeld && !isProbeUnreachable:
		held.HeldBy, until = wire.HeldByFailing, maxTime(e.queue.startTime(e), ownUntil)
	case e.lane.isPaced && now.Before(e.lane.service.retryAfter):
		held.HeldBy, held.Detail, until = wire.HeldByRetryAfter, sharedDelayDetail, e.lane.service.retryAfter
	case e.lane.backoff > 0:
		held.HeldBy, held.Detail, until = e.lane.heldBy, e.lane.cause, e.lane.until
	case own == wire.HeldByFailing, own == wire.HeldByRetryAfter:
		held.HeldBy, until = own, maxTime(ownUntil, e.notBefore)
	case now.Before(e.notBefore):
		held.HeldBy, until = wire.HeldByRetryAfter, e.notBefore
	case e.running:
		return wire.Held{}, false
	case own != "":
		held.HeldBy, held.Detail, until = own, resourceLimitDetail, ownUntil
	case e.queue.running >= e.slots:
		held.HeldBy = wire.HeldByConcurrency
	case e.lane.interval > 0:
		held.HeldBy, until = wire.HeldByRate, e.queue.rate.next(stageStart, e.queue.interval())
	case e.id == "" && e.lane.perResource.interval > 0:
		held.HeldBy, held.Detail = wire.HeldByRate, resourceLimitDetail
	case e.id == "" && e.lane.perResource.slots > 0:
		held.HeldBy, held.Detail = wire.HeldByConcurrency, resourceLimitDetail
	default:
		return wire.Held{}, false
	}
	if until.After(now) {
		held.Until = events.InstantOf(until)
	}
	return held, true
}

// waitForResource is [lane.resourceWait] for a report. A stand-in has no resource.
func (e *taskEntry) waitForResource(now time.Time) (wire.HeldBy, time.Time) {
	if e.id == "" || e.running || !e.lane.isPaced {
		return "", time.Time{}
	}
	heldBy, until := e.lane.resourceWait(e.resourceKey(), now)
	if e.lane.holdsResource(e.resourceKey()) {
		heldBy = wire.HeldByFailing
	}
	return heldBy, until
}

// EachHeldResource calls f for each resource whose own hold or requested delay applies to effects like e, which may be
// a stand-in. The name is normalized. f must not call the dispatcher.
func (d *Dispatcher) EachHeldResource(e *aggregate.Effect, f func(name string, heldBy wire.HeldBy, since events.Instant)) {
	state := d.ledger.State()
	r, clock := routeOf(state, e), state.Head().Clock
	p, now := d.pacingOf(e.Operation(), r.version), d.cfg.Now()
	if !p.isPaced || !d.cfg.Last() {
		return
	}
	d.scheduler.mu.Lock()
	defer d.scheduler.mu.Unlock()
	for key, h := range d.scheduler.queueOf(e.Operation()).serviceOf(p.serviceID).health.records {
		switch {
		case key.tenant != r.tenant:
		case h.isHeld() && now.Sub(h.testAt) > time.Hour: // it has no effects, or something else holds them
		case h.isHeld() && p.holdAfter > 0:
			f(key.name, wire.HeldByFailing, clock.LedgerTime(events.InstantOf(h.since)))
		case now.Before(h.retryAfter):
			f(key.name, wire.HeldByRetryAfter, clock.LedgerTime(events.InstantOf(h.delayedSince)))
		}
	}
}
