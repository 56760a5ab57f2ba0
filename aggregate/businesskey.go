package aggregate

import (
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A businessKey records which effects hold one business key within a tenant and operation
// (invariant A11). The record is self-contained, so it remains usable after those effects have been
// garbage-collected.
type businessKey struct {
	// Holders lists the effects that have this key and may have been carried out, in the order in
	// which they acquired the key. There is normally at most one holder. There can be several only
	// after an approved duplicate, a contradiction or a gap in the history.
	//
	// Since log format 5, a holder whose time has passed stays in the list until the key is taken
	// again, and the last one to lapse stays even then. See [State.rivals].
	Holders []keyHolder `json:"holders,omitempty"`
	// LastTaker is the effect that took the key last.
	LastTaker *keyTaker `json:"last_taker,omitzero"`
	// Dropped is the holder that lapsed last, of those that are no longer listed.
	Dropped *keyHolder `json:"dropped,omitzero"`
	// LastDenial is the latest denial of an effect with this key. It is recorded since log format 5.
	LastDenial *wire.EarlierDenial `json:"last_denial,omitzero"`
	// LastUnadmitted is the latest request with this key that ended before its admission, although no rule
	// had refused it outright. Its position is that of the request. It is recorded since log format 7.
	LastUnadmitted *keyTaker `json:"last_unadmitted,omitzero"`
	// LastForbidden is the latest request with this key that the policy denied outright. It is recorded since
	// log format 8.
	LastForbidden *keyTaker `json:"last_forbidden,omitzero"`
	// Sent is set while the owner states that the key was already sent. Such a record has no tenant.
	Sent    *sentKey `json:"sent,omitzero"`
	changed uint64
}

// A keyTaker is an effect that acquired a business key for the first time, at the given position.
type keyTaker struct {
	EffectID events.EffectID `json:"effect_id"`
	Position events.Position `json:"position"`
}

// A keyHolder is an effect that holds a business key.
type keyHolder struct {
	// Contradicted is the position of the effect's latest contradiction, or zero.
	Contradicted events.Position  `json:"contradicted,omitzero"`
	EffectID     events.EffectID  `json:"effect_id"`
	Principal    events.Principal `json:"principal"`
	// Since is the time from which `within` runs. It is recorded since log format 5.
	Since events.Instant `json:"since,omitzero"`
	// Until is the time at which the key is released, unless [keyHolder.end] is later. It is zero if no
	// release is scheduled.
	Until  events.Instant `json:"until,omitzero"`
	UserID string         `json:"user_id"`
}

func (h keyHolder) end(c Clock) events.Instant { return c.periodEnd(h.Since, h.Until) }

func (h keyHolder) isActive(c Clock, at events.Instant) bool { return h.Until == 0 || at < h.end(c) }

// wasOverlookedBy reports whether e was admitted because h seemed to have lapsed.
func (h keyHolder) wasOverlookedBy(e *Effect) bool {
	return e.Admission != nil && h.Until != 0 && h.Until <= e.admissionTime() && !e.liftedControls().Names(h.EffectID)
}

// BusinessKey returns the effect's normalized business key, or "" if its contract declares none.
func (e *Effect) BusinessKey() string { return e.Prepared.Binding.BusinessKey }

// keyRecordID returns the ID of the record for a business key of e's tenant and operation. The
// parts of the ID are separated by NUL bytes, which a business key cannot contain.
func (e *Effect) keyRecordID(key string) string {
	return keyRecordID(e.Tenant, e.Operation(), key)
}

func keyRecordID(t events.Tenant, o events.OperationName, key string) string {
	return string(t) + "\x00" + string(o) + "\x00" + key
}

// keyRecord returns the record of a business key of e's tenant and operation, or nil if there is none.
func (s *State) keyRecord(e *Effect, key string) *businessKey {
	if key == "" {
		return nil
	}
	return findRecord(s, s.keys, KindBusinessKey, e.keyRecordID(key))
}

// keyHolders returns the recorded holders of a business key of e's tenant and operation, including
// those whose time has passed. The caller must not modify the result.
func (s *State) keyHolders(e *Effect, key string) []keyHolder {
	if k := s.keyRecord(e, key); k != nil {
		return k.Holders
	}
	return nil
}

// updateKeyRecord applies f to a copy of the record of a business key, and stores the copy.
func (s *State) updateKeyRecord(id string, f func(*businessKey)) {
	next := &businessKey{}
	if old := findRecord(s, s.keys, KindBusinessKey, id); old != nil {
		*next = *old
		next.Holders = slices.Clone(old.Holders)
	}
	f(next)
	next.changed = s.head.Last.Seq
	s.keys.Set(id, next)
	s.touch(KindBusinessKey, id)
}

// dropLapsedHolders removes the holders whose time has passed, before the hold of the effect `own`
// is updated. Since log format 5, the other holders are removed only by [State.takeKey].
func (s *State) dropLapsedHolders(k *businessKey, own events.EffectID, at events.Instant) {
	k.Holders = slices.DeleteFunc(k.Holders, func(h keyHolder) bool { return h.EffectID == own && !h.isActive(s.head.Clock, at) })
	if s.Format() < 5 {
		k.dropLapsedBy(s.head.Clock, at)
	}
}

// takeKey makes e a holder of its business key for the first time.
func (s *State) takeKey(e *Effect, at events.Instant, pos events.Position) {
	s.updateKeyRecord(e.keyRecordID(e.BusinessKey()), func(k *businessKey) {
		k.LastTaker = &keyTaker{EffectID: e.ID, Position: pos}
		lapsedBy := at
		if s.Format() >= 5 {
			lapsedBy = k.lastLapse(s.head.Clock, at) - 1
		}
		k.dropLapsedBy(s.head.Clock, lapsedBy)
		k.Holders = append(k.Holders, e.newHolder())
	})
}

// dropLapsedBy removes the holders that had lapsed by the given time, and remembers the last of them.
func (k *businessKey) dropLapsedBy(c Clock, at events.Instant) {
	k.Holders = slices.DeleteFunc(k.Holders, func(h keyHolder) bool {
		if h.isActive(c, at) {
			return false
		}
		if k.Dropped == nil || k.Dropped.end(c) < h.end(c) {
			k.Dropped = &h
		}
		return true
	})
}

// lastLapse returns the latest time at which a holder's key lapsed, or zero.
func (k *businessKey) lastLapse(c Clock, at events.Instant) (last events.Instant) {
	for _, h := range k.Holders {
		if !h.isActive(c, at) {
			last = max(last, h.end(c))
		}
	}
	return last
}

func (e *Effect) newHolder() keyHolder {
	return keyHolder{EffectID: e.ID, Principal: e.Principal, UserID: e.Prepared.Context.Auth.UserID}
}

// updateHolder adds e to the holders of its business key or removes it, depending on e's state. If
// e reacquires the key, `contradicted` is the log position of the event. Otherwise it is zero.
func (s *State) updateHolder(e *Effect, at events.Instant, contradicted events.Position) {
	s.updateKeyRecord(e.keyRecordID(e.BusinessKey()), func(k *businessKey) {
		s.dropLapsedHolders(k, e.ID, at)
		i := slices.IndexFunc(k.Holders, func(h keyHolder) bool { return h.EffectID == e.ID })
		if i < 0 {
			i, k.Holders = len(k.Holders), append(k.Holders, e.newHolder())
		}
		h := &k.Holders[i]
		if h.Contradicted.Less(contradicted) {
			h.Contradicted = contradicted
		}
		h.Since, h.Until = 0, 0
		if within := s.keyRetention(e); e.releasesKey() {
			k.Holders = slices.Delete(k.Holders, i, i+1)
		} else if within > 0 && e.hasSucceeded() {
			h.Until = at.Add(within)
			if s.Format() >= 5 {
				h.Since = at
			}
		}
	})
}

// reacquireCollectedKey makes an effect that has been collected hold its business key again.
func (s *State) reacquireCollectedKey(c *Causal, at events.Instant, pos events.Position) {
	s.updateKeyRecord(keyRecordID(c.Tenant, c.Operation, c.ReleasedKey), func(k *businessKey) {
		s.dropLapsedHolders(k, c.EffectID, at)
		k.Holders = slices.DeleteFunc(k.Holders, func(h keyHolder) bool { return h.EffectID == c.EffectID })
		k.Holders = append(k.Holders, keyHolder{EffectID: c.EffectID, Principal: c.Principal, Contradicted: pos})
	})
	s.head.Retractions++
}

// hasKeyRecord reports whether the record of e's business key is intact. The record must exist if e
// has acquired the key, and must list e as a holder while e is unsettled.
func (s *State) hasKeyRecord(e *Effect) bool {
	if e.BusinessKey() == "" || e.Admission == nil && e.Unknown == nil {
		return true
	}
	k := s.keyRecord(e, e.BusinessKey())
	return k != nil && (!e.holdsReservation() || k.lists(e.ID))
}

// evictKeys drops the records of business keys that have not changed since entry seq.
func (s *State) evictKeys(seq uint64) {
	kept := newSortedMap[*businessKey]()
	s.keys.Scan(func(id string, k *businessKey) bool {
		if k.changed > seq {
			kept.Load(id, k)
		}
		return true
	})
	s.keys = kept
}

// keyRetention returns how long e keeps its business key after succeeding. Zero means forever.
func (s *State) keyRetention(e *Effect) time.Duration {
	if u := s.unique(e); u != nil {
		return u.Within
	}
	return 0
}

// hasSucceeded reports whether e has a final outcome and succeeded according to either that outcome
// or contradicting evidence.
func (e *Effect) hasSucceeded() bool {
	switch {
	case e.Settled == nil || e.Accepted() || e.hasLateJob():
		return false
	case slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool { return c.Outcome == events.OutcomeSucceeded }):
		return true
	case e.Completion != nil:
		return e.Completion.Outcome == events.OutcomeSucceeded
	}
	return e.Settled.Outcome == events.OutcomeSucceeded
}

// failedAtZeroCost reports whether an accepted job failed without any cost. Such a failure releases
// the business key. If the result has no measurement for a unit, the amount charged at acceptance
// is used.
func (e *Effect) failedAtZeroCost(r Result) bool {
	if e.BusinessKey() == "" || r.Outcome != events.OutcomeFailed || r.CostInvalid {
		return false
	}
	cost := e.totalSpent()
	maps.Copy(cost, r.Cost)
	delete(cost, UnitEffects)
	return isZeroCost(cost)
}

func isZeroCost(cost events.Amounts) bool {
	for _, amount := range cost {
		if amount != 0 {
			return false
		}
	}
	return true
}

// hasLaterTaker reports whether another effect took the key last, after e was prepared. For an effect
// that has ended, that never changes back. k may be nil.
func (k *businessKey) hasLaterTaker(e *Effect) bool {
	if k == nil || k.LastTaker == nil || e.isBeingPrepared() {
		return false
	}
	return k.LastTaker.EffectID != e.ID && e.PreparedIn.Less(k.LastTaker.Position)
}

func (k *businessKey) lists(id events.EffectID) bool {
	return slices.ContainsFunc(k.Holders, func(h keyHolder) bool { return h.EffectID == id })
}
