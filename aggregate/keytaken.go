package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// isKeyTakenSince reports whether another effect has had e's business key since e was prepared or,
// if e was admitted, since its admission. That effect is then responsible for the action, even if it
// has been collected, or its key has lapsed or been released.
//
// An effect that took and released the key before log format 5 has left no trace.
func (s *State) isKeyTakenSince(e *Effect) bool {
	return slices.ContainsFunc(s.possibleKeys(e), func(key string) bool { return s.isTakenSince(e, key) })
}

func (s *State) isTakenSince(e *Effect, key string) bool {
	k := s.keyRecord(e, key)
	if k == nil {
		return false
	}
	if k.hasLaterTaker(e) || k.hasDroppedHolderSince(s.head.Clock, e) {
		return true
	}
	return slices.ContainsFunc(k.Holders, func(h keyHolder) bool { return h.isOtherHolderSince(s.head.Clock, e) })
}

// hasLaterTaker reports whether another effect took the key last, after e was prepared. For an effect
// that has ended, that never changes back.
func (k *businessKey) hasLaterTaker(e *Effect) bool {
	last := k.LastTaker
	return last != nil && last.EffectID != e.ID && e.PreparedIn.Less(last.Position)
}

// isOtherHolderSince reports whether h is another effect, and had the key after e was prepared.
func (h keyHolder) isOtherHolderSince(c Clock, e *Effect) bool {
	return h.EffectID != e.ID && h.isActive(c, e.CreatedAt)
}

// hasDroppedHolderSince reports whether another effect that succeeded, and is no longer listed, had the
// key after e was prepared. k may be nil.
func (k *businessKey) hasDroppedHolderSince(c Clock, e *Effect) bool {
	return k != nil && k.Dropped != nil && k.Dropped.isOtherHolderSince(c, e)
}

// isOvertaken reports whether the action of the ended effect e must not be requested again, because
// another effect with its business key may have performed the action since e was prepared, or has been
// denied since e ended (invariant A21). Unlike the key itself, that does not lapse.
func (s *State) isOvertaken(e *Effect) bool {
	return s.isOvertakenExcept(e, func(key string, h keyHolder) bool { return s.keepsOlderAdvice(e, key, h) })
}

// isOvertakenExcept is like [State.isOvertaken], but leaves out some holders.
func (s *State) isOvertakenExcept(e *Effect, isLeftOut func(key string, h keyHolder) bool) bool {
	if s.isAlreadySent(e) {
		return true
	}
	return slices.ContainsFunc(s.possibleKeys(e), func(key string) bool {
		k := s.keyRecord(e, key)
		if k == nil {
			return false
		}
		overtakes := func(h keyHolder) bool {
			return h.isOtherHolderSince(s.head.Clock, e) && !isLeftOut(key, h)
		}
		return slices.ContainsFunc(k.Holders, overtakes) || k.hasDroppedHolderSince(s.head.Clock, e) || k.isDeniedAfter(e.endedAt())
	})
}

// keepsOlderAdvice reports whether e keeps the advice of an earlier release although h has taken the
// given key. That is safe only if a new step would get that key, and h's hold has no end.
func (s *State) keepsOlderAdvice(e *Effect, key string, h keyHolder) bool {
	if s.isPreparedInFormat5(e) || h.Until != 0 {
		return false
	}
	own, newest := s.contract(&e.Prepared.Binding), s.Operation(e.Operation(), 0)
	return own != nil && newest != nil && newest.Contract.BusinessKeyOfRepeat(own.Contract, e.Prepared) == key
}

// isDeniedSince reports whether an effect with e's business key has been denied after the given time.
func (s *State) isDeniedSince(e *Effect, at events.Instant) bool {
	return slices.ContainsFunc(s.possibleKeys(e), func(key string) bool { return s.keyRecord(e, key).isDeniedAfter(at) })
}

func (k *businessKey) isDeniedAfter(at events.Instant) bool {
	return k != nil && k.LastDenial != nil && k.LastDenial.At > at
}

// endedAt returns the time of the last change of an effect that has ended, or of its expiry.
func (e *Effect) endedAt() events.Instant {
	switch {
	case e.isBeforeAdmission():
		return e.ExpiresAt()
	case e.hasExpired():
		return min(e.UpdatedAt, e.ExpiresAt())
	}
	return e.UpdatedAt
}

// possibleKeys returns e's business key, and every other key that a version of its operation gives to the
// same request.
func (s *State) possibleKeys(e *Effect) (keys []string) {
	if e.BusinessKey() != "" {
		keys = append(keys, e.BusinessKey())
	}
	op, versions := s.contract(&e.Prepared.Binding), s.rules.versions[e.Operation()]
	if op == nil || len(versions) == 1 {
		return keys
	}
	var templates []string
	for _, v := range versions {
		u := v.Contract.Unique
		if u == nil || slices.Contains(templates, u.Key) {
			continue
		}
		templates = append(templates, u.Key)
		if key := v.Contract.BusinessKeyOfRepeat(op.Contract, e.Prepared); key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}
