package dispatcher

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A paused effect is removed from the scheduler, so it uses no resources while it waits (D10). When
// the pause is lifted, the node that receives that log entry queues all admitted effects again.

// enqueue queues an effect if it is admitted and not paused.
func (d *Dispatcher) enqueue(s *aggregate.State, e *aggregate.Effect) {
	if isClaimable(s, e) {
		d.scheduler.add(taskOf(s, e))
	}
}

func isClaimable(s *aggregate.State, e *aggregate.Effect) bool {
	return e != nil && e.State == wire.StateAdmitted && s.PauseOf(e) == nil
}

// enqueueIfResumed requeues a paused effect that was just removed from the scheduler, if the pause
// has since been lifted. This check is needed because a resume cannot requeue an effect that still
// holds its slot.
func (d *Dispatcher) enqueueIfResumed(id events.EffectID) {
	state := d.ledger.State()
	d.enqueue(state, state.Effect(id))
}

// afterPausedClaim returns the next action after the ledger refused a claim because of a pause. If
// this node's state does not show the pause yet, the retry is delayed, because immediate retries
// would spin until the state catches up.
func (d *Dispatcher) afterPausedClaim(e *aggregate.Effect) nextAction {
	if d.ledger.State().PauseOf(e) == nil {
		return actionRetry
	}
	return actionPause
}
