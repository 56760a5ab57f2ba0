package aggregate

import (
	"iter"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// MaxCollected is the most records that one decision removes, so that it holds up
// nobody and its own record stays small.
const MaxCollected = 256

// decide removes terminal records whose whole horizon has passed, those first
// whose horizon passed first. What is open, unknown or held has no horizon.
func (c Collect) decide(t *draft) *wire.Error {
	about := system
	if c.Caller != (Caller{}) {
		if _, refusal := t.user(c.Caller, events.RoleOperator); refusal != nil {
			return refusal
		}
		about.actor = c.Actor()
	}
	var gone []events.EffectID
	end := dueKey(t.in.At, "")
	for k, id := range t.s.past() {
		if k >= end || len(gone) == min(c.Limit, MaxCollected) {
			break
		}
		gone = append(gone, id)
	}
	if len(gone) > 0 {
		t.emit(about, events.Collected{Effects: gone, Horizon: t.in.At})
	}
	return nil
}

// horizon is when nothing can refer to a terminal record any more: binding and
// task have expired, and the service has forgotten the key. Zero for a record
// that is not terminal. It changes with the record alone: no task changes its
// expiry.
func (s *State) horizon(e *Effect) events.Instant {
	if e == nil || !e.over() {
		return 0
	}
	at := max(e.Prepared.Binding.ExpiresAt, e.UpdatedAt)
	if task := s.Task(e.Tenant, e.TaskID()); task != nil {
		at = max(at, task.ExpiresAt)
	}
	if e.Claim != nil {
		at = max(at, e.Claim.IdempotencyUntil, e.Claim.deadline())
	}
	return at
}

// past gives the effects that are over, those first whose horizon passes first, each with the
// key of an index by instant.
func (s *State) past() iter.Seq2[string, events.EffectID] {
	return func(yield func(string, events.EffectID) bool) {
		it := s.over.Iter()
		more := it.First()
		for r := range s.rows(KindHorizon, "") {
			id := events.EffectID(r.ID[8:])
			if _, held := s.effects.Get(string(id)); held { // what is in memory stands in the index there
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

// NextCollectable is when the horizon of the next terminal record passes; zero if
// there is none.
func (s *State) NextCollectable() events.Instant {
	for k := range s.past() {
		return instantOf(k)
	}
	return 0
}

// Collectable counts the terminal records whose horizon has passed at an instant.
func (s *State) Collectable(at events.Instant) (n int64) { return s.CollectableAt(at)[0] }

// CollectableAt is [State.Collectable] for each of some instants, the earliest first.
func (s *State) CollectableAt(at ...events.Instant) []int64 {
	n := make([]int64, len(at))
	last := dueKey(at[len(at)-1], "")
	for k := range s.past() {
		if k >= last {
			break
		}
		horizon := instantOf(k)
		for i := range at {
			if horizon < at[i] {
				n[i]++
			}
		}
	}
	return n
}

// Crowded reports whether three quarters of the records or of their bytes are
// used: then the ledger collects by itself. Until then everything stays to be
// looked at.
func (s *State) Crowded() bool {
	l := s.head.Limits
	return crowded(s.records, l.EffectRecords) || crowded(s.Held(), l.LiveBytes)
}

func crowded(used, limit int64) bool { return limit > 0 && used >= limit-limit/4 }
