package aggregate

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// decide opens a root task, which requires an operator, or a child of a task that the caller holds.
func (c OpenTask) decide(t *draft) *wire.Error {
	user, refusal := t.user(c.Caller, events.RoleOperator, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	r := &c.Request
	if user.Role == events.RoleProducer && r.Parent == "" {
		return wire.FieldError(wire.Forbidden, "parent", "a producer can only open subtasks of a task that it holds")
	}
	opened := events.TaskOpened{Parent: r.Parent, Budgets: maps.Clone(r.Budgets), Exposure: r.Exposure,
		Holders: slices.Compact(slices.Sorted(slices.Values(r.Holders))), ExpiresAt: c.ExpiresAt, Require: r.Require}
	if t.s.Format() >= 2 {
		opened.ExpiresInMS = r.ExpiresInMS
	}
	if refusal := t.checkRequireFormat(r.Require); refusal != nil {
		return refusal
	}
	if len(opened.Holders) == 0 {
		opened.Holders = []events.Actor{c.Actor()}
	}
	if opened.Budgets == nil {
		opened.Budgets = events.Amounts{}
	}
	for i, h := range opened.Holders {
		if tenant, principal, _ := strings.Cut(string(h), "/"); tenant != string(c.Tenant) || !events.ValidToken(principal) {
			return wire.FieldError(wire.InvalidRequest, "holders", "entry "+strconv.Itoa(i)+" must be <tenant>/<principal> with the caller's tenant")
		}
	}
	if _, named := opened.Budgets[UnitEffects]; !named {
		opened.Budgets[UnitEffects] = c.defaultEffects(t)
	}
	if parent := t.s.Task(c.Tenant, r.Parent); parent != nil {
		opened.ExpiresAt = min(opened.ExpiresAt, parent.ExpiresAt)
	}
	known := t.s.Task(c.Tenant, r.TaskID)
	if known != nil && known.equals(&opened) && (user.Role == events.RoleOperator || t.s.isOpener(known, c.Actor()) || t.s.Holds(known, c.Actor())) {
		if current := t.s.holders(known); len(current) < len(known.Holders) {
			return wire.FieldError(wire.TaskExists, "holders", "the task was opened for a former user with the same name; "+
				"open a task with a different task_id for the current user")
		}
		t.d.TaskID, t.d.Repeat = r.TaskID, true
		return nil
	}
	if refusal := c.checkParent(t, user, &opened); refusal != nil {
		return refusal
	}
	if known != nil {
		return wire.FieldError(wire.TaskExists, "task_id", "a different task already has this id")
	}
	if c.ExpiresAt <= t.in.At {
		return wire.FieldError(wire.Expired, "expires_at", "must be later than the current ledger time")
	}
	about := subject{tenant: c.Tenant, actor: c.Actor(), task: r.TaskID}
	if t.exceedsRecordLimit(t.size(about, opened)) {
		return wire.NewError(wire.RecordTooLarge, "the encoded record exceeds the ledger's record size limit")
	}
	t.d.TaskID = r.TaskID
	t.emit(about, opened)
	return nil
}

// checkParent checks that the parent is open and that the child does not exceed its budgets or
// holders. The child's expiry has already been capped at the parent's.
func (c OpenTask) checkParent(t *draft, user events.User, opened *events.TaskOpened) *wire.Error {
	if c.Request.Parent == "" {
		return nil
	}
	chain := t.s.ancestry(c.Tenant, c.Request.Parent)
	if len(chain) == 0 || user.Role == events.RoleProducer && !t.s.Holds(chain[0], c.Actor()) {
		return wire.NoSuchTask("parent")
	}
	if len(chain) >= MaxTaskDepth {
		return wire.FieldError(wire.InvalidRequest, "parent", "the task tree has reached its maximum depth")
	}
	if refusal := t.checkTaskOpen(chain, "parent"); refusal != nil {
		return refusal
	}
	parent := chain[0]
	for _, u := range sortedUnits(opened.Budgets) {
		if opened.Budgets[u] > parent.Accounts[u].Max {
			return wire.FieldError(wire.BudgetExceeded, "budgets."+string(u), "a child task's budget cannot exceed its parent's")
		}
	}
	for _, h := range opened.Holders {
		if user.Role == events.RoleProducer && !t.s.Holds(parent, h) {
			return wire.FieldError(wire.InvalidRequest, "holders", "every holder of a child task must also hold its parent")
		}
	}
	return nil
}

func (c OpenTask) defaultEffects(t *draft) int64 {
	if parent := t.s.Task(c.Tenant, c.Request.Parent); parent != nil {
		return min(DefaultEffects, parent.Accounts[UnitEffects].Max)
	}
	return DefaultEffects
}

// equals reports whether opening the task again would change nothing.
func (t *Task) equals(o *events.TaskOpened) bool {
	same := t.ExpiresAt == o.ExpiresAt
	if o.ExpiresInMS != 0 {
		same = t.LivesMS == o.ExpiresInMS
	}
	if t.Parent != o.Parent || !same || !slices.Equal(t.Holders, o.Holders) ||
		!maps.Equal(t.Exposure, o.Exposure) && len(t.Exposure)+len(o.Exposure) > 0 || !slices.Equal(t.Require, o.Require) {
		return false
	}
	for u, limit := range o.Budgets {
		if t.Accounts[u].Max != limit {
			return false
		}
	}
	for u, a := range t.Accounts {
		if a.Max != o.Budgets[u] {
			return false
		}
	}
	return true
}

// decide closes a task and its descendants. It emits a single event, regardless of how many effects
// are below the task.
func (c CloseTask) decide(t *draft) *wire.Error {
	user, refusal := t.user(c.Caller, events.RoleOperator, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	task := t.s.Task(c.Tenant, c.TaskID)
	if task == nil || user.Role == events.RoleProducer && !t.s.Holds(task, c.Actor()) && !t.s.isOpener(task, c.Actor()) {
		return wire.NoSuchTask("task_id")
	}
	if user.Role == events.RoleProducer && task.Parent == "" {
		return wire.FieldError(wire.Forbidden, "task_id", "only an operator can close a root task")
	}
	t.d.TaskID = task.ID
	if task.Closed != nil {
		t.d.Repeat = true
		return nil
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	t.emit(subject{tenant: c.Tenant, actor: c.Actor(), task: task.ID}, events.TaskClosed{Reason: c.Reason})
	return nil
}
