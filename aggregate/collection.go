package aggregate

import (
	"fmt"
	"iter"
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Collection
//
// The log only grows, but the live state has limits. A collection removes the records of finished
// effects from the state, and keeps enough to answer a late request safely. Eviction, in
// storage_snapshot.go, is different: an evicted record can be read back.
//
// For example, a refund succeeded last year, and its task has expired. When the ledger becomes
// crowded, [Collect] removes the effect. A producer that repeats the request still learns the
// outcome from the step's [Causal] record, and nothing is sent.
//
// An effect's horizon is the time after which it can be collected; see [State.retentionHorizon].
// The ledger is crowded when three quarters of its record limit or byte limit are used. Besides the
// [Causal] record, the record of the business key remains, and a [NotDone] record if the step is
// not done or needs attention.
//
// A step's name is never reused (A4). An effect with an open contradiction is not collected (A17),
// and work that needs attention still does afterward (A29).
//
// The chapter has no other file. This one also has the lookups and the revocation of collected
// steps, and [RecordArchived]. [State.collect] in core_apply.go removes the records. See
// "Retention" in specification section 14, and "Archive" in section 16.
//
// Replay: Apply reaches [State.retentionHorizon], the functions that store and update [NotDone]
// records, such as [State.keepConcern], and their readers [State.collectedNotDone] and
// [State.collectedConcern]. An edit there can change how existing logs are replayed. [Collect],
// [State.jobRetention] and [RecordArchived] only decide new commands, and [State.Crowded] only
// triggers them. aggregate/audit rechecks horizons in its collect.go and segments in its
// archive.go, which need the same change.

// MaxCollected is the maximum number of records that one decision removes. The limit keeps the
// decision fast and the resulting event small.
const MaxCollected = 256

// decide removes terminal records whose retention period has ended (see [State.retentionHorizon]),
// starting with the oldest. Open and unknown effects, and effects with an open contradiction, are
// never removed.
func (c Collect) decide(tx *draft) *wire.Error {
	about := systemSubject
	if c.Caller != (Caller{}) {
		if _, refusal := tx.requireUser(c.Caller, events.RoleOperator); refusal != nil {
			return refusal
		}
		about.actor = c.Actor()
	}
	var gone []events.EffectID
	var retained []*Effect
	end := dueKey(tx.in.At, "")
	for k, id := range tx.s.effectsByHorizon() {
		if k >= end || len(gone) == min(c.Limit, MaxCollected) || len(retained) == maxRetained {
			break
		}
		switch e := tx.s.Effect(id); {
		case e == nil: // it cannot be read, so the decision is discarded
		case tx.s.isKeptForDoubt(e):
		case tx.s.jobRetention(e) < tx.in.At:
			gone = append(gone, id)
		default:
			retained = append(retained, e)
		}
	}
	for _, e := range retained {
		tx.emitEffectEvent(e, events.SystemActor, events.Retained{Until: tx.s.jobRetention(e)})
	}
	if len(gone) > 0 {
		tx.emit(about, events.Collected{Effects: gone, Horizon: tx.in.At})
	}
	return nil
}

// maxRetained is the maximum number of jobs whose retention one decision extends.
const maxRetained = 32

// jobRetention returns the current expiry of the task of an accepted job whose result can still
// arrive through a query or a webhook. It returns zero for every other effect.
func (s *State) jobRetention(e *Effect) events.Instant {
	if !e.Accepted() {
		return 0
	}
	op, task := s.contract(&e.Prepared.Binding), s.Task(e.Tenant, e.TaskID())
	if op == nil || task == nil || op.Contract.Webhook == nil && !op.Contract.Supports()["query"] {
		return 0
	}
	return task.ExpiresAt
}

// retentionHorizon returns the time after which a terminal record can be removed. By then nothing
// can refer to the record, because its binding and task have expired and the service has discarded
// the idempotency key. It returns zero for a non-terminal record.
//
// The computation uses the expiry that the task had when the effect was prepared, so that amending
// the task does not invalidate the horizon index. When an accepted job reaches that time in a task
// that has been extended, [Collect] moves its horizon with a [events.Retained] event.
func (s *State) retentionHorizon(e *Effect) events.Instant {
	if e == nil || !e.isFinished() {
		return 0
	}
	at := max(e.Prepared.Binding.ExpiresAt, e.UpdatedAt)
	switch task := s.Task(e.Tenant, e.TaskID()); {
	case e.IsCall() && !e.Accepted():
		at = max(at, e.UpdatedAt.Add(callRetention))
	case e.TaskExpiresAt != 0:
		at = max(at, e.TaskExpiresAt)
	case task != nil && task.Amended != nil:
		at = max(at, task.Amended.Original.ExpiresAt)
	case task != nil:
		at = max(at, task.ExpiresAt)
	}
	if s.CanBeReturned(e) {
		at = max(at, e.UpdatedAt.Add(ReturnRetention))
	}
	if e.Claim != nil {
		at = max(at, e.Claim.IdempotencyUntil, e.Claim.deadline())
	}
	return at
}

// effectsByHorizon returns an iterator over the terminal effects, ordered by the time at which they
// can be collected. It yields each effect's key in the time index and the effect's ID.
func (s *State) effectsByHorizon() iter.Seq2[string, events.EffectID] {
	return func(yield func(string, events.EffectID) bool) {
		it := treeOf(s.horizons).Iter()
		more := it.First()
		for r := range s.scanRows(KindHorizon, "") {
			id := dueKeyEffect(r.ID)
			// Skip effects that are in memory, because the in-memory index already includes them.
			if _, held := s.effects.Get(string(id)); held {
				continue
			}
			for ; more && it.Key() < r.ID; more = it.Next() {
				if !yield(it.Key(), it.Value()) {
					return
				}
			}
			if !yield(r.ID, id) {
				return
			}
		}
		for ; more; more = it.Next() {
			if !yield(it.Key(), it.Value()) {
				return
			}
		}
	}
}

// NextCollectable returns the earliest time at which a terminal record can be collected, or zero if
// there are no terminal records.
func (s *State) NextCollectable() events.Instant {
	for k := range s.effectsByHorizon() {
		return dueKeyTime(k)
	}
	return 0
}

// MaxCollectableCount is where a count of the collectable records stops, because it reads a row for
// each.
const MaxCollectableCount = 1_000_000

// CollectableAt returns the number of terminal records that are old enough to be collected at each of
// the given instants, up to [MaxCollectableCount]. The instants must be in ascending order.
func (s *State) CollectableAt(at ...events.Instant) []int64 {
	n := make([]int64, len(at))
	last := dueKey(at[len(at)-1], "")
	for k := range s.effectsByHorizon() {
		if k >= last || n[len(n)-1] == MaxCollectableCount {
			break
		}
		horizon := dueKeyTime(k)
		for i := range at {
			if horizon < at[i] {
				n[i]++
			}
		}
	}
	return n
}

// Crowded reports whether at least three quarters of the record limit or the byte limit is used.
// Automatic garbage collection runs only while the ledger is crowded, so that records stay
// available for inspection as long as possible.
func (s *State) Crowded() bool {
	l := s.head.Limits
	return isCrowded(s.records, l.EffectRecords) || isCrowded(s.Held(), l.LiveBytes)
}

func isCrowded(used, limit int64) bool { return limit > 0 && used >= limit-limit/4 }

// keepConcern adds the concern about an effect that is about to be collected to its [NotDone] record. It
// stores an unlisted record if the effect has none.
func (s *State) keepConcern(e *Effect) {
	c := s.ownConcernOf(e, Wait{}, e.UpdatedAt, Never)
	if c == nil {
		return
	}
	if s.hasAlarm(e) && s.isDone(e) { // the warning is a record of its own
		return
	}
	n := *c.Step
	n.Unlisted = true
	if kept, isListed := s.notDone.Get(string(e.ID)); isListed {
		n = *kept
	}
	n.Cause, n.ConcernFrom = c.Cause, c.From
	s.setNotDone(&n)
}

// isLastWitness reports whether only the corrected attempt e can still report that its step is not done.
// While e seemed to have done the work, the latest attempt ended as a duplicate, or was collected without a
// concern.
func (s *State) isLastWitness(e *Effect) bool {
	if s.Format() < formatWithAttention {
		return false
	}
	latest := s.step(e.causalRecord()).latest()
	if live := s.Effect(latest.EffectID); live != nil {
		return live.State.Terminal() && s.endingReason(live, live.UpdatedAt) == events.ReasonDuplicate
	}
	return latest.Outcome != events.OutcomeSucceeded && s.collectedConcern(latest.EffectID) == nil
}

// collectedConcern is [State.EndedConcern] for a collected effect.
func (s *State) collectedConcern(id events.EffectID) *Concern {
	kept := findRecord(s, s.notDone, KindNotDone, string(id))
	if s.Format() < formatWithAttention || kept == nil || kept.Revoked || kept.Dismissed || s.openWarning(id) != nil {
		return nil
	}
	own := s.Causal(kept.Tenant, kept.RunID, kept.CausalID)
	if own == nil { // reading the record failed; State.Unread reports the error
		return nil
	}
	n, attempts := *kept, s.step(own)
	s.addStepKeys(&n, attempts)
	// Since log format 6, every listed record is free.
	if isOlder := !n.IsFree && !n.Unlisted; isOlder && s.wasDroppedAtUpgrade(s.collectedNotDone(id)) {
		n.Cause, n.ConcernFrom, n.IsFree = wire.AttentionNotRetried, n.DroppedAt, true
		if !own.Claimed {
			n.Cause = wire.AttentionCause(n.Reason)
		}
	}
	c := &Concern{Cause: n.Cause, From: n.ConcernFrom, Step: &n}
	switch {
	case n.Cause == "":
		return nil
	case s.hasUnapplied(id), n.IsFree && !own.Undone && s.isContradicted(attempts):
		c.Cause = wire.AttentionInDoubt
	case !n.IsFree, n.Cause == causeSuperseded:
	case !own.Undone && s.isRunCancelled(n.Tenant, n.RunID):
		return nil
	case s.mayCollectedBeDoneInGap(&n, own) && !s.wasCreatedAfterGap(n.identity()):
		c.Cause = causeHistoryMissing
	}
	return c
}

// wasCollectedUnproven reports whether an effect needed attention at its collection, and may have
// happened. Its [Causal] record does not show that it kept its business key in spite of its outcome.
func (s *State) wasCollectedUnproven(id events.EffectID) bool {
	kept := findRecord(s, s.notDone, KindNotDone, string(id))
	return kept != nil && kept.Unlisted && !kept.IsFree
}

// unappliedConcern returns the concern about an open warning for a collected effect, or nil.
func (s *State) unappliedConcern(id events.EffectID) *Concern {
	u, isKnown := s.unapplied.Get(string(id))
	if s.Format() < formatWithAttention || !isKnown || !u.Open {
		return nil
	}
	return &Concern{Cause: wire.AttentionContradicted, From: u.Since,
		Step: &NotDone{EffectID: id, Tenant: u.Tenant, Operation: u.Operation, RunID: u.RunID, CausalID: u.CausalID, Since: u.Since, Unlisted: true}}
}

// dismissCollected folds a [events.Dismissed] event about a collected effect.
func (s *State) dismissCollected(id events.EffectID) {
	if old := findRecord(s, s.notDone, KindNotDone, string(id)); old != nil {
		n := *old
		n.Dismissed, n.DroppedAt = true, 0
		s.setNotDone(&n)
	}
}

// keepNotDone stores the [NotDone] record of an effect that is about to be collected, if its step is
// not done. It also does so while an earlier effect holds the key, which can still prove not to have happened.
func (s *State) keepNotDone(e *Effect) {
	if s.Format() < formatWithNotDoneRecords {
		return
	}
	n := s.notDoneOf(e, e.UpdatedAt)
	if n == nil || s.IsCalledOff(n) {
		return
	}
	if !s.keyRecord(e, e.BusinessKey()).hasLaterTaker(e) {
		s.setNotDone(n)
	}
}

func (s *State) setNotDone(n *NotDone) {
	n.changed = s.head.Last.Seq
	s.notDone.Set(string(n.EffectID), n)
	s.touch(KindNotDone, string(n.EffectID))
}

// collectedNotDone is like [State.notDoneOf] for a collected effect.
func (s *State) collectedNotDone(id events.EffectID) *NotDone {
	kept := findRecord(s, s.notDone, KindNotDone, string(id))
	if kept == nil || kept.Revoked || kept.Unlisted {
		return nil
	}
	c := s.Causal(kept.Tenant, kept.RunID, kept.CausalID)
	if c == nil { // reading the record failed; State.Unread reports the error
		return nil
	}
	_, hasUnapplied := s.unapplied.Get(string(id))
	attempts := s.step(c)
	isDisputed := s.isContradicted(attempts)
	if c.Undone { // the correction covers the contradictions of its own attempt
		isDisputed = slices.ContainsFunc(attempts, s.mayStillStand)
	}
	if hasUnapplied || isDisputed {
		return nil
	}
	if s.mayBeReplacedInGap(kept.identity()) && !kept.BeforeGap {
		return nil
	}
	n := *kept
	s.addStepKeys(&n, attempts)
	return s.applyRunEnd(&n)
}

// CollectedNotDoneView returns the API representation of a collected effect whose step is not done.
func (s *State) CollectedNotDoneView(n *NotDone, at events.Instant) *wire.Effect {
	c := s.Causal(n.Tenant, n.RunID, n.CausalID)
	if c == nil { // reading the record failed; State.Unread reports the error
		return nil
	}
	v := s.CollectedView(c)
	v.Operation, v.Version, v.TaskID, v.Resource, v.Subject, v.BusinessKey = n.Operation, n.Version, n.TaskID, n.Resource, n.Subject, n.BusinessKey
	v.MaxCost, v.CreatedAt, v.UpdatedAt, v.NotDone = n.Requested, n.CreatedAt, n.Since, n.collectedView(at)
	if n.Reason != wire.NotDoneFailed && n.Reason != wire.NotDoneKeyReleased {
		v.Reason = n.Reason
	}
	if c.Completion != "" {
		v.Completion = &wire.Completion{Outcome: c.Completion, At: n.Since}
	}
	return v
}

func (n *NotDone) collectedView(at events.Instant) *wire.NotDone {
	v := n.view(at)
	if v != nil {
		v.Collected = true
	}
	return v
}

// EachCollectedNotDone calls f for every collected effect whose step is not done, in ID order.
func (s *State) EachCollectedNotDone(f func(*NotDone)) {
	for id := range scanMergedRecords(s, s.notDone, KindNotDone, "") {
		if n := s.ifStillWanted(s.collectedNotDone(events.EffectID(id))); n != nil {
			f(n)
		}
	}
}

// NotDoneCoverage returns which of the steps that have n's producer and contract the caller may see.
// The policy cannot see a collected effect, so the caller may see one only if that is all of them.
func (s *State) NotDoneCoverage(c Caller, n *NotDone) policy.Coverage {
	user, known := s.User(c.Actor())
	if !known || c.Tenant != n.Tenant {
		return policy.CoversNone
	}
	switch user.Role {
	case events.RoleProducer:
		if c.Principal == n.Principal && s.Owned(n.identity()) {
			return policy.CoversAll
		}
	case events.RoleOperator, events.RoleAuditor, events.RoleApprover:
		return s.Observable(user, n.Operation, n.Version, "")
	}
	return policy.CoversNone
}

// endCollectedStep folds a [events.StepEnded] event about a collected effect.
func (s *State) endCollectedStep(id events.EffectID) {
	if old := findRecord(s, s.notDone, KindNotDone, string(id)); old != nil {
		n := *old
		n.Revoked = true
		s.setNotDone(&n)
	}
}

// RecordArchived is the command that records a new archive segment. It is a no-op if the segment is
// the one that was recorded most recently.
type RecordArchived struct{ Segment events.Archived }

func (c RecordArchived) decide(tx *draft) *wire.Error {
	s, newest := c.Segment, tx.s.head.Archived
	switch {
	case !events.ValidDigest(string(s.LastSHA256)) || !events.ValidDigest(string(s.ManifestSHA256)):
		return wire.NewError(wire.InvalidRequest, "the archive segment has an invalid digest")
	case s.ManifestSHA256 == newest.ManifestSHA256:
		tx.d.Repeat = true
		return nil
	case s.First != newest.Last+1 || s.Last < s.First || s.Last > tx.s.head.Seq:
		return wire.NewError(wire.IllegalTransition, fmt.Sprintf(
			"cannot record entries %d to %d as archived: the archive ends at entry %d, and the log ends at "+
				"entry %d",
			s.First, s.Last, newest.Last, tx.s.head.Seq))
	}
	tx.emit(systemSubject, s)
	return nil
}
