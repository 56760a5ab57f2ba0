package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// needsPage lists everything that needs human attention.
type needsPage struct {
	Health  Health
	Unknown group
	Waiting group
	Budgets []budget
	Stalled []wire.Held // admitted effects that wait for their service
}

// Calm reports whether nothing needs attention.
func (p needsPage) Calm() bool {
	return p.Unknown.Count+p.Waiting.Count+len(p.Budgets)+len(p.Stalled)+len(p.Health.Failing)+len(p.Health.Lacks)+len(p.Health.Warnings) == 0
}

// A group summarizes the effects that have been in one state the longest.
type group struct {
	Items []*wire.Effect // the oldest maxShown effects
	Count int
	More  bool // counting stopped at maxCounted
	Held  events.Amounts
}

// Limits of a [group].
const (
	maxShown   = 10
	maxCounted = 1000
)

// oldestInState returns the effects in a state that the user may see, longest-waiting first.
func (v *visit) oldestInState(in wire.State) group {
	g, s, now := group{Held: events.Amounts{}}, v.state(), v.now()
	scanned := 0
	s.Longest(in, func(e *aggregate.Effect, _ events.Instant) bool {
		if scanned++; scanned > maxCounted {
			g.More = true
			return false
		}
		if !v.canSee(e) {
			return true
		}
		x := s.View(e, now)
		if x.State != in { // expired
			return true
		}
		g.Count++
		for u, n := range displayCost(x) {
			g.Held[u] += n
		}
		if len(g.Items) < maxShown {
			g.Items = append(g.Items, x)
		}
		return true
	})
	return g
}

// budget is a task's usage of one unit.
type budget struct {
	Task  events.TaskID
	Unit  events.Unit
	Max   int64
	Spent int64
	Held  int64
}

// Percent returns the percentage of the budget that is spent or reserved.
func (b budget) Percent() int64 { return percent(b.Spent+b.Held, b.Max) }

// SpentPercent returns the percentage that is spent, excluding reservations.
func (b budget) SpentPercent() int64 { return percent(b.Spent, b.Max) }

// Left formats the amount that is neither spent nor reserved.
func (b budget) Left() string { return amount(b.Unit, b.Max-b.Spent-b.Held) }

// Reserved formats the amount that unsettled effects have reserved.
func (b budget) Reserved() string { return amount(b.Unit, b.Held) }

// All formats the total budget.
func (b budget) All() string { return amount(b.Unit, b.Max) }

// budgetWarnPercent is the usage at which a budget needs attention.
const budgetWarnPercent = 80

// lowBudgets returns the nearly exhausted budgets of open root tasks, highest usage first.
func (v *visit) lowBudgets() (all []budget) {
	s, now := v.state(), v.now()
	s.EachOpenTask(now, func(t *aggregate.Task) bool {
		if t.Parent != "" || !v.canSeeTask(t) {
			return true
		}
		for unit, a := range t.Accounts {
			if b := (budget{t.ID, unit, a.Max, a.Spent, a.Reserved}); a.Max > 0 && b.Percent() >= budgetWarnPercent {
				all = append(all, b)
			}
		}
		return true
	})
	slices.SortFunc(all, func(a, b budget) int {
		return cmp.Or(cmp.Compare(b.Percent(), a.Percent()), cmp.Compare(a.Task, b.Task), cmp.Compare(a.Unit, b.Unit))
	})
	return all[:min(len(all), maxShown)]
}

func percent(part, of int64) int64 {
	if of <= 0 {
		return 0
	}
	return int64(100 * float64(part) / float64(of))
}

// stalled returns the operations whose admitted effects wait because of the service. Waiting for
// a send slot or for the declared rate is normal, and needs no attention.
func (v *visit) stalled() (all []wire.Held) {
	admitted := false
	v.state().Longest(wire.StateAdmitted, func(*aggregate.Effect, events.Instant) bool { admitted = true; return false })
	if !admitted || v.past != nil {
		return nil
	}
	status, refusal := call[*wire.Status](v, wire.LedgerStatus, wire.EmptyRequest{})
	if refusal != nil {
		return nil // the node's health reports the cause
	}
	for _, h := range status.Held {
		if h.HeldBy == wire.HeldByUnreachable || h.HeldBy == wire.HeldByRetryAfter {
			all = append(all, h)
		}
	}
	return all
}

// needs serves the "Needs you" page.
func (v *visit) needs() {
	var health Health // past health is not recorded
	if v.past == nil {
		health = v.node.Health()
	}
	body := needsPage{Health: health, Unknown: v.oldestInState(wire.StateUnknown), Waiting: v.oldestInState(wire.StatePrepared), Budgets: v.lowBudgets(), Stalled: v.stalled()}
	title := "Needs you"
	if n := body.Unknown.Count + body.Waiting.Count; n > 0 { // visible in the browser tab
		title = fmt.Sprintf("(%d) %s", n, title)
	}
	v.show("needs", page{Title: title, Here: "/", Live: true, Body: body})
}
