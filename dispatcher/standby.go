package dispatcher

import (
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
)

const (
	// helpDelay is how long a standby leaves an effect to the leader, whose claim needs fewer round trips.
	helpDelay = time.Second
	// helpSuspension is how long a standby leaves an operation to the leader after failing to reach its service.
	helpSuspension = 30 * time.Second
)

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
	if d.cfg.Last() {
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
			state := d.ledger.State()
			d.enqueue(state, lookUpEffects(state, ids)...)
		})
	}
}

// reachesService connects to the service before a standby's claim, and reports whether the effect can
// be claimed now.
func (d *Dispatcher) reachesService(t dispatchTask, ready renderedSend) bool {
	shot, ok := ready.Shot.(exchangeShot)
	if !ok || shot.prepare == nil {
		return false
	}
	err := shot.prepare(d.intake, d.cfg.Now().Add(ready.contract.Timeout))
	if d.intake.Err() != nil {
		return false
	}
	if err != nil {
		d.suspendHelp(t, ready, err.Error())
	}
	return err == nil
}

// yieldAfterLostClaim keeps a standby's slot unused for a while. Both nodes start with the oldest effect,
// so a standby would otherwise race a leader that is making progress for each one, and lose.
func (d *Dispatcher) yieldAfterLostClaim(t dispatchTask) {
	if t.isHelping {
		wait.For(d.intake, helpDelay)
	}
}

func (d *Dispatcher) suspendHelp(t dispatchTask, ready renderedSend, cause string) {
	if d.suspended.add(t.operation, d.cfg.Now()) {
		d.cfg.Logger.Warn("this standby got no response from a service; leaving the operation's effects to the leader",
			"operation", t.operation, "for", helpSuspension, "error", ready.contract.Scrubber(ready.valuesToScrub()).Text(cause))
	}
}

// suspensions records the operations with which a standby does not help at present.
type suspensions struct {
	mu    sync.Mutex
	until map[events.OperationName]time.Time
}

// add begins or extends a suspension, and reports whether it is new.
func (s *suspensions) add(name events.OperationName, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until == nil {
		s.until = map[events.OperationName]time.Time{}
	}
	isNew := !now.Before(s.until[name])
	s.until[name] = now.Add(helpSuspension)
	return isNew
}

func (s *suspensions) has(name events.OperationName, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Before(s.until[name])
}
