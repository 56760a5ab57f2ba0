package console

import (
	"cmp"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A budget describes how much of one unit a task and its descendants have used.
type budget struct {
	Task events.TaskID
	Unit events.Unit
	wire.Budget
}

// Percent returns the percentage of the budget that is spent or reserved.
func (b budget) Percent() int64 { return percent(b.Spent+b.Reserved, b.Max) }

// SpentPercent returns the percentage that is spent, excluding reservations.
func (b budget) SpentPercent() int64 { return percent(b.Spent, b.Max) }

// Left returns the amount that is neither spent nor reserved. An overrun makes it negative.
func (b budget) Left() int64 { return b.Max - b.Spent - b.Reserved }

// IsCapped reports whether an ancestor task has less remaining budget than the task itself.
func (b budget) IsCapped() bool { return b.Available < b.Left() }

func percent(part, of int64) int64 {
	if of <= 0 {
		return 0
	}
	return int64(100 * float64(part) / float64(of))
}

// budgetWarnPercent is the percentage of a budget that must be used before the console warns about
// it.
const budgetWarnPercent = 80

// sortedBudgets returns all of a task's budgets, sorted by unit. The budget that limits the number
// of effects comes last.
func sortedBudgets(t *wire.Task) (all []budget) {
	for _, u := range slices.Sorted(maps.Keys(t.Budgets)) {
		all = append(all, budget{t.TaskID, u, t.Budgets[u]})
	}
	slices.SortStableFunc(all, func(a, b budget) int { return compareTrueFirst(a.Unit != effectCountUnit, b.Unit != effectCountUnit) })
	return all
}

// lowBudgets returns the nearly exhausted budgets of all open tasks, highest usage first.
func (v *userRequest) lowBudgets() (all []budget) {
	s := v.state()
	s.EachOpenTask(v.now(), func(t *aggregate.Task) bool {
		for unit, a := range t.Accounts {
			b := budget{t.ID, unit, wire.Budget{Max: a.Max, Spent: a.Spent, Reserved: a.Reserved}}
			if b.Percent() >= budgetWarnPercent && v.canSeeTask(t) && !v.hasEnded(t.ID) {
				all = append(all, b)
			}
		}
		return true
	})
	slices.SortFunc(all, func(a, b budget) int {
		return cmp.Or(cmp.Compare(b.Percent(), a.Percent()), cmp.Compare(a.Task, b.Task), cmp.Compare(a.Unit, b.Unit))
	})
	return all
}

// taskAndAncestors looks up a task in the user's tenant and returns it followed by all of its
// ancestors. The result includes tasks that the user is not allowed to see.
func (v *userRequest) taskAndAncestors(id events.TaskID) (chain []*aggregate.Task) {
	for s := v.state(); id != ""; {
		t := s.Task(v.who.Tenant, id)
		if t == nil {
			break
		}
		chain, id = append(chain, t), t.Parent
	}
	return chain
}

// hasEnded reports whether a task or one of its ancestors is closed or has expired.
func (v *userRequest) hasEnded(id events.TaskID) bool {
	now := v.now()
	return slices.ContainsFunc(v.taskAndAncestors(id), func(t *aggregate.Task) bool { return t.Closed != nil || t.ExpiresAt <= now })
}

// limitPercent returns a limit's usage as a percentage, or 0 if the usage is unknown.
func limitPercent(l wire.LimitStatus) int64 {
	if l.LimitUse == nil {
		return 0
	}
	return percent(l.Used, l.Max)
}

// describeLifters describes the approvals that lift a soft limit or a business key, such as "2
// approvals from group finance". It returns "" if neither a number nor a group is set.
func describeLifters(approvals int, group string) string {
	if approvals == 0 && group == "" {
		return ""
	}
	text := words.Count(max(approvals, 1), "approval", "approvals")
	if group != "" {
		text += " from group " + escapeForDisplay(group)
	}
	return text
}

// nearlyReachedLimits returns the hard limits that open tasks are close to reaching, highest usage
// first.
func (v *userRequest) nearlyReachedLimits() (all []wire.LimitStatus) {
	s, now := v.state(), v.now()
	s.EachOpenTask(now, func(t *aggregate.Task) bool {
		for _, l := range s.LimitStatuses(t, now, aggregate.LimitScope{}) {
			if !l.IsSoft() && limitPercent(l) >= budgetWarnPercent && v.canSeeTask(t) && !v.hasEnded(t.ID) {
				all = append(all, l)
			}
		}
		return true
	})
	slices.SortStableFunc(all, func(a, b wire.LimitStatus) int { return cmp.Compare(limitPercent(b), limitPercent(a)) })
	return all
}
