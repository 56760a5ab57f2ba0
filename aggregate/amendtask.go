package aggregate

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
func (c AmendTask) decide(t *draft) *wire.Error {
	user, refusal := t.requireUser(c.Caller, events.RoleOperator, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	if refusal := t.requireFormat(3, ""); refusal != nil {
		return refusal
	}
	chain := t.s.taskWithAncestors(c.Tenant, c.Request.TaskID)
	if len(chain) == 0 || !t.s.MaySeeTask(c.Caller, chain[0]) && !t.s.hasOpened(chain[0], c.Actor()) {
		return wire.NoSuchTask("task_id")
	}
	task := chain[0]
	if user.Role == events.RoleProducer {
		if refusal := c.checkProducer(t, chain); refusal != nil {
			return refusal
		}
	}
	if refusal := t.checkTaskOpen(chain, "task_id"); refusal != nil {
		return refusal
	}
	amended, changes := c.diffTerms(t, chain)
	t.d.TaskID = task.ID
	if !changes {
		t.d.Repeat = true
		return nil
	}
	staleZone := task.Zone != nil && (c.Location == nil || c.Request.Timezone == "" && c.Location.String() != task.Zone.Name)
	if r := c.Request.Revision; r != 0 && r != task.Revision() || staleZone {
		return wire.FieldError(wire.RevisionMismatch, "revision", fmt.Sprintf("the task is at revision %d; read the task "+
			"again, and retry if you still need the amendment", task.Revision()))
	}
	if refusal := c.check(t, user, chain, &amended); refusal != nil {
		return refusal
	}
	about := eventEnvelope{tenant: c.Tenant, actor: c.Actor(), task: task.ID}
	if t.exceedsRecordLimit(t.maxEventSize(about, amended) + int64(encodedSize(task.Accounts)+encodedSize(task.Exposure))) {
		return t.recordTooLarge("", "the amended task")
	}
	t.emit(about, amended)
	return nil
}

// checkProducer checks that the calling producer may amend chain[0], the target task.
func (c AmendTask) checkProducer(t *draft, chain []*Task) *wire.Error {
	switch task := chain[0]; {
	case len(chain) == 1 || !t.s.hasOpened(task, c.Actor()):
		return wire.FieldError(wire.Forbidden, "task_id", "only an operator or the producer that opened the task can amend it")
	case task.Amended != nil && task.Amended.ByOperator:
		return wire.FieldError(wire.Forbidden, "task_id", "an operator has amended the task, so only an operator can amend it again")
	case !t.s.isOpener(task, c.Actor()):
		return wire.FieldError(wire.Forbidden, "task_id", "a producer must be a holder of the parent task to amend this task")
	}
	return nil
}

// diffTerms returns the requested terms that differ from the task's current terms, and reports
// whether any differ.
func (c AmendTask) diffTerms(t *draft, chain []*Task) (d events.TaskAmended, changes bool) {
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
	if len(holders) > 0 && (!slices.Equal(holders, task.Holders) || !slices.Equal(holders, t.s.activeHolders(task))) {
		d.Holders = holders
	}
	expires := t.s.head.Clock.LedgerTime(c.ExpiresAt)
	if len(chain) > 1 {
		expires = min(expires, chain[1].ExpiresAt)
	}
	if expires == 0 || expires == task.ExpiresAt {
		expires = task.ExpiresAt
	} else {
		d.ExpiresAt = expires
	}
	if c.Location != nil && (r.Timezone != "" || d.ExpiresAt != 0) {
		if zone := buildZone(c.Location, t.s.wallNow(t.in.At), expires); !isSameZone(zone, task.Zone, t.s.wallNow(t.in.At)) {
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
func (c AmendTask) check(t *draft, user events.User, chain []*Task, d *events.TaskAmended) *wire.Error {
	if refusal := checkHolderTenants(c.Tenant, d.Holders); refusal != nil {
		return refusal
	}
	if d.Limits != nil {
		if refusal := t.checkLimitsSupported(*d.Limits); refusal != nil {
			return refusal
		}
	}
	if d.ExpiresAt != 0 && d.ExpiresAt <= t.in.At {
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
	return t.checkWithinParent(user, chain[1], d.Budgets, d.Holders)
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
