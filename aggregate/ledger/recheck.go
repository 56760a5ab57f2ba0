package ledger

import (
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// This file records the end of the effects that a change to the rules has stopped. None of them can be claimed in
// the meantime, but they keep their budgets and business keys.

const (
	// The search of an evicted backlog takes one part in searchShare of the time, except after a change of the policy.
	searchShare = 10
	// searchStep is how many effects the search examines between two looks at the clock.
	searchStep = 64
	// maxCanceledRuns is how many canceled runs can wait for the sweeper. The search finds the effects of further ones.
	maxCanceledRuns = 1024
	// The look for expired tasks visits every task with waiting effects, so it becomes rarer as they grow in number.
	lookDelayPerTask = time.Millisecond
)

// A recheck is the progress of the sweeper. Its numbers are values of [aggregate.Head.Retractions].
type recheck struct {
	sampled  int64 // the effects in memory and the oldest of each group have been checked
	searched int64 // all effects have been checked
	// A search that began at the value `searching` and the revision `policy` continues at `next`. Only a change of the
	// policy restarts it, because frequent restarts would starve the newest effects.
	searching int64
	policy    int64
	next      events.EffectID
	// tasksDue is when [recheck.noticeExpiredTasks] looks again.
	tasksDue events.Instant
}

// noticeExpiredTasks asks for a recheck if a task has expired before its waiting effects.
func (r *recheck) noticeExpiredTasks(s *aggregate.State, now events.Instant) {
	if now < r.tasksDue {
		return
	}
	var delay time.Duration
	s.EachOpenTask(now, func(*aggregate.Task) bool { delay += lookDelayPerTask; return true })
	r.tasksDue = now.Add(max(delay, wait.IdleInterval))
	if s.Reading().HasOutlivedTask(now) {
		r.sampled, r.searched = -1, -1
	}
}

// noteCanceledRun tells the sweeper if the command, which has just been accepted, cancels a run.
func (l *Ledger) noteCanceledRun(c aggregate.Command) {
	if cancel, isCancel := c.(aggregate.CancelRun); isCancel {
		select {
		case l.canceledRuns <- cancel:
		default:
		}
	}
}

// startRecheck reacts to a change of the rules, and reports whether it succeeded.
func (l *Ledger) startRecheck(ctx context.Context, r *recheck, retractions int64) bool {
	var canceled []aggregate.CancelRun
	for range len(l.canceledRuns) {
		canceled = append(canceled, <-l.canceledRuns)
	}
	state := l.State().Reading()
	if state.EvictedBacklog() == 0 {
		if _, err := l.sweepFrom(ctx, aggregate.Sweep{}, 0); err != nil {
			return false
		}
		*r = recheck{sampled: retractions, searched: retractions}
		l.appliedPolicy.Store(policyRevision(state))
		return true
	}
	// If a sample or a run cannot be read, the search finds its effects later.
	samples := state.RecheckSamples()
	for _, c := range canceled {
		if _, err := l.sweepFrom(ctx, aggregate.Sweep{Tenant: c.Tenant, RunID: c.RunID}, 0); err != nil {
			return false
		}
	}
	for _, id := range samples {
		if now, _ := l.Now(); l.State().Reading().NeedsRecheck(id, now) {
			if _, err := l.sweepFrom(ctx, aggregate.Sweep{From: id}, sweepLimit); err != nil {
				return false
			}
		}
	}
	r.sampled = retractions
	return true
}

// sweepFrom rechecks the effects that c selects, for as long as each sweep has at least minEvents events. It
// returns the effect at which it stopped, or "" at the end.
func (l *Ledger) sweepFrom(ctx context.Context, c aggregate.Sweep, minEvents int) (events.EffectID, error) {
	c.Limit, c.Recheck = sweepLimit, true
	for {
		o, err := l.submitSweep(ctx, c)
		if err != nil {
			return c.From, err
		}
		c.From = o.Next
		if c.From == "" || len(o.Events) < minEvents {
			return c.From, nil
		}
	}
}

// searchBacklog continues the search for stopped effects, for its share of the given interval. It reads them
// outside the writer, which it involves only when it has found one.
func (l *Ledger) searchBacklog(ctx context.Context, r *recheck, interval time.Duration) {
	if r.searched == r.sampled {
		return
	}
	current := l.State()
	budget, policy := interval/searchShare, policyRevision(current)
	if l.isApplyingPolicy(current) {
		budget = interval
		if r.policy != policy {
			r.next = ""
		}
	} else if current.EvictedBacklog() > 0 {
		l.appliedPolicy.Store(policy) // spares later calls the reading of the groups
	}
	var began events.Instant
	for r.searched != r.sampled {
		now, trusted := l.Now()
		began = cmp.Or(began, now)
		if !trusted || l.Distrusted() != "" || now.Sub(began) > budget {
			return
		}
		if r.next == "" {
			r.searching, r.policy = r.sampled, policy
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
			if next, err = l.sweepFrom(ctx, aggregate.Sweep{From: next}, sweepLimit); err != nil {
				return
			}
		}
		r.next = next
		if next == "" {
			r.searched = r.searching
			l.appliedPolicy.Store(max(r.policy, l.appliedPolicy.Load()))
		}
	}
}
