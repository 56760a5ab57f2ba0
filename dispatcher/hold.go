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
	isProbing bool      // a probe has been claimed, and has no result yet
	probeAt   time.Time // on the dispatcher's clock
	logged    aggregate.Hold
}

// probeTime is [aggregate.Hold.ProbeTime] on the dispatcher's clock.
func (h hold) probeTime(resource string) time.Time {
	return h.probeAt.Add(h.logged.ProbeTime(resource).Sub(h.logged.ProbeAt))
}

func (d *Dispatcher) holdOf(s *aggregate.State, name events.OperationName, version int64) hold {
	h := s.HoldOfVersion(name, version)
	if !h.InForce() {
		return hold{}
	}
	now := d.cfg.Now()
	return hold{isInForce: true, isProbing: h.Probe != "", probeAt: now.Add(h.ProbeAt.Sub(d.ledgerTime(now))), logged: h}
}

// ledgerTime returns the ledger's time, which can differ from the wall clock.
func (d *Dispatcher) ledgerTime(wall time.Time) events.Instant {
	if l, ok := d.ledger.(interface{ Now() (events.Instant, bool) }); ok {
		at, _ := l.Now()
		return at
	}
	return events.InstantOf(wall)
}

// awaitsProbe reports whether a held lane must wait for a probe that has already started.
func (n *lane) awaitsProbe() bool {
	hasProbe := n.hold.isProbing || n.service.probe != nil
	return n.hold.isInForce && hasProbe
}
