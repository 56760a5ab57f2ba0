package tasks

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Cmd groups the commands for tasks and their budgets.
type Cmd struct {
	Open  taskOpenCmd  `cmd:"" users:"below a task that it holds: producer" help:"Open a task with budgets that its holders can spend."`
	Amend taskAmendCmd `cmd:"" users:"for a child task that it opened: producer" help:"Change the budgets, limits, holders or expiry of an open task."`
	Get   taskGetCmd   `cmd:"" users:"operator, auditor, its producers" help:"Show a task, including how much of its budget is spent, held and free."`
	Tree  taskTreeCmd  `cmd:"" users:"operator, auditor, its producers" help:"Show the task hierarchy, including how much of each budget is spent, held and free."`
	Close taskCloseCmd `cmd:"" users:"for its own child task: producer" help:"Close a task and its subtasks, so that they cannot be used for any more effects. An operator cannot retry the steps of a closed task."`
}

// taskOpenCmd opens a task. Only operators can open root tasks, but producers can open child tasks
// by passing `--parent`.
type taskOpenCmd struct {
	cli.Target
	Task     string          `arg:"" help:"ID of the new task."`
	Budget   cli.AmountsFlag `short:"b" sep:"none" placeholder:"UNIT=N" help:"Spending limit for each unit. An effect is refused if it has a cost in a unit that has no budget. Money can be written in its currency, as in USD=12.50. A task allows at most 1,000 effects, unless you give it more with --budget effects=N."`
	Exposure cli.AmountsFlag `sep:"none" placeholder:"UNIT=N" help:"Maximum amount of each unit that can be reserved for unresolved effects at one time."`
	limitFlags
	Holder  []string `placeholder:"TENANT/NAME" help:"User who may use the task (default: the user who opens it)."`
	Parent  string   `placeholder:"ID" help:"Open the task as a child of this task."`
	Require []string `placeholder:"GUARANTEE" help:"Restrict the task and its subtasks to operations that provide this guarantee. Run \"effectd operation list\" to see each operation's guarantees."`
	Expires string   `default:"24h" placeholder:"TIME|24h" help:"When the task expires, as a time or a duration (default: ${default})."`
}

// Run implements the command.
func (c *taskOpenCmd) Run(e *cli.Env) error {
	at, inMS, err := cli.ParseExpiry(c.Expires, e.Now())
	if err != nil {
		return err
	}
	r := wire.TaskOpenRequest{TaskID: events.TaskID(c.Task), Parent: events.TaskID(c.Parent), ExpiresAt: at, ExpiresInMS: inMS, Require: cli.ToGuarantees(c.Require)}
	r.Holders, r.Timezone = parseHolders(c.Holder, c.Tenant()), c.Timezone
	if r.Budgets, err = c.Budget.Resolve(e, "budget"); err != nil {
		return err
	}
	if r.Exposure, err = c.Exposure.Resolve(e, "exposure"); err != nil {
		return err
	}
	if r.Limits, err = c.parseLimits(e); err != nil {
		return err
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		t, err := l.TaskOpen(ctx, r)
		if err == nil {
			defer warnAboutTask(ctx, e, l, &c.Target, &t)
			defer noteDefaultEffects(e, r, &t)
		}
		return showTask(e, &t, cli.MarkOutcomeUnknown(err))
	})
}

// noteDefaultEffects points out the budget that a task has although its request named none.
func noteDefaultEffects(e *cli.Env, r wire.TaskOpenRequest, t *wire.Task) {
	if _, isNamed := r.Budgets[aggregate.UnitEffects]; isNamed || e.JSON {
		return
	}
	allowed := words.Count(t.Budgets[aggregate.UnitEffects].Max, "effect", "effects") // a parent can allow fewer
	if t.Budgets[aggregate.UnitEffects].Max == aggregate.DefaultEffects {
		allowed = "1,000 effects"
	}
	e.Note("note: the task allows %s; to allow more, run: %s", allowed, hint.New("task amend", "%s --budget effects=N", t.TaskID))
}

// warnAboutTask warns about task settings that are probably mistakes.
func warnAboutTask(ctx context.Context, e *cli.Env, l *client.Client, c *cli.Target, t *wire.Task) {
	if users := c.LocalUsers(); users != nil {
		warnIfNoProducer(e, users, t)
		warnIfTooFewApprovers(e, users, c.Tenant(), t)
	}
	unused := warnUnusedUnits(ctx, e, l, t)
	for _, limit := range t.Limits {
		if _, budgeted := t.Budgets[limit.Unit]; !budgeted && !slices.Contains(unused, limit.Unit) {
			e.Note("warning: the task has a limit for %s but no budget for that unit, so any effect with a cost in that unit will be refused; to add a budget, run: effectd task amend %s --budget %[1]s=N", limit.Unit, hint.Quote(string(t.TaskID)))
		}
	}
}

// warnIfNoProducer warns if none of the task's holders is a producer, which often indicates a
// misspelled name.
func warnIfNoProducer(e *cli.Env, users []events.User, t *wire.Task) {
	if slices.ContainsFunc(users, func(u events.User) bool {
		return u.Role == events.RoleProducer && slices.Contains(t.Holders, events.ActorOf(u.Tenant, u.Principal))
	}) {
		return
	}
	e.Note("warning: nobody can submit effects to this task, because none of its holders is a producer; use --holder to specify " +
		"a producer, such as main/producer")
}

// warnUnusedUnits warns about budget units that no operation uses, since such units are probably
// misspelled. It returns the unused units.
func warnUnusedUnits(ctx context.Context, e *cli.Env, l *client.Client, t *wire.Task) (unused []events.Unit) {
	registered, err := l.Operations(ctx)
	if err != nil || len(registered.Items) == 0 {
		return nil // there are no units to compare with
	}
	costs := map[events.Unit]bool{operation.EffectsUnit: true}
	for _, o := range registered.Items {
		for _, u := range o.Units {
			costs[u] = true
		}
	}
	units := slices.AppendSeq(slices.Collect(maps.Keys(t.Budgets)), maps.Keys(t.Exposure))
	for _, limit := range t.Limits {
		units = append(units, limit.Unit)
	}
	slices.Sort(units)
	for _, u := range slices.Compact(units) {
		if !costs[u] {
			unused = append(unused, u)
			e.Note("warning: no operation uses the unit %s; the units in use are: %s", cli.Sanitize(string(u)), display.Join(slices.Sorted(maps.Keys(costs))))
		}
	}
	return unused
}

// taskGetCmd shows a task.
type taskGetCmd struct {
	Task        string `arg:"" help:"Task ID."`
	MinPosition string `name:"min-position" placeholder:"SEQ.N" help:"Read the state at this log position or later."`
	Resource    string `placeholder:"NAME" help:"Show how much of each per-resource limit has been used for this resource."`
	Principal   string `placeholder:"NAME" help:"Show how much of each per-principal limit this user has used."`
	cli.PastFlags
	cli.FromLogFlag
}

// Run implements the command.
func (c *taskGetCmd) Run(e *cli.Env) error {
	if err := c.CheckSource(e); err != nil {
		return err
	}
	if c.ReadsLog() {
		return c.runFromLog(e)
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		t, err := l.TaskGet(ctx, wire.TaskGetRequest{TaskID: events.TaskID(c.Task), MinPosition: c.MinPosition,
			Resource: c.Resource, Principal: c.scope().Principal})
		if err := showTask(e, &t, err); err != nil {
			return err
		}
		isOpenRoot := t.Parent == "" && t.Closed == nil
		if isOpenRoot && !e.JSON && !c.Resolver().IsRemote() && dev.IsOwn(dev.TokenFile(c.Data)) { // a ledger of `effectd dev`
			e.Printf("\nTo open a task with the same terms in another ledger, run:\n%s", formatOpenCommand(&t))
		}
		return nil
	})
}

// scope returns the resource and principal whose usage of the task's limits should be shown.
func (c *taskGetCmd) scope() aggregate.LimitScope {
	return aggregate.LimitScope{Resource: c.Resource, Principal: c.PrincipalOf(c.Principal)}
}

// runFromLog shows the task as of a log position or time, or at the end of a copy.
func (c *taskGetCmd) runFromLog(e *cli.Env) error {
	past, err := c.LoadState(e, c.FromLogFlag, nil)
	if err != nil {
		return err
	}
	var v *wire.Task
	if err := past.Ask(func() { v = c.findInPast(past.Then()) }); err != nil {
		return err
	}
	if v == nil {
		return cmp.Or(e.ReportDamage(past.Damage), error(wire.NoSuchTask("task_id")))
	}
	e.Show(v, func(p *cli.Page) { Print(p, v, past.Then().Time.Time()) })
	return e.ReportDamage(past.Damage)
}

func (c *taskGetCmd) findInPast(then replay.Moment) *wire.Task {
	task := then.State.Task(c.Tenant(), events.TaskID(c.Task))
	if task == nil {
		return nil
	}
	return then.State.TaskViewAt(task, then.Time, c.scope())
}

func showTask(e *cli.Env, t *wire.Task, err error) error {
	if err != nil {
		return err
	}
	e.Show(t, func(p *cli.Page) { Print(p, t, e.Now()) })
	return nil
}

// Print shows a task and its budgets.
func Print(p *cli.Page, t *wire.Task, now time.Time) {
	p.Field("task", string(t.TaskID))
	p.Field("parent", string(t.Parent))
	if len(t.Holders) == 0 {
		p.Field("holders", "none remaining")
	}
	label := "holders"
	for _, h := range t.Holders {
		p.Row(label, string(h))
		label = ""
	}
	p.Field("requires", words.Guarantees(t.Require))
	p.Field("expires", cli.FormatTime(t.ExpiresAt, now))
	p.Field("time zone", t.Timezone)
	if t.Revision > 1 {
		p.Field("revision", strconv.FormatInt(t.Revision, 10))
	}
	if c := t.Closed; c != nil {
		text := cli.FormatTime(c.At, now) + ", by " + string(c.By)
		if c.Reason != "" {
			text += ": " + c.Reason
		}
		p.Field("closed", text)
	}
	p.Line("")
	p.Row("UNIT", "MAXIMUM", "SPENT", "HELD", "(UNKNOWN)", "FREE")
	for _, u := range slices.Sorted(maps.Keys(t.Budgets)) {
		p.Row(append([]string{string(u)}, p.BudgetFigures(u, t.Budgets[u])...)...)
	}
	printLimits(p, t, now)
	if len(t.Exposure) > 0 {
		p.Line("")
		p.Line("maximum amount that unresolved effects can hold: " + p.Amounts(t.Exposure))
	}
}
