package aggregate

import (
	"bytes"
	"maps"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Two effects are twins if they have the same business key, exposed fields and maximum cost, so that
// an approver cannot tell them apart. An effect that waits for approval holds no key. If its twin
// could wait beside it, denying one would leave the other to be approved (invariant A20).

// updateWaitingIndex keeps the index of the effects that have a business key and are not admitted yet.
func (s *State) updateWaitingIndex(before, after *Effect) {
	wasListed, isListed := before.waitsWithKey(), after.waitsWithKey()
	switch {
	case wasListed && !isListed:
		s.waiting.Delete(before.waitingPrefix() + string(before.ID))
	case isListed && !wasListed:
		s.waiting.Set(after.waitingPrefix()+string(after.ID), after.ID)
	}
}

func (e *Effect) waitsWithKey() bool {
	return e.isBeforeAdmission() && e.BusinessKey() != ""
}

func (e *Effect) waitingPrefix() string { return e.keyRecordID(e.BusinessKey()) + "\x00" }

// isTwin reports whether r is a twin that waits for approval. That matters since log format 5, and only
// if the operation refuses duplicates.
func (r rival) isTwin() bool {
	if u := r.s.unique(r.of); r.s.Format() < 5 || u == nil || u.Approval {
		return false
	}
	other := r.s.Effect(r.EffectID)
	return r.hasOwnKey() && other.State == wire.StatePrepared && r.s.looksAlike(r.of, other)
}

func (s *State) looksAlike(a, b *Effect) bool {
	return maps.Equal(a.Prepared.Binding.MaxCost, b.Prepared.Binding.MaxCost) && bytes.Equal(s.exposedFieldsOf(a), s.exposedFieldsOf(b))
}

// exposedFieldsOf returns the fields of e's payload that approvers see.
func (s *State) exposedFieldsOf(e *Effect) events.Raw {
	return exposedFields(s.policyContext(e, s.contract(&e.Prepared.Binding).Contract))
}

// recordDenial notes in the record of e's business key that an approver has denied e.
func (s *State) recordDenial(e *Effect, ev *events.Event) {
	if s.Format() >= 5 {
		s.updateKeyRecord(e.keyRecordID(e.BusinessKey()), func(k *businessKey) {
			k.LastDenial = &wire.EarlierDenial{EffectID: e.ID, By: ev.Actor, At: ev.Time}
		})
	}
}

// earlierDenial returns the latest denial under a business key of the pending effect e, or nil.
func (s *State) earlierDenial(c Caller, e *Effect, at events.Instant) *wire.EarlierDenial {
	var view wire.EarlierDenial
	for _, r := range s.rivals(e, forApprover, at) {
		if r.kind == rivalDenied && r.record.LastDenial.At > view.At {
			view = *r.record.LastDenial
		}
	}
	if view.EffectID == "" {
		return nil
	}
	if denied := s.Effect(view.EffectID); s.MaySee(c, denied) {
		view.Reason, view.Exposed = denied.Refused.Detail, s.exposedFieldsOf(denied)
	}
	return &view
}

// describeDenial returns the reason for an approval that names an earlier denial, or "". The text must
// not contain a semicolon, which separates the reasons.
func describeDenial(p *wire.Pending) string {
	if p.Denied == nil {
		return ""
	}
	return "denied before: " + string(p.Denied.By) + " denied effect " + string(p.Denied.EffectID) + ", which has the same business key"
}
