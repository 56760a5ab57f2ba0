package aggregate

import (
	"maps"
	"slices"
	"time"

	"github.com/tidwall/btree"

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
	Holders []keyHolder `json:"holders,omitempty"`
	changed uint64
}

// A keyHolder is an effect that holds a business key.
type keyHolder struct {
	// Contradicted is the position of the effect's latest contradiction, or zero.
	Contradicted events.Position  `json:"contradicted,omitzero"`
	EffectID     events.EffectID  `json:"effect_id"`
	Principal    events.Principal `json:"principal"`
	// Until is the time at which the key is released. It is zero if no release is scheduled.
	Until  events.Instant `json:"until,omitzero"`
	UserID string         `json:"user_id"`
}

func (h keyHolder) isActive(at events.Instant) bool { return h.Until == 0 || at < h.Until }

// Duplicate identifies the earlier effect that a later effect duplicates. The earlier effect is the
// one that held the business key when the later effect was either refused as a duplicate or
// approved as an intentional one.
type Duplicate struct {
	Of events.EffectID `json:"of"`
	// SameProducer reports whether both effects were requested by the same producer, who is
	// therefore allowed to read the earlier effect.
	SameProducer bool `json:"same_producer,omitzero"`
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

// keyHolders returns the recorded holders of a business key of e's tenant and operation, including
// those whose time has passed. The caller must not modify the result.
func (s *State) keyHolders(e *Effect, key string) []keyHolder {
	if key == "" {
		return nil
	}
	if k := findRecord(s, s.keys, KindBusinessKey, e.keyRecordID(key)); k != nil {
		return k.Holders
	}
	return nil
}

// holdersOf returns the effects other than e that hold a business key at the given time.
func (s *State) holdersOf(e *Effect, key string, at events.Instant) (others []keyHolder) {
	for _, h := range s.keyHolders(e, key) {
		if h.EffectID != e.ID && h.isActive(at) {
			others = append(others, h)
		}
	}
	return others
}

// otherHolders returns the effects other than e that hold its business key at the given time.
func (s *State) otherHolders(e *Effect, at events.Instant) []keyHolder {
	return s.holdersOf(e, e.BusinessKey(), at)
}

// isKeyReacquired reports whether another effect has reacquired e's business key since e was
// prepared, because new evidence contradicted that effect's outcome. If so, e was requested and
// approved without knowledge of that evidence.
func (s *State) isKeyReacquired(e *Effect, at events.Instant) bool {
	return slices.ContainsFunc(s.otherHolders(e, at), func(h keyHolder) bool { return e.PreparedIn.Less(h.Contradicted) })
}

// foldBusinessKey updates the record of e's business key in response to an event about e. `old`
// and `e` are the effect's records before and after the event.
func (s *State) foldBusinessKey(old, e *Effect, ev *events.Event, pos events.Position) {
	if e.BusinessKey() == "" {
		return
	}
	switch d := ev.Data.(type) {
	case events.Permitted:
		if named := e.liftedControls().DuplicateOf; named != "" {
			s.recordDuplicate(e, named, ev.Time)
		}
	case events.Refused:
		if d.Reason == events.ReasonDuplicate {
			s.recordDuplicate(e, "", ev.Time)
		}
	case events.Settled:
		if d.Reason == events.ReasonDuplicate {
			s.recordDuplicate(e, "", ev.Time)
		}
		if s.Format() >= 4 && e.isUnprovenAfterResubmission() {
			e.KeyState = keyKept
		}
		s.updateHolder(e, ev.Time, events.Position{})
	case events.Unknown:
		if e.Admission == nil { // another copy of the ledger may have admitted the effect
			s.updateHolder(e, ev.Time, events.Position{})
		}
	case events.Admitted, events.Completed:
		s.updateHolder(e, ev.Time, events.Position{})
	case events.Contradicted:
		if d.PutsInDoubt() || e.isDisputed() && !old.isDisputed() || d.Outcome == events.OutcomeSucceeded && old.releasesKey() {
			s.reacquireKey(e, ev.Time, pos)
		} else if old.hasLateJob() != e.hasLateJob() {
			s.updateHolder(e, ev.Time, events.Position{})
		}
	case events.Corroborated:
		isPaidAfterAll := e.LateJobFinished && d.Means != events.MeansAccepted && e.Settled.Outcome == events.OutcomeSucceeded
		if (e.awaitsJob() || isPaidAfterAll) && old.releasesKey() {
			s.reacquireKey(e, ev.Time, pos)
		} else if old.hasLateJob() != e.hasLateJob() {
			s.updateHolder(e, ev.Time, events.Position{})
		}
	case events.EvidenceUnapplied:
		if old.releasesKey() {
			s.reacquireKey(e, ev.Time, pos)
		}
	case events.Corrected:
		if d.ReleaseKey {
			e.KeyState = keyReleased
			s.updateHolder(e, ev.Time, events.Position{})
		} else if old.releasesKey() && !isZeroCost(d.Cost) {
			s.reacquireKey(e, ev.Time, pos)
		} else if d.JobFinished {
			s.updateHolder(e, ev.Time, events.Position{})
		}
	default: // other events do not affect the key
	}
}

// A keyState overrides what an effect's outcome implies for its business key. It was added in log
// format 4.
type keyState string

const (
	keyKept     keyState = "kept"     // the action may have happened in spite of the outcome
	keyReleased keyState = "released" // an operator released the key
)

// reacquireKey makes e hold its business key again, because its action may have happened.
func (s *State) reacquireKey(e *Effect, at events.Instant, pos events.Position) {
	if s.Format() >= 4 {
		e.KeyState = keyKept
	}
	s.updateHolder(e, at, pos)
	s.head.Retractions++ // triggers a sweep that ends the unclaimed duplicates
}

// reacquireCollectedKey is like [State.reacquireKey] for an effect that has been collected.
func (s *State) reacquireCollectedKey(c *Causal, at events.Instant, pos events.Position) {
	id, next := keyRecordID(c.Tenant, c.Operation, c.ReleasedKey), &businessKey{changed: s.head.Last.Seq}
	if old := findRecord(s, s.keys, KindBusinessKey, id); old != nil {
		next.Holders = slices.DeleteFunc(slices.Clone(old.Holders), func(h keyHolder) bool { return !h.isActive(at) || h.EffectID == c.EffectID })
	}
	next.Holders = append(next.Holders, keyHolder{EffectID: c.EffectID, Principal: c.Principal, Contradicted: pos})
	s.keys.Set(id, next)
	s.touch(KindBusinessKey, id)
	s.head.Retractions++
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

// updateHolder adds e to the holders of its business key or removes it, depending on e's state. If
// e reacquires the key, `contradicted` is the log position of the event. Otherwise it is zero.
func (s *State) updateHolder(e *Effect, at events.Instant, contradicted events.Position) {
	id, next := e.keyRecordID(e.BusinessKey()), &businessKey{changed: s.head.Last.Seq}
	if old := findRecord(s, s.keys, KindBusinessKey, id); old != nil {
		next.Holders = slices.DeleteFunc(slices.Clone(old.Holders), func(h keyHolder) bool { return !h.isActive(at) })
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
	} else if within > 0 && e.hasSucceeded() {
		h.Until = at.Add(within)
	}
	s.keys.Set(id, next)
	s.touch(KindBusinessKey, id)
}

// hasKeyRecord reports whether the record of e's business key is intact. The record must exist if e
// has acquired the key, and must list e as a holder while e is unsettled.
func (s *State) hasKeyRecord(e *Effect) bool {
	if e.BusinessKey() == "" || e.Admission == nil && e.Unknown == nil {
		return true
	}
	k := findRecord(s, s.keys, KindBusinessKey, e.keyRecordID(e.BusinessKey()))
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

// keyRetention returns how long e keeps its business key after succeeding. Zero means forever.
func (s *State) keyRetention(e *Effect) time.Duration {
	if u := s.unique(e); u != nil {
		return u.Within
	}
	return 0
}

// releasesKey reports whether e releases its business key, which is the case if e provably had no
// effect or failed at zero cost, or if an operator released the key.
func (e *Effect) releasesKey() bool {
	switch {
	case e.KeyState != "":
		return e.KeyState == keyReleased
	case e.Settled == nil || e.isDisputed():
		return false
	case e.Completion != nil:
		return e.Completion.Outcome == events.OutcomeNoEffect || e.Completion.ZeroCost
	}
	return isHarmless(e.Settled)
}

// isHarmless reports whether a settlement states that the action had no effect or failed at no cost.
func isHarmless(d *events.Settled) bool {
	return d.Outcome == events.OutcomeNoEffect || d.Outcome == events.OutcomeFailed && !d.CostInvalid && isZeroCost(d.Cost)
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
