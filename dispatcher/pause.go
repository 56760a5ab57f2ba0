package dispatcher

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A paused effect is not in the scheduler, so it costs nothing while it waits (D10). The node that
// receives the entry with the resume queues all admitted effects again.

// enqueue queues an effect if it is admitted and no pause covers it.
func (d *Dispatcher) enqueue(s *aggregate.State, e *aggregate.Effect) {
	if isClaimable(s, e) {
		d.scheduler.add(taskOf(s, e))
	}
}

func isClaimable(s *aggregate.State, e *aggregate.Effect) bool {
	return e != nil && e.State == wire.StateAdmitted && s.PauseOf(e) == nil
}

// enqueueIfResumed queues an effect that has just left the scheduler because of a pause. A resume
// that arrived while the effect still had its slot could not queue it.
func (d *Dispatcher) enqueueIfResumed(id events.EffectID) {
	state := d.ledger.State()
	d.enqueue(state, state.Effect(id))
}

// afterPausedClaim returns the next action after the ledger refused a claim because of a pause. If
// this node's state does not show the pause, an immediate retry could spin until it does.
func (d *Dispatcher) afterPausedClaim(e *aggregate.Effect) nextAction {
	if d.ledger.State().PauseOf(e) == nil {
		return actionRetry
	}
	return actionPause
}
