package console

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// tasksPage shows the task tree with its budgets.
type tasksPage struct {
	Rows  []taskRow
	Under events.TaskID
	Older string
}

// A taskRow is one task in the tree.
type taskRow struct {
	*wire.Task
	Depth    int
	Budgets  []budget
	Finished bool // closed or expired
}

// tasks serves the task tree.
func (v *visit) tasks() {
	q := v.r.URL.Query()
	r := wire.TaskListRequest{Under: events.TaskID(q.Get("under")), Cursor: events.TaskID(q.Get("cursor")), Limit: 500}
	list, refusal := v.taskList(r)
	if refusal != nil {
		v.refuse(refusal)
		return
	}
	body := tasksPage{Rows: v.tree(list.Items), Under: r.Under}
	if list.Cursor != "" {
		q.Set("cursor", list.Cursor)
		body.Older = "/tasks?" + q.Encode()
	}
	v.show("tasks", page{Title: "Tasks", Here: "/tasks", Live: true, Body: body})
}

// tree orders tasks depth-first, with open tasks first. A task whose parent is not in the list
// becomes a root.
func (v *visit) tree(tasks []*wire.Task) (rows []taskRow) {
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
					rows = append(rows, taskRow{t, depth, budgetsOf(t), last})
					walk(t.TaskID, depth+1)
				}
			}
		}
	}
	walk("", 0)
	return rows
}

// budgetsOf returns a task's budgets. The effect count is included only if it is nearly exhausted
// or is the only budget.
func budgetsOf(t *wire.Task) (all []budget) {
	for _, u := range slices.Sorted(maps.Keys(t.Budgets)) {
		b := t.Budgets[u]
		one := budget{t.TaskID, u, b.Max, b.Spent, b.Reserved}
		if u != countOfEffects || len(t.Budgets) == 1 || one.Percent() >= budgetWarnPercent {
			all = append(all, one)
		}
	}
	return all
}
