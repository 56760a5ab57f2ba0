package main

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// diffCmd shows what changed in the ledger between two points of its log; or how the
// projection of a data directory differs from the log.
type diffCmd struct {
	source
	From string `arg:"" optional:"" help:"The earlier point: after this event or entry of the log (SEQ.N), at this time (TIME), or this long ago (1h)."`
	To   string `arg:"" optional:"" help:"The later point (default: the end of the log)."`
	narrow
	Projection bool `help:"Compare instead what the data directory's projection has stored with a fresh one, made from the log."`
}

// Validate wants a point to begin with; kong calls it.
func (c *diffCmd) Validate() error {
	if c.Projection == (c.From != "") {
		return clierr.Usage("name the point to begin with, or --projection", "")
	}
	return nil
}

// narrow says which part of the ledger to show.
type narrow struct {
	Effect string `placeholder:"ID" help:"Only this effect, its run and the tasks that pay for it."`
	Task   string `short:"t" placeholder:"ID" help:"Only this task and what is below it, with their effects."`
	Tenant string `placeholder:"NAME" help:"Only this tenant."`
}

func (n *narrow) part() replay.Part {
	return replay.Part{Tenant: events.Tenant(n.Tenant), Task: events.TaskID(n.Task), Effect: events.EffectID(n.Effect)}
}

// Run implements the command.
func (c *diffCmd) Run(e *env) error {
	if c.Projection {
		return c.projection(e)
	}
	var points [2]replay.Point
	var err error
	for i, text := range []string{c.From, c.To} {
		if points[i], err = pointOf([]string{"from", "to"}[i], text, e.now()); err != nil {
			return err
		}
	}
	m, damage, err := c.moments(e, points[:]...)
	if err != nil {
		return err
	}
	if m[1].Position().Less(m[0].Position()) {
		return clierr.Usage(m[1].Position().String()+" is before "+m[0].Position().String(), "name the earlier point first")
	}
	d, refusal := replay.Compare(m[0], m[1], c.part())
	if refusal != nil {
		return refusal
	}
	d.Damage = damageOf(damage)
	e.show(d, func(p *page) { differencePage(p, d) })
	return e.damaged(damage)
}

// differencePage shows what changed: the rules, then accounts, then effects.
func differencePage(p *page, d *wire.Difference) {
	if d.From.Time.IsZero() {
		p.field("from", "before the first entry")
		p.field("to", d.To.Position.String()+"  "+clockTime(d.To.Time))
	} else {
		p.field("from", d.From.Position.String()+"  "+clockTime(d.From.Time))
		p.field("to", d.To.Position.String()+"  "+clockTime(d.To.Time)+"  "+duration(d.To.Time.Sub(d.From.Time))+" later")
	}
	if c := d.Policy; c != nil {
		p.field("policy", "revision "+number(c.Was.Revision)+" → "+number(c.Is.Revision))
	}
	for _, c := range d.Users {
		p.field("user", turned(c, func(u *events.User) string {
			return string(events.ActorOf(u.Tenant, u.Principal)) + ", " + string(u.Role)
		}))
	}
	for _, c := range d.Operations {
		p.field("operation", turned(c, func(o *wire.Operation) string { return operationNames([]wire.Operation{*o}) }))
	}
	ended := endedRuns(d.Runs)
	for _, run := range ended {
		p.field("run", run)
	}
	accountRows(p, d.Tasks)
	if len(d.Effects) > 0 {
		p.line("")
		p.row("EFFECT", "WAS", "IS", "OPERATION", "RESOURCE", "TASK")
	}
	for _, c := range d.Effects[:min(mostRows, len(d.Effects))] {
		p.row(effectChange(c)...)
	}
	if more := len(d.Effects) - mostRows; more > 0 {
		p.line(number(int64(more)) + " older ones: --json")
	}
	if d.Policy == nil && len(d.Users)+len(d.Operations)+len(d.Tasks)+len(d.Effects)+len(ended) == 0 {
		p.line("Nothing changed.")
	}
}

// endedRuns names the runs that were cancelled or finished; what else changed in a run
// are its effects.
func endedRuns(runs []wire.Change[wire.TenantRun]) (out []string) {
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

// turned is "new: x", "gone: x" or "x → y".
func turned[T any](c wire.Change[T], words func(*T) string) string {
	switch {
	case c.Was == nil:
		return "new: " + words(c.Is)
	case c.Is == nil:
		return "gone: " + words(c.Was)
	}
	return words(c.Was) + " → " + words(c.Is)
}

// accountRows shows how the accounts of tasks changed.
func accountRows(p *page, tasks []wire.Change[wire.TenantTask]) {
	if len(tasks) == 0 {
		return
	}
	p.line("")
	p.row("TASK", "UNIT", "MAXIMUM", "SPENT", "HELD", "(UNKNOWN)", "FREE")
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
		}
		for _, u := range slices.Sorted(maps.Keys(c.Is.Budgets)) {
			was, is := c.Was.Budgets[u], c.Is.Budgets[u]
			if was != is {
				p.row(name, string(u), moved(was.Max, is.Max), moved(was.Spent, is.Spent), moved(was.Reserved, is.Reserved),
					moved(was.Unknown, is.Unknown), moved(was.Available, is.Available))
				name = ""
			}
		}
		if name != "" {
			p.row(name)
		}
	}
}

// moved is "0 → 500", or the number that stayed.
func moved(was, is int64) string {
	if was == is {
		return number(is)
	}
	return number(was) + " → " + number(is)
}

func effectChange(c wire.Change[wire.Effect]) []string {
	was, is, x := "-", "-", c.Is
	if c.Was != nil {
		was, x = stateWords(c.Was), c.Was
	}
	if c.Is != nil {
		is = stateWords(c.Is)
		if c.Is.Operation == "" {
			is += ", collected"
		}
	}
	return []string{string(x.EffectID), was, is, string(x.Operation) + " v" + number(x.Version), x.Resource, string(x.TaskID)}
}
