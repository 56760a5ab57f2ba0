package dispatcher

import (
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A paused effect is removed from the scheduler, so it does not use any resources while it waits
// (invariant D10). When the pause is lifted, the log entry for the resume makes each node
// queue all admitted effects again.

// enqueue queues those of the effects that are admitted and not paused. It leaves the writes of wrapped
// servers to [Dispatcher.enqueueNextWrites], and delayed attempts to the leader.
func (d *Dispatcher) enqueue(s *aggregate.State, effects ...*aggregate.Effect) {
	var tasks []dispatchTask
	for _, e := range effects {
		if !isClaimable(s, e) || serverWrittenBy(s, e) != "" {
			continue
		}
		if !d.cfg.Last() && !canHelpWith(s, e) {
			continue
		}
		t := newDispatchTask(s, e)
		if r := e.Prepared.Binding.Retry; r != nil && r.DelayMS > 0 {
			t.isResumed = s.NotBefore(e) == 0
		}
		if delay := d.remainingDelay(s, e); delay > 0 {
			t.notBefore = d.cfg.Now().Add(delay)
		}
		if t.notBefore.IsZero() || d.cfg.Last() {
			tasks = append(tasks, t)
		}
	}
	d.scheduler.add(tasks...)
}

// remainingDelay returns how long the ledger's own attempt must still wait (invariant D14).
func (d *Dispatcher) remainingDelay(s *aggregate.State, e *aggregate.Effect) time.Duration {
	if until := s.NotBefore(e); until != 0 {
		return until.Sub(d.ledgerTime(d.cfg.Now()))
	}
	return 0
}

func isClaimable(s *aggregate.State, e *aggregate.Effect) bool {
	return e != nil && e.State == wire.StateAdmitted && !e.IsCall() && s.PauseOf(e) == nil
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
