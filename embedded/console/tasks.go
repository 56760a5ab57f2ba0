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
	Depth   int
	Budgets []budget
	Over    bool // closed or expired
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
	below, there := map[events.TaskID][]*wire.Task{}, map[events.TaskID]bool{}
	for _, t := range tasks {
		there[t.TaskID] = true
	}
	for _, t := range tasks {
		parent := t.Parent
		if !there[parent] {
			parent = ""
		}
		below[parent] = append(below[parent], t)
	}
	now := v.now()
	over := func(t *wire.Task) bool { return t.Closed != nil || t.ExpiresAt <= now }
	var draw func(events.TaskID, int)
	draw = func(parent events.TaskID, depth int) {
		for _, last := range []bool{false, true} {
			for _, t := range below[parent] {
				if over(t) == last {
					rows = append(rows, taskRow{t, depth, budgetsOf(t), last})
					draw(t.TaskID, depth+1)
				}
			}
		}
	}
	draw("", 0)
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
