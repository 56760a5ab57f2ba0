package aggregate

import (
	"cmp"
	"iter"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
