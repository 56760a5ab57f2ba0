package dispatcher

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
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
	if !d.isLeader() && isPaced(state, e) {
		return wire.Held{}, false
	}
	held, ok := d.scheduler.WaitReason(d.newDelayedTicket(state, e))
	held.Until = state.Head().Clock.LedgerTime(held.Until)
	if held.HeldBy == wire.HeldByFailing {
		held.OlderVersion = state.IsHeldInOlderVersion(e)
		if state.IsHeld(e) {
			held.Detail = state.HoldDetail(e)
		}
	}
	return held, ok
}
