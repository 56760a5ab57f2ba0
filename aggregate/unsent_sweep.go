package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file finds and ends the effects, claims and reconciliation attempts that are overdue, have
// lost their authority, or belong to a process that has exited.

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
func (c Sweep) decide(tx *draft) *wire.Error {
	left := c.Limit
	for _, id := range tx.s.findDueEffects(tx.in.At, left) {
		e := tx.s.Effect(id)
		if e == nil { // it cannot be read, so the decision is discarded
			return nil
		}
		tx.expire(e)
		left--
	}
	if !c.Recheck {
		return nil
	}
	checks := recheckScanFactor * c.Limit
	for i, id := range c.selectEffects(tx.s, checks+1) {
		if left <= 0 || i >= checks {
			tx.d.Next = id
			break
		}
		e := tx.s.Effect(id)
		if e == nil {
			break
		}
		if e.Running() != nil {
			if why := tx.s.Revoked(e, tx.in.At); why != "" {
				tx.interruptAttempt(e, why)
				left--
			}
		} else if reason := tx.s.endReason(e, tx.in.At); reason != "" {
			tx.terminateEffect(e, events.SystemActor, reason)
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
func (tx *draft) expire(e *Effect) {
	switch e.State {
	case wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted:
		tx.terminateEffect(e, events.SystemActor, events.ReasonExpired)
	case wire.StateDispatched:
		tx.markLost(e)
	case wire.StateUnknown, wire.StateSettled:
		tx.interruptAttempt(e, "the attempt was interrupted")
	}
}

// interruptAttempt records an abandoned reconciliation attempt as inconclusive. An interrupted
// query does not count toward the attempt limit, but an interrupted resubmission does, because its
// request may have been sent.
func (tx *draft) interruptAttempt(e *Effect, why string) {
	a := e.Running()
	tx.emitEffectEvent(e, events.SystemActor, events.ReconcileEnded{AttemptID: a.AttemptID, Result: events.AttemptInconclusive,
		Unanswered: a.Method == events.MethodQuery, Evidence: &events.Evidence{Source: "ledger", At: tx.in.At, Detail: why}})
}

// Orphaned is a command that terminates a claim or reconciliation attempt whose process is known to
// have exited. Submit it only after that process's spool has been replayed.
type Orphaned struct{ EffectID events.EffectID }

func (c Orphaned) decide(tx *draft) *wire.Error {
	e := tx.s.Effect(c.EffectID)
	tx.d.EffectID = c.EffectID
	if !tx.s.isOrphaned(e) {
		tx.d.Repeat = true
		return nil
	}
	tx.expire(e)
	return nil
}

// ReadBarrier is a no-op command. Submit it to obtain the state as of the end of the log.
type ReadBarrier struct{}

func (ReadBarrier) decide(tx *draft) *wire.Error {
	tx.d.Repeat = true
	return nil
}

// The rest of this file finds the work for a [Sweep] with Recheck, so that the writer does not have
// to read a backlog in which nothing has changed.

// revocableFrom returns the first `most` effects from the given ID on that a change to the rules can end.
func (s *State) revocableFrom(from events.EffectID, most int) (ids []events.EffectID) {
	for _, id := range s.mergeIndex(s.open, waitingByID, string(from), afterAllKeys) {
		ids = append(ids, id)
		if len(ids) >= most {
			break
		}
	}
	return ids
}

// selectEffects returns the first `most` effects that the sweep rechecks.
func (c Sweep) selectEffects(s *State, most int) (ids []events.EffectID) {
	if c.RunID == "" {
		return s.revocableFrom(c.From, most)
	}
	prefix := causalKey(c.Tenant, c.RunID, "")
	for _, id := range s.scanEvicted(waitingByRun, prefix+string(c.From), prefix+afterAllKeys) {
		ids = append(ids, id)
		if len(ids) >= most {
			break
		}
	}
	return ids
}

// NeedsRecheck reports whether a recheck would end an effect or its running attempt.
func (s *State) NeedsRecheck(id events.EffectID, at events.Instant) bool {
	switch e := s.Effect(id); {
	case !e.isRevocable():
		return false
	case e.Running() != nil:
		return s.Revoked(e, at) != ""
	default:
		return s.endReason(e, at) != ""
	}
}

// HasOutlivedTask reports whether an effect still waits although its task has expired. That takes an amendment
// which brought the expiry forward, so neither the effect's due time nor an event announces it.
func (s *State) HasOutlivedTask(at events.Instant) (found bool) {
	s.cohorts.Scan(func(_ string, c *cohortRecord) bool {
		if at < c.Latest.ExpiresAt {
			found = s.taskEndReason(s.taskWithAncestors(c.Tenant, c.TaskID), at) == events.ReasonExpired
		}
		return !found
	})
	return found || s.hasOutlivedTaskBeforeAdmission(at)
}

// hasOutlivedTaskBeforeAdmission covers the effects that are in no cohort yet. They are never evicted.
func (s *State) hasOutlivedTaskBeforeAdmission(at events.Instant) (found bool) {
	s.open.Scan(func(_ string, id events.EffectID) bool {
		if e := s.Effect(id); e.isBeforeAdmission() && at < e.ExpiresAt() {
			found = s.taskEndReason(s.taskWithAncestors(e.Tenant, e.TaskID()), at) == events.ReasonExpired
		}
		return !found
	})
	return found
}

// RecheckSamples returns, in order, the revocable effects in memory and the oldest effect of each group. Most
// changes to the rules that end an evicted effect end its whole group.
func (s *State) RecheckSamples() []events.EffectID {
	ids := append(s.open.Values(), s.oldestOfGroups()...)
	slices.Sort(ids)
	return ids
}

// NextToRecheck examines up to `most` revocable effects from the given ID on. It returns the first for which
// [State.NeedsRecheck] is true, or else the one at which to continue. That is "" at the end.
func (s *State) NextToRecheck(from events.EffectID, most int, at events.Instant) (id events.EffectID, isFound bool) {
	return s.nextRevocable(from, most, func(id events.EffectID) bool { return s.NeedsRecheck(id, at) })
}

// NextForbidden is like [State.NextToRecheck], but finds only the effects that would end as policy_denied.
func (s *State) NextForbidden(from events.EffectID, most int, at events.Instant) (id events.EffectID, isFound bool) {
	return s.nextRevocable(from, most, func(id events.EffectID) bool {
		e := s.Effect(id)
		return e.isRevocable() && e.Running() == nil && s.endReason(e, at) == events.ReasonPolicyDenied
	})
}

func (s *State) nextRevocable(from events.EffectID, most int, matches func(events.EffectID) bool) (id events.EffectID, isFound bool) {
	for i, id := range s.revocableFrom(from, most+1) {
		if i == most {
			return id, false
		}
		if matches(id) {
			return id, true
		}
	}
	return "", false
}

// HasBacklogOfEarlierPolicy reports whether an effect of a [BacklogGroup] was admitted with the permit of an earlier
// revision of the policy. It reads the oldest effect of each group.
func (s *State) HasBacklogOfEarlierPolicy() bool {
	return slices.ContainsFunc(s.oldestOfGroups(), func(id events.EffectID) bool {
		e := s.Effect(id)
		return e != nil && e.Permit.Authorization.PolicyRevision < s.rules.revision
	})
}
