package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// isKeyTakenSince reports whether another effect has had e's business key since e was prepared or,
// if e was admitted, since its admission. That effect is then responsible for the action, even if it
// has been collected, or its key has lapsed or been released.
func (s *State) isKeyTakenSince(e *Effect) bool {
	return slices.ContainsFunc(s.possibleKeys(e), func(key string) bool { return s.isTakenSince(e, key) })
}

func (s *State) isTakenSince(e *Effect, key string) bool {
	k := s.keyRecord(e, key)
	return k.hasLaterTaker(e) || len(k.otherHoldersSince(s.head.Clock, e)) > 0
}

// hasLaterTaker reports whether another effect took the key last, after e was prepared. For an effect
// that has ended, that never changes back. k may be nil.
func (k *businessKey) hasLaterTaker(e *Effect) bool {
	if k == nil || k.LastTaker == nil {
		return false
	}
	return k.LastTaker.EffectID != e.ID && e.PreparedIn.Less(k.LastTaker.Position)
}

// otherHoldersSince returns the other recorded holders whose key had not lapsed when e was prepared.
// k may be nil.
func (k *businessKey) otherHoldersSince(c Clock, e *Effect) (others []keyHolder) {
	if k == nil {
		return nil
	}
	all := k.Holders
	if d := k.Dropped; d != nil && !slices.ContainsFunc(all, func(h keyHolder) bool { return h.EffectID == d.EffectID }) {
		all = append(slices.Clip(all), *d)
	}
	for _, h := range all {
		if h.EffectID != e.ID && h.isActive(c, e.CreatedAt) {
			others = append(others, h)
		}
	}
	return others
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
	for _, key := range s.possibleKeys(e) {
		k := s.keyRecord(e, key)
		if k.isDeniedAfter(e.endedAt()) {
			return true
		}
		for _, h := range k.otherHoldersSince(s.head.Clock, e) {
			// A key may have been retired for being too coarse. Its earlier holders did not stop e itself.
			isEarlier := !k.hasLaterTaker(e) && !e.PreparedIn.Less(h.Contradicted)
			if isEarlier && s.isKeyRetired(e, key) {
				continue
			}
			if !isLeftOut(key, h) {
				return true
			}
		}
	}
	return false
}

// isKeyRetired reports whether one of e's possible keys is not its own, and comes only from retired versions.
func (s *State) isKeyRetired(e *Effect, key string) bool {
	return key != e.BusinessKey() && !slices.ContainsFunc(s.rules.versions[e.Operation()], func(v *Operation) bool {
		return !v.Retired && v.Contract.BusinessKeyOfRepeat(s.contract(&e.Prepared.Binding).Contract, e.Prepared) == key
	})
}

// mayBeOvertakenUnseen reports whether the key of a new step cannot be computed from e's record, and
// enough time has passed for another step's hold on that key to lapse.
func (s *State) mayBeOvertakenUnseen(e *Effect, at events.Instant) bool {
	within := s.keyRetention(e)
	return within > 0 && at >= e.CreatedAt.Add(within) && s.newestKey(e) == ""
}

// newestKey returns the business key for e's payload under the governing `unique` section, or "" if
// none can be computed. Unlike [State.currentKey], it also reads fields that e's version does not expose.
func (s *State) newestKey(e *Effect) string {
	if key, isComputed := s.currentKey(e); isComputed {
		return key
	}
	own := s.contract(&e.Prepared.Binding).Contract
	return s.keyContract(own).BusinessKeyOfRepeat(own, e.Prepared)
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
