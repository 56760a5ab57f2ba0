package holdreason

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file reports the waits of single resources, which only the leader's dispatcher knows.

// A resourceWait is a resource's own hold, or the delay that the service has requested for it.
type resourceWait struct {
	HeldBy wire.HeldBy    `json:"held_by"`
	Since  events.Instant `json:"since"`
}

// resourceWaits has the waiting resources of one route, by their normalized names.
type resourceWaits map[string]resourceWait

func (all resourceWaits) of(resource string) resourceWait {
	if len(all) == 0 {
		return resourceWait{}
	}
	return all[operation.NormalizeKey(resource)]
}

// Has implements [aggregate.Wait.HeldResources].
func (all *resourceWaits) Has(resource string) bool { return all.of(resource).HeldBy != "" }

// lasting returns the waits that have outlasted the grace period.
func (all resourceWaits) lasting(now events.Instant) resourceWaits {
	found := resourceWaits{}
	for name, w := range all {
		if now.Sub(w.Since) >= aggregate.AttentionGrace {
			found[name] = w
		}
	}
	return found
}

// localResourceWaits returns the waits of the resources on e's route. e may be nil.
func (h *Annotator) localResourceWaits(e *aggregate.Effect) resourceWaits {
	all := resourceWaits{}
	if e != nil {
		h.EachHeldResource(e, func(name string, heldBy wire.HeldBy, since events.Instant) { all[name] = resourceWait{heldBy, since} })
	}
	return all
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
