package attention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxAmendments limits the length of an item. Further ones appear once these are made.
const maxAmendments = 3

// adviseOnRoom returns the amendments of tasks that make room for a group's work.
func (b *builder) adviseOnRoom(a groupAdvice) []choice {
	if !a.recommends(func(r wire.Remedy) bool { return slices.Contains(r.After, wire.AfterRoom) }) {
		return nil
	}
	effects := b.findUnreserved(a)
	all := b.adviseOnBudgets(effects, b.caller != nil && int64(len(effects)) >= a.group.Count)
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

// adviseOnBudgets names each budget that is too small for all the effects. A parent comes before its child,
// whose budget it caps.
func (b *builder) adviseOnBudgets(effects []*aggregate.Effect, statesTotals bool) (all []choice) {
	var tasks []*aggregate.Task
	needs := map[events.TaskID]events.Amounts{}
	for _, e := range effects {
		known := len(tasks)
		for t := b.state.Task(e.Tenant, e.TaskID()); t != nil; t = b.state.Task(e.Tenant, t.Parent) {
			if needs[t.ID] == nil {
				needs[t.ID], tasks = events.Amounts{}, slices.Insert(tasks, known, t)
			}
			needs[t.ID][aggregate.UnitEffects]++
			for unit, n := range e.Prepared.Binding.MaxCost {
				needs[t.ID][unit] = min(needs[t.ID][unit]+n, events.MaxAmount)
			}
		}
	}
	for _, t := range tasks {
		for _, unit := range slices.Sorted(maps.Keys(needs[t.ID])) {
			account := t.Accounts[unit]
			total := account.Spent + account.Reserved + needs[t.ID][unit]
			if total <= account.Max || t.Closed != nil || t.ExpiresAt <= b.Now {
				continue
			}
			if !statesTotals {
				total = 0
			}
			all = append(all, choice{Text: "if the work is wanted, raise the budget", Command: BudgetCommand(b.Units, t.ID, unit, total)})
		}
	}
	return all
}

// adviseOnShortfall names the budget, limit or cap that refused e, without an amount.
func (b *builder) adviseOnShortfall(e *aggregate.Effect) choice {
	if e.NotAdmitted == nil || e.NotAdmitted.Shortfall == nil {
		return choice{Text: "see how much room the task has", Command: "effectd task get " + words.ShellWord(string(e.TaskID()))}
	}
	return b.adviseOnAmendment(e.NotAdmitted.Shortfall)
}

func (b *builder) adviseOnAmendment(s *events.Shortfall) choice {
	return cmp.Or(b.adviseOnLimitOf(s), choice{Text: "make room for work that is wanted", Command: BudgetCommand(b.Units, s.TaskID, s.Unit, 0)})
}

// adviseOnLimit names the limit or cap that refused e, if one did. It states no amount, because room also returns in time.
func (b *builder) adviseOnLimit(e *aggregate.Effect) choice {
	if e.NotAdmitted == nil || e.NotAdmitted.Shortfall == nil {
		return choice{}
	}
	return b.adviseOnLimitOf(e.NotAdmitted.Shortfall)
}

func (b *builder) adviseOnLimitOf(s *events.Shortfall) choice {
	if s.Kind == events.ShortfallExposure {
		return choice{Text: "wait for unsettled effects, or raise the cap", Command: amendCommand(b.Units, s.TaskID, "exposure", s.Unit, "N")}
	}
	if s.Limit == nil {
		return choice{}
	}
	flag, value := "limit", "N/"+string(s.Limit.Window)
	if s.Limit.IsSoft() {
		flag = "approve-above"
	}
	if s.Limit.Per != "" {
		value += "/" + string(s.Limit.Per)
	}
	return choice{Text: "if the work is wanted now, raise the limit", Command: amendCommand(b.Units, s.TaskID, flag, s.Unit, value)}
}

// BudgetCommand returns the command that sets a task's budget. A total of 0 leaves a placeholder.
func BudgetCommand(units words.Units, task events.TaskID, unit events.Unit, total int64) string {
	if total == 0 {
		return amendCommand(units, task, "budget", unit, "N")
	}
	return amendCommand(units, task, "budget", unit, units.Decimal(unit, total))
}

func amendCommand(units words.Units, task events.TaskID, flag string, unit events.Unit, value string) string {
	name := string(unit)
	if currency, isMoney := units.Currency(unit); isMoney {
		name = currency.Code
	}
	return fmt.Sprintf("effectd task amend %s --%s %s=%s", words.ShellWord(string(task)), flag, name, value)
}
