package aggregate

import (
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file finds waiting effects that are not in memory. The indexes in memory cover exactly the records in
// memory, and the snapshot's rows of kind [KindWaiting] cover the others.
//
// A store has to step over deleted rows, and a backlog that drains leaves many. Each scan therefore has an end,
// and begins at the bound that the cohorts give.

// A waitingIndex is one order of the waiting effects. Its value is the first byte of its rows' IDs.
type waitingIndex string

const (
	waitingByAge   waitingIndex = "a" // with the keys of [State.since]
	waitingByDue   waitingIndex = "d" // with the keys of [State.due]
	waitingByGroup waitingIndex = "g" // with the keys of [State.members]
	waitingByID    waitingIndex = "i" // with the keys of [State.open]
	waitingByRun   waitingIndex = "r" // with the run's key, and the ID
)

// afterAllKeys sorts after every key of an index, and after every continuation of a prefix.
var afterAllKeys = strings.Repeat("\xff", groupIDBytes+1)

func (x waitingIndex) row(key string) Key { return Key{KindWaiting, string(x) + key} }

func (x waitingIndex) keyOf(r Row) string { return r.ID[len(x):] }

// effectOf returns the effect that a key of the index points to.
func (x waitingIndex) effectOf(key string) events.EffectID {
	switch x {
	case waitingByAge:
		_, _, id := decodeAgeIndexKey(key)
		return id
	case waitingByDue:
		return dueKeyEffect(key)
	case waitingByGroup:
		return decodeMemberKey(key).EffectID
	case waitingByRun:
		return runMemberKeyEffect(key)
	case waitingByID:
	}
	return events.EffectID(key)
}

// waitingRows returns the index rows of an effect for which [State.isGrouped] is true.
func waitingRows(e *Effect) []Key {
	return []Key{
		waitingByAge.row(ageIndexKey(e.State, e.stateEnteredAt(), e.ID)),
		waitingByDue.row(dueKey(e.ExpiresAt(), e.ID)),
		waitingByGroup.row(memberKey(e)),
		waitingByID.row(string(e.ID)),
		waitingByRun.row(runMemberKey(e)),
	}
}

var errUnlistedBacklog = errors.New("the index of the waiting effects does not match their counts")

// EvictedBacklog returns the number of admitted effects whose records are not in memory.
func (s *State) EvictedBacklog() int { return max(0, s.grouped-s.members.Len()) }

// scanEvicted yields the keys in [from, to) of the waiting effects that are not in memory.
func (s *State) scanEvicted(x waitingIndex, from, to string) iter.Seq2[string, events.EffectID] {
	return func(yield func(string, events.EffectID) bool) {
		if s.EvictedBacklog() == 0 || from >= to {
			return
		}
		for r := range s.scanRowsBetween(KindWaiting, x.row(from).ID, x.row(to).ID) {
			key := x.keyOf(r)
			if id := x.effectOf(key); !s.InMemory(id) && !yield(key, id) {
				return
			}
		}
	}
}

// mergeIndex yields the keys in [from, to) of an index in memory, in order with those of the evicted effects.
// It stops if the snapshot cannot be read.
func (s *State) mergeIndex(held sortedMap[events.EffectID], x waitingIndex, from, to string) iter.Seq2[string, events.EffectID] {
	return func(yield func(string, events.EffectID) bool) {
		it := treeOf(held).Iter()
		more := it.Seek(from)
		for key, id := range s.scanEvicted(x, max(from, s.lowestEvictedKey(x)), to) {
			for ; more && it.Key() < key; more = it.Next() {
				if !yield(it.Key(), it.Value()) {
					return
				}
			}
			if !yield(key, id) {
				return
			}
		}
		if s.EvictedBacklog() > 0 && s.Unread() != nil {
			return
		}
		for ; more && it.Key() < to; more = it.Next() {
			if !yield(it.Key(), it.Value()) {
				return
			}
		}
	}
}

// lowestEvictedKey returns a key below which an index by time has no evicted effect, or "" for another index.
func (s *State) lowestEvictedKey(x waitingIndex) string {
	if s.EvictedBacklog() == 0 {
		return ""
	}
	at, id := Never, events.EffectID("")
	switch x {
	case waitingByAge:
		s.cohorts.Scan(func(_ string, c *cohortRecord) bool {
			at = min(at, c.Earliest.AdmittedAt)
			return true
		})
		return ageIndexKey(wire.StateAdmitted, at, "")
	case waitingByDue:
		s.cohorts.Scan(func(_ string, c *cohortRecord) bool {
			if expiry := c.Earliest.ExpiresAt; expiry < at {
				at, id = expiry, c.FirstToExpire
			} else if expiry == at {
				id = min(id, c.FirstToExpire)
			}
			return true
		})
		return dueKey(at, id)
	default:
		return ""
	}
}

// countEvictedInRun returns the number of a run's waiting effects that are not in memory, or `most` if there
// are more.
func (s *State) countEvictedInRun(tenant events.Tenant, run events.RunID, most int64) (n int64) {
	prefix := causalKey(tenant, run, "")
	for range s.scanEvicted(waitingByRun, prefix, prefix+afterAllKeys) {
		n++
		if n == most {
			break
		}
	}
	return n
}

// checkNotWaiting fails the state's reads if the snapshot lists an effect as waiting, but has no record of it.
// The effect would otherwise pass for collected.
func (s *State) checkNotWaiting(id events.EffectID) {
	for range s.scanEvicted(waitingByID, string(id), string(id)+"\x00") {
		s.reportDamage(fmt.Errorf("the record of the waiting effect %s is missing", id))
	}
}

// evictWaiting drops the waiting effects that have not changed since entry seq.
func (s *State) evictWaiting(seq uint64) {
	for _, id := range s.members.Values() {
		if e, _ := s.effects.Get(string(id)); e != nil && max(e.Position.Seq, e.MarkedIn) <= seq {
			s.index(e, nil)
			s.causal.Delete(e.causalKey())
			s.deleteEffect(id)
		}
	}
}

// LoadBacklog brings the waiting effects back into memory, unless there are more than `limit`, counting a
// large one as several. A small backlog is then independent of the snapshot.
func (s *State) LoadBacklog(limit int) {
	weight := s.backlogWeight()
	if weight > limit {
		return
	}
	var found []*Effect
	for _, id := range s.scanEvicted(waitingByID, "", afterAllKeys) {
		e := s.Effect(id)
		if e == nil {
			continue
		}
		weight += e.ExtraWeight()
		if weight > limit {
			return
		}
		found = append(found, e)
	}
	for _, e := range found {
		s.keepInMemory(e)
	}
	if s.EvictedBacklog() > 0 && s.Unread() == nil {
		s.reportDamage(errUnlistedBacklog)
	}
}
