package dispatcher

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lets a new leader restore the holds of resources and tasks (invariant D24).
//
// It reads the results in the latest entries of the log. Other traffic can push a hold's failures
// out of those, so it adds the effects that have been unknown since before them. Their tasks and
// resources may have been answered in between. Such a hold ends with its first test, which is due
// at once.
//
// The log does not show a resume that recorded no event, so a hold that it ended can return in the same way.

// These limit the read of the log.
const (
	recentEvents  = 8192
	recentBytes   = 16 << 20
	recentPage    = 128 // entries
	recentTimeout = 5 * time.Second
)

// maxEarlierFailures limits the unknown effects from before the recent entries.
const maxEarlierFailures = 16384

func (d *Dispatcher) awaitsRestore() bool {
	return d.cfg.ReadLog != nil && !d.restored.Load() && d.isLeader()
}

// restoreHoldsOncePerTerm does nothing unless this process has become the leader since the last
// call. Only the scan calls it.
func (d *Dispatcher) restoreHoldsOncePerTerm(ctx context.Context) {
	if term := d.roleChanged(); term != d.term || !d.isLeader() {
		d.term = term
		d.restored.Store(false)
	}
	if !d.awaitsRestore() {
		return
	}
	d.cfg.AwaitReady(ctx) // by then, the state has the results of the previous leader
	d.restoreHolds(ctx, d.ledger.State().Reading())
	d.restored.Store(d.isLeader())
	d.scheduler.Reassign(d.ledgerTime(d.cfg.Now()))
}

func (d *Dispatcher) restoreHolds(ctx context.Context, s *aggregate.State) {
	canHold := map[events.OperationName]bool{}
	for _, o := range s.Operations() {
		if s.PacingOf(o.Contract).HoldAfter > 0 {
			canHold[o.Contract.Name] = true
		}
	}
	if len(canHold) == 0 {
		return
	}
	results, err := d.readRecentResults(ctx, s.Seq(), canHold)
	if err != nil && ctx.Err() == nil {
		d.cfg.Logger.Warn("cannot read all recent results; a failing resource or task may fail again before it is held", "error", err)
	}
	now := d.cfg.Now()
	ledgerNow, seen := d.ledgerTime(now), map[events.EffectID]bool{}
	add := func(sends []scheduler.PastSend, e *aggregate.Effect, settledAt events.Instant) []scheduler.PastSend {
		r, at, isSend := firstResult(e, settledAt)
		if !isSend || seen[e.ID] || !canHold[e.Operation()] {
			return sends
		}
		seen[e.ID] = true
		ticket := scheduler.Ticket{Operation: e.Operation(), Route: routeOf(s, e), Tenant: e.Tenant, Task: e.TaskID(),
			Resource: e.Prepared.Binding.Resource, IsTest: e.Claim.ResourceTest}
		return append(sends, scheduler.PastSend{Ticket: ticket, Result: sendResult(s, e, r), At: now.Add(at.Sub(ledgerNow))})
	}
	var earlier, recent []scheduler.PastSend
	for _, r := range results {
		recent = add(recent, s.Effect(r.id), r.at)
	}
	var unknown []*aggregate.Effect
	s.EnteredSince(wire.StateUnknown, ledgerNow.Add(-scheduler.FailuresKeptFor), func(e *aggregate.Effect, _ events.Instant) bool {
		unknown = append(unknown, e)
		return true
	})
	for _, e := range unknown[max(0, len(unknown)-maxEarlierFailures):] {
		earlier = add(earlier, e, 0)
	}
	d.applyLoggedResumes(s)
	if holds := d.scheduler.Restore(earlier, recent); holds > 0 {
		d.cfg.Logger.Info("restored the holds of resources and tasks from recent results; each is due for a test", "holds", holds)
	}
}

// A loggedResult is a `settled` or `unknown` event.
type loggedResult struct {
	id events.EffectID
	at events.Instant
}

// readRecentResults returns the results of the given operations in the latest entries up to `last`,
// in the order of the log. After an error, it returns those that it has read, which are the latest.
func (d *Dispatcher) readRecentResults(ctx context.Context, last uint64, of map[events.OperationName]bool) (results []loggedResult, _ error) {
	ctx, cancel := context.WithTimeout(ctx, recentTimeout)
	defer cancel()
	for count, size := 0, 0; last > 0 && count < recentEvents && size < recentBytes; {
		first := last - min(last, recentPage) + 1
		var page []loggedResult
		for next := first; next <= last; {
			entries, err := d.cfg.ReadLog(ctx, next, int(last-next+1))
			if len(entries) == 0 {
				return results, cmp.Or(err, fmt.Errorf("the log has no entry %d", next))
			}
			for _, entry := range entries {
				for _, ev := range entry.Events {
					if (ev.Type == events.TypeSettled || ev.Type == events.TypeUnknown) && of[ev.Operation] {
						page = append(page, loggedResult{ev.EffectID, ev.Time})
					}
				}
				next, count, size = entry.Seq+1, count+len(entry.Events), size+len(entry.Body)
			}
		}
		results, last = append(page, results...), first-1
	}
	return results, nil
}

// firstResult returns the result with which the send of e ended, and its time. The boolean result is
// false if there was no send, or if the result says nothing about the service. e may be nil.
func firstResult(e *aggregate.Effect, settledAt events.Instant) (r aggregate.Result, at events.Instant, isSend bool) {
	switch {
	case e == nil || e.Claim == nil || e.IsCall():
	case e.Unknown != nil:
		u := e.Unknown
		r = aggregate.Result{Outcome: events.OutcomeUnknown, Reason: u.Reason, Evidence: *cmp.Or(u.Evidence, new(events.Evidence))}
		isNodeFault := u.Reason == events.ReasonDispatcherLost || u.Reason == events.ReasonShutdown || u.Reason == events.ReasonHistoryMissing
		return r, u.Since, !isNodeFault
	case e.Settled != nil:
		x := e.Settled
		return aggregate.Result{Outcome: x.Outcome, Reason: x.Reason, Evidence: x.Evidence, Retry: x.Retry, RetryAfterMS: x.RetryAfterMS}, settledAt, true
	}
	return r, 0, false
}
