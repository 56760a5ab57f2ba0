package main

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// taskTreeCmd prints a tree of all the tasks that the caller is allowed to read. If a task is
// specified, it prints only that task and its descendants.
type taskTreeCmd struct {
	target
	Task        string `arg:"" optional:"" help:"Show only this task and its subtasks (default: all tasks that you are allowed to read)."`
	MinPosition string `name:"min-position" placeholder:"SEQ.N" help:"Read the state at this log position or later."`
	asOfFlag
}

// Run implements the command.
func (c *taskTreeCmd) Run(e *env) error {
	if c.AsOf != "" {
		return c.runAsOf(e)
	}
	r := wire.TaskListRequest{Under: events.TaskID(c.Task), Limit: 500, MinPosition: c.MinPosition}
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		var all []wire.Task
		for {
			list, err := l.TaskList(ctx, r)
			if err != nil {
				return err
			}
			if e.json {
				e.printJSON(list)
			}
			all = append(all, list.Items...)
			if list.Cursor == "" {
				break
			}
			r.Cursor, r.MinPosition = events.TaskID(list.Cursor), list.Position.String()
		}
		if !e.json {
			e.printPage(func(p *page) { printTaskTree(p, all, e.now()) })
		}
		return nil
	})
}

// runAsOf draws the task tree as of an earlier log position or time.
func (c *taskTreeCmd) runAsOf(e *env) error {
	snapshot, damage, err := c.loadState(e, c.target)
	if err != nil {
		return err
	}
	list, refusal := snapshot.Tasks(c.tenant(), events.TaskID(c.Task))
	if refusal != nil {
		return refusal
	}
	e.show(list, func(p *page) { printTaskTree(p, derefAll(list.Items), snapshot.Time.Time()) })
	return e.reportDamage(damage)
}

// printTaskTree prints the tasks as a tree, with each task under its parent. The tasks must be
// sorted by ID. If a task's parent is not in the list, the task is printed as a root and labeled
// with its parent's ID.
func printTaskTree(p *page, tasks []wire.Task, now time.Time) {
	if len(tasks) == 0 {
		p.line("no tasks")
		return
	}
	byID, below := map[events.TaskID]*wire.Task{}, map[events.TaskID][]*wire.Task{}
	for i := range tasks {
		byID[tasks[i].TaskID] = &tasks[i]
	}
	for i := range tasks {
		t, parent := &tasks[i], tasks[i].Parent
		if byID[parent] == nil {
			parent = ""
		}
		below[parent] = append(below[parent], t)
	}
	p.row("TASK", "UNIT", "MAXIMUM", "SPENT", "HELD", "(UNKNOWN)", "FREE", "EXPOSURE")
	t := taskTreePrinter{page: p, children: below, now: now}
	for _, root := range below[""] {
		t.draw(root, "", "")
	}
}

// A taskTreePrinter renders a task hierarchy.
type taskTreePrinter struct {
	page     *page
	children map[events.TaskID][]*wire.Task
	now      time.Time
}

// draw writes one row for each budget unit of a task, and then draws its children. `branch` is the
// prefix of the first row, and `trunk` is the prefix of later rows.
func (t *taskTreePrinter) draw(x *wire.Task, branch, trunk string) {
	children := t.children[x.TaskID]
	name, continuation := branch+t.formatLabel(x, branch == ""), trunk
	if len(children) > 0 {
		continuation += "│"
	}
	for _, u := range slices.Sorted(maps.Keys(x.Budgets)) {
		b := x.Budgets[u]
		exposure := ""
		if most, capped := x.Exposure[u]; capped {
			exposure = t.page.figure(u, b.Reserved) + " of " + t.page.figure(u, most)
		}
		t.page.row(slices.Concat([]string{name, string(u)}, t.page.budgetFigures(u, b), []string{exposure})...)
		name = continuation
	}
	for i, child := range children {
		if i == len(children)-1 {
			t.draw(child, trunk+"└─ ", trunk+"   ")
		} else {
			t.draw(child, trunk+"├─ ", trunk+"│  ")
		}
	}
}

// formatLabel returns the label for a task in the tree. The label is the task's ID, followed by
// notes on its status and required guarantees. It also identifies the task's parent if the parent
// does not appear in the tree.
func (t *taskTreePrinter) formatLabel(x *wire.Task, top bool) string {
	text := string(x.TaskID)
	switch {
	case x.Closed != nil:
		text += " (closed)"
	case !x.ExpiresAt.Time().After(t.now):
		text += " (expired)"
	}
	if len(x.Require) > 0 {
		text += " (requires " + formatGuarantees(x.Require) + ")"
	}
	if top && x.Parent != "" {
		text += ", child of " + string(x.Parent)
	}
	return text
}
