package aggregate

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Waiting effects
//
// An outage or a pause can leave more admitted effects than fit in memory. This chapter counts that
// backlog, so that its records need not stay there. Evicting a waiting effect changes no decision
// and no digest, and the counts cover exactly the effects that may be evicted (A36).
//
// For example, a producer submits 100,000 emails while their service is down. Their records are
// evicted to the snapshot. A report gets their number and maximum cost from the counts, and the
// dispatcher lists them in order from index rows, without reading their records.
//
// Waiting effects that every pause, hold and route treats alike form a group. A group is divided,
// in the order of admission, into cohorts. A cohort's record has exact totals, and bounds for the
// times of its members. The division depends on the history, so it is part of no digest and no
// decision. [State.isGrouped] says which admitted effects belong to a group, and the others stay in
// memory.
//
// waiting_rows.go evicts the effects and finds them again. waiting_reports.go describes cohorts to
// reports and to the scheduler. The reasons for waiting are in pause.go and pause_hold.go. See
// "Waiting effects" in specification section 16.
//
// Replay: Apply maintains the cohorts, and reads them and the index rows when an event concerns the
// whole backlog, such as a new limit of a task. It reaches neither the eviction nor
// waiting_reports.go. aggregate/audit has no rule about cohorts, but [State.Check] compares them
// with the effects.

// A new cohort takes a 32nd of its group's size, within these bounds.
const (
	minCohortSize   = 32
	maxCohortSize   = 512
	cohortsPerGroup = 32
)

// groupTraits is what the effects of a group have in common.
type groupTraits struct {
	Tenant     events.Tenant        `json:"tenant"`
	Principal  events.Principal     `json:"principal"`
	UserID     string               `json:"user_id,omitzero"`
	Operation  events.OperationName `json:"operation"`
	Version    int64                `json:"version"`
	Credential events.Digest        `json:"credential,omitzero"`
	TaskID     events.TaskID        `json:"task_id"`
	PermitKind string               `json:"permit_kind"`
	// The attempts of a group have the same delay, so their delays end in the order of their admission.
	DelayMS int64 `json:"delay_ms,omitzero"`
}

func traitsOf(e *Effect) groupTraits {
	b := &e.Prepared.Binding
	t := groupTraits{Tenant: e.Tenant, Principal: e.Principal, UserID: e.Prepared.Context.Auth.UserID, Operation: b.Operation,
		Version: b.OperationVersion, TaskID: b.TaskID}
	if e.Permit != nil {
		t.Credential, t.PermitKind = e.Permit.CredentialSHA256, e.Permit.Authorization.Kind
	}
	if b.Retry != nil {
		t.DelayMS = b.Retry.DelayMS
	}
	return t
}

type identifiedGroup struct {
	traits groupTraits
	id     string
}

// lastGroup caches the latest result of [groupTraits.id], which each effect needs four times.
var lastGroup atomic.Pointer[identifiedGroup]

func (t groupTraits) id() string {
	if last := lastGroup.Load(); last != nil && last.traits == t {
		return last.id
	}
	b := make(traceBuffer, 0, 256).appendString(string(t.Tenant)).appendString(string(t.Principal)).appendString(t.UserID).
		appendString(string(t.Operation)).appendString(string(t.Credential)).appendString(string(t.TaskID)).
		appendString(t.PermitKind).appendInts(t.Version, t.DelayMS)
	sum := sha256.Sum256(b)
	id := string(sum[:groupIDBytes])
	lastGroup.Store(&identifiedGroup{t, id})
	return id
}

// isGrouped reports whether e is an admitted effect that only waits. The others stay in memory: calls, the
// effects of wrapped and guarded tools, and those about which anything else has been recorded. The result
// does not depend on a field that [State.markEffect] changes. e may be nil.
func (s *State) isGrouped(e *Effect) bool {
	if e == nil || e.State != wire.StateAdmitted || e.Permit == nil || e.IsCall() {
		return false
	}
	op := s.contract(&e.Prepared.Binding)
	if op == nil || op.Contract.Wrapped != nil || op.Contract.Guarded {
		return false
	}
	if e.StepEnded != nil || e.Dismissed != nil || e.HasUnapplied || e.Spooled || len(e.Contradicted) > 0 || e.Claim != nil {
		return false
	}
	return !bytes.Contains(loggedFields(e), []byte(argumentsMember)) // [State.openSameCalls] looks only in memory
}

// A cohortRecord describes the waiting effects of a group that were admitted from the position in its key up
// to that of the group's next cohort.
type cohortRecord struct {
	groupTraits
	Count       int64          `json:"count"`
	Room        int64          `json:"room"` // how many more may join
	MaxCost     events.Amounts `json:"max_cost,omitempty"`
	Reserved    int64          `json:"reserved"`     // the sum of [Effect.reservedSpace]
	ResultSpace int64          `json:"result_space"` // the sum of [Effect.resultSpace]
	// The bounds include the effects that have left.
	Earliest cohortBound `json:"earliest"`
	Latest   cohortBound `json:"latest"`
	// FirstToExpire is the lowest ID among the effects that expire at Earliest.ExpiresAt.
	FirstToExpire events.EffectID `json:"first_to_expire"`
}

// A cohortBound has the values that differ within a group. Each can come from a different effect.
type cohortBound struct {
	Admission  events.Position `json:"admission"`
	AdmittedAt events.Instant  `json:"admitted_at"`
	CreatedAt  events.Instant  `json:"created_at"`
	UpdatedAt  events.Instant  `json:"updated_at"`
	ExpiresAt  events.Instant  `json:"expires_at"`
	// EarlierDelaysMS is highest in the earliest bound, because such an attempt needs attention first.
	EarlierDelaysMS int64 `json:"earlier_delays_ms,omitzero"`
}

func boundOf(e *Effect) cohortBound {
	return cohortBound{Admission: e.Admission.Position, AdmittedAt: e.stateEnteredAt(), CreatedAt: e.CreatedAt, UpdatedAt: e.UpdatedAt,
		ExpiresAt: e.ExpiresAt(), EarlierDelaysMS: e.EarlierDelaysMS}
}

// include widens the bounds so that they cover e.
func (c *cohortRecord) include(e *Effect) {
	b, lo, hi := boundOf(e), &c.Earliest, &c.Latest
	if b.ExpiresAt < lo.ExpiresAt {
		c.FirstToExpire = e.ID
	} else if b.ExpiresAt == lo.ExpiresAt {
		c.FirstToExpire = min(c.FirstToExpire, e.ID)
	}
	if b.Admission.Less(lo.Admission) {
		lo.Admission = b.Admission
	}
	if hi.Admission.Less(b.Admission) {
		hi.Admission = b.Admission
	}
	lo.AdmittedAt, hi.AdmittedAt = min(lo.AdmittedAt, b.AdmittedAt), max(hi.AdmittedAt, b.AdmittedAt)
	lo.CreatedAt, hi.CreatedAt = min(lo.CreatedAt, b.CreatedAt), max(hi.CreatedAt, b.CreatedAt)
	lo.UpdatedAt, hi.UpdatedAt = min(lo.UpdatedAt, b.UpdatedAt), max(hi.UpdatedAt, b.UpdatedAt)
	lo.ExpiresAt, hi.ExpiresAt = min(lo.ExpiresAt, b.ExpiresAt), max(hi.ExpiresAt, b.ExpiresAt)
	lo.EarlierDelaysMS, hi.EarlierDelaysMS = max(lo.EarlierDelaysMS, b.EarlierDelaysMS), min(hi.EarlierDelaysMS, b.EarlierDelaysMS)
}

// add adds e to the totals n times. The record must be a private copy.
func (c *cohortRecord) add(e *Effect, n int64) {
	c.Count += n
	c.Reserved += n * e.reservedSpace()
	c.ResultSpace += n * e.resultSpace()
	if len(e.Prepared.Binding.MaxCost) == 0 {
		return
	}
	sums := make(events.Amounts, len(e.Prepared.Binding.MaxCost))
	maps.Copy(sums, c.MaxCost)
	for u, amount := range e.Prepared.Binding.MaxCost {
		sums[u] += n * amount
	}
	c.MaxCost = sums
}

// findCohort returns the cohort that covers a position in a group, and its key. It returns nil if there is none.
func (s *State) findCohort(group string, p events.Position) (key string, found *cohortRecord) {
	treeOf(s.cohorts).Descend(groupKey(group, p), func(k string, c *cohortRecord) bool {
		if strings.HasPrefix(k, group) {
			key, found = k, c
		}
		return false
	})
	return key, found
}

// eachCohortIn calls f for the cohorts of a group in order, until f returns false.
func (s *State) eachCohortIn(group string, f func(*cohortRecord) bool) {
	s.cohorts.Ascend(group, func(k string, c *cohortRecord) bool { return strings.HasPrefix(k, group) && f(c) })
}

// updateCohorts counts the change of an effect. Either record may be nil.
func (s *State) updateCohorts(before, after *Effect) {
	if s.isGrouped(before) {
		s.leaveCohort(before)
	}
	if s.isGrouped(after) {
		s.joinCohort(after)
	}
}

func (s *State) joinCohort(e *Effect) {
	traits, at := traitsOf(e), e.Admission.Position
	group := traits.id()
	key, old := s.findCohort(group, at)
	var c cohortRecord
	switch {
	case old == nil: // a group that is often empty reuses this key
		key, c = groupKey(group, events.Position{}), s.newCohort(group, e)
	case old.Room <= 0 && old.Latest.Admission.Less(at):
		key, c = groupKey(group, at), s.newCohort(group, e)
	default:
		c = *old
		c.include(e)
	}
	c.Room--
	c.add(e, +1)
	s.grouped++
	s.cohorts.Set(key, &c)
	s.touch(KindCohort, key)
}

func (s *State) newCohort(group string, first *Effect) cohortRecord {
	var size int64
	s.eachCohortIn(group, func(c *cohortRecord) bool {
		size += c.Count
		return size < cohortsPerGroup*maxCohortSize
	})
	return cohortRecord{groupTraits: traitsOf(first), Room: min(max(size/cohortsPerGroup, minCohortSize), maxCohortSize),
		Earliest: boundOf(first), Latest: boundOf(first), FirstToExpire: first.ID}
}

func (s *State) leaveCohort(e *Effect) {
	key, old := s.findCohort(traitsOf(e).id(), e.Admission.Position)
	if old == nil { // only in a damaged log
		return
	}
	s.grouped--
	s.touch(KindCohort, key)
	if old.Count == 1 {
		s.cohorts.Delete(key)
		return
	}
	c := *old
	c.add(e, -1)
	s.cohorts.Set(key, &c)
}

// countEvictedCohorts adds the cohorts to the counts that [State.count] keeps. None of their effects may
// be in memory.
func (s *State) countEvictedCohorts() {
	s.cohorts.Scan(func(_ string, c *cohortRecord) bool {
		s.holding += int(c.Count)
		s.admitted += int(c.Count)
		s.reservedSpace += c.Reserved
		s.resultSpace += c.ResultSpace
		s.addBacklogCount(events.ActorOf(c.Tenant, c.Principal), c.Count)
		return true
	})
}

// checkCohorts reports whether the cohorts describe exactly the effects that wait.
func (s *State) checkCohorts() bool {
	left := map[string]*cohortRecord{}
	s.cohorts.Scan(func(key string, c *cohortRecord) bool {
		left[key] = new(*c)
		return true
	})
	isCovered := true
	s.EachEffect(func(e *Effect) bool {
		if !s.isGrouped(e) {
			return true
		}
		key, stored := s.findCohort(traitsOf(e).id(), e.Admission.Position)
		if stored == nil {
			isCovered = false
			return false
		}
		c := left[key]
		c.add(e, -1)
		c.include(e)
		isCovered = c.Earliest == stored.Earliest && c.Latest == stored.Latest && c.FirstToExpire == stored.FirstToExpire
		return isCovered
	})
	for _, c := range left {
		if c.Count != 0 || c.Reserved != 0 || c.ResultSpace != 0 || !isZeroCost(c.MaxCost) {
			return false
		}
	}
	return isCovered
}

// A cohort is one admitted effect, or the totals of several. A rule for both takes [groupTraits], and so
// cannot read an ID, a payload or a cost that the effects do not share.
type cohort struct {
	key    string
	single *Effect       // nil for several effects
	record *cohortRecord // nil for a single effect
}

func singleCohort(e *Effect) cohort { return cohort{key: string(e.ID), single: e} }

func (c cohort) traits() groupTraits {
	if c.single != nil {
		return traitsOf(c.single)
	}
	return c.record.groupTraits
}

func (c cohort) count() int64 {
	if c.single != nil {
		return 1
	}
	return c.record.Count
}

// maxCost returns the sum, which must not be modified.
func (c cohort) maxCost() events.Amounts {
	if c.single != nil {
		return c.single.Prepared.Binding.MaxCost
	}
	return c.record.MaxCost
}

// admittedAt is no later than the admission of any of the effects.
func (c cohort) admittedAt() events.Instant {
	if c.single != nil {
		return c.single.stateEnteredAt()
	}
	return c.record.Earliest.AdmittedAt
}

// eachCohort is [State.EachCohort] without stand-ins.
//
// Rules visit admitted effects with it, because it gives them only what the effects of a cohort
// share. Reports use EachCohort.
func (s *State) eachCohort(f func(cohort) bool) {
	if s.EvictedBacklog() == 0 {
		s.longestInMemory(wire.StateAdmitted, 0, func(e *Effect, _ events.Instant) bool { return f(singleCohort(e)) })
		return
	}
	var all []cohort
	s.cohorts.Scan(func(key string, c *cohortRecord) bool {
		held := s.membersInMemory(groupKeyGroup(key), c)
		if int64(len(held)) < c.Count {
			all = append(all, cohort{key: key, record: c})
			return true
		}
		for _, id := range held {
			all = append(all, singleCohort(s.Effect(id)))
		}
		return true
	})
	s.EachUngrouped(func(e *Effect) { all = append(all, singleCohort(e)) })
	slices.SortFunc(all, func(a, b cohort) int {
		return cmp.Or(cmp.Compare(a.admittedAt(), b.admittedAt()), cmp.Compare(a.key, b.key))
	})
	for _, c := range all {
		if !f(c) {
			return
		}
	}
}

func (s *State) membersInMemory(group string, c *cohortRecord) (ids []events.EffectID) {
	end := groupKey(group, c.Latest.Admission) + afterAllKeys
	s.members.Ascend(groupKey(group, c.Earliest.Admission), func(key string, id events.EffectID) bool {
		if key < end {
			ids = append(ids, id)
		}
		return key < end
	})
	return ids
}

func (s *State) itemsOf(c cohort) iter.Seq[BacklogItem] {
	return s.BacklogItems(groupKeyGroup(c.key), c.record.Earliest.Admission, c.record.Latest.Admission)
}

func (s *State) membersOf(c cohort) iter.Seq[*Effect] {
	return func(yield func(*Effect) bool) {
		if c.single != nil {
			yield(c.single)
			return
		}
		missing := c.count()
		for item := range s.itemsOf(c) {
			if e := s.Effect(item.EffectID); e == nil || !yield(e) {
				return
			}
			missing--
		}
		if missing != 0 && s.Unread() == nil {
			s.reportDamage(errUnlistedBacklog)
		}
	}
}

// A BacklogItem is what a dispatcher needs to queue an effect of a [BacklogGroup].
type BacklogItem struct {
	EffectID  events.EffectID
	Resource  string
	Admission events.Position
	CreatedAt events.Instant
}

// eachGroup calls f with the first and the last cohort of each group.
func (s *State) eachGroup(f func(id string, first, last *cohortRecord)) {
	var id string
	var first, last *cohortRecord
	s.cohorts.Scan(func(key string, c *cohortRecord) bool {
		if next := groupKeyGroup(key); next != id {
			if first != nil {
				f(id, first, last)
			}
			id, first = next, c
		}
		last = c
		return true
	})
	if first != nil {
		f(id, first, last)
	}
}

// oldestOfGroups returns the oldest effect of each group.
func (s *State) oldestOfGroups() (ids []events.EffectID) {
	s.eachGroup(func(id string, _, last *cohortRecord) {
		for item := range s.BacklogItems(id, events.Position{}, last.Latest.Admission) {
			ids = append(ids, item.EffectID)
			break
		}
	})
	return ids
}

// BacklogGroupOf returns the ID of an effect's group, or "" if it has none.
func (s *State) BacklogGroupOf(e *Effect) string {
	if !s.isGrouped(e) {
		return ""
	}
	return traitsOf(e).id()
}

// EachUngrouped calls f for the admitted effects that belong to no group, oldest first. They are in memory.
func (s *State) EachUngrouped(f func(*Effect)) {
	if s.admitted == s.grouped {
		return
	}
	s.longestInMemory(wire.StateAdmitted, 0, func(e *Effect, _ events.Instant) bool {
		if !s.isGrouped(e) {
			f(e)
		}
		return true
	})
}

// BacklogItems yields a group's effects that were admitted from `first` through `last`, in that order, without
// reading their records. The result is incomplete if [State.Unread] returns an error.
func (s *State) BacklogItems(group string, first, last events.Position) iter.Seq[BacklogItem] {
	return func(yield func(BacklogItem) bool) {
		from := first
		if _, c := s.findCohort(group, first); c == nil || c.Latest.Admission.Less(first) {
			s.cohorts.Ascend(groupKey(group, first)+"\x00", func(key string, next *cohortRecord) bool {
				if groupKeyGroup(key) == group {
					from = next.Earliest.Admission
				}
				return false
			})
		} else if first.Less(c.Earliest.Admission) {
			from = c.Earliest.Admission
		}
		for key := range s.mergeIndex(s.members, waitingByGroup, groupKey(group, from), groupKey(group, last)+afterAllKeys) {
			if !yield(decodeMemberKey(key)) {
				return
			}
		}
	}
}

// AdmittedCount returns the number of effects that are admitted and not claimed.
func (s *State) AdmittedCount() int { return s.admitted }
