package aggregate

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Tasks and runs
//
// A producer may spend only what an operator has delegated. Every effect is charged to a task,
// which has holders who may use it, budgets and an expiry. Tasks form trees. Only an operator opens
// a root, and a holder can open a child within the parent's budgets, holders and expiry.
//
// For example, an operator opens "support" with USD 1,000 for an agent, which opens a child with
// USD 100 for one ticket. A refund in the child counts against both tasks. Closing "support" takes
// one event, and stops the unclaimed effects of both. A claimed effect keeps its reservation (A6).
//
// An amendment changes the terms of an open task. It cannot lower a budget below the amount that is
// spent or reserved (A1). A run groups the steps of one invocation of a program, and has no budget.
// Its producer can cancel it, or finish it with an outcome that the log does not contradict.
//
// This file opens, amends and closes tasks, and task_run.go cancels and finishes runs. budget.go
// keeps the accounts and limits, and [State.closeReason] in sending.go decides when a task or a run
// no longer authorizes an effect. See specification sections 10, 15.
//
// Replay: Apply reaches [State.amendTask], the lookups of ancestors and holders, and most methods
// of [Task] and [Account]. core_apply.go folds the other events. The commands and their checks,
// including all of task_run.go, do not affect a replay. aggregate/audit rechecks them in its
// tasks.go, amend.go and runs.go, which need the same change.

// MaxTaskDepth is the maximum depth of a task tree, counting both the root and the deepest task.
const MaxTaskDepth = 16

// DefaultEffects is the default budget in the "effects" unit, used if a task does not specify one.
const DefaultEffects = 1000

// UnitEffects is the budget unit that counts admissions.
const UnitEffects events.Unit = "effects"

// Task is the live record of one task in a task tree.
type Task struct {
	Tenant    events.Tenant  `json:"tenant"`
	ID        events.TaskID  `json:"id"`
	Parent    events.TaskID  `json:"parent,omitzero"`
	OpenedBy  events.Actor   `json:"opened_by"`
	Holders   []events.Actor `json:"holders"`
	ExpiresAt events.Instant `json:"expires_at"`
	// LivesMS is the task's lifetime in milliseconds. It is set only if the request specified the
	// expiry as a duration.
	LivesMS  int64                   `json:"lives_ms,omitzero"`
	Exposure events.Amounts          `json:"exposure,omitempty"`
	Accounts map[events.Unit]Account `json:"accounts"`
	Closed   *wire.TaskClosure       `json:"closed,omitzero"`
	Opened   events.Position         `json:"opened,omitzero"` // zero in log format 1
	Position events.Position         `json:"position"`
	Depth    int                     `json:"depth"`
	// Require lists the guarantees that operations must provide to be used in this task or its
	// descendants.
	Require []events.Guarantee `json:"require,omitempty"`

	// The next four fields were added in log format 3.
	Limits  []Limit      `json:"limits,omitempty"`
	Zone    *events.Zone `json:"zone,omitzero"`
	Amended *Amendments  `json:"amended,omitzero"`
	// Caps is set if the parent task had already been amended when this task was opened.
	Caps *ChildCaps `json:"caps,omitzero"`
	// Removed lists the most recently removed limits, whose counters keep counting. It was added in
	// log format 4.
	Removed []Limit `json:"removed,omitempty"`
	// RemovedSoft lists the most recently removed soft limits that named their approvers.
	RemovedSoft []events.TaskLimit `json:"removed_soft,omitempty"`
	// ExpirySetAt is the time at which the task was opened or its expiry was last amended. It is zero
	// if that happened before log format 5.
	ExpirySetAt events.Instant `json:"expiry_set_at,omitzero"`

	changed uint64 // sequence number of the last change
}

// ChildCaps contains the parent task's settings that act as upper bounds for the expiry time and
// the default budget of a new child task.
type ChildCaps struct {
	ExpiresAt events.Instant `json:"expires_at"`
	Effects   int64          `json:"effects"`
}

// setExpiry applies an expiry that an event has set at the given time.
func (t *Task) setExpiry(expires, at events.Instant, format int) {
	t.ExpiresAt = expires
	if format >= formatWithExpirySetAt {
		t.ExpirySetAt = at
	}
}

func (t *Task) childCaps() *ChildCaps { return &ChildCaps{t.ExpiresAt, t.Accounts[UnitEffects].Max} }

// An Account tracks a task's budget for one unit. Unknown is the portion of Reserved that is held
// by effects with an unknown outcome. Overrun is the portion of Spent that was not covered by a
// reservation.
type Account struct {
	Max      int64 `json:"max"`
	Reserved int64 `json:"reserved"`
	Spent    int64 `json:"spent"`
	Unknown  int64 `json:"unknown"`
	Overrun  int64 `json:"overrun,omitzero"`
	// Excess is the spending that Spent omits because it has reached the maximum amount.
	Excess int64 `json:"excess,omitzero"`
}

// available returns the amount that can still be reserved. The result can be negative after an
// overrun.
func (a Account) available() int64 { return a.Max - a.Reserved - a.Spent }

// Holds reports whether the given principal is one of the task's holders, and is therefore allowed
// to use it.
func (t *Task) Holds(a events.Actor) bool { return slices.Contains(t.Holders, a) }

// clone returns a copy that may be modified.
func (t *Task) clone() *Task {
	c := *t
	c.Accounts = maps.Clone(t.Accounts)
	return &c
}

// Under reports whether t is the task with the given ID or a descendant of that task.
func (s *State) Under(t *Task, id events.TaskID) bool {
	return slices.ContainsFunc(s.taskWithAncestors(t.Tenant, t.ID), func(a *Task) bool { return a.ID == id })
}

// taskWithAncestors returns a task followed by its ancestors, or nil if the task does not exist.
func (s *State) taskWithAncestors(tenant events.Tenant, id events.TaskID) []*Task {
	var out []*Task
	for id != "" && len(out) <= MaxTaskDepth {
		t := s.Task(tenant, id)
		if t == nil {
			return nil
		}
		out = append(out, t)
		id = t.Parent
	}
	return out
}

// decide opens a task. Only an operator may open a root task. To open a child task, the caller must
// hold the parent.
func (c OpenTask) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	r := &c.Request
	if user.Role == events.RoleProducer && r.Parent == "" {
		return wire.FieldError(wire.Forbidden, "parent", "a producer can open a task only as a subtask of a task that it holds")
	}
	known, clock := tx.s.Task(c.Tenant, r.TaskID), tx.s.head.Clock
	if known != nil { // a repeat must give the same terms as the first request
		clock = clock.before(known.Opened)
	}
	c.ExpiresAt = clock.LedgerTime(c.ExpiresAt)
	if r.ExpiresInMS > 0 {
		c.ExpiresAt = tx.in.At.Add(time.Duration(r.ExpiresInMS) * time.Millisecond)
	}
	opened := events.TaskOpened{Parent: r.Parent, Budgets: maps.Clone(r.Budgets), Exposure: r.Exposure,
		Holders: slices.Compact(slices.Sorted(slices.Values(r.Holders))), ExpiresAt: c.ExpiresAt, ExpiresInMS: r.ExpiresInMS,
		Require: r.Require, Limits: resolveApprovers(r.Limits, nil, nil)}
	if len(opened.Holders) == 0 {
		opened.Holders = []events.Actor{c.Actor()}
	}
	if opened.Budgets == nil {
		opened.Budgets = events.Amounts{}
	}
	if refusal := checkHolderTenants(c.Tenant, opened.Holders); refusal != nil {
		return refusal
	}
	caps := capsFromParent(tx.s.Task(c.Tenant, r.Parent), known)
	if _, named := opened.Budgets[UnitEffects]; !named {
		opened.Budgets[UnitEffects] = min(DefaultEffects, caps.Effects)
	}
	opened.ExpiresAt = min(opened.ExpiresAt, caps.ExpiresAt)
	if c.Location != nil && c.Location != time.UTC {
		opened.Zone = buildZone(c.Location, tx.s.wallNow(tx.in.At), opened.ExpiresAt)
	}
	if known != nil && known.matchesOriginalTerms(&opened) && (user.Role == events.RoleOperator || tx.s.isOpener(known, c.Actor()) || tx.s.Holds(known, c.Actor())) {
		if slices.ContainsFunc(known.Holders, func(h events.Actor) bool { return !tx.s.isOwnerSince(h, known.grantPosition(h)) }) {
			return wire.FieldError(wire.TaskExists, "holders", "one of the task's holders is a former user whose name has "+
				"been reused; to give the current user a task, open a new one with a different \"task_id\"")
		}
		tx.d.TaskID, tx.d.Repeat = r.TaskID, true
		return nil
	}
	if refusal := c.checkParent(tx, user, &opened); refusal != nil {
		return refusal
	}
	if known != nil {
		return wire.FieldError(wire.TaskExists, "task_id", "a different task already has this ID")
	}
	if c.ExpiresAt <= tx.in.At {
		return wire.FieldError(wire.Expired, "expires_at", "must be later than the current ledger time")
	}
	about := eventEnvelope{tenant: c.Tenant, actor: c.Actor(), task: r.TaskID}
	if tx.exceedsRecordLimit(tx.maxEventSize(about, opened)) {
		return tx.recordTooLarge("", "the encoded record")
	}
	tx.d.TaskID = r.TaskID
	tx.emit(about, opened)
	return nil
}

// checkParent checks that the parent is open and that the child's budgets and holders are within
// the parent's. The child's expiry has already been capped at the parent's expiry.
func (c OpenTask) checkParent(tx *draft, user events.User, opened *events.TaskOpened) *wire.Error {
	if c.Request.Parent == "" {
		return nil
	}
	chain := tx.s.taskWithAncestors(c.Tenant, c.Request.Parent)
	if len(chain) == 0 || user.Role == events.RoleProducer && !tx.s.Holds(chain[0], c.Actor()) {
		return wire.NoSuchTask("parent")
	}
	if len(chain) >= MaxTaskDepth {
		return wire.FieldError(wire.InvalidRequest, "parent", "the task tree has reached its maximum depth")
	}
	if refusal := tx.checkTaskOpen(chain, "parent"); refusal != nil {
		return refusal
	}
	return tx.checkWithinParent(user, chain[0], opened.Budgets, opened.Holders)
}

// checkWithinParent checks that a child's budgets and holders do not exceed its parent's.
func (tx *draft) checkWithinParent(user events.User, parent *Task, budgets events.Amounts, holders []events.Actor) *wire.Error {
	for _, u := range sortedUnits(budgets) {
		if budgets[u] > parent.Accounts[u].Max {
			return shortfallError(wire.BudgetExceeded, "budgets.", events.Shortfall{Kind: events.ShortfallParent, TaskID: parent.ID, Unit: u})
		}
	}
	for _, h := range holders {
		if user.Role == events.RoleProducer && !tx.s.Holds(parent, h) {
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
func (c CloseTask) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	task := tx.s.Task(c.Tenant, c.TaskID)
	if task == nil || user.Role == events.RoleProducer && !tx.s.Holds(task, c.Actor()) && !tx.s.isOpener(task, c.Actor()) {
		return wire.NoSuchTask("task_id")
	}
	if user.Role == events.RoleProducer && task.Parent == "" {
		return wire.FieldError(wire.Forbidden, "task_id", "only an operator can close a root task")
	}
	tx.d.TaskID = task.ID
	if task.Closed != nil {
		tx.d.Repeat = true
		return nil
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	tx.emit(eventEnvelope{tenant: c.Tenant, actor: c.Actor(), task: task.ID}, events.TaskClosed{Reason: c.Reason})
	return nil
}

// AmendTask changes the terms of an open task.
type AmendTask struct {
	Caller
	Request   wire.TaskAmendRequest
	ExpiresAt events.Instant // zero if the request does not change the expiry
	// Location is the time zone specified in the request, falling back to the task's time zone. It
	// is nil if neither is set.
	Location *time.Location
}

// Amendments summarizes the amendments of a task. The value is immutable, so each amendment creates
// a new one.
type Amendments struct {
	Revision   int64 `json:"revision"`
	ByOperator bool  `json:"by_operator,omitzero"` // an operator has amended the task
	// Original contains the terms with which the task was opened.
	Original events.TaskOpened `json:"original"`
	// Granted maps each user to the log position at which the user was last added as a holder of
	// the task. Removed maps each user to the position at which the user was last removed.
	Granted map[events.Actor]events.Position `json:"granted,omitempty"`
	Removed map[events.Actor]events.Position `json:"removed,omitempty"`
}

// Revision returns the task's revision, which starts at 1 and increases with each amendment.
func (t *Task) Revision() int64 {
	if t.Amended == nil {
		return 1
	}
	return t.Amended.Revision
}

// decide amends a task. A request that changes nothing is treated as a repeat, even if it specifies
// an outdated revision.
func (c AmendTask) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	chain := tx.s.taskWithAncestors(c.Tenant, c.Request.TaskID)
	if len(chain) == 0 || !tx.s.MaySeeTask(c.Caller, chain[0]) && !tx.s.hasOpened(chain[0], c.Actor()) {
		return wire.NoSuchTask("task_id")
	}
	task := chain[0]
	if user.Role == events.RoleProducer {
		if refusal := c.checkProducer(tx, chain); refusal != nil {
			return refusal
		}
	}
	if refusal := tx.checkTaskOpen(chain, "task_id"); refusal != nil {
		return refusal
	}
	amended, changes := c.diffTerms(tx, chain)
	tx.d.TaskID = task.ID
	if !changes {
		tx.d.Repeat = true
		return nil
	}
	staleZone := task.Zone != nil && (c.Location == nil || c.Request.Timezone == "" && c.Location.String() != task.Zone.Name)
	if r := c.Request.Revision; r != 0 && r != task.Revision() || staleZone {
		return wire.FieldError(wire.RevisionMismatch, "revision", fmt.Sprintf("the task is at revision %d; read the task "+
			"again, and retry if you still need the amendment", task.Revision()))
	}
	if refusal := c.check(tx, user, chain, &amended); refusal != nil {
		return refusal
	}
	about := eventEnvelope{tenant: c.Tenant, actor: c.Actor(), task: task.ID}
	if tx.exceedsRecordLimit(tx.maxEventSize(about, amended) + int64(encodedSize(task.Accounts)+encodedSize(task.Exposure))) {
		return tx.recordTooLarge("", "the amended task")
	}
	tx.emit(about, amended)
	return nil
}

// checkProducer checks that the calling producer may amend chain[0], the target task.
func (c AmendTask) checkProducer(tx *draft, chain []*Task) *wire.Error {
	switch task := chain[0]; {
	case len(chain) == 1 || !tx.s.hasOpened(task, c.Actor()):
		return wire.FieldError(wire.Forbidden, "task_id", "only an operator or the producer that opened the task can amend it")
	case task.Amended != nil && task.Amended.ByOperator:
		return wire.FieldError(wire.Forbidden, "task_id", "an operator has amended the task, so only an operator can amend it again")
	case !tx.s.isOpener(task, c.Actor()):
		return wire.FieldError(wire.Forbidden, "task_id", "a producer must be a holder of the parent task to amend this task")
	}
	return nil
}

// diffTerms returns the requested terms that differ from the task's current terms, and reports
// whether any differ.
func (c AmendTask) diffTerms(tx *draft, chain []*Task) (d events.TaskAmended, changes bool) {
	r, task := &c.Request, chain[0]
	d.Revision, d.Budgets, d.Exposure = task.Revision()+1, maps.Clone(r.Budgets), maps.Clone(r.Exposure)
	maps.DeleteFunc(d.Budgets, func(u events.Unit, n int64) bool { return n == task.Accounts[u].Max })
	maps.DeleteFunc(d.Exposure, func(u events.Unit, n int64) bool {
		limit, capped := task.Exposure[u]
		return capped && n == limit
	})
	if r.Limits != nil {
		current := task.limitDefinitions()
		if limits := resolveApprovers(*r.Limits, current, task.RemovedSoft); !slices.Equal(limits, current) {
			d.Limits = &limits
		}
	}
	holders := slices.Compact(slices.Sorted(slices.Values(r.Holders)))
	if len(holders) > 0 && (!slices.Equal(holders, task.Holders) || !slices.Equal(holders, tx.s.activeHolders(task))) {
		d.Holders = holders
	}
	expires := tx.s.head.Clock.LedgerTime(c.ExpiresAt)
	if len(chain) > 1 {
		expires = min(expires, chain[1].ExpiresAt)
	}
	if expires == 0 || expires == task.ExpiresAt {
		expires = task.ExpiresAt
	} else {
		d.ExpiresAt = expires
	}
	if c.Location != nil && (r.Timezone != "" || d.ExpiresAt != 0) {
		if zone := buildZone(c.Location, tx.s.wallNow(tx.in.At), expires); !isSameZone(zone, task.Zone, tx.s.wallNow(tx.in.At)) {
			d.Zone = zone
		}
	}
	return d, len(d.Budgets)+len(d.Exposure)+len(d.Holders) > 0 || d.Limits != nil || d.ExpiresAt != 0 || d.Zone != nil
}

// isSameZone reports whether two time zones have the same name and, from the given time onward, the
// same offsets.
func isSameZone(a, b *events.Zone, at events.Instant) bool {
	x, y := currentAndLaterOffsets(a, at), currentAndLaterOffsets(b, at)
	return a.String() == b.String() && x[0].Seconds == y[0].Seconds && slices.Equal(x[1:], y[1:])
}

// check validates the new terms against the task's accounts and the parent task.
func (c AmendTask) check(tx *draft, user events.User, chain []*Task, d *events.TaskAmended) *wire.Error {
	if refusal := checkHolderTenants(c.Tenant, d.Holders); refusal != nil {
		return refusal
	}
	if d.ExpiresAt != 0 && d.ExpiresAt <= tx.in.At {
		return wire.FieldError(wire.InvalidRequest, "expires_at", "must be later than the current ledger time; to end the "+
			"task immediately, close it instead")
	}
	for _, u := range sortedUnits(d.Budgets) {
		if a := chain[0].Accounts[u]; d.Budgets[u] < a.Spent+a.Reserved {
			return shortfallError(wire.BudgetExceeded, "budgets.", events.Shortfall{Kind: events.ShortfallCommitted, TaskID: chain[0].ID, Unit: u,
				Spent: a.Spent, Held: a.Reserved})
		}
	}
	if len(chain) == 1 {
		return nil
	}
	return tx.checkWithinParent(user, chain[1], d.Budgets, d.Holders)
}

// amendTask applies a TaskAmended event to the state.
func (s *State) amendTask(ev *events.Event, pos events.Position, d events.TaskAmended) {
	var added []Limit
	s.updateTask(ev.Tenant, ev.TaskID, func(t *Task) {
		a := Amendments{Original: t.originalTerms()}
		if t.Amended != nil {
			a = *t.Amended
		}
		user, _ := s.User(ev.Actor)
		a.Revision, a.ByOperator = t.Revision()+1, a.ByOperator || user.Role == events.RoleOperator
		if len(d.Holders) > 0 {
			a.Granted = withPosition(a.Granted, d.Holders, pos, func(h events.Actor) bool { return !s.Holds(t, h) })
			a.Removed = withPosition(a.Removed, t.Holders, pos, func(h events.Actor) bool { return !slices.Contains(d.Holders, h) })
			t.Holders = d.Holders
			s.head.Retractions++
		}
		t.Amended, t.Position = &a, pos
		for u, limit := range d.Budgets {
			account := t.Accounts[u]
			account.Max = limit
			t.Accounts[u] = account
		}
		if len(d.Exposure) > 0 {
			exposure := events.Amounts{}
			maps.Copy(exposure, t.Exposure)
			maps.Copy(exposure, d.Exposure)
			t.Exposure = exposure
		}
		if d.ExpiresAt != 0 {
			t.setExpiry(d.ExpiresAt, ev.Time, s.Format())
		}
		if d.Zone != nil {
			t.Zone = d.Zone
		}
		if d.Limits != nil {
			added = t.setLimits(*d.Limits, s.Format())
		}
	})
	s.countUnsettled(s.Task(ev.Tenant, ev.TaskID), added)
}

// withPosition returns a copy of the positions map in which every name that satisfies the selects
// predicate is set to pos.
func withPosition(positions map[events.Actor]events.Position, names []events.Actor, pos events.Position, selects func(events.Actor) bool) map[events.Actor]events.Position {
	next := map[events.Actor]events.Position{}
	maps.Copy(next, positions)
	for _, name := range names {
		if selects(name) {
			next[name] = pos
		}
	}
	return next
}

// originalTerms returns the terms with which the task was opened.
func (t *Task) originalTerms() events.TaskOpened {
	if t.Amended != nil {
		return t.Amended.Original
	}
	budgets := events.Amounts{}
	for u, a := range t.Accounts {
		budgets[u] = a.Max
	}
	return events.TaskOpened{Budgets: budgets, ExpiresAt: t.ExpiresAt, ExpiresInMS: t.LivesMS, Exposure: t.Exposure, Holders: t.Holders,
		Limits: t.limitDefinitions(), Parent: t.Parent, Require: t.Require, Zone: t.Zone}
}

// grantPosition returns the log position at which the named user became a holder of the task.
func (t *Task) grantPosition(name events.Actor) events.Position {
	if t.Amended != nil {
		if pos, ok := t.Amended.Granted[name]; ok {
			return pos
		}
	}
	return t.Opened
}

// wasHolderRemovedAfter reports whether a name was removed from the holders of any task in a chain
// after the given log position. A removal also applies to the task's descendants, because a
// producer could otherwise keep spending through a child task that it had opened.
func wasHolderRemovedAfter(chain []*Task, name events.Actor, pos events.Position) bool {
	return slices.ContainsFunc(chain, func(t *Task) bool { return t.Amended != nil && pos.Less(t.Amended.Removed[name]) })
}
