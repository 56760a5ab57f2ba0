package attention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// maxAmendments limits the length of an item. Further ones appear once these are made.
const maxAmendments = 3

// adviseOnRoom returns the amendments of tasks that make room for a group's work.
func (b *builder) adviseOnRoom(a groupAdvice) []choice {
	if !a.recommends(needsRoom) {
		return nil
	}
	effects := b.findUnreserved(a)
	all := b.adviseOnBudgets(a.group.Tenant, effects)
	for _, e := range effects {
		if c := b.adviseOnLimit(e); c.Command != "" && !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	return all[:min(len(all), maxAmendments)]
}

// findUnreserved returns the samples that have ended, and all permitted effects that a retry of the group selects.
func (b *builder) findUnreserved(a groupAdvice) (all []*aggregate.Effect) {
	for _, x := range a.samples {
		if x.effect != nil && x.effect.State.Terminal() {
			all = append(all, x.effect)
		}
	}
	b.state.Longest(wire.StatePermitted, func(e *aggregate.Effect, _ events.Instant) bool {
		if e.Tenant != a.group.Tenant || e.Operation() != a.group.Operation {
			return true
		}
		c := cmp.Or(b.state.ConcernAt(e.ID, aggregate.Wait{}, b.Now), b.state.StuckConcern(e, "", b.Now))
		if isVisible := b.caller == nil || b.state.MaySee(*b.caller, e); isVisible && c != nil && c.Cause == a.group.Cause {
			all = append(all, e)
		}
		return true
	})
	return all
}

// A demand is what the retries of all items of a tenant would reserve in each task.
type demand map[events.TaskID]*taskDemand

type taskDemand struct {
	amounts events.Amounts
	items   int
	// isPartial is set if an item has further effects, whose tasks and costs were not read.
	isPartial bool
}

// findDemand adds up the items that lack room, and those that a plain retry continues, so that each
// of them states the same budget, and that budget covers them all.
func (b *builder) findDemand(tenant events.Tenant) demand {
	if known := b.demands[tenant]; known != nil {
		return known
	}
	all := demand{}
	for _, a := range b.groups {
		takesRoom := a.recommends(needsRoom) || a.recommends(isPlainRetry)
		if a.group.Tenant != tenant || !takesRoom {
			continue
		}
		effects := b.findUnreserved(a)
		_, needs := b.sumByTask(effects)
		for id, amounts := range needs {
			if all[id] == nil {
				all[id] = &taskDemand{amounts: events.Amounts{}}
			}
			d := all[id]
			addAmounts(d.amounts, amounts)
			d.items++
			d.isPartial = d.isPartial || int64(len(effects)) < a.group.Count
		}
	}
	b.demands[tenant] = all
	return all
}

func needsRoom(r wire.Remedy) bool { return slices.Contains(r.After, wire.AfterRoom) }

func isPlainRetry(r wire.Remedy) bool { return r.Verb == wire.EffectRetry && !r.Replace }

// sumByTask returns what the effects would reserve in their tasks and those above. A parent comes
// before its child, whose budget it caps.
func (b *builder) sumByTask(effects []*aggregate.Effect) (tasks []*aggregate.Task, needs map[events.TaskID]events.Amounts) {
	needs = map[events.TaskID]events.Amounts{}
	for _, e := range effects {
		known := len(tasks)
		for t := b.state.Task(e.Tenant, e.TaskID()); t != nil; t = b.state.Task(e.Tenant, t.Parent) {
			if needs[t.ID] == nil {
				needs[t.ID], tasks = events.Amounts{}, slices.Insert(tasks, known, t)
			}
			needs[t.ID][aggregate.UnitEffects]++
			addAmounts(needs[t.ID], e.Prepared.Binding.MaxCost)
		}
	}
	return tasks, needs
}

func addAmounts(sum, more events.Amounts) {
	for unit, n := range more {
		sum[unit] = min(sum[unit]+n, events.MaxAmount)
	}
}

// adviseOnBudgets names each budget of the effects that is too small for the work of all items.
func (b *builder) adviseOnBudgets(tenant events.Tenant, effects []*aggregate.Effect) (all []choice) {
	tasks, needs := b.sumByTask(effects)
	for _, t := range tasks {
		d, text := b.findDemand(tenant)[t.ID], "if the work is wanted, raise the budget"
		statesTotal := b.caller != nil && !d.isPartial
		if statesTotal && d.items > 1 {
			text = fmt.Sprintf("if the work of all %d items that share the budget is wanted, raise it", d.items)
		}
		for _, unit := range slices.Sorted(maps.Keys(needs[t.ID])) {
			account := t.Accounts[unit]
			total := account.Spent + account.Reserved + d.amounts[unit]
			if total <= account.Max || t.Closed != nil || t.ExpiresAt <= b.Now {
				continue
			}
			if !statesTotal {
				total = 0
			}
			all = append(all, suggest(text, BudgetCommand(b.Units, t.ID, unit, total)))
		}
	}
	return all
}

// adviseOnShortfall names the budget, limit or cap that refused e, without an amount.
func (b *builder) adviseOnShortfall(e *aggregate.Effect) choice {
	if e.NotAdmitted == nil || e.NotAdmitted.Shortfall == nil {
		return suggest("see how much room the task has", hint.New("task get", "%s", e.TaskID()))
	}
	return b.adviseOnAmendment(e.NotAdmitted.Shortfall)
}

func (b *builder) adviseOnAmendment(s *events.Shortfall) choice {
	return cmp.Or(b.adviseOnLimitOf(s), suggest("make room for work that is wanted", BudgetCommand(b.Units, s.TaskID, s.Unit, 0)))
}

// adviseOnLimit names the limit or cap that refused e, if one did. It states no amount, because room also returns in time.
func (b *builder) adviseOnLimit(e *aggregate.Effect) choice {
	if e.NotAdmitted == nil || e.NotAdmitted.Shortfall == nil {
		return choice{}
	}
	return b.adviseOnLimitOf(e.NotAdmitted.Shortfall)
}

func (b *builder) adviseOnLimitOf(s *events.Shortfall) choice {
	unit := nameUnit(b.Units, s.Unit)
	if s.Kind == events.ShortfallExposure {
		return suggest("wait for unsettled effects, or raise the cap", hint.New("task amend", "%s --exposure %s=N", s.TaskID, unit))
	}
	if s.Limit == nil {
		return choice{}
	}
	window := string(s.Limit.Window)
	if s.Limit.Per != "" {
		window += "/" + string(s.Limit.Per)
	}
	amend := hint.New("task amend", "%s --limit %s=N/%s", s.TaskID, unit, window)
	if s.Limit.IsSoft() {
		amend = hint.New("task amend", "%s --approve-above %s=N/%s", s.TaskID, unit, window)
	}
	return suggest("if the work is wanted now, raise the limit", amend)
}

// BudgetCommand returns the command that sets a task's budget. A total of 0 leaves a placeholder.
func BudgetCommand(units words.Units, task events.TaskID, unit events.Unit, total int64) hint.Command {
	if total == 0 {
		return hint.New("task amend", "%s --budget %s=N", task, nameUnit(units, unit))
	}
	return hint.New("task amend", "%s --budget %s=%s", task, nameUnit(units, unit), units.Decimal(unit, total))
}

func nameUnit(units words.Units, unit events.Unit) string {
	if currency, isMoney := units.Currency(unit); isMoney {
		return currency.Code
	}
	return string(unit)
}
