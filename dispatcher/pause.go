package dispatcher

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A paused effect is removed from the scheduler, so it does not use any resources while it waits
// (invariant D10). When the pause is lifted, the log entry for the resume makes each node
// queue all admitted effects again.

// enqueueIfResumed is called right after a paused effect is removed from the scheduler. It queues
// the effect again if the pause has been lifted in the meantime. The check is needed because
// lifting a pause does not requeue an effect that is still occupying a slot.
func (d *Dispatcher) enqueueIfResumed(id events.EffectID) {
	state := d.ledger.State().Reading()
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
