package console

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// tasksPage shows the task tree with its budgets.
type tasksPage struct {
	Rows  []taskRow
	Under events.TaskID
	Older string
	// Sort is set only if Rows contains all tasks, because no other order holds across pages.
	Sort sortLinks
}

// A taskRow is one task in the tree.
type taskRow struct {
	*wire.Task
	Depth    int
	Budgets  []budget
	Finished bool // the task or an ancestor is closed or has expired
	Expired  bool
	Paused   bool
}

// newTaskRow returns the row for task t. The row includes the budget that limits the number of
// effects only if that budget is nearly exhausted or the task has no other budget.
func (v *userRequest) newTaskRow(t *wire.Task, depth int) taskRow {
	budgets := slices.DeleteFunc(sortedBudgets(t), func(b budget) bool {
		return b.Unit == effectCountUnit && len(t.Budgets) > 1 && b.Percent() < budgetWarnPercent
	})
	return taskRow{Task: t, Depth: min(depth, maxIndent), Budgets: budgets, Finished: v.hasEnded(t.TaskID), Expired: t.ExpiresAt <= v.now(),
		Paused: len(v.findCoveringPauses(wire.PauseScope{TaskID: t.TaskID})) > 0}
}

// maxIndent is the depth beyond which rows are not indented further.
const maxIndent = 3

var taskColumns = []column[*wire.Task]{
	{"name", "Name", false, func(t *wire.Task) rank { return rank{id: string(t.TaskID)} }},
	{"used", "Share of budget used", true, func(t *wire.Task) rank {
		r := rank{id: string(t.TaskID)}
		for _, b := range sortedBudgets(t) {
			r.number = max(r.number, b.Percent())
		}
		return r
	}},
	{"expiry", "Expiry", false, func(t *wire.Task) rank { return rank{number: int64(t.ExpiresAt), id: string(t.TaskID)} }},
}

// serveTaskTree serves the task tree.
func (v *userRequest) serveTaskTree() {
	q := v.r.URL.Query()
	r := wire.TaskListRequest{Under: events.TaskID(q.Get("under")), Cursor: events.TaskID(q.Get("cursor")), Limit: 500}
	list, refusal := v.listTasks(r)
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	body := tasksPage{Under: r.Under}
	if r.Cursor == "" && list.Cursor == "" {
		o := parseOrder(q, taskColumns...)
		o.sort(list.Items)
		body.Sort = o.links(v.r.URL)
	}
	body.Rows = v.buildTaskTree(list.Items)
	if list.Cursor != "" {
		q.Set("cursor", list.Cursor)
		body.Older = "/tasks?" + q.Encode()
	}
	v.showPage("tasks", page{Title: "Tasks", Here: "/tasks", Live: true, Body: body})
}

// buildTaskTree orders tasks depth-first, with open tasks first. A task whose parent is not in the
// list becomes a root.
func (v *userRequest) buildTaskTree(tasks []*wire.Task) (rows []taskRow) {
	children, present := map[events.TaskID][]*wire.Task{}, map[events.TaskID]bool{}
	for _, t := range tasks {
		present[t.TaskID] = true
	}
	for _, t := range tasks {
		parent := t.Parent
		if !present[parent] {
			parent = ""
		}
		children[parent] = append(children[parent], t)
	}
	now := v.now()
	isFinished := func(t *wire.Task) bool { return t.Closed != nil || t.ExpiresAt <= now }
	var walk func(events.TaskID, int)
	walk = func(parent events.TaskID, depth int) {
		for _, last := range []bool{false, true} {
			for _, t := range children[parent] {
				if isFinished(t) == last {
					rows = append(rows, v.newTaskRow(t, depth))
					walk(t.TaskID, depth+1)
				}
			}
		}
	}
	walk("", 0)
	return rows
}
