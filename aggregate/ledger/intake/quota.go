package intake

import (
	"context"
	"maps"
	"math"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file keeps one child task from stopping its producer's queue at a full quota (invariant
// I17).

// A task's requests can be denied only while it fills at least 1/quotaShares of the quota.
const quotaShares = 10

// A search looks for a request that waits behind those of one task.
type search struct {
	through uint64 // the last request that it has read
	isFound bool   // that request belongs to another task
}

// applyQuotaRule returns the final refusal of the principal's oldest request if invariant I17
// denies it, and otherwise the ledger's. After a long search, it reports instead that the ledger
// must be asked again, because the task may have room by now.
func (w *worker) applyQuotaRule(ctx context.Context, refusal *wire.Error) (_ *wire.Error, isOutdated bool) {
	if refusal.Code != wire.QuotaExceeded || refusal.Shortfall == nil {
		return refusal, false
	}
	// The later corrections must not wait for thousands of denials (invariant I14). After an error,
	// the next call continues where this one stopped.
	_, _ = w.logStops(ctx, math.MaxUint64, batchesPerReadAhead)
	task := refusal.Shortfall.TaskID
	isFound, read := w.findOtherTask(ctx, task)
	if !isFound || !fillsQuota(w.ledger.State().Reading(), w.caller, task) {
		return refusal, false
	}
	return newQuotaDenial(refusal.Shortfall), read > maxBatchRequests
}

// decideSingly decides the next requests one at a time, for as long as invariant I17 denies them.
// Thousands may be ahead of another task's request, and [worker.processBatches] would read ahead in
// vain after each.
func (w *worker) decideSingly(ctx context.Context, removals *remover) error {
	for plan := firstPlan(w.decided); ; {
		batch, err := w.readBatch(ctx, plan)
		if len(batch) == 0 {
			return err
		}
		if err := w.markDenied(ctx, batch); err != nil {
			return err
		}
		for _, r := range batch {
			// The denial of a retry would have to be indexed before the next acceptance (invariant
			// I12).
			if ctx.Err() != nil || r.wasDenied || r.isCorrection() || r.Request.RetryOf != "" {
				return context.Cause(ctx)
			}
			r.refusal = w.acceptAlone(ctx, r)
			op, err := w.resolve(ctx, r)
			if err != nil {
				return err
			}
			if w.finish(r, op, removals); !r.hasGivenWay {
				return nil
			}
		}
		plan = plan.following(batch)
	}
}

func newQuotaDenial(s *events.Shortfall) *wire.Error {
	code := wire.BudgetExceeded
	if s.Kind == events.ShortfallLimit {
		code = wire.LimitExceeded
	}
	return &wire.Error{Code: code, Field: string(s.Unit), Shortfall: s, Message: s.Describe(events.StoredAmounts{}) +
		"; no effect was created, because the quota prepared_per_principal is full and another task's request was waiting; " +
		"publish the request again once the task has room"}
}

// findOtherTask reports whether the principal has an undecided request outside a task, and how many
// requests it has read for that. After an error, the next call continues where this one stopped.
func (w *worker) findOtherTask(ctx context.Context, task events.TaskID) (isFound bool, read int) {
	// The subtasks share the task's limits, and a request for an unknown task is going to be
	// denied.
	isOther := func(id events.TaskID) bool {
		s := w.ledger.State().Reading()
		other := s.Task(w.caller.Tenant, id)
		return other != nil && !s.Under(other, task) && s.Unread() == nil
	}
	for id := range w.restoredTasks {
		if isOther(id) {
			return true, 0
		}
	}
	found := w.resumeSearch(task)
	for plan := firstPlan(found.through); !found.isFound; {
		batch, _ := w.readBatch(ctx, plan)
		if len(batch) == 0 {
			break
		}
		for _, r := range batch {
			found.through, found.isFound = r.seq, isOther(r.task())
			read++
			if found.isFound {
				break
			}
		}
		plan = plan.following(batch)
	}
	return found.isFound, read
}

// resumeSearch returns the task's search, or a new one if the decisions have caught up with that.
func (w *worker) resumeSearch(task events.TaskID) *search {
	if w.searches == nil {
		w.searches = map[events.TaskID]*search{}
	}
	maps.DeleteFunc(w.searches, func(_ events.TaskID, s *search) bool { return s.through <= w.decided })
	if w.searches[task] == nil {
		w.searches[task] = &search{through: w.decided}
	}
	return w.searches[task]
}

// fillsQuota reports whether a producer's unadmitted effects in a task and its subtasks take at
// least 1/quotaShares of its quota.
func fillsQuota(s *aggregate.State, c aggregate.Caller, task events.TaskID) bool {
	quota := s.Head().Limits.PreparedPerPrincipal
	missing, isInside := (quota+quotaShares-1)/quotaShares, map[events.TaskID]bool{}
	count := func(e *aggregate.Effect, _ events.Instant) bool {
		if e.Tenant != c.Tenant || e.Principal != c.Principal {
			return true
		}
		id := e.TaskID()
		if _, isKnown := isInside[id]; !isKnown {
			own := s.Task(c.Tenant, id)
			isInside[id] = own != nil && s.Under(own, task)
		}
		if isInside[id] {
			missing--
		}
		return missing > 0
	}
	s.Longest(wire.StatePermitted, count)
	s.Longest(wire.StatePrepared, count)
	return quota > 0 && missing <= 0
}
