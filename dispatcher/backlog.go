package dispatcher

import (
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// HeldBy reports why an effect is waiting in this process's queue and, if known, when the next
// attempt to send it is due. The boolean result is false unless the effect has been admitted and is
// still waiting. Effects of paced operations are queued only on the leader.
func (d *Dispatcher) HeldBy(id events.EffectID) (wire.Held, bool) {
	held, ok := d.scheduler.waitReason(id)
	state := d.ledger.State()
	held.Until = state.Head().Clock.LedgerTime(held.Until)
	// Expired, revoked and paused effects stay in the queue until they reach the front.
	e := state.Effect(id)
	if !ok || !isClaimable(state, e) {
		return held, false
	}
	if held.HeldBy == wire.HeldByFailing {
		held.Detail, held.OlderVersion = state.HoldDetail(e), state.IsHeldInOlderVersion(e)
	}
	return held, true
}

// Backlog counts the admitted effects that are waiting in this process, grouped by operation and
// reason.
func (d *Dispatcher) Backlog() []wire.Held {
	var groups []wire.Held
	for _, id := range d.scheduler.effectIDs() {
		if held, ok := d.HeldBy(id); ok {
			groups = wire.AddHeld(groups, held)
		}
	}
	return groups
}

func (sch *scheduler) effectIDs() []events.EffectID {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	ids := make([]events.EffectID, 0, len(sch.known))
	for id := range sch.known {
		ids = append(ids, id)
	}
	return ids
}

func (sch *scheduler) waitReason(id events.EffectID) (wire.Held, bool) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	e := sch.known[id]
	if e == nil {
		return wire.Held{}, false
	}
	held, now := wire.Held{Operation: e.operation, Effects: 1}, sch.now()
	sch.refreshPacing(e.queue)
	isHeld := e.lane.hold.isInForce && !e.running
	// A probe that is due but cannot connect is reported with the connection's error.
	isProbeUnreachable := e.lane.backoff > 0 && !now.Before(e.lane.hold.probeTime(e.resource))
	var until time.Time
	switch {
	case isHeld && !isProbeUnreachable:
		held.HeldBy, until = wire.HeldByFailing, e.queue.startTime(e)
	case e.lane.isPaced && now.Before(e.lane.service.retryAfter):
		held.HeldBy, until = wire.HeldByRetryAfter, e.lane.service.retryAfter
	case e.lane.backoff > 0:
		held.HeldBy, held.Detail, until = e.lane.heldBy, e.lane.cause, e.lane.until
	case now.Before(e.notBefore):
		held.HeldBy, until = wire.HeldByRetryAfter, e.notBefore
	case e.running:
		return wire.Held{}, false
	case e.queue.running >= e.slots:
		held.HeldBy = wire.HeldByConcurrency
	case e.lane.interval > 0:
		held.HeldBy, until = wire.HeldByRate, e.queue.rate.next(stageStart, e.queue.interval())
	default:
		return wire.Held{}, false
	}
	if until.After(now) {
		held.Until = events.InstantOf(until)
	}
	return held, true
}
