package audit

import (
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// checkTaskAmended checks that the actor may amend the task, and that the new terms are consistent
// with the task's accounts and the parent task.
func (a *Audit) checkTaskAmended(ev *events.Event, d events.TaskAmended) {
	a.requireFormat3("an amendment")
	_, chain := a.books.taskWithAncestors(ev.Tenant, ev.TaskID)
	if !a.check(ruleTransitions, len(chain) > 0 && taskEndReason(chain, ev.Time) == "", IllegalTransition, "the amended task does not exist, or has ended") {
		return
	}
	t := chain[0]
	u, _ := a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator, events.RoleProducer)
	a.check(ruleAuthority, u.Role == events.RoleOperator || len(chain) > 1 && a.isOpenedBy(t, ev.Actor) && !t.Locked && a.canUseTask(chain[1], ev.Actor),
		Unauthorized, "the actor is not allowed to amend the task")
	t.Amendments, t.Locked = t.Amendments+1, t.Locked || u.Role == events.RoleOperator
	a.check(ruleChanges, d.Revision == t.Amendments+1, RevisionGap, "the amendment's revision number must be one higher than "+
		"the task's current revision")
	if len(chain) > 1 {
		a.checkWithinParent(chain[1], u, d.Budgets, d.Holders, d.ExpiresAt)
	}
	for unit, limit := range d.Budgets {
		c := t.getOrCreateAccount(unit)
		a.check(ruleBudget, limit >= c.Spent+c.Reserved && limit <= events.MaxAmount, BudgetOverdrawn, "the new budget is invalid, or is less than "+
			"the amount that the task has already spent and reserved")
		c.Max = limit
	}
	if len(d.Exposure) > 0 {
		exposure := events.Amounts{}
		maps.Copy(exposure, t.Exposure)
		maps.Copy(exposure, d.Exposure)
		t.Exposure = exposure
	}
	if d.ExpiresAt != 0 {
		a.check(ruleTransitions, d.ExpiresAt > ev.Time, IllegalTransition, "the new expiry is in the past")
		t.Expires = d.ExpiresAt
	}
	if len(d.Holders) > 0 {
		a.setHolders(ev.Tenant, t, d.Holders)
	}
	if d.Zone != nil {
		a.setZone(t, d.Zone)
	}
	if d.Limits != nil {
		a.setLimits(taskKey{ev.Tenant, ev.TaskID}, t, *d.Limits)
	}
}

// setHolders replaces the holders of a task. Each name in the list is taken to mean the user who
// currently has that name, even if the name was already among the holders.
func (a *Audit) setHolders(tenant events.Tenant, t *task, holders []events.Actor) {
	if t.Granted == nil {
		t.Granted = map[events.Actor]events.Position{}
	}
	if t.Removed == nil {
		t.Removed = map[events.Actor]events.Position{}
	}
	for name := range t.Holders {
		if !slices.Contains(holders, name) {
			delete(t.Holders, name)
			t.Removed[name] = a.at
		}
	}
	for _, name := range holders {
		a.check(ruleAuthority, strings.HasPrefix(string(name), string(tenant)+"/"), Unauthorized, "one of the task's holders belongs to a different tenant")
		if !a.canUseTask(t, name) {
			t.Holders[name], t.Granted[name] = a.rules.currentGeneration(name), a.at
		}
	}
}

// wasHolderRemovedAfter reports whether the named holder was removed from the task, or from any of
// its ancestors, after the given log position.
func (a *Audit) wasHolderRemovedAfter(t *task, name events.Actor, pos events.Position) bool {
	_, ancestors := a.books.taskWithAncestors(t.Tenant, t.Parent)
	return pos.Less(t.Removed[name]) || slices.ContainsFunc(ancestors, func(t *task) bool { return pos.Less(t.Removed[name]) })
}
