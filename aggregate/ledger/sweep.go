package ledger

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// sweepLimit is the maximum number of effects that a single sweep can change. The limit keeps a
// sweep from delaying other commands when many effects end at the same time.
const sweepLimit = 32

// Sweep periodically checks for expirations, lost dispatchers, interrupted reconciliation attempts
// and effects that are no longer authorized, and records them in the log. It sleeps while nothing
// is due, and runs until ctx is canceled.
func (l *Ledger) Sweep(ctx context.Context, every time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	r := &recheck{sampled: -1, searched: -1} // the effects are rechecked once at startup
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		for l.sweepOnce(ctx, r) {
		}
		l.searchBacklog(ctx, r, every)
		for l.collectOnce(ctx) {
		}
		if every < wait.IdleInterval {
			wait.WhileIdle(ctx, l.Adopted, func() bool { return !l.needsSweepSoon(r) })
		}
	}
}

// needsSweepSoon reports whether a sweep or a collection is due within [wait.IdleInterval].
func (l *Ledger) needsSweepSoon(r *recheck) bool {
	state := l.State()
	now, _ := l.Now()
	r.noticeExpiredTasks(state, now)
	soon := now.Add(wait.IdleInterval)
	if r.searched != state.Head().Retractions || isSweepDue(state, soon) {
		return true
	}
	if !state.Crowded() {
		return false
	}
	next := state.NextCollectable()
	return next != 0 && next <= soon
}

// collectOnce garbage-collects one batch of records if the state is near its capacity. It reports
// whether more records may be collectable.
func (l *Ledger) collectOnce(ctx context.Context) bool {
	state := l.State()
	now, trusted := l.Now()
	if !trusted || l.Distrusted() != "" || !state.Crowded() {
		return false
	}
	if next := state.NextCollectable(); next == 0 || next >= now {
		return false
	}
	o, err := l.Do(ctx, events.SystemActor, aggregate.Collect{Limit: aggregate.MaxCollected})
	return err == nil && len(o.Events) > 0
}

// sweepOnce runs one sweep, and reports whether more work is already due.
func (l *Ledger) sweepOnce(ctx context.Context, r *recheck) bool {
	now, trusted := l.Now()
	if !trusted || l.Distrusted() != "" {
		return false
	}
	r.noticeExpiredTasks(l.State(), now)
	if retractions := l.State().Head().Retractions; r.sampled != retractions || len(l.canceledRuns) > 0 {
		if !l.startRecheck(ctx, r, retractions) {
			return false
		}
	} else if isSweepDue(l.State(), now) {
		if _, err := l.submitSweep(ctx, aggregate.Sweep{Limit: sweepLimit}); err != nil {
			return false
		}
	}
	return l.State().Reading().IsSweepDue(now)
}

const (
	// maxUnstoredSweeps is how many full sweeps the projection's store may lag. Their events are more than it
	// collects before it writes, and fewer than make it stop applying entries.
	maxUnstoredSweeps = 192
	// A sweep waits for the store at most maxStorePolls times for storePollInterval.
	maxStorePolls     = 100
	storePollInterval = 10 * time.Millisecond
)

// submitSweep runs a sweep. The writer can end an evicted backlog faster than the projection stores the
// results, which would delay every query and fill the memory, so it first lets the store catch up.
func (l *Ledger) submitSweep(ctx context.Context, c aggregate.Sweep) (Outcome, error) {
	if len(l.fullSweeps) == maxUnstoredSweeps {
		for range maxStorePolls {
			if !l.isUnstored(l.fullSweeps[0]) || !wait.For(ctx, storePollInterval) {
				break
			}
		}
		l.fullSweeps = l.fullSweeps[1:]
	}
	o, err := l.Do(ctx, events.SystemActor, c)
	if err == nil && len(o.Events) >= sweepLimit && o.State.EvictedBacklog() > 0 {
		l.fullSweeps = append(l.fullSweeps, o.State.Seq())
	}
	return o, err
}

func (l *Ledger) isUnstored(seq uint64) bool {
	stored := l.cfg.Snapshot()
	if stored == nil {
		return false
	}
	last, _ := stored.At()
	return last < seq
}

// isSweepDue is also true if that cannot be read, because a command makes the writer use the newest snapshot.
func isSweepDue(s *aggregate.State, at events.Instant) bool {
	s = s.Reading()
	return s.IsSweepDue(at) || s.Unread() != nil
}
