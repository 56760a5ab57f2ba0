package scheduler

import (
	"math/bits"
	"time"

	"github.com/effectd/effectd/aggregate"
)

// A Hold is the scheduler's view of an [aggregate.Hold] that is in force. The ledger enforces the
// hold when it decides a claim. The scheduler only avoids claims that would be refused.
type Hold struct {
	IsInForce bool
	ProbeAt   time.Time // on the dispatcher's clock
	Logged    aggregate.Hold
}

// hasTried reports whether the hold prefers other resources for its probes.
func (h *Hold) hasTried(resource string) bool {
	return h.Logged.Untried.ProbeAt != 0 && !h.Logged.IsUntried(resource)
}

// countProbes returns how many probes of untried resources have doubled their delay. With that, a new
// leader continues their rotation, and does not repeat a choice that has just failed.
func (h *Hold) countProbes() int {
	return bits.Len64(uint64(h.Logged.Untried.DelayMS / (2 * firstTestDelay).Milliseconds()))
}

// probeTime is [aggregate.Hold.ProbeTime] on the dispatcher's clock. It is zero without a hold.
func (e *entry) probeTime() time.Time {
	h := &e.lane.Hold
	if !h.IsInForce || e.isHeld() || e.yieldsSchedule() {
		return h.ProbeAt
	}
	return h.ProbeAt.Add(h.Logged.ProbeTime(e.Resource).Sub(h.Logged.ProbeAt))
}

// isUntried reports whether the effect would be a probe on the schedule of the untried resources.
func (e *entry) isUntried() bool {
	return e.lane.Hold.Logged.IsUntried(e.Resource) && !e.isHeld() && !e.yieldsSchedule()
}

// awaitsProbe reports whether an effect must wait for a probe that has already started.
func (e *entry) awaitsProbe() bool {
	h, s := &e.lane.Hold, e.lane.service
	switch {
	case !h.IsInForce:
		return false
	case h.Logged.Untried.Probe != "", s.untriedProbe != nil:
		return true
	case h.Logged.Probe != "", s.probe != nil:
		return !e.isUntried()
	}
	return false
}

// observeHold adds the failures that began a hold, which another process may have seen.
func (n *lane) observeHold(now time.Time) {
	s := n.service
	if s.isHeld || n.Hold.IsInForce {
		s.heldAt = now
	}
	s.isHeld = n.Hold.IsInForce
	if since := n.Hold.Logged.Since; n.Hold.IsInForce && s.heldSince != since {
		s.heldSince, s.probes, s.hasProbedTried = since, n.Hold.countProbes(), false
	}
	for _, resource := range n.Hold.Logged.Resources {
		if key := n.Route.resourceScope(resource); s.health.records[key] == nil {
			s.healthOf(key, now).failedAt = now
			n.queue.review(key)
		}
	}
}
