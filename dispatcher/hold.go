package dispatcher

import (
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A hold is the scheduler's view of an [aggregate.Hold] that is in force. The ledger enforces the
// hold when it decides a claim. The scheduler only avoids claims that would be refused.
type hold struct {
	isInForce bool
	probeAt   time.Time // on the dispatcher's clock
	logged    aggregate.Hold
}

// hasTried reports whether the hold prefers other resources for its probes.
func (h *hold) hasTried(resource string) bool {
	return h.logged.Untried.ProbeAt != 0 && !h.logged.IsUntried(resource)
}

// probeTime is [aggregate.Hold.ProbeTime] on the dispatcher's clock. It is zero without a hold.
func (e *taskEntry) probeTime() time.Time {
	h := &e.lane.hold
	if !h.isInForce || e.lane.holdsResource(e.resourceKey()) {
		return h.probeAt
	}
	return h.probeAt.Add(h.logged.ProbeTime(e.resource).Sub(h.logged.ProbeAt))
}

func (e *taskEntry) isUntried() bool {
	return e.lane.hold.logged.IsUntried(e.resource) && !e.lane.holdsResource(e.resourceKey())
}

func (d *Dispatcher) holdOf(s *aggregate.State, name events.OperationName, version int64) hold {
	h := s.HoldOfVersion(name, version)
	if !h.InForce() {
		return hold{}
	}
	now := d.cfg.Now()
	return hold{isInForce: true, probeAt: now.Add(h.ProbeAt.Sub(d.ledgerTime(now))), logged: h}
}

// ledgerTime returns the ledger's time, which can differ from the wall clock.
func (d *Dispatcher) ledgerTime(wall time.Time) events.Instant {
	if l, ok := d.ledger.(interface{ Now() (events.Instant, bool) }); ok {
		at, _ := l.Now()
		return at
	}
	return events.InstantOf(wall)
}

// awaitsProbe reports whether an effect must wait for a probe that has already started.
func (e *taskEntry) awaitsProbe() bool {
	h, s := &e.lane.hold, e.lane.service
	switch {
	case !h.isInForce:
		return false
	case h.logged.Untried.Probe != "", s.untriedProbe != nil:
		return true
	case h.logged.Probe != "", s.probe != nil:
		return !e.isUntried()
	}
	return false
}

// observeHold adds the failures that began a hold, which another process may have seen.
func (n *lane) observeHold(now time.Time) {
	s := n.service
	if s.isHeld || n.hold.isInForce {
		s.heldAt = now
	}
	s.isHeld = n.hold.isInForce
	for _, resource := range n.hold.logged.Resources {
		if key := n.route.resourceKey(resource); s.health.records[key] == nil {
			s.healthOf(key, now).failedAt = now
			n.queue.review(key)
		}
	}
}
