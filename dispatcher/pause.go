package dispatcher

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A paused effect is removed from the scheduler, so it does not use any resources while it waits
// (invariant D10). When the pause is lifted, the node that receives the log entry for the resume
// queues all admitted effects again.

// enqueue queues an effect if it is admitted and not paused. It leaves the writes of wrapped servers
// to [Dispatcher.enqueueNextWrites].
func (d *Dispatcher) enqueue(s *aggregate.State, e *aggregate.Effect) {
	if isClaimable(s, e) && serverWrittenBy(s, e) == "" {
		d.scheduler.add(newDispatchTask(s, e))
	}
}

func isClaimable(s *aggregate.State, e *aggregate.Effect) bool {
	return e != nil && e.State == wire.StateAdmitted && s.PauseOf(e) == nil
}

// enqueueIfResumed is called right after a paused effect is removed from the scheduler. It queues
// the effect again if the pause has been lifted in the meantime. The check is needed because
// lifting a pause does not requeue an effect that is still occupying a slot.
func (d *Dispatcher) enqueueIfResumed(id events.EffectID) {
	state := d.ledger.State()
	d.enqueue(state, state.Effect(id))
}

// chooseActionAfterPausedClaim decides what to do after the ledger has refused a claim because the
// effect is paused or held. Unless this node's state shows a pause, the claim is retried after a
// delay, because retrying immediately would spin until the state catches up.
func (d *Dispatcher) chooseActionAfterPausedClaim(e *aggregate.Effect) nextAction {
	if d.ledger.State().PauseOf(e) == nil {
		return actionRetry
	}
	return actionPause
}
