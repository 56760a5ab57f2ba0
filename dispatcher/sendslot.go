package dispatcher

import (
	"context"

	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// A nextAction specifies what the dispatcher should do with an effect after a dispatch attempt.
type nextAction int

const (
	actionDone  nextAction = iota // no more work
	actionRetry                   // retry after [Config.Retry]
	// requeue the effect until the operation's pacing allows it to be sent
	actionRequeue
	// remove the effect from the scheduler until the pause is lifted, or queue it again with its delay
	actionPause
)

// startDispatch starts dispatching an effect that has been assigned a slot.
func (d *Dispatcher) startDispatch(ticket scheduler.Ticket) {
	d.sends.Add(1)
	d.workers.Go(func() {
		defer d.sends.Done()
		result := d.dispatchIfDue(d.sendCtx, ticket)
		for result == actionRetry && !ticket.IsPaced && wait.For(d.intake, d.cfg.Retry) {
			result = actionRequeue
			if !d.pacingOf(ticket.Operation, ticket.Route.Version).IsPaced {
				result = d.dispatchIfDue(d.sendCtx, ticket)
			}
		}
		isWaiting, err := d.isWaiting(ticket)
		if err != nil {
			result = actionRetry
		}
		switch result {
		case actionDone:
			d.nonces.forget(ticket.ID)
			d.scheduler.Remove(ticket, isWaiting)
		case actionPause:
			d.nonces.forget(ticket.ID)
			d.scheduler.Remove(ticket, isWaiting)
			d.enqueueIfResumed(ticket.ID)
		case actionRetry:
			d.scheduler.Requeue(ticket, d.cfg.Retry)
		case actionRequeue:
			d.scheduler.Requeue(ticket, 0)
		}
	})
}

// dispatchIfDue calls [Dispatcher.dispatch] if this node should try to send the effect now. It reads a
// state that may be stale, so none of its checks prevents a second send. Only the claim does.
func (d *Dispatcher) dispatchIfDue(ctx context.Context, ticket scheduler.Ticket) nextAction {
	d.cfg.AwaitReady(d.intake)
	state := d.ledger.State().Reading()
	e := state.Effect(ticket.ID)
	if err := state.Unread(); err != nil {
		d.reportUnread(err)
		return actionRetry
	}
	if e == nil || e.Admission == nil || e.State.Terminal() {
		return actionDone
	}
	if e.Claim != nil {
		return d.resolveOwnClaim(e)
	}
	if e.State != wire.StateAdmitted || d.intake.Err() != nil {
		// An admitted effect is left for the node's next incarnation to send (invariant D7).
		return actionDone
	}
	isHelping := !d.isLeader()
	if isHelping {
		if !canHelpWith(state, e) {
			return actionDone // The leader sends it (invariants D8 and D17).
		}
		if ok, otherwise := d.help.enter(ticket.Operation, d.cfg.Now()); !ok {
			return otherwise
		}
		defer d.help.leave(ticket.Operation)
	}
	if state.PauseOf(e) != nil {
		// A paused effect stays admitted until the pause is lifted (invariant D10).
		return actionPause
	}
	if d.remainingDelay(state, e) > 0 { // the ledger's clock has fallen behind the scheduler's
		return actionPause
	}
	if d.cfg.Withholds(state, e) {
		return actionPause
	}
	if d.cfg.Held() != "" {
		return actionRetry
	}
	return d.dispatch(ctx, ticket, state, e, isHelping)
}

// isWaiting reports whether an effect is still admitted, as far as this node knows.
func (d *Dispatcher) isWaiting(ticket scheduler.Ticket) (bool, error) {
	s := d.ledger.State().Reading()
	if e := s.Effect(ticket.ID); e != nil {
		return e.State == wire.StateAdmitted, nil
	}
	return s.Seq() < ticket.Admission.Seq, s.Unread()
}
