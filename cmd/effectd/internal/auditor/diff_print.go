package auditor

import (
	"bytes"
	"cmp"
	"encoding/json/v2"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// printDifference shows the changes to the rules, the budgets and the effects, in that order. `end` is the
// later state.
func printDifference(p *cli.Page, d *wire.Difference, end *aggregate.State, part replay.Part) {
	if d.From.Time.IsZero() {
		p.Field("from", "before the first entry")
		p.Field("to", d.To.Position.String()+"  "+display.Time(d.To.Time))
	} else {
		p.Field("from", d.From.Position.String()+"  "+display.Time(d.From.Time))
		p.Field("to", d.To.Position.String()+"  "+display.Time(d.To.Time)+"  "+words.Duration(d.To.Time.Sub(d.From.Time))+" later")
	}
	printRuleChanges(p, d, end)
	names := tenantNames{isQualified: hasOtherTenants(d, end)}
	ended := describeEndedRuns(d.Runs, names)
	for _, run := range ended {
		p.Field("run", run)
	}
	printBudgetChanges(p, d.Tasks, names)
	printEffectChanges(p, d.Effects, names)
	printOtherEvents(p, d.Events)
	changes := len(d.Users) + len(d.Tokens) + len(d.Operations) + len(d.Tasks) + len(d.Effects) + len(d.Pauses) + len(d.Events) + len(ended)
	switch {
	case end.HasGapDuring(d.From.Time, d.To.Time):
		p.Line("Part of the ledger's history between these points was lost, so changes may be missing.")
	case changes > 0, d.Policy != nil, d.Limits != nil:
	case d.Damage != nil:
		p.Line("No change was found in the readable part of the log.")
	case part.Tenant != "", part.Task != "", part.Effect != "", part.RunID != "":
		p.Line("Nothing changed. Only the selected part of the ledger was compared.")
	case d.From.Position != d.To.Position:
		p.Line(p.AddConnectionFlags("The log has events between these points, but their changes were undone or collected. To see them, run: " +
			"effectd history --since " + d.From.Time.String()))
	default:
		p.Line("Nothing changed.")
	}
}

func printRuleChanges(p *cli.Page, d *wire.Difference, end *aggregate.State) {
	if c := d.Policy; c != nil {
		p.Field("policy", "revision "+words.Number(c.Was.Revision)+" → "+words.Number(c.Is.Revision))
		view.PrintDiff(p, words.DiffText(c.Was.Policy, c.Is.Policy))
	}
	if c := d.Limits; c != nil {
		p.Field("limits", "changed")
		view.PrintDiff(p, words.DiffLimits(*c.Was, *c.Is))
	}
	for _, c := range d.Users {
		u := cmp.Or(c.Is, c.Was)
		p.Field("user", describeKind(c)+": "+string(events.ActorOf(u.Tenant, u.Principal))+", "+view.DescribeRole(*u))
		view.PrintDiff(p, words.DiffUsers(listOf(c.Was), listOf(c.Is)))
	}
	for _, c := range d.Tokens {
		t := cmp.Or(c.Is, c.Was)
		p.Field("token", describeKind(c)+": "+t.ID+" of "+string(t.User))
	}
	for _, c := range d.Operations {
		printOperationChange(p, c, end)
	}
	for _, c := range d.Pauses {
		x := cmp.Or(c.Is, c.Was)
		p.Field("pause", describeKind(c)+": "+x.Describe()+" (tenant "+string(x.Tenant)+"): "+x.Reason)
	}
}

func describeKind[T any](c wire.Change[T]) string {
	switch {
	case c.Was == nil:
		return "new"
	case c.Is == nil:
		return "removed"
	}
	return "changed"
}

func listOf[T any](item *T) []T {
	if item == nil {
		return nil
	}
	return []T{*item}
}

// printOperationChange compares a new version with the one before it.
func printOperationChange(p *cli.Page, c wire.Change[wire.Operation], end *aggregate.State) {
	o := cmp.Or(c.Is, c.Was)
	text := describeKind(c) + ": " + formatOperationNames(listOf(o))
	if c.Was != nil {
		p.Field("operation", text+describeChangedMembers(c))
		return
	}
	p.Field("operation", text)
	var previous string
	for _, v := range end.Operations() {
		if v.Contract.Name != o.Name {
			continue
		}
		if v.Contract.Version == o.Version && previous != "" {
			view.PrintDiff(p, words.DiffText(previous, v.Contract.Text))
		}
		previous = v.Contract.Text
	}
}

// describeChangedMembers names the JSON members that differ, for a change that would otherwise look the
// same on both sides.
func describeChangedMembers[T any](c wire.Change[T]) string {
	var was, is map[string]events.Raw
	if json.Unmarshal(events.CanonicalOf(c.Was), &was) != nil || json.Unmarshal(events.CanonicalOf(c.Is), &is) != nil {
		return ""
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(is))
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "position" || bytes.Equal(was[name], is[name]) })
	return " (changed: " + strings.Join(names, ", ") + ")"
}

// tenantNames formats the names that are unique only within a tenant.
type tenantNames struct{ isQualified bool }

func (n tenantNames) format(tenant events.Tenant, name string) string {
	if n.isQualified && name != "" {
		return string(tenant) + "/" + name
	}
	return name
}

func hasOtherTenants(d *wire.Difference, end *aggregate.State) bool {
	return slices.ContainsFunc(end.Users(), func(u events.User) bool { return u.Tenant != home.DefaultTenant }) ||
		slices.ContainsFunc(d.Tasks, func(c wire.Change[wire.TenantTask]) bool { return cmp.Or(c.Is, c.Was).Tenant != home.DefaultTenant })
}

// describeEndedRuns describes the runs that were canceled or finished. Other run changes are
// omitted because they already appear as effect changes.
func describeEndedRuns(runs []wire.Change[wire.TenantRun], names tenantNames) (out []string) {
	for _, c := range runs {
		switch was := cmp.Or(c.Was, &wire.TenantRun{}); {
		case c.Is == nil:
		case c.Is.Outcome != was.Outcome:
			out = append(out, names.format(c.Is.Tenant, string(c.Is.RunID))+", finished: "+string(c.Is.Outcome))
		case c.Is.Cancelled != was.Cancelled:
			out = append(out, names.format(c.Is.Tenant, string(c.Is.RunID))+", cancelled")
		}
	}
	return out
}

// printBudgetChanges prints the changes to task budgets, and then the terms of the amended tasks.
func printBudgetChanges(p *cli.Page, tasks []wire.Change[wire.TenantTask], names tenantNames) {
	if len(tasks) == 0 {
		return
	}
	p.Line("")
	p.Row("TASK", "UNIT", "MAXIMUM", "SPENT", "HELD", "(UNKNOWN)", "FREE")
	for _, c := range tasks {
		old := cmp.Or(c.Was, &wire.TenantTask{})
		name := names.format(c.Is.Tenant, string(c.Is.TaskID)) + describeTaskChange(c)
		for _, u := range slices.Sorted(maps.Keys(c.Is.Budgets)) {
			was, is := old.Budgets[u], c.Is.Budgets[u]
			if was != is {
				p.Row(name, string(u), change(p, u, was.Max, is.Max), change(p, u, was.Spent, is.Spent), change(p, u, was.Reserved, is.Reserved),
					change(p, u, was.Unknown, is.Unknown), change(p, u, was.Available, is.Available))
				name = ""
			}
		}
		if name != "" {
			p.Row(name)
		}
	}
	for _, c := range tasks {
		if c.Was == nil {
			continue
		}
		if lines := p.AllUnits().DiffTasks(termsOf(&c.Was.Task), termsOf(&c.Is.Task)); len(lines) > 0 {
			p.Line("")
			p.Line("other terms of task " + names.format(c.Is.Tenant, string(c.Is.TaskID)))
			view.PrintDiff(p, lines)
		}
	}
}

func describeTaskChange(c wire.Change[wire.TenantTask]) string {
	var kinds []string
	old := cmp.Or(c.Was, &wire.TenantTask{})
	if c.Was == nil {
		kinds = append(kinds, "new")
	} else if c.Is.Revision != old.Revision {
		kinds = append(kinds, "amended")
	}
	if c.Is.Closed != nil && old.Closed == nil {
		kinds = append(kinds, "closed")
	}
	if len(kinds) == 0 {
		return ""
	}
	return " (" + strings.Join(kinds, ", ") + ")"
}

// termsOf returns the terms of a task that the table of budgets lacks.
func termsOf(t *wire.Task) events.TaskOpened {
	terms := events.TaskOpened{ExpiresAt: t.ExpiresAt, Exposure: t.Exposure, Holders: t.Holders, Zone: &events.Zone{Name: t.Timezone}}
	for _, l := range t.Limits {
		terms.Limits = append(terms.Limits, l.TaskLimit)
	}
	return terms
}

// change formats an old and a new amount, as in "0 → 500". If the two are equal, it returns just the
// amount.
func change(p *cli.Page, unit events.Unit, was, is int64) string {
	if was == is {
		return p.Figure(unit, is)
	}
	return p.Figure(unit, was) + " → " + p.Figure(unit, is)
}

func printEffectChanges(p *cli.Page, effects []wire.Change[wire.Effect], names tenantNames) {
	if len(effects) == 0 {
		return
	}
	p.Line("")
	p.Row("EFFECT", "BEFORE", "AFTER", "OPERATION", "RESOURCE", "TASK")
	for _, c := range effects[:min(maxRows, len(effects))] {
		was, is, x := "-", "-", cmp.Or(c.Was, c.Is)
		if c.Was != nil {
			was = words.State(c.Was)
		}
		if c.Is != nil {
			is = words.State(c.Is)
		}
		if c.Is != nil && c.Is.Operation == "" {
			is += ", collected"
		}
		if is == was {
			is += describeChangedMembers(c)
		}
		p.Row(string(x.EffectID), was, is, string(x.Operation)+" v"+words.Number(x.Version), x.Resource, names.format(x.Tenant, string(x.TaskID)))
	}
	if more := len(effects) - maxRows; more > 0 {
		p.Line(words.Number(int64(more)) + " older effects are not shown; use --json to see all of them")
	}
}

func printOtherEvents(p *cli.Page, items []wire.HistoryItem) {
	if len(items) == 0 {
		return
	}
	p.Line("")
	p.Row("POSITION", "EVENT", "ABOUT", "WHAT")
	for _, item := range items[max(0, len(items)-maxRows):] {
		ev, _ := item.Open() // this program has encoded it
		p.Row(item.Position.String(), string(ev.Type), view.EventSubject(&ev), p.Event(&ev))
	}
	if more := len(items) - maxRows; more > 0 {
		p.Line(words.Number(int64(more)) + " older events are not shown; use --json to see all of them")
	}
}
