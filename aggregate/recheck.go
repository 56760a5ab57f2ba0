package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// This file finds the work for a [Sweep] with Recheck, so that the writer does not have to read a backlog in which
// nothing has changed.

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
