package aggregate

import (
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Business keys
//
// An idempotency key protects one step, but a producer can request the same work under another. A
// contract's `unique` section therefore derives a business key from the payload.
//
// For example, two agents refund order 1042. The first refund takes the key at its admission, and
// the second is refused as a duplicate. If the first provably had no effect, the key is free again.
//
// A holder is an effect that has the key and may have happened; [keyTransitions] lists how that
// changes. A rival is another effect that has requested the same work. Twins are rivals that an
// approver cannot tell apart.
//
// An effect is admitted only if its key has no other holder, or an approver has named each one
// (A11). It is refused while its twin waits for approval, unless duplicates are allowed (A20). Once
// a rival may have done the work, the advice invites no further request (A21), also after an
// operator has released the key (A19). Neither waiting nor a change of the key hides a rival (A26).
//
// businesskey_rivals.go decides which rivals matter, businesskey_versions.go computes the keys of
// other versions, and businesskey_release.go handles undone actions. businesskey_reservation.go lets a
// revocation hold a key (A41), and businesskey_revoked.go finds one that does not. approval_lifts.go
// lets an approver accept a duplicate. See "Business keys" and "Rivals" in specification section 7.
//
// Replay: Apply reaches nearly all of this chapter, including [keyTransitions] and [rivalRules], so
// an edit can change how existing logs are replayed. [State.isUnapprovedDuplicate] and
// [Effect.failedAtZeroCost] only decide new commands, and [State.pendingDuplicate] and
// [State.earlierDenial] only build views. aggregate/audit rechecks the keys in its businesskey.go,
// keyphase.go, reservedkey.go, rivals.go and twin.go, which need the same change.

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
	// Reservations lists the revocations that have taken the key, including those whose time has passed. They are
	// recorded since log format 9; see businesskey_reservation.go.
	Reservations []keyHolder `json:"reservations,omitempty"`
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
		next.Holders, next.Reservations = slices.Clone(old.Holders), slices.Clone(old.Reservations)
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
	if s.Format() < formatWithKeyHistory {
		k.dropLapsedBy(s.head.Clock, at)
	}
}

// takeKey makes e a holder of its business key for the first time.
func (s *State) takeKey(e *Effect, at events.Instant, pos events.Position) {
	s.updateKeyRecord(e.keyRecordID(e.BusinessKey()), func(k *businessKey) {
		k.LastTaker = &keyTaker{EffectID: e.ID, Position: pos}
		lapsedBy := at
		if s.Format() >= formatWithKeyHistory {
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
			if s.Format() >= formatWithKeyHistory {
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

// A keyState is the relation between an admitted effect and its business key (specification
// section 7). The first two states follow from the effect's outcome. The others override the outcome,
// and are stored in [Effect.KeyState] since log format 4.
type keyState string

const (
	keyHeld     keyState = "held"     // the action has happened, or may have
	keyFree     keyState = "free"     // the outcome proves that nothing happened
	keyKept     keyState = "kept"     // the action may have happened in spite of the outcome
	keyReleased keyState = "released" // an operator released the key before log format 5
	keyUndone   keyState = "undone"   // a return or an operator released the key since then; see [State.undoneAdvice]
)

// A keyNews is what an event means for the business key of its effect.
type keyNews int

const (
	newsNone     keyNews = iota
	newsOutcome          // the effect was settled, or its job was completed
	newsUnproven         // a harmless outcome arrived that does not cover a resubmission
	newsDoubt            // evidence put the step in doubt
	newsAction           // something suggests that the action was performed, or still can be
	newsRelease          // an operator released the key before log format 5
	newsUndoing          // a return or an operator released the key in log format 5 or later
)

// A keyTransition is one row of [keyTransitions].
type keyTransition struct {
	news keyNews
	from []keyState // nil matches every state
	to   keyState   // "" leaves the stored state as it is
	// retakes is set if the effect takes the key back from the unclaimed effects that have it too.
	retakes bool
}

// keyTransitions lists every change of a key's state. The first row that fits applies. News without
// a row changes nothing.
var keyTransitions = []keyTransition{
	{news: newsOutcome},
	{news: newsUnproven, to: keyKept},
	{news: newsDoubt, to: keyKept, retakes: true},
	{news: newsAction, from: []keyState{keyFree, keyReleased, keyUndone}, to: keyKept, retakes: true},
	{news: newsRelease, to: keyReleased},
	{news: newsUndoing, from: []keyState{keyFree}}, // there is nothing to release
	{news: newsUndoing, to: keyUndone},
}

// currentKeyState returns the state of e's business key.
func (e *Effect) currentKeyState() keyState {
	switch {
	case e.KeyState != "":
		return e.KeyState
	case e.Settled == nil, e.isDisputed():
		return keyHeld
	case e.hasHarmlessOutcome():
		return keyFree
	}
	return keyHeld
}

// releasesKey reports whether e no longer holds its business key.
func (e *Effect) releasesKey() bool {
	state := e.currentKeyState()
	return state != keyHeld && state != keyKept
}

// foldBusinessKey updates the record of e's business key in response to an event about e. `old`
// and `e` are the effect's records before and after the event.
func (s *State) foldBusinessKey(old, e *Effect, ev *events.Event, pos events.Position) {
	if endsAsDuplicate(ev.Data) {
		e.AlreadySent = s.isAlreadySent(e)
	}
	if e.BusinessKey() == "" {
		s.foldWithoutKey(old, e, ev.Data)
		return
	}
	s.foldDuplicate(e, ev)
	// An effect that is unknown without an admission may have been admitted by another copy of the ledger.
	if old.isBeforeAdmission() && e.holdsReservation() {
		s.takeKey(e, ev.Time, pos)
		return
	}
	row, isFound := findKeyTransition(old.currentKeyState(), s.keyNewsOf(old, e, ev.Data))
	if row.to != "" && s.Format() >= formatWithKeyStates {
		e.KeyState = row.to
	}
	switch {
	case row.retakes:
		s.updateHolder(e, ev.Time, pos)
		s.head.Retractions++ // triggers a sweep that ends the unclaimed duplicates
	case isFound, old.hasLateJob() != e.hasLateJob(): // `within` does not run while there is a late job
		s.updateHolder(e, ev.Time, events.Position{})
	}
}

// foldWithoutKey lets a reopened effect without a business key be undone, and stand again, like one with a key.
func (s *State) foldWithoutKey(old, e *Effect, data events.Data) {
	if !e.Reopened {
		return
	}
	if row, _ := findKeyTransition(old.currentKeyState(), s.keyNewsOf(old, e, data)); row.to != "" {
		e.KeyState = row.to
	}
}

func findKeyTransition(from keyState, news keyNews) (row keyTransition, isFound bool) {
	for _, row := range keyTransitions {
		fits := row.from == nil || slices.Contains(row.from, from)
		if row.news == news && fits {
			return row, true
		}
	}
	return keyTransition{}, false
}

// keyNewsOf classifies the event that turned the record `old` into e.
func (s *State) keyNewsOf(old, e *Effect, data events.Data) keyNews {
	switch d := data.(type) {
	case events.Settled:
		if e.isUnprovenAfterResubmission() {
			return newsUnproven
		}
		return newsOutcome
	case events.Completed:
		return newsOutcome
	case events.Contradicted:
		becameDisputed := e.isDisputed() && !old.isDisputed()
		if d.PutsInDoubt() || becameDisputed {
			return newsDoubt
		}
		if d.Outcome == events.OutcomeSucceeded {
			return newsAction
		}
	case events.Corroborated:
		if e.corroboratedJob() == jobRunning || e.isSuccessOfFinishedJob(d) {
			return newsAction
		}
	case events.EvidenceUnapplied:
		if d.Cause != events.UnappliedNoReturnRule || !old.isUndone() { // a return agrees with a release
			return newsAction
		}
	case events.Returned:
		return newsUndoing
	case events.Corrected:
		switch {
		case d.ReleaseKey && s.Format() >= formatWithUndoing:
			return newsUndoing
		case d.ReleaseKey:
			return newsRelease
		case !isZeroCost(d.Cost):
			return newsAction
		}
	default: // other events do not affect the key
	}
	return newsNone
}

// keyContract returns the version whose `unique` section governs effects of the version `own`. That
// is the operation's newest unretired version if it has such a section, and `own` otherwise. Before
// log format 4, it is always `own`.
func (s *State) keyContract(own *operation.Contract) *operation.Contract {
	if newest := s.Operation(own.Name, 0); s.Format() >= formatWithNewestUnique && newest != nil && newest.Contract.Unique != nil {
		return newest.Contract
	}
	return own
}

// unique returns the `unique` section that governs e now, or nil if there is none.
func (s *State) unique(e *Effect) *operation.Unique {
	op := s.contract(&e.Prepared.Binding)
	if op == nil {
		return nil
	}
	return s.keyContract(op.Contract).Unique
}

// businessKeyOf computes the key that the version `keyed` gives to a payload of the version `own`.
func businessKeyOf(keyed, own *operation.Contract, payload operation.Payload) (string, error) {
	if keyed == own {
		return own.BusinessKey(payload)
	}
	return keyed.BusinessKeyFor(own, own.Exposed(payload))
}

// currentKey returns the business key that e would get if it were prepared now. It returns false if
// that key cannot be computed.
func (s *State) currentKey(e *Effect) (key string, computed bool) {
	op, versions := s.contract(&e.Prepared.Binding), s.rules.versions[e.Operation()]
	if s.Format() < formatWithNewestUnique || op == nil {
		return e.BusinessKey(), true
	}
	// The last registered version has given e its key, and governs until it is retired.
	isRolledBack := op.Retired && s.Format() >= formatWithRivalsOfAllVersions
	if op == versions[len(versions)-1] && op.Contract.Unique != nil && !isRolledBack {
		return e.BusinessKey(), true
	}
	keyed := s.keyContract(op.Contract)
	if keyed.Unique == nil {
		return "", true
	}
	key, err := keyed.BusinessKeyFor(op.Contract, op.Contract.ExposedOf(e.Prepared))
	return key, err == nil
}

// maxNamedHolders is the largest number of holders that an approver's statement can name.
const maxNamedHolders = 200

// allowsDuplicates reports whether a person may approve e although other effects hold its key.
func (s *State) allowsDuplicates(e *Effect) bool {
	u := s.unique(e)
	return u != nil && u.Approval && (s.Format() < formatWithNamedHolders || len(s.keyHolders(e, e.BusinessKey())) <= maxNamedHolders)
}

// isUnapprovedDuplicate reports whether another effect holds e's business key without e's permit
// naming it, or without the governing `unique` section allowing duplicates. Before log format 4, it
// was enough for the permit to name one of the holders.
func (s *State) isUnapprovedDuplicate(e *Effect, at events.Instant) bool {
	others, named := s.rivals(e, forAdmission, at), 0
	for _, h := range others {
		if e.liftedControls().Names(h.EffectID) {
			named++
		}
	}
	if s.Format() < formatWithNamedHolders {
		return len(others) > 0 && named == 0
	}
	return len(others) > 0 && (named < len(others) || !s.allowsDuplicates(e))
}
