package audit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// books are the accounts of every task, kept from the log alone.
type books map[taskKey]*task

type taskKey struct {
	tenant events.Tenant
	id     events.TaskID
}

// task is one node, with its accounts.
type task struct {
	Parent   events.TaskID            `json:"parent,omitzero"`
	Holders  map[events.Actor]int     `json:"holders"` // and which user of the name
	By       events.Actor             `json:"by"`
	Opener   int                      `json:"opener"` // which user of that name
	Expires  events.Instant           `json:"expires"`
	Closed   bool                     `json:"closed,omitzero"`
	Exposure events.Amounts           `json:"exposure,omitzero"`
	Accounts map[events.Unit]*account `json:"accounts"`
	Beyond   events.Amounts           `json:"beyond,omitzero"` // held without an admission, for what another copy of the ledger may have spent
	Require  []events.Guarantee       `json:"require,omitempty"`
}

type account struct {
	Max      int64 `json:"max"`
	Reserved int64 `json:"reserved"`
	Spent    int64 `json:"spent"`
	Unknown  int64 `json:"unknown"`
	Overrun  int64 `json:"overrun"`
}

func (t *task) account(u events.Unit) *account {
	if t.Accounts[u] == nil {
		t.Accounts[u] = &account{}
	}
	return t.Accounts[u]
}

// chain is a task and its ancestors, the task first; nil if one does not exist.
func (b books) chain(tenant events.Tenant, id events.TaskID) (ids []events.TaskID, tasks []*task) {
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

// alive says why a task gives no authority at a time, or "".
func alive(tasks []*task, at events.Instant) events.Reason {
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

// reservation checks that an admission holds exactly its bound, and one of
// "effects", in the task and every ancestor, and that there was room for it.
func (a *Audit) reservation(e *life, lines []events.ReservationLine) {
	_, tasks := a.books.chain(e.Tenant, e.Prepared.Binding.TaskID)
	for i, l := range a.bound(e) {
		a.room(tasks[i/(len(e.Prepared.Binding.MaxCost)+1)], l.TaskID, l.Unit, l.Amount)
	}
	a.holds(e, lines)
}

// bound is what an effect holds at most in its task and every ancestor, one after the other.
func (a *Audit) bound(e *life) (want []events.ReservationLine) {
	b := &e.Prepared.Binding
	ids, _ := a.books.chain(e.Tenant, b.TaskID)
	for _, id := range ids {
		for u, amount := range b.MaxCost {
			want = append(want, events.ReservationLine{TaskID: id, Unit: u, Amount: amount})
		}
		want = append(want, events.ReservationLine{TaskID: id, Unit: aggregate.UnitEffects, Amount: 1})
	}
	return want
}

// holds checks that an effect holds exactly its bound, and has the books hold it.
func (a *Audit) holds(e *life, lines []events.ReservationLine) {
	want := a.bound(e)
	slices.SortFunc(want, func(x, y events.ReservationLine) int {
		return cmp.Or(cmp.Compare(x.TaskID, y.TaskID), cmp.Compare(x.Unit, y.Unit))
	})
	a.check(ruleReservations, len(want) > 0 && slices.Equal(want, lines), ReservationWrong,
		"the reservation is not the bound, in the task and every ancestor")
	e.Lines = lines
	a.books.add(e.Tenant, lines, func(c *account, n int64) { c.Reserved += n })
}

// room checks one account before it is reserved from.
func (a *Audit) room(t *task, id events.TaskID, u events.Unit, amount int64) {
	var c account
	if known := t.Accounts[u]; known != nil {
		c = *known
	}
	a.checkLazy(ruleBudget, c.Reserved+c.Spent+amount <= c.Max, BudgetOverdrawn,
		func() string { return fmt.Sprintf("task %s has less %s left than is reserved", id, u) })
	if limit, capped := t.Exposure[u]; capped {
		a.checkLazy(ruleBudget, c.Reserved+amount <= limit, ExposureOverdrawn,
			func() string { return fmt.Sprintf("task %s is exposed beyond its cap of %s", id, u) })
	}
}

func (b books) add(tenant events.Tenant, lines []events.ReservationLine, f func(*account, int64)) {
	for _, l := range lines {
		if t := b[taskKey{tenant, l.TaskID}]; t != nil {
			f(t.account(l.Unit), l.Amount)
		}
	}
}

// charge spends a cost in the task and every ancestor.
func (a *Audit) charge(e *life, cost, overrun events.Amounts) {
	_, tasks := a.books.chain(e.Tenant, e.Prepared.Binding.TaskID)
	for _, t := range tasks {
		for u, amount := range cost {
			c := t.account(u)
			c.Spent = min(c.Spent+max(amount, 0), events.MaxAmount)
			c.Overrun = min(c.Overrun+max(overrun[u], 0), events.MaxAmount)
		}
	}
}

// balanced checks the invariant of SPEC 10 in every account above an effect.
func (a *Audit) balanced(e *life) {
	ids, tasks := a.books.chain(e.Tenant, e.Prepared.Binding.TaskID)
	for i, t := range tasks {
		for u, c := range t.Accounts {
			a.checkLazy(ruleBudget, c.Reserved >= 0 && c.Reserved+c.Spent-c.Overrun-t.Beyond[u] <= c.Max, BudgetOverdrawn,
				func() string {
					return fmt.Sprintf("task %s: reserved and spent %s exceed the budget without recorded overrun", ids[i], u)
				})
		}
	}
}

// compare holds the folded state against the books, for the tasks that an entry
// is about.
func (a *Audit) compare(e *events.Stored) {
	seen := map[taskKey]bool{}
	for i := range e.Events {
		ids, _ := a.books.chain(e.Events[i].Tenant, e.Events[i].TaskID)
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
	same := folded != nil && folded.Parent == own.Parent && (folded.Closed != nil) == own.Closed
	if same {
		for u, f := range folded.Accounts {
			c := own.account(u)
			same = same && account{f.Max, f.Reserved, f.Spent, f.Unknown, f.Overrun} == *c
		}
		same = same && len(folded.Accounts) == len(own.Accounts)
	}
	a.checkLazy(ruleBudget, same, BooksDiffer,
		func() string { return fmt.Sprintf("task %s: the fold has other accounts than the log", key.id) })
}
