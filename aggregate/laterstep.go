package aggregate

import "github.com/effectd/effectd/events"

// This file keeps an operator from sending a request that its producer has since made again under another
// step, perhaps with another amount (invariant A33).

// laterStepObstacle explains that another step has requested the business key of e after e, or returns "".
// e is the latest attempt of its step.
func (s *State) laterStepObstacle(e *Effect, at events.Instant) string {
	if s.Format() < 7 {
		return ""
	}
	if later := s.findLaterRequest(e, at); later != "" {
		return "effect " + string(later) + " of another step has since been requested with its business key"
	}
	return ""
}

func (s *State) findLaterRequest(e *Effect, at events.Instant) events.EffectID {
	for _, key := range []string{e.BusinessKey(), s.newestKey(e)} {
		if key == "" {
			continue
		}
		switch k := s.keyRecord(e, key); {
		case k.hasLaterTaker(e):
			return k.LastTaker.EffectID
		case k != nil && k.LastUnadmitted != nil && e.PreparedIn.Less(k.LastUnadmitted.Position):
			return k.LastUnadmitted.EffectID
		case k != nil && k.LastForbidden != nil && e.wasDeniedOutright() && e.PreparedIn.Less(k.LastForbidden.Position):
			return k.LastForbidden.EffectID // it does not count against a request that a policy has accepted
		}
		for _, r := range s.rivalsUnder(key, e, forApprover, at) {
			if r.kind == rivalWaiting && e.PreparedIn.Less(s.Effect(r.EffectID).PreparedIn) {
				return r.EffectID
			}
		}
	}
	return ""
}

// recordUnadmitted notes in the record of e's business key that e, which was refused, never took the key.
func (s *State) recordUnadmitted(e *Effect, at events.Instant) {
	wasNeverAccepted := e.wasDeniedOutright() && !s.isEndedByLaterPolicy(e, at)
	if wasNeverAccepted && s.Format() >= 8 {
		s.updateKeyRecord(e.keyRecordID(e.BusinessKey()), func(k *businessKey) { k.LastForbidden = laterRequest(k.LastForbidden, e) })
	}
	if s.Format() < 7 || wasNeverAccepted || e.Refused.Reason == events.ReasonDuplicate {
		return
	}
	s.updateKeyRecord(e.keyRecordID(e.BusinessKey()), func(k *businessKey) { k.LastUnadmitted = laterRequest(k.LastUnadmitted, e) })
}

// laterRequest returns the later of two requests. `known` may be nil.
func laterRequest(known *keyTaker, e *Effect) *keyTaker {
	if known == nil || known.Position.Less(e.PreparedIn) {
		return &keyTaker{EffectID: e.ID, Position: e.PreparedIn}
	}
	return known
}
