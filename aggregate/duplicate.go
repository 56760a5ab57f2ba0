package aggregate

import (
	"slices"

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
			e.noteDuplicate(slices.DeleteFunc(s.rivals(e, forAdmission, ev.Time), func(r rival) bool { return r.EffectID != named }))
		}
	case events.Refused:
		if d.Reason == events.ReasonDuplicate {
			e.noteDuplicate(s.rivals(e, forAdmission, ev.Time))
		}
		if d.Reason == events.ReasonDuplicate && e.Duplicate == nil {
			e.noteDuplicate(s.rivals(e, forRequest, ev.Time))
		}
		if d.Reason == events.ReasonApprovalDenied {
			s.recordDenial(e, ev)
		}
		s.recordUnadmitted(e, ev.Time)
	case events.Settled:
		if d.Reason == events.ReasonDuplicate {
			e.noteDuplicate(s.rivals(e, forAdmission, ev.Time))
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

// noteDuplicate names the first of the rivals, if there is one, as the effect that e duplicates.
func (e *Effect) noteDuplicate(rivals []rival) {
	if len(rivals) > 0 {
		e.Duplicate = rivals[0].asOriginal()
	}
}

func (r rival) asOriginal() *Duplicate {
	return &Duplicate{Of: r.EffectID, SameProducer: r.Principal == r.of.Principal && r.UserID == r.of.Prepared.Context.Auth.UserID}
}

// shownDuplicate returns e.Duplicate or, while e waits for approval, the value that it would get now.
func (s *State) shownDuplicate(e *Effect, at events.Instant) *Duplicate {
	if e.State != wire.StatePrepared {
		return e.Duplicate
	}
	if rivals := s.rivals(e, forAdmission, at); len(rivals) > 0 {
		return rivals[0].asOriginal()
	}
	return nil
}

// DuplicateOf returns the ID of the effect that e duplicates. It returns "" if there is no such
// effect or the caller is not allowed to read it. If e is waiting for approval, the result is the
// effect that currently holds e's business key.
func (s *State) DuplicateOf(c Caller, e *Effect, at events.Instant) events.EffectID {
	d := s.shownDuplicate(e, at)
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

// pendingDuplicate returns the information that an approver sees about the first effect that holds
// e's business key. It returns nil if no other effect holds the key.
func (s *State) pendingDuplicate(c Caller, e *Effect, at events.Instant) *wire.Duplicate {
	others := s.rivals(e, forAdmission, at)
	if len(others) == 0 {
		return nil
	}
	d := &wire.Duplicate{EffectID: others[0].EffectID, Principal: others[0].Principal, Others: len(others) - 1, Approvable: s.allowsDuplicates(e)}
	for _, h := range others {
		d.Unsettled = d.Unsettled || h.kind == rivalOpen || s.Effect(h.EffectID).Accepted()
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
