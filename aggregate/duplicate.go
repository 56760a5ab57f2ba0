package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Duplicate identifies the earlier effect that a later effect duplicates. The earlier effect is the
// one that held the business key when the later effect was either refused as a duplicate or
// approved as an intentional one, or else its waiting twin.
type Duplicate struct {
	Of events.EffectID `json:"of"`
	// SameProducer reports whether both effects were requested by the same producer, who is
	// therefore allowed to read the earlier effect.
	SameProducer bool `json:"same_producer,omitzero"`
}

// foldDuplicate notes which effect e duplicates, if an event refuses or approves e as a duplicate.
// It also notes a denial for the approvers of later effects.
func (s *State) foldDuplicate(e *Effect, ev *events.Event) {
	switch d := ev.Data.(type) {
	case events.Permitted:
		if named := e.liftedControls().DuplicateOf; named != "" {
			s.recordDuplicate(e, named, ev.Time)
		}
	case events.Refused:
		if d.Reason == events.ReasonDuplicate {
			s.recordDuplicate(e, "", ev.Time)
			s.recordTwin(e, ev.Time)
		}
		if d.Reason == events.ReasonApprovalDenied {
			s.recordDenial(e, ev)
		}
	case events.Settled:
		if d.Reason == events.ReasonDuplicate {
			s.recordDuplicate(e, "", ev.Time)
		}
	default: // other events say nothing about duplicates
	}
}

// endsAsDuplicate reports whether an event ends an unclaimed effect as a duplicate.
func endsAsDuplicate(data events.Data) bool {
	switch d := data.(type) {
	case events.Refused:
		return d.Reason == events.ReasonDuplicate
	case events.Settled:
		return d.Reason == events.ReasonDuplicate
	default:
		return false
	}
}

// recordDuplicate sets e.Duplicate to identify the effect that e duplicates. That effect is the key
// holder whose ID is `named`, or the first holder if `named` is empty.
func (s *State) recordDuplicate(e *Effect, named events.EffectID, at events.Instant) {
	for _, h := range s.otherHolders(e, at) {
		if named == "" || h.EffectID == named {
			e.Duplicate = &Duplicate{Of: h.EffectID, SameProducer: h.Principal == e.Principal && h.UserID == e.Prepared.Context.Auth.UserID}
			return
		}
	}
}

// DuplicateOf returns the ID of the effect that e duplicates. It returns "" if there is no such
// effect or the caller is not allowed to read it. If e is waiting for approval, the result is the
// effect that currently holds e's business key.
func (s *State) DuplicateOf(c Caller, e *Effect, at events.Instant) events.EffectID {
	d := s.findDuplicate(e, at)
	switch {
	case d == nil:
		return ""
	case d.SameProducer && c.Actor() == e.Actor():
		return d.Of
	}
	first := s.Effect(d.Of)
	if user, _ := s.User(c.Actor()); first == nil && user.Role != events.RoleProducer || s.MaySee(c, first) {
		return d.Of // if the effect was collected, only its ID remains
	}
	return ""
}

func (s *State) findDuplicate(e *Effect, at events.Instant) *Duplicate {
	if e.State != wire.StatePrepared || e.BusinessKey() == "" {
		return e.Duplicate
	}
	waiting := *e
	s.recordDuplicate(&waiting, "", at)
	return waiting.Duplicate
}

// pendingDuplicate returns the information that an approver sees about the first effect that holds
// e's business key. It returns nil if no other effect holds the key.
func (s *State) pendingDuplicate(c Caller, e *Effect, at events.Instant) *wire.Duplicate {
	others := s.otherHolders(e, at)
	if len(others) == 0 {
		return nil
	}
	d := &wire.Duplicate{EffectID: others[0].EffectID, Principal: others[0].Principal, Others: len(others) - 1, Approvable: s.allowsDuplicates(e)}
	for _, h := range others {
		holder := s.Effect(h.EffectID)
		d.Unsettled = d.Unsettled || holder.holdsReservation() || holder.Accepted()
	}
	first := s.Effect(d.EffectID)
	if d.Collected = first == nil; d.Collected {
		return d
	}
	if d.State = first.State; s.MaySee(c, first) {
		d.Effect = s.View(first, at)
		d.Exposed = exposedFields(s.policyContext(first, s.contract(&first.Prepared.Binding).Contract))
	}
	return d
}
