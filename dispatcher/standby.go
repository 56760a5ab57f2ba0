package dispatcher

import (
	"cmp"
	"strconv"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// This file lets a standby help with sends (invariant D17). It claims an effect only if all of these hold:
//
//   - [canHelpWith] accepts the effect.
//   - The effect was still unclaimed helpDelay after the standby received it, or the node queued it while
//     it was the leader.
//   - The standby has connected to the service or its proxy, or has found an executor.
//   - The [helpGate] is not suspended. A failed connection, or any result but a success, suspends it.
//   - One of its sends for the operation has succeeded within helpProof, or none is in flight.

// helpDelay is how long a standby leaves an effect to the leader, whose claim needs fewer round trips.
const helpDelay = time.Second

// canHelpWith reports whether a standby may send e (invariant D17). It cannot check in advance that a
// program or a file system on its own machine works like the leader's.
func canHelpWith(s *aggregate.State, e *aggregate.Effect) bool {
	o := s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
	if o == nil || s.PacingOf(o.Contract).IsPaced {
		return false
	}
	switch o.Contract.Kind {
	case operation.KindHTTP, operation.KindNATS, operation.KindMCP:
		return !o.Contract.Guarded
	}
	return false
}

// afterLeadersTurn calls enqueue at once on the leader, and after helpDelay on a standby.
func (d *Dispatcher) afterLeadersTurn(enqueue func()) {
	if d.isLeader() {
		enqueue()
		return
	}
	d.sends.Go(func() {
		if wait.For(d.intake, helpDelay) {
			enqueue()
		}
	})
}

// helpWith queues those of the effects that are still unclaimed after helpDelay.
func (d *Dispatcher) helpWith(s *aggregate.State, effects []*aggregate.Effect) {
	var ids []events.EffectID
	for _, e := range effects {
		if isClaimable(s, e) && canHelpWith(s, e) {
			ids = append(ids, e.ID)
		}
	}
	if len(ids) > 0 {
		d.afterLeadersTurn(func() {
			state := d.ledger.State().Reading()
			d.enqueue(state, lookUpEffects(state, ids)...)
		})
	}
}

// reachesService connects to the service before a standby's claim, and reports whether the effect can
// be claimed now.
func (d *Dispatcher) reachesService(ticket scheduler.Ticket, ready renderedSend) bool {
	shot, ok := ready.Shot.(exchangeShot)
	if !ok || shot.prepare == nil {
		return false
	}
	err := shot.prepare(d.intake, d.cfg.Now().Add(ready.contract.Timeout))
	if d.intake.Err() != nil {
		return false
	}
	if err != nil {
		d.suspendHelp(ticket, ready, err.Error())
	}
	return err == nil
}

// yieldAfterLostClaim keeps a standby's slot unused for a while. Both nodes start with the oldest effect,
// so a standby would otherwise race a leader that is making progress for each one, and lose.
func (d *Dispatcher) yieldAfterLostClaim(ready renderedSend) {
	if ready.isHelping {
		wait.For(d.intake, helpDelay)
	}
}

// judgeHelp ends a standby's help unless its send has succeeded. Any other response may come from a proxy
// that only this node has to pass.
func (d *Dispatcher) judgeHelp(ticket scheduler.Ticket, ready renderedSend, r aggregate.Result) {
	if !ready.isHelping {
		return
	}
	if r.Outcome == events.OutcomeSucceeded {
		d.help.succeed(ticket.Operation, d.cfg.Now())
		return
	}
	d.suspendHelp(ticket, ready, cmp.Or(r.Evidence.Detail, "status "+strconv.FormatInt(r.Evidence.Status, 10)))
}

func (d *Dispatcher) suspendHelp(ticket scheduler.Ticket, ready renderedSend, cause string) {
	if length := d.help.suspend(ticket.Operation, d.cfg.Now()); length > 0 {
		d.cfg.Logger.Warn("a request of this standby has not succeeded; leaving the operation's effects to the leader",
			"operation", ticket.Operation, "for", length, "error", ready.contract.Scrubber(ready.valuesToScrub()).Text(cause))
	}
}
