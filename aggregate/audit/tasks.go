package audit

import (
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// maxClockLeadBeforeFormat4 is how much later than its entry a task's lifetime may have begun in log
// formats 2 and 3. effectd 0.2.0 and 0.3.0 read the clock when the request arrived, which could be
// after the batch had taken its timestamp. The bound covers the age of a batch (under a second) and
// several tolerated steps of the wall clock (5 seconds each).
const maxClockLeadBeforeFormat4 = time.Minute

// checkTaskOpened checks that a new task is consistent with its parent task, and that the user was
// allowed to open it.
func (a *Audit) checkTaskOpened(ev *events.Event, d events.TaskOpened) {
	key := taskKey{ev.Tenant, ev.TaskID}
	if !a.check(ruleUnique, a.books[key] == nil && ev.TaskID != "", DuplicateTask, "the task already exists, or its ID is missing") {
		return
	}
	u, _ := a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator, events.RoleProducer)
	a.check(ruleAuthority, d.Parent != "" || u.Role == events.RoleOperator, Unauthorized, "a root task was opened by a user who is not an operator")
	a.check(ruleTransitions, d.ExpiresAt > ev.Time, IllegalTransition, "the task had already expired when it was opened")
	for _, h := range d.Holders {
		tenant, _, _ := strings.Cut(string(h), "/")
		a.check(ruleAuthority, tenant == string(ev.Tenant), Unauthorized, "one of the task's holders belongs to a different tenant")
	}
	if d.Parent != "" {
		a.checkChildTask(ev, d, u)
	}
	if d.ExpiresInMS != 0 {
		a.requireFormat2("a task with an \"expires_in_ms\" field")
		latest := ev.Time.Add(time.Duration(d.ExpiresInMS) * time.Millisecond)
		if a.head.Format < 4 {
			latest = latest.Add(maxClockLeadBeforeFormat4)
		}
		a.check(ruleTransitions, d.ExpiresInMS > 0 && d.ExpiresAt <= latest, IllegalTransition, "the task expires later than its "+
			"\"expires_in_ms\" field allows")
	}
	if len(d.Require) > 0 {
		a.requireFormat2("a task with required guarantees")
	}
	t := &task{Tenant: ev.Tenant, Opened: a.at, Require: d.Require, Parent: d.Parent, Holders: map[events.Actor]int{}, By: ev.Actor, Opener: a.rules.currentGeneration(ev.Actor), Expires: d.ExpiresAt, Exposure: d.Exposure, Accounts: map[events.Unit]*account{}}
	for _, h := range d.Holders {
		t.Holders[h] = a.rules.currentGeneration(h)
	}
	for unit, limit := range d.Budgets {
		a.check(ruleBudget, limit >= 0 && limit <= events.MaxAmount, BudgetOverdrawn, "one of the task's budgets is not a valid amount")
		t.getOrCreateAccount(unit).Max = limit
	}
	if d.Zone != nil {
		a.setZone(t, d.Zone)
	}
	if len(d.Limits) > 0 {
		a.setLimits(key, t, d.Limits)
	}
	a.books[key] = t
}

// checkChildTask checks that a child task's budgets, holders and expiry do not go beyond what its
// parent task allows.
func (a *Audit) checkChildTask(ev *events.Event, d events.TaskOpened, opener events.User) {
	_, tasks := a.books.taskWithAncestors(ev.Tenant, d.Parent)
	if !a.check(ruleTransitions, len(tasks) > 0 && len(tasks) < aggregate.MaxTaskDepth, IllegalTransition, "the parent task does not exist, or the task "+
		"tree is too deep") {
		return
	}
	parent := tasks[0]
	a.check(ruleAuthority, taskEndReason(tasks, ev.Time) == "", Unauthorized, "the parent or one of its ancestors is closed or has expired")
	if opener.Role == events.RoleProducer {
		a.check(ruleAuthority, a.canUseTask(parent, ev.Actor), Unauthorized, "the producer is not a holder of the parent task")
	}
	a.checkWithinParent(parent, opener, d.Budgets, d.Holders, d.ExpiresAt)
}

// checkWithinParent checks the settings that a user assigns to a child task. The child's budgets
// and expiry must not exceed the parent's. If the user is a producer, every holder of the child
// must also be a holder of the parent.
func (a *Audit) checkWithinParent(parent *task, by events.User, budgets events.Amounts, holders []events.Actor, expires events.Instant) {
	a.check(ruleBudget, expires <= parent.Expires, BudgetOverdrawn, "the child task expires later than its parent")
	for unit, limit := range budgets {
		c := parent.Accounts[unit]
		a.check(ruleBudget, limit == 0 || c != nil && limit <= c.Max, BudgetOverdrawn, "the child task's budget exceeds its parent's budget")
	}
	if by.Role == events.RoleProducer {
		for _, h := range holders {
			a.check(ruleAuthority, a.canUseTask(parent, h), Unauthorized, "a holder of the child task is not a holder of the parent task")
		}
	}
}

func (a *Audit) checkTaskClosed(ev *events.Event) {
	t := a.books[taskKey{ev.Tenant, ev.TaskID}]
	if !a.check(ruleTransitions, t != nil && !t.Closed, IllegalTransition, "the task does not exist, or is already closed") {
		return
	}
	u, _ := a.checkRole(ev.Actor, ev.Tenant, events.RoleOperator, events.RoleProducer)
	parent := a.books[taskKey{ev.Tenant, t.Parent}]
	isOpener := parent != nil && a.isOpenedBy(t, ev.Actor) && (a.head.Format < 4 || a.canUseTask(parent, ev.Actor))
	a.check(ruleAuthority, u.Role == events.RoleOperator || isOpener || parent != nil && a.canUseTask(t, ev.Actor), Unauthorized, "the actor is not allowed to close the task")
	t.Closed = true
}
