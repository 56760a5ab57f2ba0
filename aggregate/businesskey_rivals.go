package aggregate

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file answers "has another effect done this work?" (invariants A11, A19 to A21 and A26).
// [State.rivals] finds the other effects, and [rivalRules] says which of them matter.

// A rivalKind is what has become of a rival.
type rivalKind int

const (
	rivalWaiting rivalKind = iota // it has not been admitted yet
	rivalOpen                     // it is admitted, in flight or unknown
	rivalDone                     // it has ended, and its action has happened or may have, perhaps by hand
	rivalUndone                   // it took the key after the request, but failed or was undone
	rivalDenied                   // an approver has denied it
	rivalKinds
)

// A rival is another effect that has requested the same work as the effect `of`. Only an open or
// done rival has all fields of its keyHolder.
type rival struct {
	keyHolder
	kind   rivalKind
	key    string       // the business key under which it was found
	record *businessKey // the record of that key; can be nil for a waiting rival
	// isDropped is set for [businessKey.Dropped], which stands for all holders that are no longer listed.
	isDropped bool
	// isReservation is set for one of [businessKey.Reservations].
	isReservation bool

	s  *State
	of *Effect
	at events.Instant // the time of the question
}

// A question is a decision that depends on an effect's rivals.
type question int

const (
	forRequest      question = iota // is a new request refused, although no effect holds its key?
	forAdmission                    // which effects does it duplicate?
	forClaim                        // must it end, whatever its permit lifts?
	forResubmission                 // may its unknown request not be sent again?
	forRetry                        // would its retry be a duplicate?
	forNextAttempt                  // would its next attempt overlook a rival?
	forAdvice                       // may its action not be requested again?
	forUndoneAdvice                 // the same, after it was undone
	forList                         // is another step responsible for the action?
	forAttention                    // does another step stand for the work?
	forApprover                     // which other requests does its approver see?
	forRevocation                   // does its revocation leave the key to another effect?
	questions
)

// rivalRules has the condition under which each kind of rival decides each question. A kind without
// an entry never does. Specification section 7 has the same table.
var rivalRules = [questions][rivalKinds]func(rival) bool{
	forRequest:      {rivalWaiting: rival.isTwin},
	forAdmission:    {rivalOpen: rival.isDuplicated, rivalDone: rival.isDuplicated},
	forClaim:        {rivalOpen: rival.wasUnforeseen, rivalDone: rival.wasUnforeseen},
	forResubmission: {rivalWaiting: rival.isApprovedDuplicate, rivalOpen: rival.isUnnamed, rivalDone: rival.isUnnamed},
	forRetry:        {rivalWaiting: rival.isTwinOfRetry, rivalOpen: rival.stopsNewRequest, rivalDone: rival.stopsNewRequest},
	forNextAttempt:  {rivalOpen: rival.escapesNewRequest, rivalDone: rival.escapesNewRequest, rivalDenied: rival.isDeniedAfterEnd},
	forAdvice:       {rivalOpen: rival.overtakes, rivalDone: rival.overtakes, rivalDenied: rival.isDeniedAfterEnd},
	forUndoneAdvice: {rivalOpen: always, rivalDone: always, rivalUndone: always, rivalDenied: rival.isDeniedAfterEnd},
	forList:         {rivalOpen: always, rivalDone: rival.isInLog, rivalUndone: always},
	forAttention:    {rivalOpen: always, rivalDone: rival.isInLog, rivalDenied: rival.isDeniedAfterEnd},
	forApprover:     {rivalWaiting: always, rivalDenied: always},
	forRevocation:   {rivalWaiting: always, rivalOpen: always, rivalDone: always},
}

// rivals returns the rivals of e that decide a question. It looks under the key of every version, and
// as of the time of e's request, so a key that lapses afterward still counts. The rivals under e's own
// key come first, in the order in which they took it. e may be an effect that is being prepared.
func (s *State) rivals(e *Effect, q question, at events.Instant) (found []rival) {
	for _, key := range s.possibleKeys(e) {
		for _, r := range s.rivalsUnder(key, e, q, at) {
			isKnown := slices.ContainsFunc(found, func(x rival) bool { return x.EffectID == r.EffectID })
			if !isKnown && r.hasSameWork() {
				found = append(found, r)
			}
		}
	}
	return found
}

func (s *State) hasRival(e *Effect, q question, at events.Instant) bool {
	return len(s.rivals(e, q, at)) > 0
}

// maxWaitingRivals limits the waiting rivals that are returned for one key. The oldest come first.
const maxWaitingRivals = 8

// rivalsUnder is like [State.rivals] for one key.
func (s *State) rivalsUnder(key string, e *Effect, q question, at events.Instant) (found []rival) {
	k := s.keyRecord(e, key)
	add := func(r rival) {
		r.key, r.record, r.s, r.of, r.at = key, k, s, e, at
		if decides := rivalRules[q][r.kind]; r.EffectID != e.ID && decides != nil && decides(r) {
			found = append(found, r)
		}
	}
	if rivalRules[q][rivalWaiting] != nil {
		prefix := e.keyRecordID(key) + "\x00"
		s.waiting.Ascend(prefix, func(row string, id events.EffectID) bool {
			if !strings.HasPrefix(row, prefix) {
				return false
			}
			if other := s.Effect(id); s.lapseReason(other, at) == "" {
				add(rival{kind: rivalWaiting, keyHolder: other.newHolder()})
			}
			return len(found) < maxWaitingRivals
		})
	}
	if k == nil {
		return found
	}
	requested := e.CreatedAt
	if e.isBeingPrepared() {
		requested = at
	}
	for _, h := range k.Holders {
		if h.isActive(s.head.Clock, requested) {
			add(rival{kind: s.holderKind(h), keyHolder: h})
		}
	}
	if h := k.Dropped; h != nil && !k.lists(h.EffectID) && h.isActive(s.head.Clock, requested) {
		add(rival{kind: rivalDone, keyHolder: *h, isDropped: true})
	}
	for _, h := range k.Reservations {
		if h.isActive(s.head.Clock, requested) {
			add(rival{kind: rivalDone, keyHolder: h, isReservation: true})
		}
	}
	if k.hasLaterTaker(e) && !k.lists(k.LastTaker.EffectID) {
		add(rival{kind: rivalUndone, keyHolder: keyHolder{EffectID: k.LastTaker.EffectID}})
	}
	if k.LastDenial != nil {
		add(rival{kind: rivalDenied, keyHolder: keyHolder{EffectID: k.LastDenial.EffectID}})
	}
	return found
}

func (s *State) holderKind(h keyHolder) rivalKind {
	holder, held := s.effects.Get(string(h.EffectID))
	if !held && s.EvictedBacklog() > 0 {
		holder = s.Effect(h.EffectID)
	}
	if holder.holdsReservation() {
		return rivalOpen
	}
	return rivalDone
}

// hasSameWork reports whether the key under which r was found shows that it requests the same work.
// A former key may have been given up for being too coarse, so it counts against a rival from before
// the request only if the newest key cannot tell the two apart.
func (r rival) hasSameWork() bool {
	s, e := r.s, r.of
	if r.hasOwnKey() {
		return true
	}
	if s.Format() < formatWithRivalsOfAllVersions {
		return r.isLater() || !s.isKeyRetired(e, r.key)
	}
	if s.hasEndedBeforeFormat6(e) && !s.isKeyRetired(e, r.key) { // the upgrade must not lift the advice to stop
		return true
	}
	ours, other := s.newestKey(e), s.Effect(r.EffectID)
	switch {
	case r.key == ours:
		return true
	case other != nil && !s.haveCommonKey(e, other): // two templates merely gave the same text
		return false
	case r.isLater():
		return true
	case s.unique(e) == nil:
		return false
	}
	if other != nil && ours != "" {
		if theirs := s.newestKey(other); theirs != "" {
			return theirs == ours
		}
	}
	return !s.isKeyRetired(e, r.key)
}

// isLater reports whether the request could not have known of r.
func (r rival) isLater() bool {
	switch {
	case r.of.isBeingPrepared():
		return false
	case r.kind == rivalDenied:
		return r.record.LastDenial.At > r.of.CreatedAt
	}
	return r.record.hasLaterTaker(r.of) || r.hasRetakenKey()
}

func (r rival) hasOwnKey() bool { return r.key == r.of.BusinessKey() }

func (r rival) holdsKeyNow() bool { return !r.isDropped && r.isActive(r.s.head.Clock, r.at) }

// hasRetakenKey reports whether evidence has given the key back to r since the request.
func (r rival) hasRetakenKey() bool { return r.of.PreparedIn.Less(r.Contradicted) }

// The remaining functions are the conditions in [rivalRules].

func always(rival) bool { return true }

// isInLog excludes a reservation, because a revocation does not prove that anybody has done the work.
func (r rival) isInLog() bool { return !r.isReservation }

func (r rival) isDuplicated() bool { return r.of.BusinessKey() != "" && r.isInLogFormat() }

// isInLogFormat reports whether the rules of the log's format let r end an effect. Before format 6,
// only the effect's own key counted. Format 5 counted a lapsed key only until the admission.
func (r rival) isInLogFormat() bool {
	awaitsAdmission := r.of.Admission == nil && !r.of.PreparedIn.IsZero()
	switch {
	case r.s.Format() >= formatWithRivalsOfAllVersions:
		return true
	case r.s.Format() == formatWithKeyHistory && awaitsAdmission:
		return r.hasOwnKey()
	}
	return r.hasOwnKey() && r.holdsKeyNow()
}

// wasUnforeseen reports whether r holds the key because of new evidence, or because the clock has proved
// wrong. The effect was then requested and approved without that knowledge.
func (r rival) wasUnforeseen() bool {
	wasOverlooked := r.holdsKeyNow() && r.wasOverlookedBy(r.of)
	isNews := wasOverlooked || r.hasRetakenKey()
	return isNews && r.isInLogFormat()
}

// isUnnamed reports whether no approver has accepted r and the effect as two actions.
func (r rival) isUnnamed() bool { return r.isDropped || !r.of.liftedControls().Names(r.EffectID) }

func (r rival) isApprovedDuplicate() bool {
	return r.s.Effect(r.EffectID).liftedControls().DuplicateOf != ""
}

// stopsNewRequest reports whether r holds the key that the same request would get now.
func (r rival) stopsNewRequest() bool {
	current, _ := r.s.currentKey(r.of)
	return r.key == current && r.holdsKeyNow()
}

func (r rival) escapesNewRequest() bool { return !r.stopsNewRequest() }

func (r rival) overtakes() bool { return !r.s.keepsOlderAdvice(r.of, r.key, r.keyHolder) }

func (r rival) isDeniedAfterEnd() bool { return r.record.LastDenial.At > r.of.endedAt() }

func (r rival) isTwinOfRetry() bool { return r.s.isPreparedInFormat5(r.of) && r.isTwin() }

// Duplicate identifies the earlier effect that a later effect duplicates. The earlier effect is the
// one that held the business key when the later effect was either refused as a duplicate or
// approved as an intentional one, or else its waiting twin.
type Duplicate struct {
	Of events.EffectID `json:"of"`
	// SameProducer reports whether both effects were requested by the same producer, who is
	// therefore allowed to read the earlier effect.
	SameProducer bool `json:"same_producer,omitzero"`
	// Revoked reports whether the earlier effect held the key by its revocation.
	Revoked bool `json:"revoked,omitzero"`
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
	return &Duplicate{Of: r.EffectID, SameProducer: r.hasSameProducer(), Revoked: r.isReserved()}
}

func (r rival) hasSameProducer() bool {
	return r.Principal == r.of.Principal && r.UserID == r.of.Prepared.Context.Auth.UserID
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
		d.Revoked = d.Revoked || h.isReserved()
	}
	first := s.Effect(d.EffectID)
	d.Collected = first == nil
	if d.Collected {
		return d
	}
	d.State = first.State
	if s.MaySee(c, first) {
		d.Effect = s.View(first, at)
		d.Exposed = exposedFields(s.policyContext(first, s.contract(&first.Prepared.Binding).Contract))
	}
	return d
}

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
	if u := r.s.unique(r.of); r.s.Format() < formatWithTwins || u == nil || u.Approval {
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
	if s.Format() >= formatWithKeyHistory {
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
