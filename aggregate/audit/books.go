package audit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// taskAccounts contains the budget accounts of every task. The audit computes these accounts from
// the log without using the aggregate state, so that it can compare the two results.
type taskAccounts map[taskKey]*task

type taskKey struct {
	tenant events.Tenant
	id     events.TaskID
}

// task is one node of a task tree, with its accounts.
type task struct {
	Parent events.TaskID `json:"parent,omitzero"`
	// Holders maps each holder's name to its user generation, which distinguishes different users
	// who have had the same name.
	Holders  map[events.Actor]int     `json:"holders"`
	By       events.Actor             `json:"by"`
	Opener   int                      `json:"opener"` // generation of the user who opened the task
	Expires  events.Instant           `json:"expires"`
	Closed   bool                     `json:"closed,omitzero"`
	Exposure events.Amounts           `json:"exposure,omitzero"`
	Accounts map[events.Unit]*account `json:"accounts"`
	// Beyond is the amount that was reserved for effects that were never admitted in this log. It
	// is reserved because another copy of the ledger may have sent those effects.
	Beyond  events.Amounts     `json:"beyond,omitzero"`
	Require []events.Guarantee `json:"require,omitempty"`

	Tenant events.Tenant `json:"tenant"`
	Limits []limit       `json:"limits,omitempty"`
	// Former lists the removed limits whose usage is still counted, most recently removed first.
	Former []limit `json:"former,omitempty"`
	// Offsets lists the UTC offsets of the task's time zone. It is empty if the task uses UTC.
	Offsets []events.ZoneOffset `json:"offsets,omitempty"`

	Amendments int64           `json:"amendments,omitzero"`
	Locked     bool            `json:"locked,omitzero"` // an operator has amended the task
	Opened     events.Position `json:"opened"`
	// Granted and Removed map each holder to the log position of the latest amendment that added or
	// removed that holder, respectively.
	Granted map[events.Actor]events.Position `json:"granted,omitempty"`
	Removed map[events.Actor]events.Position `json:"removed,omitempty"`
}

type account struct {
	Max      int64 `json:"max"`
	Reserved int64 `json:"reserved"`
	Spent    int64 `json:"spent"`
	Unknown  int64 `json:"unknown"`
	Overrun  int64 `json:"overrun"`
	// Excess is the part of the spending that does not fit in Spent. A release takes from it first.
	Excess int64 `json:"excess,omitzero"`
}

func (t *task) getOrCreateAccount(u events.Unit) *account {
	if t.Accounts[u] == nil {
		t.Accounts[u] = &account{}
	}
	return t.Accounts[u]
}

// taskWithAncestors returns a task followed by its ancestors, or nil if any of them does not exist.
func (b taskAccounts) taskWithAncestors(tenant events.Tenant, id events.TaskID) (ids []events.TaskID, tasks []*task) {
	for id != "" {
		t := b[taskKey{tenant, id}]
		if t == nil || len(ids) > aggregate.MaxTaskDepth {
			return nil, nil
		}
		ids, tasks = append(ids, id), append(tasks, t)
		id = t.Parent
	}
	return ids, tasks
}

// taskEndReason returns the reason why a task no longer authorizes effects at the given time, or ""
// if the task is still open.
func taskEndReason(tasks []*task, at events.Instant) events.Reason {
	for _, t := range tasks {
		if t.Closed {
			return events.ReasonTaskClosed
		}
	}
	for _, t := range tasks {
		if at >= t.Expires {
			return events.ReasonExpired
		}
	}
	return ""
}

// checkReservation checks that an admission reserves exactly the effect's maximum cost, plus one
// "effects" unit, in the effect's task and in each of its ancestors. It also checks that each of
// those tasks has enough budget left.
func (a *Audit) checkReservation(e *effectRecord, lines []events.ReservationLine) {
	_, tasks := a.books.taskWithAncestors(e.Tenant, e.Prepared.Binding.TaskID)
	for i, l := range a.expectedReservation(e) {
		a.checkBudget(tasks[i/(len(e.Prepared.Binding.MaxCost)+1)], l.TaskID, l.Unit, l.Amount)
	}
	a.checkLimits(e)
	a.applyReservation(e, a.expectedReservation(e), lines)
}

// expectedReservation returns the reservation lines that an effect requires, starting with the
// effect's own task and ending with the root task.
func (a *Audit) expectedReservation(e *effectRecord) (want []events.ReservationLine) {
	b := &e.Prepared.Binding
	ids, _ := a.books.taskWithAncestors(e.Tenant, b.TaskID)
	for _, id := range ids {
		for u, amount := range b.MaxCost {
			want = append(want, events.ReservationLine{TaskID: id, Unit: u, Amount: amount})
		}
		want = append(want, events.ReservationLine{TaskID: id, Unit: aggregate.UnitEffects, Amount: 1})
	}
	return want
}

// applyReservation checks that the logged reservation lines match the expected ones exactly, and
// then adds them to the tasks' accounts.
func (a *Audit) applyReservation(e *effectRecord, want, lines []events.ReservationLine) {
	slices.SortFunc(want, func(x, y events.ReservationLine) int {
		return cmp.Or(cmp.Compare(x.TaskID, y.TaskID), cmp.Compare(x.Unit, y.Unit))
	})
	a.check(ruleReservations, len(want) > 0 && slices.Equal(want, lines), ReservationWrong,
		"the reservation must equal the effect's maximum cost in its task and in every ancestor task")
	e.Lines, e.CountsAt = lines, a.now
	a.adjustLimitReservations(e, +1)
	a.books.updateAccounts(e.Tenant, lines, func(c *account, n int64) { c.Reserved += n })
}

// checkBudget checks that one account can cover a reservation.
func (a *Audit) checkBudget(t *task, id events.TaskID, u events.Unit, amount int64) {
	var c account
	if known := t.Accounts[u]; known != nil {
		c = *known
	}
	a.checkLazy(ruleBudget, c.Reserved+c.Spent+amount <= c.Max, BudgetOverdrawn,
		func() string { return fmt.Sprintf("task %s does not have enough %s left for the reservation", id, u) })
	if limit, capped := t.Exposure[u]; capped {
		a.checkLazy(ruleBudget, c.Reserved+amount <= limit, ExposureOverdrawn,
			func() string { return fmt.Sprintf("task %s exceeds its exposure cap for %s", id, u) })
	}
}

func (b taskAccounts) updateAccounts(tenant events.Tenant, lines []events.ReservationLine, f func(*account, int64)) {
	for _, l := range lines {
		if t := b[taskKey{tenant, l.TaskID}]; t != nil {
			f(t.getOrCreateAccount(l.Unit), l.Amount)
		}
	}
}

// charge adds a cost to the spent amounts of the effect's task and every ancestor.
func (a *Audit) charge(e *effectRecord, cost, overrun events.Amounts) {
	a.chargeLimits(e, cost)
	_, tasks := a.books.taskWithAncestors(e.Tenant, e.Prepared.Binding.TaskID)
	for _, t := range tasks {
		for u, amount := range cost {
			c := t.getOrCreateAccount(u)
			if a.head.Format >= 4 {
				c.Excess = min(c.Excess+max(c.Spent+max(amount, 0)-events.MaxAmount, 0), events.MaxAmount)
			}
			c.Spent = min(c.Spent+max(amount, 0), events.MaxAmount)
			c.Overrun = min(c.Overrun+max(overrun[u], 0), events.MaxAmount)
		}
	}
}

// release returns part of an effect's cost to its task and every ancestor.
func (a *Audit) release(e *effectRecord, amounts events.Amounts) {
	if len(amounts) == 0 {
		return
	}
	a.releaseLimits(e, amounts)
	_, tasks := a.books.taskWithAncestors(e.Tenant, e.Prepared.Binding.TaskID)
	for _, t := range tasks {
		for u, amount := range amounts {
			// The true spending is unknown once the excess itself has reached the maximum.
			if c := t.getOrCreateAccount(u); amount > 0 && c.Excess < events.MaxAmount {
				rest := max(amount-c.Excess, 0)
				c.Excess, c.Spent, c.Overrun = c.Excess-(amount-rest), max(c.Spent-rest, 0), max(c.Overrun-rest, 0)
			}
		}
	}
}

// changeCost checks that a later event changes a settled effect's cost by exactly the expected
// amounts, and applies the change. An increase is charged as overrun.
func (a *Audit) changeCost(e *effectRecord, more, less, wantMore, wantLess events.Amounts) {
	a.check(ruleBudget, maps.Equal(more, wantMore) && maps.Equal(less, wantLess), CostMismatch,
		"the amounts that the event charges or releases do not follow from its evidence and the cost that was charged before")
	if e.Charged == nil {
		e.Charged = events.Amounts{}
	}
	for u, amount := range more {
		e.Charged[u] += amount
	}
	for u, amount := range less {
		e.Charged[u] -= amount
	}
	a.charge(e, more, more)
	a.release(e, less)
}

// excess returns the amount by which x exceeds y, for each unit in which it does.
func excess(x, y events.Amounts) events.Amounts {
	out := events.Amounts{}
	for u, amount := range x {
		if amount > y[u] {
			out[u] = amount - y[u]
		}
	}
	return out
}

// overlay returns a copy of base in which the units that `top` lists have top's amounts.
func overlay(base, top events.Amounts) events.Amounts {
	out := make(events.Amounts, len(base))
	maps.Copy(out, base)
	maps.Copy(out, top)
	return out
}

func sumAmounts(x, y events.Amounts) events.Amounts {
	out := overlay(x, nil)
	for u, amount := range y {
		out[u] += amount
	}
	return out
}

// zeroAmounts returns an amount of zero for each unit of cost, other than "effects".
func zeroAmounts(cost events.Amounts) events.Amounts {
	out := events.Amounts{}
	for u := range cost {
		if u != aggregate.UnitEffects {
			out[u] = 0
		}
	}
	return out
}

// isFree reports whether a cost is zero in every unit other than "effects".
func isFree(cost events.Amounts) bool {
	for u, amount := range cost {
		if amount != 0 && u != aggregate.UnitEffects {
			return false
		}
	}
	return true
}

// checkBalances checks that the budget invariant in section 10 of the specification holds for every
// account of the effect's task and its ancestors.
func (a *Audit) checkBalances(e *effectRecord) {
	ids, tasks := a.books.taskWithAncestors(e.Tenant, e.Prepared.Binding.TaskID)
	for i, t := range tasks {
		for u, c := range t.Accounts {
			a.checkLazy(ruleBudget, c.Reserved >= 0 && c.Reserved+c.Spent-c.Overrun-t.Beyond[u] <= c.Max, BudgetOverdrawn,
				func() string {
					return fmt.Sprintf("task %s: the total %s reserved and spent exceeds the budget, and no recorded overrun "+
						"accounts for the excess", ids[i], u)
				})
		}
	}
}

// compareAccounts checks that the accounts in the aggregate state match the ones that the audit has
// computed itself. It compares only the tasks that the entry affects.
func (a *Audit) compareAccounts(e *events.Stored) {
	seen := map[taskKey]bool{}
	for i := range e.Events {
		ids, _ := a.books.taskWithAncestors(e.Events[i].Tenant, e.Events[i].TaskID)
		for _, id := range ids {
			key := taskKey{e.Events[i].Tenant, id}
			if !seen[key] {
				seen[key] = true
				a.compareTask(key)
			}
		}
	}
}

func (a *Audit) compareTask(key taskKey) {
	folded, own := a.state.Task(key.tenant, key.id), a.books[key]
	same := folded != nil && folded.Parent == own.Parent && folded.ExpiresAt == own.Expires && (folded.Closed != nil) == own.Closed
	if same {
		for u, f := range folded.Accounts {
			c := own.getOrCreateAccount(u)
			same = same && account{f.Max, f.Reserved, f.Spent, f.Unknown, f.Overrun, f.Excess} == *c
		}
		same = same && len(folded.Accounts) == len(own.Accounts)
	}
	a.checkLazy(ruleBudget, same, BooksDiffer,
		func() string {
			return fmt.Sprintf("task %s: the accounts in the replayed state differ from the accounts that the audit computed "+
				"from the log", key.id)
		})
}
