package holdreason

import (
	"context"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file reports the waits of single resources and tasks, which only the leader's dispatcher knows.

// An ownWait is the hold of a resource or a task, or the delay that the service has requested for it.
type ownWait struct {
	HeldBy wire.HeldBy    `json:"held_by"`
	Since  events.Instant `json:"since"`
}

func (w ownWait) isLasting(now events.Instant) bool {
	return w.HeldBy != "" && now.Sub(w.Since) >= aggregate.AttentionGrace
}

// taskWaits has the waiting tasks of one route.
type taskWaits map[events.TaskID]ownWait

// resourceWaits has the waiting resources of one route, by their normalized names.
type resourceWaits map[string]ownWait

func (all resourceWaits) of(resource string) ownWait {
	if len(all) == 0 {
		return ownWait{}
	}
	return all[operation.NormalizeKey(resource)]
}

// Has implements [aggregate.Wait.HeldResources].
func (all *resourceWaits) Has(resource string) bool { return all.of(resource).HeldBy != "" }

// lasting returns the waits that have outlasted the grace period.
func (all resourceWaits) lasting(now events.Instant) resourceWaits {
	found := resourceWaits{}
	for name, w := range all {
		if w.isLasting(now) {
			found[name] = w
		}
	}
	return found
}

// ownHolds returns this dispatcher's holds of the resources and tasks on e's route. e may be nil.
func (h *Annotator) ownHolds(e *aggregate.Effect) []wire.Hold {
	if e == nil || h.Holds == nil {
		return nil
	}
	return h.Holds(e)
}

func (h *Annotator) localWaits(e *aggregate.Effect) (resourceWaits, taskWaits) {
	resources, tasks := resourceWaits{}, taskWaits{}
	for _, hold := range h.ownHolds(e) {
		if hold.TaskID != "" {
			tasks[hold.TaskID] = ownWait{hold.HeldBy, hold.Since}
		} else {
			resources[hold.Resource] = ownWait{hold.HeldBy, hold.Since}
		}
	}
	return resources, tasks
}

// FailsAlone returns a predicate for the effects of s, which may be stand-ins. It reports whether an
// effect's task or resource is held, although the service has answered others since, and its version
// is not held. The predicate is not safe for concurrent use.
func (h *Annotator) FailsAlone(ctx context.Context, s *aggregate.State) func(*aggregate.Effect) bool {
	load := sync.OnceValues(func() (map[route]*aggregate.Effect, heldEffectsReply) { return h.askAboutRoutes(ctx, s) })
	return func(e *aggregate.Effect) bool {
		if e == nil || e.Permit == nil || s.AdmittedCount() == 0 || s.IsHeld(e) {
			return false
		}
		oldest, reasons := load()
		asked := oldest[routeOf(e)]
		if asked == nil {
			return false
		}
		if reasons.Tasks[asked.ID][e.TaskID()].HeldBy == wire.HeldByFailing { // such a hold needs another's answer
			return true
		}
		own := reasons.Resources[asked.ID].of(e.Prepared.Binding.Resource)
		return own.HeldBy == wire.HeldByFailing && own.Since <= s.ProgressOf(e.Operation()).At
	}
}

// isServiceWait reports whether a reason applies to all resources, and so hides their own.
func isServiceWait(by wire.HeldBy) bool {
	return by == wire.HeldByFailing || by == wire.HeldByUnreachable || by == wire.HeldByCredential
}

// addCohort adds a cohort of several effects to a backlog. `rest` is the reason of those whose resources do not wait.
func addCohort(backlog []wire.Held, s *aggregate.State, c aggregate.Cohort, rest wire.Held, waits resourceWaits) []wire.Held {
	counts := map[wire.HeldBy]int64{}
	if len(waits) > 0 && !isServiceWait(rest.HeldBy) {
		for item := range s.Items(c) {
			if by := waits.of(item.Resource).HeldBy; by != "" {
				counts[by]++
				rest.Effects--
			}
		}
	}
	name := c.Effect.Operation()
	for _, held := range []wire.Held{rest, {Operation: name, HeldBy: wire.HeldByRetryAfter, Effects: counts[wire.HeldByRetryAfter]},
		{Operation: name, HeldBy: wire.HeldByFailing, Effects: counts[wire.HeldByFailing], Detail: words.ResourceHold(name)}} {
		if held.HeldBy != "" && held.Effects > 0 {
			backlog = wire.AddHeld(backlog, held)
		}
	}
	return backlog
}

// CountFailing counts each operation's effects that wait with `held_by: failing`.
func (h *Annotator) CountFailing() map[events.OperationName]int64 {
	counts := map[events.OperationName]int64{}
	if h.State().AdmittedCount() == 0 {
		return counts
	}
	for _, held := range h.lookUpReasons(context.Background(), heldEffectsQuery{Backlog: true}).Backlog {
		if held.HeldBy == wire.HeldByFailing {
			counts[held.Operation] = held.Effects
		}
	}
	return counts
}
