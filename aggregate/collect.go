package aggregate

import (
	"iter"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// MaxCollected is the maximum number of records that one decision removes. The limit keeps the
// decision fast and the resulting event small.
const MaxCollected = 256

// decide removes terminal records whose retention period has ended (see [State.retentionHorizon]),
// starting with the oldest. Open and unknown effects, and effects with an open contradiction, are
// never removed.
func (c Collect) decide(t *draft) *wire.Error {
	about := systemSubject
	if c.Caller != (Caller{}) {
		if _, refusal := t.requireUser(c.Caller, events.RoleOperator); refusal != nil {
			return refusal
		}
		about.actor = c.Actor()
	}
	var gone, retained []events.EffectID
	end := dueKey(t.in.At, "")
	for k, id := range t.s.effectsByHorizon() {
		if k >= end || len(gone) == min(c.Limit, MaxCollected) || len(retained) == maxRetained {
			break
		}
		switch e := t.s.Effect(id); {
		case t.s.isKeptForDoubt(e):
		case t.s.jobRetention(e) < t.in.At:
			gone = append(gone, id)
		case t.s.Format() >= 4:
			retained = append(retained, id)
		}
	}
	for _, id := range retained {
		e := t.s.Effect(id)
		t.emitEffectEvent(e, events.SystemActor, events.Retained{Until: t.s.jobRetention(e)})
	}
	if len(gone) > 0 {
		t.emit(about, events.Collected{Effects: gone, Horizon: t.in.At})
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

// Collectable returns the number of terminal records that are old enough to be collected at the
// given time, up to [MaxCollectableCount].
func (s *State) Collectable(at events.Instant) (n int64) { return s.CollectableAt(at)[0] }

// MaxCollectableCount is where a count of the collectable records stops, because it reads a row for
// each.
const MaxCollectableCount = 1_000_000

// CollectableAt returns [State.Collectable] for each of the given instants, which must be in
// ascending order.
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
