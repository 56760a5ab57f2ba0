package words

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The count of a task's waiting effects reads at most this many pages for each state.
const maxWaitingPages, waitingPageRows = 40, 500

// AmendmentWarnings describes the waiting work that an amendment of the task does not affect, with the
// remedies. Each remedy is a further line of its warning. `list` answers effect.list.
func (u Units) AmendmentWarnings(before *wire.Task, r *wire.TaskAmendRequest, list func(wire.ListRequest) (wire.List[wire.Effect], error)) (all []string) {
	task := " --task " + ShellWord(string(before.TaskID))
	if units := tightenedUnits(before, r); len(units) > 0 {
		w := countWaiting(list, before.TaskID, func(x *wire.Effect) bool {
			return slices.ContainsFunc(units, func(unit events.Unit) bool { return unit == aggregate.UnitEffects || x.MaxCost[unit] > 0 })
		}, wire.StateAdmitted)
		if w.count > 0 || w.isPartial {
			all = append(all, "a new or lower limit or budget does not stop work that is already admitted, so "+u.describeWaiting(w)+" can still be sent\n"+
				"to hold that work and block new requests, an operator can run: effectd pause"+task+" --reason amended\n"+
				"before you resume, revoke the steps that must never be sent; to list the work, run: effectd list --state admitted --subtasks"+task)
		}
	}
	if until, err := events.ParseTime(r.ExpiresAt); err == nil && until > before.ExpiresAt {
		w := countWaiting(list, before.TaskID, func(x *wire.Effect) bool { return x.ExpiresAt < until }, wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted)
		if w.count > 0 || w.isPartial {
			all = append(all, "extending a task does not extend its waiting work, so "+u.describeWaiting(w)+" will still expire at "+
				max(w.lastExpiry, before.ExpiresAt).Time().Format(time.RFC3339)+" or earlier, unless sent\n"+
				"once submitted work has expired, an operator can continue it, unless its producer set the expiry: effectd retry --cause expired"+task)
		}
		if w.subtask != "" {
			all = append(all, "some of that work is in subtasks, such as "+ShellWord(string(w.subtask))+", which must each be extended and retried in the same way")
		}
	}
	return all
}

// tightenedUnits returns the units that get a new or lower limit or exposure cap, or a lower budget.
func tightenedUnits(t *wire.Task, r *wire.TaskAmendRequest) (units []events.Unit) {
	for unit, n := range r.Budgets {
		if n < t.Budgets[unit].Max {
			units = append(units, unit)
		}
	}
	for unit, n := range r.Exposure {
		if old, isCapped := t.Exposure[unit]; !isCapped || n < old {
			units = append(units, unit)
		}
	}
	if r.Limits == nil {
		return units
	}
	for _, l := range *r.Limits {
		if !slices.ContainsFunc(t.Limits, func(old wire.LimitStatus) bool { return old.SameCounter(l) && old.Max <= l.Max }) {
			units = append(units, l.Unit)
		}
	}
	return units
}

// waitingWork sums up unsent effects of a task and its descendants.
type waitingWork struct {
	count      int
	sum        events.Amounts
	lastExpiry events.Instant
	subtask    events.TaskID // of any effect that is not in the task itself
	isPartial  bool          // there may be more
}

func countWaiting(list func(wire.ListRequest) (wire.List[wire.Effect], error), task events.TaskID, selects func(*wire.Effect) bool, states ...wire.State) waitingWork {
	w, seen := waitingWork{sum: events.Amounts{}}, map[events.EffectID]bool{}
	for _, state := range states {
		r := wire.ListRequest{State: string(state), TaskID: task, Subtasks: true, Limit: waitingPageRows}
		for range maxWaitingPages {
			page, err := list(r)
			if err != nil {
				w.isPartial = true
				return w
			}
			for i := range page.Items {
				if x := &page.Items[i]; selects(x) && !seen[x.EffectID] {
					seen[x.EffectID] = true
					w.add(x, task)
				}
			}
			r.Cursor = page.Cursor
			if r.Cursor == "" {
				w.isPartial = w.isPartial || slices.Contains(page.MayOmit, wire.OmitsRestricted)
				break
			}
		}
		w.isPartial = w.isPartial || r.Cursor != ""
	}
	return w
}

func (w *waitingWork) add(x *wire.Effect, task events.TaskID) {
	w.count, w.lastExpiry = w.count+1, max(w.lastExpiry, x.ExpiresAt)
	for unit, n := range x.MaxCost {
		w.sum[unit] = min(w.sum[unit]+n, events.MaxAmount)
	}
	if x.TaskID != task {
		w.subtask = x.TaskID
	}
}

func (u Units) describeWaiting(w waitingWork) string {
	if w.count == 0 {
		return "any waiting effects, which could not be counted,"
	}
	text := Count(w.count, "waiting effect", "waiting effects")
	if len(w.sum) > 0 {
		text += " for " + u.FormatCost(w.sum)
	}
	if w.isPartial {
		return "at least " + text
	}
	return text
}
