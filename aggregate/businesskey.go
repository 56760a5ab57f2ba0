package aggregate

import (
	"maps"
	"slices"
	"time"

	"github.com/tidwall/btree"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A businessKey is the record of one business key in a tenant and operation (A11). It contains
// everything that a decision needs, so it outlives the collection of its effects.
type businessKey struct {
	// Holders are the effects that may have happened, in the order in which they took the key.
	// There are several only after an approved duplicate, a contradiction or missing history.
	Holders []keyHolder `json:"holders,omitempty"`
	changed uint64
}

// A keyHolder is an effect that holds a business key.
type keyHolder struct {
	// Contradicted is the position of the effect's latest contradiction, or zero.
	Contradicted events.Position  `json:"contradicted,omitzero"`
	EffectID     events.EffectID  `json:"effect_id"`
	Principal    events.Principal `json:"principal"`
	// Until is the time at which the key is released. It is zero if there is no such time.
	Until  events.Instant `json:"until,omitzero"`
	UserID string         `json:"user_id"`
}

func (h keyHolder) holdsAt(at events.Instant) bool { return h.Until == 0 || at < h.Until }

// Duplicate identifies the effect that held the business key when a later effect was refused as its
// duplicate, or was approved in spite of it.
type Duplicate struct {
	Of events.EffectID `json:"of"`
	// SameProducer reports that the later effect's producer may see that effect.
	SameProducer bool `json:"same_producer,omitzero"`
}

// BusinessKey returns the effect's normalized business key, or "" if its contract declares none.
func (e *Effect) BusinessKey() string { return e.Prepared.Binding.BusinessKey }

// keyRecordID returns the id of the record of e's business key. A key cannot contain NUL.
func (e *Effect) keyRecordID() string {
	return string(e.Tenant) + "\x00" + string(e.Operation()) + "\x00" + e.BusinessKey()
}

// otherHolders returns the effects other than e that hold its business key at the given time.
func (s *State) otherHolders(e *Effect, at events.Instant) (others []keyHolder) {
	if e.BusinessKey() == "" {
		return nil
	}
	if k := findRecord(s, s.keys, KindBusinessKey, e.keyRecordID()); k != nil {
		for _, h := range k.Holders {
			if h.EffectID != e.ID && h.holdsAt(at) {
				others = append(others, h)
			}
		}
	}
	return others
}

// allowsDuplicates reports whether e's contract lets a person approve a duplicate.
func (s *State) allowsDuplicates(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.Unique != nil && op.Contract.Unique.Approval
}

// isUnapprovedDuplicate reports whether another effect holds e's business key, and e's permit names
// none of the holders.
func (s *State) isUnapprovedDuplicate(e *Effect, at events.Instant) bool {
	others := s.otherHolders(e, at)
	return len(others) > 0 && !slices.ContainsFunc(others, func(h keyHolder) bool { return h.EffectID == e.lifted().DuplicateOf })
}

// isKeyRetaken reports whether a contradiction has given e's business key back to another effect
// since e was prepared. Neither the producer nor an approver can have known of that evidence.
func (s *State) isKeyRetaken(e *Effect, at events.Instant) bool {
	return slices.ContainsFunc(s.otherHolders(e, at), func(h keyHolder) bool { return e.PreparedIn.Less(h.Contradicted) })
}

// foldBusinessKey folds an event about e, whose record already reflects it, into the record of e's
// business key.
func (s *State) foldBusinessKey(e *Effect, ev *events.Event, pos events.Position) {
	if e.BusinessKey() == "" {
		return
	}
	switch d := ev.Data.(type) {
	case events.Permitted:
		if named := e.lifted().DuplicateOf; named != "" {
			s.noteDuplicate(e, named, ev.Time)
		}
	case events.Refused:
		if d.Reason == events.ReasonDuplicate {
			s.noteDuplicate(e, "", ev.Time)
		}
	case events.Settled:
		if d.Reason == events.ReasonDuplicate {
			s.noteDuplicate(e, "", ev.Time)
		}
		s.updateHolder(e, ev.Time, events.Position{})
	case events.Unknown:
		if e.Admission == nil { // another copy of the ledger may have admitted it
			s.updateHolder(e, ev.Time, events.Position{})
		}
	case events.Admitted, events.Completed:
		s.updateHolder(e, ev.Time, events.Position{})
	case events.Contradicted:
		s.updateHolder(e, ev.Time, pos)
		s.head.Retractions++ // so that a sweep ends the unclaimed duplicates
	default: // changes nothing about the key
	}
}

// noteDuplicate records in e which effect it duplicates: the named holder of its key, or the first
// if named is empty.
func (s *State) noteDuplicate(e *Effect, named events.EffectID, at events.Instant) {
	for _, h := range s.otherHolders(e, at) {
		if named == "" || h.EffectID == named {
			e.Duplicate = &Duplicate{Of: h.EffectID, SameProducer: h.Principal == e.Principal && h.UserID == e.Prepared.Context.Auth.UserID}
			return
		}
	}
}

// updateHolder makes e take, keep or release its business key. contradicted is zero unless the
// event is a contradiction.
func (s *State) updateHolder(e *Effect, at events.Instant, contradicted events.Position) {
	id, next := e.keyRecordID(), &businessKey{changed: s.head.Last.Seq}
	if old := findRecord(s, s.keys, KindBusinessKey, id); old != nil {
		next.Holders = slices.DeleteFunc(slices.Clone(old.Holders), func(h keyHolder) bool { return !h.holdsAt(at) })
	}
	i := slices.IndexFunc(next.Holders, func(h keyHolder) bool { return h.EffectID == e.ID })
	if i < 0 {
		i = len(next.Holders)
		next.Holders = append(next.Holders, keyHolder{EffectID: e.ID, Principal: e.Principal, UserID: e.Prepared.Context.Auth.UserID})
	}
	h := &next.Holders[i]
	if h.Contradicted.Less(contradicted) {
		h.Contradicted = contradicted
	}
	h.Until = 0
	if within := s.keyRetention(e); e.releasesKey() {
		next.Holders = slices.Delete(next.Holders, i, i+1)
	} else if within > 0 && e.hasSuccess() {
		h.Until = at.Add(within)
	}
	s.keys.Set(id, next)
	s.touch(KindBusinessKey, id)
}

// hasKeyRecord reports whether the record of e's business key exists if e has taken the key, and
// lists e while e is unsettled.
func (s *State) hasKeyRecord(e *Effect) bool {
	if e.BusinessKey() == "" || e.Admission == nil && e.Unknown == nil {
		return true
	}
	k := findRecord(s, s.keys, KindBusinessKey, e.keyRecordID())
	return k != nil && (!e.holdsReservation() || slices.ContainsFunc(k.Holders, func(h keyHolder) bool { return h.EffectID == e.ID }))
}

// evictKeys drops the records of business keys that have not changed since entry seq.
func (s *State) evictKeys(seq uint64) {
	kept := btree.NewMap[string, *businessKey](btreeDegree)
	s.keys.Scan(func(id string, k *businessKey) bool {
		if k.changed > seq {
			kept.Load(id, k)
		}
		return true
	})
	s.keys = kept
}

// keyRetention returns how long a success of e holds its business key. Zero means without end.
func (s *State) keyRetention(e *Effect) time.Duration {
	if op := s.contract(&e.Prepared.Binding); op != nil && op.Contract.Unique != nil {
		return op.Contract.Unique.Within
	}
	return 0
}

// releasesKey reports whether e provably had no effect, or failed at zero cost.
func (e *Effect) releasesKey() bool {
	switch {
	case e.Settled == nil || len(e.Contradicted) > 0:
		return false
	case e.Completion != nil:
		return e.Completion.Outcome == events.OutcomeNoEffect || e.Completion.ZeroCost
	}
	d := e.Settled
	return d.Outcome == events.OutcomeNoEffect || d.Outcome == events.OutcomeFailed && !d.CostInvalid && isZero(d.Cost)
}

// hasSuccess reports whether e has a final outcome, and that outcome or a contradiction is a
// success.
func (e *Effect) hasSuccess() bool {
	switch {
	case e.Settled == nil || e.Accepted():
		return false
	case slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool { return c.Outcome == events.OutcomeSucceeded }):
		return true
	case e.Completion != nil:
		return e.Completion.Outcome == events.OutcomeSucceeded
	}
	return e.Settled.Outcome == events.OutcomeSucceeded
}

// failedAtZeroCost reports whether the final result of an accepted job releases its business key as
// a failure. A unit that the result does not measure counts as it was charged at the acceptance.
func (e *Effect) failedAtZeroCost(r Result) bool {
	if e.BusinessKey() == "" || r.Outcome != events.OutcomeFailed || r.CostInvalid {
		return false
	}
	cost := e.spent()
	maps.Copy(cost, r.Cost)
	delete(cost, UnitEffects)
	return isZero(cost)
}

func isZero(cost events.Amounts) bool {
	for _, amount := range cost {
		if amount != 0 {
			return false
		}
	}
	return true
}

// DuplicateOf returns the effect that e duplicates, or "" if there is none or the caller may not
// see it. For an effect that waits for an approval, that is the current holder of its key.
func (s *State) DuplicateOf(c Caller, e *Effect, at events.Instant) events.EffectID {
	d := s.duplicate(e, at)
	switch {
	case d == nil:
		return ""
	case d.SameProducer && c.Actor() == e.Actor():
		return d.Of
	}
	first := s.Effect(d.Of)
	if user, _ := s.User(c.Actor()); first == nil && user.Role != events.RoleProducer || s.MaySee(c, first) {
		return d.Of // of a collected effect, only the id is left
	}
	return ""
}

func (s *State) duplicate(e *Effect, at events.Instant) *Duplicate {
	if e.State != wire.StatePrepared || e.BusinessKey() == "" {
		return e.Duplicate
	}
	waiting := *e
	s.noteDuplicate(&waiting, "", at)
	return waiting.Duplicate
}

// pendingDuplicate describes the first holder of e's business key to an approver. It returns nil if
// no other effect holds the key.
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
