package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// keepConcern adds the concern about an effect that is about to be collected to its [NotDone] record. It
// stores an unlisted record if the effect has none.
func (s *State) keepConcern(e *Effect) {
	c := s.ownConcernOf(e, Wait{}, e.UpdatedAt, Never)
	if c == nil {
		return
	}
	if s.hasAlarm(e) && s.isDone(e) { // the warning is a record of its own
		return
	}
	n := *c.Step
	n.Unlisted = true
	if kept, isListed := s.notDone.Get(string(e.ID)); isListed {
		n = *kept
	}
	n.Cause, n.ConcernFrom = c.Cause, c.From
	s.setNotDone(&n)
}

// isLastWitness reports whether only the corrected attempt e can still report that its step is not done.
// While e seemed to have done the work, the latest attempt ended as a duplicate, or was collected without a
// concern.
func (s *State) isLastWitness(e *Effect) bool {
	if s.Format() < 6 {
		return false
	}
	latest := s.step(e.causalRecord()).latest()
	if live := s.Effect(latest.EffectID); live != nil {
		return live.State.Terminal() && s.endingReason(live, live.UpdatedAt) == events.ReasonDuplicate
	}
	return latest.Outcome != events.OutcomeSucceeded && s.collectedConcern(latest.EffectID) == nil
}

// collectedConcern is [State.EndedConcern] for a collected effect.
func (s *State) collectedConcern(id events.EffectID) *Concern {
	kept := findRecord(s, s.notDone, KindNotDone, string(id))
	if s.Format() < 6 || kept == nil || kept.Revoked || kept.Dismissed || s.openWarning(id) != nil {
		return nil
	}
	own := s.Causal(kept.Tenant, kept.RunID, kept.CausalID)
	if own == nil { // reading the record failed; State.Unread reports the error
		return nil
	}
	n, attempts := *kept, s.step(own)
	s.addStepKeys(&n, attempts)
	// Since log format 6, every listed record is free.
	if isOlder := !n.IsFree && !n.Unlisted; isOlder && s.wasDroppedAtUpgrade(s.collectedNotDone(id)) {
		n.Cause, n.ConcernFrom, n.IsFree = wire.AttentionNotRetried, n.DroppedAt, true
		if !own.Claimed {
			n.Cause = wire.AttentionCause(n.Reason)
		}
	}
	c := &Concern{Cause: n.Cause, From: n.ConcernFrom, Step: &n}
	switch {
	case n.Cause == "":
		return nil
	case s.hasUnapplied(id), n.IsFree && !own.Undone && s.isContradicted(attempts):
		c.Cause = wire.AttentionInDoubt
	case !n.IsFree, n.Cause == causeSuperseded:
	case !own.Undone && s.isRunCancelled(n.Tenant, n.RunID):
		return nil
	case s.mayBeReplacedInGap(n.identity()):
		c.Cause = causeHistoryMissing
	}
	return c
}

// wasCollectedUnproven reports whether an effect needed attention at its collection, and may have
// happened. Its [Causal] record does not show that it kept its business key in spite of its outcome.
func (s *State) wasCollectedUnproven(id events.EffectID) bool {
	kept := findRecord(s, s.notDone, KindNotDone, string(id))
	return kept != nil && kept.Unlisted && !kept.IsFree
}

// unappliedConcern returns the concern about an open warning for a collected effect, or nil.
func (s *State) unappliedConcern(id events.EffectID) *Concern {
	u, isKnown := s.unapplied.Get(string(id))
	if s.Format() < 6 || !isKnown || !u.Open {
		return nil
	}
	return &Concern{Cause: wire.AttentionContradicted, From: u.Since,
		Step: &NotDone{EffectID: id, Tenant: u.Tenant, Operation: u.Operation, RunID: u.RunID, CausalID: u.CausalID, Since: u.Since, Unlisted: true}}
}

// dismissCollected folds a [events.Dismissed] event about a collected effect.
func (s *State) dismissCollected(id events.EffectID) {
	if old := findRecord(s, s.notDone, KindNotDone, string(id)); old != nil {
		n := *old
		n.Dismissed, n.DroppedAt = true, 0
		s.setNotDone(&n)
	}
}
