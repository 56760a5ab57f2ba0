package tasks

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// taskTreeCmd prints a tree of all the tasks that the caller is allowed to read. If a task is
// specified, it prints only that task and its descendants.
type taskTreeCmd struct {
	Task        string `arg:"" optional:"" help:"Show only this task and its subtasks (default: all tasks that you are allowed to read)."`
	MinPosition string `name:"min-position" placeholder:"SEQ.N" help:"Read the state at this log position or later."`
	cli.PastFlags
	cli.FromLogFlag
}

// Run implements the command.
func (c *taskTreeCmd) Run(e *cli.Env) error {
	if err := c.CheckSource(e); err != nil {
		return err
	}
	if c.ReadsLog() {
		return c.runFromLog(e)
	}
	r := wire.TaskListRequest{Under: events.TaskID(c.Task), Limit: 500, MinPosition: c.MinPosition}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		var all []wire.Task
		for {
			list, err := l.TaskList(ctx, r)
			if err != nil {
				return err
			}
			if e.JSON {
				e.PrintJSON(list)
			}
			all = append(all, list.Items...)
			if list.Cursor == "" {
				break
			}
			r.Cursor, r.MinPosition = events.TaskID(list.Cursor), list.Position.String()
		}
		if !e.JSON {
			e.PrintPage(func(p *cli.Page) { view.PrintTaskTree(p, all, e.Now()) })
		}
		if len(all) == 0 {
			e.Note("note: a producer sees only the tasks that it holds or has opened; an operator sees all of the tenant's tasks")
		}
		return nil
	})
}

// runFromLog draws the task tree as of a log position or time, or at the end of a copy.
func (c *taskTreeCmd) runFromLog(e *cli.Env) error {
	past, err := c.LoadState(e, c.FromLogFlag, nil)
	if err != nil {
		return err
	}
	var list *wire.List[*wire.Task]
	var refusal *wire.Error
	if err := past.Ask(func() { list, refusal = past.Then().Tasks(c.Tenant(), events.TaskID(c.Task)) }); err != nil {
		return err
	}
	if refusal != nil {
		return refusal
	}
	e.Show(list, func(p *cli.Page) { view.PrintTaskTree(p, cli.DerefAll(list.Items), past.Then().Time.Time()) })
	if len(list.Items) == 0 {
		e.Note("note: this is the state as of position %s, which lacks later tasks", list.Position)
	}
	return e.ReportDamage(past.Damage)
}
