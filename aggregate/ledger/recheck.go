package ledger

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wait"
)

// This file records the end of the effects that a change to the rules has stopped. None of them can be claimed in
// the meantime, so only the release of their budgets depends on how soon that happens.

const (
	// The search of an evicted backlog takes one part in searchShare of the time.
	searchShare = 10
	// searchStep is how many effects the search examines between two looks at the clock.
	searchStep = 64
)

// A recheck is the progress of the sweeper. Its numbers are values of [aggregate.Head.Retractions].
type recheck struct {
	sampled  int64 // the effects in memory and the oldest of each group have been checked
	searched int64 // all effects have been checked
	// A search that began at the value `searching` continues at `next`. It is not restarted by a later change, which
	// would starve the newest effects.
	searching int64
	next      events.EffectID
	// tasksDue is when [recheck.noticeExpiredTasks] looks again.
	tasksDue events.Instant
}

// noticeExpiredTasks asks for a recheck if a task has expired before its waiting effects.
func (r *recheck) noticeExpiredTasks(s *aggregate.State, now events.Instant) {
	if now < r.tasksDue {
		return
	}
	r.tasksDue = now.Add(wait.IdleInterval)
	if s.Reading().HasOutlivedTask(now) {
		r.sampled, r.searched = -1, -1
	}
}

// startRecheck reacts to a change of the rules, and reports whether it succeeded.
func (l *Ledger) startRecheck(ctx context.Context, r *recheck, retractions int64) bool {
	state := l.State().Reading()
	if state.EvictedBacklog() == 0 {
		if _, err := l.sweepFrom(ctx, "", 0); err != nil {
			return false
		}
		*r = recheck{sampled: retractions, searched: retractions}
		return true
	}
	// If a sample cannot be read, the search finds its group later.
	for _, id := range state.RecheckSamples() {
		if now, _ := l.Now(); l.State().Reading().NeedsRecheck(id, now) {
			if _, err := l.sweepFrom(ctx, id, sweepLimit); err != nil {
				return false
			}
		}
	}
	r.sampled = retractions
	return true
}

// sweepFrom rechecks the effects from the given ID on, for as long as each sweep has at least minEvents events. It
// returns the effect at which it stopped, or "" at the end.
func (l *Ledger) sweepFrom(ctx context.Context, from events.EffectID, minEvents int) (events.EffectID, error) {
	for {
		o, err := l.Do(ctx, events.SystemActor, aggregate.Sweep{Limit: sweepLimit, Recheck: true, From: from})
		if err != nil {
			return from, err
		}
		from = o.Next
		if from == "" || len(o.Events) < minEvents {
			return from, nil
		}
	}
}

// searchBacklog continues the search for stopped effects for about the given time. It reads them outside the
// writer, which it involves only when it has found one.
func (l *Ledger) searchBacklog(ctx context.Context, r *recheck, budget time.Duration) {
	for began := time.Now(); r.searched != r.sampled && time.Since(began) <= budget; {
		now, trusted := l.Now()
		if !trusted || l.Distrusted() != "" {
			return
		}
		if r.next == "" {
			r.searching = r.sampled
		}
		state := l.State().Reading()
		next, isFound := state.NextToRecheck(r.next, searchStep, now)
		if state.Unread() != nil {
			// The writer then uses the newest snapshot. If it fails, so does the next attempt.
			_, _ = l.Do(ctx, events.SystemActor, aggregate.ReadBarrier{})
			return
		}
		if isFound {
			var err error
			if next, err = l.sweepFrom(ctx, next, sweepLimit); err != nil {
				return
			}
		}
		r.next = next
		if next == "" {
			r.searched = r.searching
		}
	}
}
