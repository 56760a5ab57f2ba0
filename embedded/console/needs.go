package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// needsPage is what waits for a person.
type needsPage struct {
	Health  Health
	Unknown group
	Waiting group
	Budgets []budget
	Stalled []wire.Held // admitted effects that wait for their service
}

// Calm reports that there is nothing to do.
func (p needsPage) Calm() bool {
	return p.Unknown.Count+p.Waiting.Count+len(p.Budgets)+len(p.Stalled)+len(p.Health.Failing)+len(p.Health.Lacks)+len(p.Health.Warnings) == 0
}

// group are the effects that have been in a state longest.
type group struct {
	Items []*wire.Effect // the first of them
	Count int
	More  bool // there are more than were counted
	Held  events.Amounts
}

// Bounds of a [group].
const (
	mostShown   = 10
	mostCounted = 1000
)

// longest are the effects in a state that the user may see, those that have been in it longest
// first.
func (v *visit) longest(in wire.State) group {
	g, s, now := group{Held: events.Amounts{}}, v.state(), v.now()
	looked := 0
	s.Longest(in, func(e *aggregate.Effect, _ events.Instant) bool {
		if looked++; looked > mostCounted {
			g.More = true
			return false
		}
		if !v.sees(e) {
			return true
		}
		x := s.View(e, now)
		if x.State != in { // time has ended it
			return true
		}
		g.Count++
		for u, n := range holds(x) {
			g.Held[u] += n
		}
		if len(g.Items) < mostShown {
			g.Items = append(g.Items, x)
		}
		return true
	})
	return g
}

// budget is how much of one unit of a task is used.
type budget struct {
	Task  events.TaskID
	Unit  events.Unit
	Max   int64
	Spent int64
	Held  int64
}

// Percent of the budget that is used.
func (b budget) Percent() int64 { return percent(b.Spent+b.Held, b.Max) }

// SpentPercent is the part that is spent, and not only held.
func (b budget) SpentPercent() int64 { return percent(b.Spent, b.Max) }

// Left is what nobody holds or has spent.
func (b budget) Left() string { return amount(b.Unit, b.Max-b.Spent-b.Held) }

// Holding is what effects hold that are not settled.
func (b budget) Holding() string { return amount(b.Unit, b.Held) }

// All is the whole budget.
func (b budget) All() string { return amount(b.Unit, b.Max) }

// nearly is how much of a budget may be used before somebody should look, in percent.
const nearly = 80

// tight are the open root tasks of which little is left, the fullest first.
func (v *visit) tight() (all []budget) {
	s, now := v.state(), v.now()
	s.EachOpenTask(now, func(t *aggregate.Task) bool {
		if t.Parent != "" || !v.seesTask(t) {
			return true
		}
		for unit, a := range t.Accounts {
			if b := (budget{t.ID, unit, a.Max, a.Spent, a.Reserved}); a.Max > 0 && b.Percent() >= nearly {
				all = append(all, b)
			}
		}
		return true
	})
	slices.SortFunc(all, func(a, b budget) int {
		return cmp.Or(cmp.Compare(b.Percent(), a.Percent()), cmp.Compare(a.Task, b.Task), cmp.Compare(a.Unit, b.Unit))
	})
	return all[:min(len(all), mostShown)]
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
	status, refusal := ask[*wire.Status](v, wire.LedgerStatus, wire.EmptyRequest{})
	if refusal != nil {
		return nil // the node's health shows why it does not reply
	}
	for _, h := range status.Held {
		if h.HeldBy == wire.HeldByUnreachable || h.HeldBy == wire.HeldByRetryAfter {
			all = append(all, h)
		}
	}
	return all
}

// needs shows what waits for a person.
func (v *visit) needs() {
	var health Health // of the past nothing is known
	if v.past == nil {
		health = v.node.Health()
	}
	body := needsPage{Health: health, Unknown: v.longest(wire.StateUnknown), Waiting: v.longest(wire.StatePrepared), Budgets: v.tight(), Stalled: v.stalled()}
	title := "Needs you"
	if n := body.Unknown.Count + body.Waiting.Count; n > 0 { // seen where the page is one of many
		title = fmt.Sprintf("(%d) %s", n, title)
	}
	v.show("needs", page{Title: title, Here: "/", Live: true, Body: body})
}
