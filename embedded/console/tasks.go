package console

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// tasksPage are budgets, each below the one that it is a part of.
type tasksPage struct {
	Rows  []taskRow
	Under events.TaskID
	Older string
}

// taskRow is one task of the tree.
type taskRow struct {
	*wire.Task
	Depth   int
	Budgets []budget
	Over    bool // closed or expired
}

// tasks draws the tree of budgets.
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

// tree puts tasks below their parents, those that are open first. One whose parent is not among
// them stands at the top.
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

// budgetsOf are the budgets of a task. That of the number of effects is shown when it is short, or
// alone.
func budgetsOf(t *wire.Task) (all []budget) {
	for _, u := range slices.Sorted(maps.Keys(t.Budgets)) {
		b := t.Budgets[u]
		one := budget{t.TaskID, u, b.Max, b.Spent, b.Reserved}
		if u != countOfEffects || len(t.Budgets) == 1 || one.Percent() >= nearly {
			all = append(all, one)
		}
	}
	return all
}
