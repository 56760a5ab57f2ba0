package aggregate

import (
	"cmp"
	"iter"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Cohort is one admitted effect, or several that differ only in their requests and times.
type Cohort struct {
	// Effect is the record of a single effect. For several, it is a stand-in that has no ID, payload or cost.
	// It has their producer, operation, task, credential and delay, and its times are no later than any of theirs.
	Effect  *Effect
	Count   int64
	MaxCost events.Amounts // the sum; it must not be modified

	key    string
	record *cohortRecord // nil for a single effect
}

// IsSingle reports whether c.Effect is a real record.
func (c Cohort) IsSingle() bool { return c.record == nil }

// Key identifies the cohort within its state; see [State.CohortKeys].
func (c Cohort) Key() string { return c.key }

// ExpiryRange returns two times between which all of the effects expire.
func (c Cohort) ExpiryRange() (first, last events.Instant) {
	if c.IsSingle() {
		return c.Effect.ExpiresAt(), c.Effect.ExpiresAt()
	}
	return c.record.Earliest.ExpiresAt, c.record.Latest.ExpiresAt
}

// latest is like c.Effect, but its times are no earlier than those of any of the effects.
func (c Cohort) latest() *Effect {
	if c.IsSingle() {
		return c.Effect
	}
	return withBound(c.Effect, c.record.Latest)
}

func singleCohort(e *Effect) Cohort {
	return Cohort{Effect: e, Count: 1, MaxCost: e.Prepared.Binding.MaxCost, key: string(e.ID)}
}

// CohortKeys returns the keys that the cohort of an admitted effect, or of a stand-in, can have.
func (s *State) CohortKeys(e *Effect) (single, shared string) {
	if s.EvictedBacklog() > 0 && s.isGrouped(e) {
		shared, _ = s.findCohort(traitsOf(e).id(), e.Admission.Position)
	}
	return string(e.ID), shared
}

// standIn returns [Cohort.Effect] for a record.
func (s *State) standIn(c *cohortRecord) *Effect {
	p := &events.Prepared{}
	p.Context.Tenant, p.Context.Principal, p.Context.Auth.UserID = c.Tenant, c.Principal, c.UserID
	p.Binding.Operation, p.Binding.OperationVersion, p.Binding.TaskID = c.Operation, c.Version, c.TaskID
	if op := s.Operation(c.Operation, c.Version); op != nil {
		p.Binding.OperationDigest = op.Contract.Digest
	}
	if c.DelayMS > 0 {
		p.Binding.Retry = &events.Retry{By: events.SystemActor, DelayMS: c.DelayMS}
	}
	return withBound(&Effect{Tenant: c.Tenant, Principal: c.Principal, State: wire.StateAdmitted, Prepared: p,
		Permit: &events.Permit{Authorization: events.Authorization{Kind: c.PermitKind}, CredentialSHA256: c.Credential}}, c.Earliest)
}

// withBound returns a stand-in that has the request of `like` and the times of a bound.
func withBound(like *Effect, b cohortBound) *Effect {
	return &Effect{Tenant: like.Tenant, Principal: like.Principal, State: like.State, Prepared: like.Prepared,
		Permit:     &events.Permit{Authorization: like.Permit.Authorization, CredentialSHA256: like.Permit.CredentialSHA256, ExpiresAt: b.ExpiresAt},
		Admission:  &Admission{Position: b.Admission, Receipt: events.Receipt{CommittedAt: b.AdmittedAt}},
		PreparedIn: b.Admission, Position: b.Admission, CreatedAt: b.CreatedAt, UpdatedAt: b.UpdatedAt, EarlierDelaysMS: b.EarlierDelaysMS}
}

// EachCohort calls f with all admitted effects, oldest first, until f returns false. It reads no evicted effect.
// Effects are single unless their cohort is at least partly evicted, so a small backlog has only single ones.
func (s *State) EachCohort(f func(Cohort) bool) {
	if s.EvictedBacklog() == 0 {
		s.longestInMemory(wire.StateAdmitted, 0, func(e *Effect, _ events.Instant) bool { return f(singleCohort(e)) })
		return
	}
	var all []Cohort
	s.cohorts.Scan(func(key string, c *cohortRecord) bool {
		held := s.membersInMemory(groupKeyGroup(key), c)
		if int64(len(held)) < c.Count {
			all = append(all, Cohort{Effect: s.standIn(c), Count: c.Count, MaxCost: c.MaxCost, key: key, record: c})
			return true
		}
		for _, id := range held {
			all = append(all, singleCohort(s.Effect(id)))
		}
		return true
	})
	s.EachUngrouped(func(e *Effect) { all = append(all, singleCohort(e)) })
	slices.SortFunc(all, func(a, b Cohort) int {
		return cmp.Or(cmp.Compare(a.Effect.stateEnteredAt(), b.Effect.stateEnteredAt()), cmp.Compare(a.key, b.key))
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

// Items is [State.BacklogItems] for a cohort of several effects.
func (s *State) Items(c Cohort) iter.Seq[BacklogItem] {
	return s.BacklogItems(groupKeyGroup(c.key), c.record.Earliest.Admission, c.record.Latest.Admission)
}

// Members yields the records of a cohort's effects in the order of their admission. It ends early if one cannot
// be read; see [State.Unread].
func (s *State) Members(c Cohort) iter.Seq[*Effect] {
	return func(yield func(*Effect) bool) {
		if c.IsSingle() {
			yield(c.Effect)
			return
		}
		missing := c.Count
		for item := range s.Items(c) {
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

// FirstMember returns the record of a cohort's oldest effect, or c.Effect if it cannot be read.
func (s *State) FirstMember(c Cohort) *Effect {
	for e := range s.Members(c) {
		return e
	}
	return c.Effect
}

// A BacklogGroup is admitted effects that are sent in the same way, and whose records may be evicted. Their
// delays end in the order of their admission.
type BacklogGroup struct {
	ID string
	// Effect is a stand-in, like [Cohort.Effect].
	Effect *Effect
	// Last is no earlier than the admission of any of the effects.
	Last events.Position
}

// A BacklogItem is what a dispatcher needs to queue an effect of a [BacklogGroup].
type BacklogItem struct {
	EffectID  events.EffectID
	Resource  string
	Admission events.Position
	CreatedAt events.Instant
}

// BacklogGroups returns the groups. Together with [State.EachUngrouped], they cover all admitted effects.
func (s *State) BacklogGroups() (all []BacklogGroup) {
	s.cohorts.Scan(func(key string, c *cohortRecord) bool {
		if id := groupKeyGroup(key); len(all) == 0 || all[len(all)-1].ID != id {
			all = append(all, BacklogGroup{ID: id, Effect: s.standIn(c)})
		}
		all[len(all)-1].Last = c.Latest.Admission
		return true
	})
	return all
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
