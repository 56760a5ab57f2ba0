package aggregate

import (
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// keepNotDone stores the [NotDone] record of an effect that is about to be collected, if its step is
// not done. It also does so while an earlier effect holds the key, which can still prove not to have happened.
func (s *State) keepNotDone(e *Effect) {
	if s.Format() < 5 {
		return
	}
	n := s.notDoneOf(e, e.UpdatedAt)
	if n == nil || s.IsCalledOff(n) {
		return
	}
	if !s.keyRecord(e, e.BusinessKey()).hasLaterTaker(e) {
		s.setNotDone(n)
	}
}

func (s *State) setNotDone(n *NotDone) {
	n.changed = s.head.Last.Seq
	s.notDone.Set(string(n.EffectID), n)
	s.touch(KindNotDone, string(n.EffectID))
}

// collectedNotDone is like [State.notDoneOf] for a collected effect.
func (s *State) collectedNotDone(id events.EffectID) *NotDone {
	kept := findRecord(s, s.notDone, KindNotDone, string(id))
	if kept == nil || kept.Revoked || kept.Unlisted {
		return nil
	}
	c := s.Causal(kept.Tenant, kept.RunID, kept.CausalID)
	if c == nil { // reading the record failed; State.Unread reports the error
		return nil
	}
	_, hasUnapplied := s.unapplied.Get(string(id))
	attempts := s.step(c)
	isDisputed := s.isContradicted(attempts)
	if c.Undone { // the correction covers the contradictions of its own attempt
		isDisputed = slices.ContainsFunc(attempts, s.mayStillStand)
	}
	if hasUnapplied || isDisputed {
		return nil
	}
	if s.mayBeReplacedInGap(kept.identity()) && !kept.BeforeGap {
		return nil
	}
	n := *kept
	s.addStepKeys(&n, attempts)
	return s.applyRunEnd(&n)
}

// CollectedNotDoneView returns the API representation of a collected effect whose step is not done.
func (s *State) CollectedNotDoneView(n *NotDone, at events.Instant) *wire.Effect {
	c := s.Causal(n.Tenant, n.RunID, n.CausalID)
	if c == nil { // reading the record failed; State.Unread reports the error
		return nil
	}
	v := s.CollectedView(c)
	v.Operation, v.Version, v.TaskID, v.Resource, v.Subject, v.BusinessKey = n.Operation, n.Version, n.TaskID, n.Resource, n.Subject, n.BusinessKey
	v.MaxCost, v.CreatedAt, v.UpdatedAt, v.NotDone = n.Requested, n.CreatedAt, n.Since, n.collectedView(at)
	if n.Reason != wire.NotDoneFailed && n.Reason != wire.NotDoneKeyReleased {
		v.Reason = n.Reason
	}
	if c.Completion != "" {
		v.Completion = &wire.Completion{Outcome: c.Completion, At: n.Since}
	}
	return v
}

func (n *NotDone) collectedView(at events.Instant) *wire.NotDone {
	v := n.view(at)
	if v != nil {
		v.Collected = true
	}
	return v
}

// EachCollectedNotDone calls f for every collected effect whose step is not done, in ID order.
func (s *State) EachCollectedNotDone(f func(*NotDone)) {
	for id := range scanMergedRecords(s, s.notDone, KindNotDone, "") {
		if n := s.ifStillWanted(s.collectedNotDone(events.EffectID(id))); n != nil {
			f(n)
		}
	}
}

// NotDoneCoverage returns which of the steps that have n's producer and contract the caller may see.
// The policy cannot see a collected effect, so the caller may see one only if that is all of them.
func (s *State) NotDoneCoverage(c Caller, n *NotDone) policy.Coverage {
	user, known := s.User(c.Actor())
	if !known || c.Tenant != n.Tenant {
		return policy.CoversNone
	}
	switch user.Role {
	case events.RoleProducer:
		if c.Principal == n.Principal && s.Owned(n.identity()) {
			return policy.CoversAll
		}
	case events.RoleOperator, events.RoleAuditor, events.RoleApprover:
		return s.Observable(user, n.Operation, n.Version, "")
	}
	return policy.CoversNone
}

// revokeCollected ends an interrupted step whose latest attempt has been collected.
func (c Revoke) revokeCollected(t *draft) *wire.Error {
	n := findRecord(t.s, t.s.notDone, KindNotDone, string(c.EffectID))
	if n == nil || n.Unlisted || n.Tenant != c.Tenant {
		return wire.NoSuchEffect()
	}
	if !n.Interrupted {
		return wire.NewError(wire.TooLate, "it is too late to stop the effect, because it has ended; nothing was undone")
	}
	known := t.s.Causal(n.Tenant, n.RunID, n.CausalID)
	if known == nil {
		return wire.NoSuchEffect()
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	if t.d.EffectID, t.d.Collected, t.d.Repeat = n.EffectID, known, n.Revoked; !n.Revoked {
		t.emit(eventEnvelope{actor: c.Actor(), collected: known, operation: n.Operation},
			events.StepEnded{By: c.Actor(), Detail: c.Reason, Reason: events.ReasonRevoked})
	}
	return nil
}

// endCollectedStep folds a [events.StepEnded] event about a collected effect.
func (s *State) endCollectedStep(id events.EffectID) {
	if old := findRecord(s, s.notDone, KindNotDone, string(id)); old != nil {
		n := *old
		n.Revoked = true
		s.setNotDone(&n)
	}
}
