package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// NextDue returns the earliest time at which a sweep is due, or zero if none is.
func (s *State) NextDue() events.Instant {
	for key := range s.mergeIndex(s.due, waitingByDue, "", afterAllKeys) {
		return dueKeyTime(key)
	}
	return 0
}

// IsSweepDue reports whether a sweep is due at the given time. Unlike [State.NextDue], it does not read the
// snapshot before a waiting effect can expire.
func (s *State) IsSweepDue(at events.Instant) bool { return len(s.findDueEffects(at, 1)) > 0 }

// earliestTimeInIndex returns the earliest instant in a time index, or zero if the index is empty.
func earliestTimeInIndex(index sortedMap[events.EffectID]) events.Instant {
	k, _, ok := index.Min()
	if !ok {
		return 0
	}
	return dueKeyTime(k)
}

// Orphans returns the effects that were claimed, or are being reconciled, by a process that is
// known to have exited.
func (s *State) Orphans() []events.EffectID {
	var out []events.EffectID
	s.due.Scan(func(_ string, id events.EffectID) bool { // no evicted effect has been claimed
		if s.isOrphaned(s.Effect(id)) {
			out = append(out, id)
		}
		return true
	})
	return out
}

func (s *State) isOrphaned(e *Effect) bool {
	switch {
	case e == nil:
		return false
	case e.State == wire.StateDispatched:
		return !e.IsCall() && s.hasIncarnationEnded(e.Claim.Dispatcher)
	case e.Running() != nil:
		return s.hasIncarnationEnded(e.Running().Dispatcher)
	}
	return false
}

// recheckScanFactor limits how many effects a recheck examines before it yields to other commands,
// as a multiple of the sweep's limit. A recheck can examine more effects than it is allowed to
// change, because a change to the rules does not apply to most effects.
const recheckScanFactor = 8

// decide terminates effects and reconciliation attempts that are overdue or have been invalidated
// by a change to the rules.
func (c Sweep) decide(t *draft) *wire.Error {
	left := c.Limit
	for _, id := range t.s.findDueEffects(t.in.At, left) {
		e := t.s.Effect(id)
		if e == nil { // it cannot be read, so the decision is discarded
			return nil
		}
		t.expire(e)
		left--
	}
	if !c.Recheck {
		return nil
	}
	checks := recheckScanFactor * c.Limit
	for i, id := range c.selectEffects(t.s, checks+1) {
		if left <= 0 || i >= checks {
			t.d.Next = id
			break
		}
		e := t.s.Effect(id)
		if e == nil {
			break
		}
		if e.Running() != nil {
			if why := t.s.Revoked(e, t.in.At); why != "" {
				t.interruptAttempt(e, why)
				left--
			}
		} else if reason := t.s.endReason(e, t.in.At); reason != "" {
			t.terminateEffect(e, events.SystemActor, reason)
			left--
		}
	}
	return nil
}

// findDueEffects returns at most limit effects that are due at the given time.
func (s *State) findDueEffects(at events.Instant, limit int) []events.EffectID {
	var out []events.EffectID
	for _, id := range s.mergeIndex(s.due, waitingByDue, "", dueKey(at, "\xff")) {
		if len(out) >= limit {
			break
		}
		out = append(out, id)
	}
	return out
}

// expire terminates an effect, claim or reconciliation attempt whose deadline has passed.
func (t *draft) expire(e *Effect) {
	switch e.State {
	case wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted:
		t.terminateEffect(e, events.SystemActor, events.ReasonExpired)
	case wire.StateDispatched:
		t.markLost(e)
	case wire.StateUnknown, wire.StateSettled:
		t.interruptAttempt(e, "the attempt was interrupted")
	}
}

// interruptAttempt records an abandoned reconciliation attempt as inconclusive. An interrupted
// query does not count toward the attempt limit, but an interrupted resubmission does, because its
// request may have been sent.
func (t *draft) interruptAttempt(e *Effect, why string) {
	a := e.Running()
	t.emitEffectEvent(e, events.SystemActor, events.ReconcileEnded{AttemptID: a.AttemptID, Result: events.AttemptInconclusive,
		Unanswered: t.s.Format() >= 2 && a.Method == events.MethodQuery, Evidence: &events.Evidence{Source: "ledger", At: t.in.At, Detail: why}})
}

// Orphaned is a command that terminates a claim or reconciliation attempt whose process is known to
// have exited. Submit it only after that process's spool has been replayed.
type Orphaned struct{ EffectID events.EffectID }

func (c Orphaned) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	t.d.EffectID = c.EffectID
	if !t.s.isOrphaned(e) {
		t.d.Repeat = true
		return nil
	}
	t.expire(e)
	return nil
}

// ReadBarrier is a no-op command. Submit it to obtain the state as of the end of the log.
type ReadBarrier struct{}

func (ReadBarrier) decide(t *draft) *wire.Error {
	t.d.Repeat = true
	return nil
}
