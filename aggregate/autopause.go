package aggregate

import (
	"fmt"
	"maps"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// tenantOperationKey returns the key under which [Head.Unknowns] counts the consecutive unknown
// outcomes of a tenant's operation. The ledger pauses the operation when this count reaches the
// contract's `pause_after_unknown` setting.
//
// Only the first result of each send is counted. A later reconciliation does not reset the count,
// because reconciling an old send does not show that new sends would work.
func tenantOperationKey(t events.Tenant, o events.OperationName) string {
	return string(t) + "/" + string(o)
}

// pauseThreshold returns the pause_after_unknown setting of the effect's contract, or 0 if unset.
func (s *State) pauseThreshold(e *Effect) int64 {
	if op := s.contract(&e.Prepared.Binding); op != nil {
		return op.Contract.PauseAfterUnknown
	}
	return 0
}

// isPausedAutomatically reports whether `pause_after_unknown` holds the effect.
func (s *State) isPausedAutomatically(e *Effect) bool {
	p := s.PauseOf(e)
	return p != nil && p.AfterUnknown > 0
}

// countUnknown updates [Head.Unknowns] when an effect's outcome becomes unknown. `was` is the
// effect's record before the event.
func (s *State) countUnknown(was *Effect, reason events.Reason) {
	if was.State != wire.StateDispatched || reason == events.ReasonHistoryMissing || s.pauseThreshold(was) == 0 {
		return
	}
	// copy the map, because other branches of the state share it
	counts := make(map[string]int64, len(s.head.Unknowns)+1)
	maps.Copy(counts, s.head.Unknowns)
	counts[tenantOperationKey(was.Tenant, was.Operation())]++
	s.head.Unknowns = counts
}

// countSettled updates [Head.Unknowns] when an effect is settled. `was` is the effect's record
// before the event.
func (h *Head) countSettled(was *Effect) {
	if len(h.Unknowns) > 0 && was.State == wire.StateDispatched {
		h.resetUnknownCount(was.Tenant, was.Operation())
	}
}

func (h *Head) resetUnknownCount(t events.Tenant, o events.OperationName) {
	if key := tenantOperationKey(t, o); h.Unknowns[key] > 0 {
		h.Unknowns = maps.Clone(h.Unknowns)
		delete(h.Unknowns, key)
	}
}

// pauseAfterUnknown pauses the operation of an effect that has just become unknown, if the number of
// consecutive unknown outcomes has reached the contract's threshold.
func (t *draft) pauseAfterUnknown(e *Effect) {
	threshold, count := t.s.pauseThreshold(e), t.s.head.Unknowns[tenantOperationKey(e.Tenant, e.Operation())]
	key := pauseKey{e.Tenant, wire.PauseScope{Operation: e.Operation()}}
	if threshold == 0 || count < threshold || t.s.rules.pauses[key] != nil {
		return
	}
	reason := fmt.Sprintf("%d consecutive sends had an unknown outcome (pause_after_unknown)", count)
	if count == 1 {
		reason = "a send had an unknown outcome (pause_after_unknown)"
	}
	t.emit(key.subject(events.SystemActor), events.Paused{AfterUnknown: count, Reason: reason})
}
