package scheduler

import (
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	resourceLimitDetail = "that is the limit for one resource, and others are not affected"
	suspectedTaskDetail = "the latest sends of the task failed, so its effects start one at a time"
	sharedDelayDetail   = "the delay applies to all resources; if the service throttles each separately, set per_resource"
)

// entryOf returns a ticket's entry, or nil if it is not queued. For a stand-in or an effect in a range, it returns
// the entry that the ticket would have. The caller must hold sch.mu.
func (sch *Scheduler) entryOf(ticket Ticket) *entry {
	if e := sch.known[ticket.ID]; e != nil {
		return e
	}
	q := sch.queueOf(ticket.Operation)
	n := q.findLane(ticket.Route)
	if n == nil {
		return nil
	}
	if ticket.ID == "" || n.covers(ticket) {
		return &entry{Ticket: ticket, queue: q, lane: n}
	}
	return nil
}

// WaitReason reports why an effect, or the effects of a stand-in, are waiting. The boolean result is
// false if nothing is known to hold them.
func (sch *Scheduler) WaitReason(ticket Ticket) (wire.Held, bool) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e := sch.entryOf(ticket)
	if e == nil {
		return wire.Held{}, false
	}
	held, now := wire.Held{Operation: e.Operation, Effects: 1}, sch.cfg.Now()
	sch.refreshPacing(e.queue)
	isHeld := e.lane.Hold.IsInForce && !e.running
	// A probe that is due but cannot connect is reported with the connection's error.
	isProbeUnreachable := e.lane.backoff > 0 && !now.Before(e.probeTime())
	own, ownDetail, ownUntil := e.ownWait(now)
	var until time.Time
	switch {
	case isHeld && !isProbeUnreachable:
		held.HeldBy, until = wire.HeldByFailing, maxTime(e.queue.startTime(e), ownUntil)
	case e.lane.IsPaced && now.Before(e.lane.service.retryAfter):
		held.HeldBy, held.Detail, until = wire.HeldByRetryAfter, sharedDelayDetail, e.lane.service.retryAfter
	case e.lane.backoff > 0:
		held.HeldBy, held.Detail, until = e.lane.heldBy, e.lane.cause, e.lane.until
	case own == wire.HeldByFailing, own == wire.HeldByRetryAfter:
		held.HeldBy, held.Detail, until = own, ownDetail, maxTime(ownUntil, e.NotBefore)
	case now.Before(e.NotBefore):
		held.HeldBy, until = wire.HeldByRetryAfter, e.NotBefore
	case e.running:
		return wire.Held{}, false
	case own != "":
		held.HeldBy, held.Detail, until = own, ownDetail, ownUntil
	case e.queue.running >= e.Slots:
		held.HeldBy = wire.HeldByConcurrency
	case e.lane.Interval > 0:
		held.HeldBy, until = wire.HeldByRate, e.queue.rate.next(stageStart, e.queue.interval())
	case e.ID == "" && e.lane.PerResource.Interval > 0:
		held.HeldBy, held.Detail = wire.HeldByRate, resourceLimitDetail
	case e.ID == "" && e.lane.PerResource.Slots > 0:
		held.HeldBy, held.Detail = wire.HeldByConcurrency, resourceLimitDetail
	default:
		return wire.Held{}, false
	}
	if until.After(now) {
		held.Until = events.InstantOf(until)
	}
	return held, true
}

// ownWait is [lane.waitOf] for a report. A stand-in has a task, but no resource.
func (e *entry) ownWait(now time.Time) (_ wire.HeldBy, detail string, until time.Time) {
	n, task, resource := e.lane, e.taskScope(), e.resourceScope()
	if e.running || !n.IsPaced {
		return "", "", until
	}
	ofTask, until := n.waitOf(task, now)
	var ofResource wire.HeldBy
	if e.ID != "" {
		var at time.Time
		ofResource, at = n.waitOf(resource, now)
		until = maxTime(until, at)
	}
	switch {
	case n.holds(task):
		return wire.HeldByFailing, words.TaskHold(e.Operation), until
	case e.ID != "" && n.holds(resource):
		return wire.HeldByFailing, words.ResourceHold(e.Operation), until
	case ofResource == wire.HeldByRetryAfter, ofTask == wire.HeldByRetryAfter:
		return wire.HeldByRetryAfter, "", until
	case ofResource != "":
		return ofResource, resourceLimitDetail, until
	case n.suspects(task) && (ofTask != "" || !n.hasSlotForTest()):
		return wire.HeldByConcurrency, suspectedTaskDetail, until
	}
	return "", "", until
}

// Holds returns the holds and requested delays that apply to a route apart from its version's,
// without the tasks of other tenants. Their times are on the scheduler's clock.
func (sch *Scheduler) Holds(name events.OperationName, r Route, tenant events.Tenant) (all []wire.Hold) {
	p, now := sch.cfg.PacingOf(name, r.Version), sch.cfg.Now()
	if !p.IsPaced {
		return nil
	}
	sch.mu.Lock()
	defer sch.mu.Unlock()
	s := sch.queueOf(name).serviceOf(p.ServiceID)
	for key, h := range s.health.records {
		hold := wire.Hold{Operation: name, Version: r.Version, TaskID: key.task, Resource: key.resource, Status: h.status, Throttled: h.isThrottled}
		until := maxTime(h.testAt, h.retryAfter)
		switch {
		case key.tenant != "" && key.tenant != tenant:
			continue
		case s.holds(key) && now.Sub(h.testAt) > time.Hour: // it has no effects, or something else holds them
			continue
		case s.holds(key) && p.HoldAfter > 0:
			hold.HeldBy, hold.Since = wire.HeldByFailing, events.InstantOf(h.since)
		case now.Before(h.retryAfter):
			hold.HeldBy, hold.Since, until = wire.HeldByRetryAfter, events.InstantOf(h.delayedSince), h.retryAfter
		default:
			continue
		}
		if until.After(now) {
			hold.Until = events.InstantOf(until)
		}
		all = append(all, hold)
	}
	return all
}
