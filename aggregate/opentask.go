package aggregate

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// decide opens a task. Only an operator may open a root task. To open a child task, the caller must
// hold the parent.
func (c OpenTask) decide(t *draft) *wire.Error {
	user, refusal := t.requireUser(c.Caller, events.RoleOperator, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	r := &c.Request
	if user.Role == events.RoleProducer && r.Parent == "" {
		return wire.FieldError(wire.Forbidden, "parent", "a producer can open a task only as a subtask of a task that it holds")
	}
	known, clock := t.s.Task(c.Tenant, r.TaskID), t.s.head.Clock
	if known != nil { // a repeat must give the same terms as the first request
		clock = clock.before(known.Opened)
	}
	c.ExpiresAt = clock.LedgerTime(c.ExpiresAt)
	if r.ExpiresInMS > 0 {
		c.ExpiresAt = t.in.At.Add(time.Duration(r.ExpiresInMS) * time.Millisecond)
	}
	opened := events.TaskOpened{Parent: r.Parent, Budgets: maps.Clone(r.Budgets), Exposure: r.Exposure,
		Holders: slices.Compact(slices.Sorted(slices.Values(r.Holders))), ExpiresAt: c.ExpiresAt, Require: r.Require, Limits: resolveApprovers(r.Limits, nil, nil)}
	if t.s.Format() >= 2 {
		opened.ExpiresInMS = r.ExpiresInMS
	}
	if refusal := t.checkGuaranteesSupported(r.Require); refusal != nil {
		return refusal
	}
	if len(opened.Holders) == 0 {
		opened.Holders = []events.Actor{c.Actor()}
	}
	if opened.Budgets == nil {
		opened.Budgets = events.Amounts{}
	}
	if refusal := checkHolderTenants(c.Tenant, opened.Holders); refusal != nil {
		return refusal
	}
	caps := capsFromParent(t.s.Task(c.Tenant, r.Parent), known)
	if _, named := opened.Budgets[UnitEffects]; !named {
		opened.Budgets[UnitEffects] = min(DefaultEffects, caps.Effects)
	}
	opened.ExpiresAt = min(opened.ExpiresAt, caps.ExpiresAt)
	if c.Location != nil && c.Location != time.UTC {
		opened.Zone = buildZone(c.Location, t.s.wallNow(t.in.At), opened.ExpiresAt)
	}
	if len(opened.Limits) > 0 || opened.Zone != nil {
		if refusal := t.requireFormat(3, "limits"); refusal != nil {
			return refusal
		}
	}
	if refusal := t.checkLimitsSupported(opened.Limits); refusal != nil {
		return refusal
	}
	if known != nil && known.matchesOriginalTerms(&opened) && (user.Role == events.RoleOperator || t.s.isOpener(known, c.Actor()) || t.s.Holds(known, c.Actor())) {
		if slices.ContainsFunc(known.Holders, func(h events.Actor) bool { return !t.s.isOwnerSince(h, known.grantPosition(h)) }) {
			return wire.FieldError(wire.TaskExists, "holders", "one of the task's holders is a former user whose name has "+
				"been reused; to give the current user a task, open a new one with a different \"task_id\"")
		}
		t.d.TaskID, t.d.Repeat = r.TaskID, true
		return nil
	}
	if refusal := c.checkParent(t, user, &opened); refusal != nil {
		return refusal
	}
	if known != nil {
		return wire.FieldError(wire.TaskExists, "task_id", "a different task already has this ID")
	}
	if c.ExpiresAt <= t.in.At {
		return wire.FieldError(wire.Expired, "expires_at", "must be later than the current ledger time")
	}
	about := eventEnvelope{tenant: c.Tenant, actor: c.Actor(), task: r.TaskID}
	if t.exceedsRecordLimit(t.maxEventSize(about, opened)) {
		return t.recordTooLarge("", "the encoded record")
	}
	t.d.TaskID = r.TaskID
	t.emit(about, opened)
	return nil
}

// checkParent checks that the parent is open and that the child's budgets and holders are within
// the parent's. The child's expiry has already been capped at the parent's expiry.
func (c OpenTask) checkParent(t *draft, user events.User, opened *events.TaskOpened) *wire.Error {
	if c.Request.Parent == "" {
		return nil
	}
	chain := t.s.taskWithAncestors(c.Tenant, c.Request.Parent)
	if len(chain) == 0 || user.Role == events.RoleProducer && !t.s.Holds(chain[0], c.Actor()) {
		return wire.NoSuchTask("parent")
	}
	if len(chain) >= MaxTaskDepth {
		return wire.FieldError(wire.InvalidRequest, "parent", "the task tree has reached its maximum depth")
	}
	if refusal := t.checkTaskOpen(chain, "parent"); refusal != nil {
		return refusal
	}
	return t.checkWithinParent(user, chain[0], opened.Budgets, opened.Holders)
}

// checkWithinParent checks that a child's budgets and holders do not exceed its parent's.
func (t *draft) checkWithinParent(user events.User, parent *Task, budgets events.Amounts, holders []events.Actor) *wire.Error {
	for _, u := range sortedUnits(budgets) {
		if budgets[u] > parent.Accounts[u].Max {
			return shortfallError(wire.BudgetExceeded, "budgets.", events.Shortfall{Kind: events.ShortfallParent, TaskID: parent.ID, Unit: u})
		}
	}
	for _, h := range holders {
		if user.Role == events.RoleProducer && !t.s.Holds(parent, h) {
			return wire.FieldError(wire.InvalidRequest, "holders", "every holder of a child task must also be a holder of "+
				"the parent task")
		}
	}
	return nil
}

func checkHolderTenants(want events.Tenant, holders []events.Actor) *wire.Error {
	for i, h := range holders {
		if tenant, principal, _ := strings.Cut(string(h), "/"); tenant != string(want) || !events.ValidToken(principal) {
			return wire.FieldError(wire.InvalidRequest, "holders", "entry "+strconv.Itoa(i)+" must have the form <tenant>/<principal>, where <tenant> is the caller's tenant")
		}
	}
	return nil
}

// capsFromParent returns the upper bounds that a parent task imposes on a child task's expiry and
// number of effects. The parent may be nil. If the child already exists, capsFromParent returns the
// bounds that applied when the child was opened, so that a repeated request to open the child still
// matches it.
func capsFromParent(parent, child *Task) *ChildCaps {
	switch {
	case parent == nil:
		return &ChildCaps{Never, DefaultEffects}
	case child == nil || parent.Amended == nil:
		return parent.childCaps()
	case child.Caps != nil:
		return child.Caps
	}
	return &ChildCaps{parent.Amended.Original.ExpiresAt, parent.Amended.Original.Budgets[UnitEffects]}
}

// matchesOriginalTerms reports whether o has the same terms that the task was originally opened
// with.
func (t *Task) matchesOriginalTerms(o *events.TaskOpened) bool {
	was := t.originalTerms()
	same := was.ExpiresAt == o.ExpiresAt
	if o.ExpiresInMS != 0 {
		same = was.ExpiresInMS == o.ExpiresInMS
	}
	if was.Parent != o.Parent || !same || !slices.Equal(was.Holders, o.Holders) || !maps.Equal(was.Exposure, o.Exposure) ||
		!slices.Equal(was.Require, o.Require) || !slices.Equal(was.Limits, o.Limits) || was.Zone.String() != o.Zone.String() {
		return false
	}
	for u, limit := range o.Budgets {
		if was.Budgets[u] != limit {
			return false
		}
	}
	for u, limit := range was.Budgets {
		if o.Budgets[u] != limit {
			return false
		}
	}
	return true
}

// decide closes a task and its descendants. It emits a single event, regardless of how many effects
// belong to those tasks.
func (c CloseTask) decide(t *draft) *wire.Error {
	user, refusal := t.requireUser(c.Caller, events.RoleOperator, events.RoleProducer)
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
	t.emit(eventEnvelope{tenant: c.Tenant, actor: c.Actor(), task: task.ID}, events.TaskClosed{Reason: c.Reason})
	return nil
}
