package auditor

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// DiffCmd shows what changed between two points in the log. With --projection, it instead shows how
// a data directory's projection differs from the log.
type DiffCmd struct {
	cli.LogSourceFlags
	From string `arg:"" optional:"" help:"Point to compare from: a log position (SEQ.N), a time, or a duration (for example, 1h means one hour ago)."`
	To   string `arg:"" optional:"" help:"Point to compare to (default: the end of the log)."`
	scopeFlags
	Projection bool `help:"Compare the data directory's projection with one rebuilt from the log, instead of comparing two points in the log."`
}

// Validate checks that either a starting point or --projection is given. It is called by kong.
func (c *DiffCmd) Validate() error {
	if c.Projection == (c.From != "") {
		return clierr.Usage("specify either a starting point in the log or --projection, but not both", "")
	}
	return nil
}

// scopeFlags select the part of the ledger to show.
type scopeFlags struct {
	Effect string `placeholder:"ID" help:"Show only this effect, its run, and the tasks that it is charged to."`
	Task   string `short:"t" placeholder:"ID" help:"Show only this task, its subtasks and their effects."`
	Tenant string `placeholder:"NAME" help:"Show only this tenant."`
}

func (f *scopeFlags) replayScope() replay.Part {
	return replay.Part{Tenant: events.Tenant(f.Tenant), Task: events.TaskID(f.Task), Effect: events.EffectID(f.Effect)}
}

// Run implements the command.
func (c *DiffCmd) Run(e *cli.Env) error {
	if c.Projection {
		return c.diffProjection(e)
	}
	var points [2]replay.Point
	var err error
	for i, text := range []string{c.From, c.To} {
		if points[i], err = cli.ParseReplayPoint([]string{"from", "to"}[i], text, e.Now()); err != nil {
			return err
		}
	}
	m, damage, err := c.LoadStates(e, points[:]...)
	if err != nil {
		return err
	}
	if m[1].Position().Less(m[0].Position()) {
		return clierr.Usage(m[1].Position().String()+" is before "+m[0].Position().String(), "specify the earlier point first")
	}
	d, refusal := replay.Compare(m[0], m[1], c.replayScope())
	if refusal != nil {
		return refusal
	}
	d.Damage = toWireDamage(damage)
	e.Show(d, func(p *cli.Page) { printDifference(p, d) })
	return e.ReportDamage(damage)
}

// printDifference shows the changes to the rules, the budgets and the effects, in that order.
func printDifference(p *cli.Page, d *wire.Difference) {
	if d.From.Time.IsZero() {
		p.Field("from", "before the first entry")
		p.Field("to", d.To.Position.String()+"  "+display.Time(d.To.Time))
	} else {
		p.Field("from", d.From.Position.String()+"  "+display.Time(d.From.Time))
		p.Field("to", d.To.Position.String()+"  "+display.Time(d.To.Time)+"  "+words.Duration(d.To.Time.Sub(d.From.Time))+" later")
	}
	if c := d.Policy; c != nil {
		p.Field("policy", "revision "+words.Number(c.Was.Revision)+" → "+words.Number(c.Is.Revision))
	}
	for _, c := range d.Users {
		p.Field("user", describeChange(c, func(u *events.User) string {
			return string(events.ActorOf(u.Tenant, u.Principal)) + ", " + view.DescribeRole(*u)
		}))
	}
	for _, c := range d.Operations {
		p.Field("operation", describeChange(c, func(o *wire.Operation) string { return formatOperationNames([]wire.Operation{*o}) }))
	}
	for _, c := range d.Pauses {
		p.Field("pause", describeChange(c, func(x *wire.Pause) string { return x.Describe() + " (tenant " + string(x.Tenant) + "): " + x.Reason }))
	}
	ended := describeEndedRuns(d.Runs)
	for _, run := range ended {
		p.Field("run", run)
	}
	printBudgetChanges(p, d.Tasks)
	if len(d.Effects) > 0 {
		p.Line("")
		p.Row("EFFECT", "BEFORE", "AFTER", "OPERATION", "RESOURCE", "TASK")
	}
	for _, c := range d.Effects[:min(maxRows, len(d.Effects))] {
		p.Row(formatEffectChangeRow(c)...)
	}
	if more := len(d.Effects) - maxRows; more > 0 {
		p.Line(words.Number(int64(more)) + " older effects are not shown; use --json to see all of them")
	}
	if d.Policy == nil && len(d.Users)+len(d.Operations)+len(d.Tasks)+len(d.Effects)+len(d.Pauses)+len(ended) == 0 {
		p.Line("Nothing changed.")
	}
}

// describeEndedRuns describes the runs that were canceled or finished. Other run changes are
// omitted because they already appear as effect changes.
func describeEndedRuns(runs []wire.Change[wire.TenantRun]) (out []string) {
	for _, c := range runs {
		was := c.Was
		if was == nil {
			was = &wire.TenantRun{}
		}
		switch {
		case c.Is.Outcome != was.Outcome:
			out = append(out, string(c.Is.RunID)+", finished: "+string(c.Is.Outcome))
		case c.Is.Cancelled != was.Cancelled:
			out = append(out, string(c.Is.RunID)+", cancelled")
		}
	}
	return out
}

// describeChange formats a change as "new: x", "removed: x" or "x → y".
func describeChange[T any](c wire.Change[T], words func(*T) string) string {
	switch {
	case c.Was == nil:
		return "new: " + words(c.Is)
	case c.Is == nil:
		return "removed: " + words(c.Was)
	}
	return words(c.Was) + " → " + words(c.Is)
}

// printBudgetChanges prints the changes to task budgets.
func printBudgetChanges(p *cli.Page, tasks []wire.Change[wire.TenantTask]) {
	if len(tasks) == 0 {
		return
	}
	p.Line("")
	p.Row("TASK", "UNIT", "MAXIMUM", "SPENT", "HELD", "(UNKNOWN)", "FREE")
	for _, c := range tasks {
		if c.Was == nil {
			c.Was = &wire.TenantTask{}
		}
		name := string(c.Is.TaskID)
		switch {
		case c.Was.TaskID == "":
			name += " (new)"
		case c.Is.Closed != nil && c.Was.Closed == nil:
			name += " (closed)"
		case c.Is.Revision != c.Was.Revision:
			name += " (amended)"
		}
		for _, u := range slices.Sorted(maps.Keys(c.Is.Budgets)) {
			was, is := c.Was.Budgets[u], c.Is.Budgets[u]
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
}

// change formats an old and a new amount, as in "0 → 500". If the two are equal, it returns just the
// amount.
func change(p *cli.Page, unit events.Unit, was, is int64) string {
	if was == is {
		return p.Figure(unit, is)
	}
	return p.Figure(unit, was) + " → " + p.Figure(unit, is)
}

func formatEffectChangeRow(c wire.Change[wire.Effect]) []string {
	was, is, x := "-", "-", c.Is
	if c.Was != nil {
		was, x = words.State(c.Was), c.Was
	}
	if c.Is != nil {
		is = words.State(c.Is)
		if c.Is.Operation == "" {
			is += ", collected"
		}
	}
	return []string{string(x.EffectID), was, is, string(x.Operation) + " v" + words.Number(x.Version), x.Resource, string(x.TaskID)}
}
