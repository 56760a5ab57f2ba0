package view

import (
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// PrintTaskTree prints the tasks as a tree, with each task under its parent. The tasks must be
// sorted by ID. If a task's parent is not in the list, the task is printed as a root and labeled
// with its parent's ID.
func PrintTaskTree(p *cli.Page, tasks []wire.Task, now time.Time) {
	if len(tasks) == 0 {
		p.Line("no tasks")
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
	p.Row("TASK", "UNIT", "MAXIMUM", "SPENT", "HELD", "(UNKNOWN)", "FREE", "EXPOSURE")
	t := taskTreePrinter{page: p, children: below, now: now}
	for _, root := range below[""] {
		t.draw(root, "", "")
	}
}

// A taskTreePrinter renders a task hierarchy.
type taskTreePrinter struct {
	page     *cli.Page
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
			exposure = t.page.Figure(u, b.Reserved) + " of " + t.page.Figure(u, most)
		}
		t.page.Row(slices.Concat([]string{name, string(u)}, t.page.BudgetFigures(u, b), []string{exposure})...)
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
		text += " (requires " + words.Guarantees(x.Require) + ")"
	}
	if top && x.Parent != "" {
		text += ", child of " + string(x.Parent)
	}
	return text
}
