package aggregate

import "github.com/effectd/effectd/events"

// This file tells an approver of a revocation that has not reserved the business key, because the operator may have
// done the work by hand. A key's record names only its last taker and its latest unadmitted request.

// revokedRival returns a live effect of another step that has a business key of e, and was revoked without
// reserving it, or nil.
func (s *State) revokedRival(e *Effect) *Effect {
	for _, key := range s.possibleKeys(e) {
		k := s.keyRecord(e, key)
		if k == nil {
			continue
		}
		for _, request := range []*keyTaker{k.LastUnadmitted, k.LastTaker} {
			if request == nil {
				continue
			}
			if other := s.Effect(request.EffectID); other != nil && other.isRevoked() && len(other.ReservedKeys) == 0 {
				return other
			}
		}
	}
	return nil
}

// describeRevocation returns the reason for an approval that names the revoked rival of e, or "". It also returns that
// rival if it was revoked after e's step had begun, and so could not reserve the key.
func (s *State) describeRevocation(e *Effect) (reason string, meanwhile events.EffectID) {
	other := s.revokedRival(e)
	if other == nil {
		return "", ""
	}
	if first := s.Effect(e.FirstID()); first == nil || first.PreparedIn.Less(other.Position) {
		meanwhile = other.ID
	}
	return "an operator revoked effect " + string(other.ID) + ", which has the same business key, so check that the work was not done by hand", meanwhile
}
