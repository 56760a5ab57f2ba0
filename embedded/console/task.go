package console

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// taskPage shows one task.
type taskPage struct {
	taskRow
	// the task's direct children, taken from the first page of its descendants
	Children     []taskRow
	MoreChildren bool
	Pauses       []wire.Pause // the pauses that apply to the task
	Contradicted int          // number of effects with an open contradiction
	History      taskHistory
	Effects      []*wire.Effect // the latest effects of the task and its descendants
}

// serveTask serves the page for a single task. The task ID is passed as a query parameter because
// it can contain slashes and dots.
func (v *userRequest) serveTask() {
	id := events.TaskID(v.r.URL.Query().Get("id"))
	t, refusal := v.getTask(id)
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	body := taskPage{taskRow: v.newTaskRow(t, 0), Pauses: v.findCoveringPauses(wire.PauseScope{TaskID: id})}
	body.Budgets, body.Contradicted = sortedBudgets(t), v.contradictedEffects(id).Count
	below, refusal := v.listTasks(wire.TaskListRequest{Under: id, Limit: 100})
	if refusal == nil {
		body.Effects, refusal = v.latestEffects(wire.ListRequest{TaskID: id, Subtasks: true}, 2*maxSummaryItems)
	}
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	for _, child := range below.Items {
		if child.Parent == id {
			body.Children = append(body.Children, v.newTaskRow(child, 0))
		}
	}
	body.MoreChildren, body.History = below.Cursor != "", v.loadTaskHistory(t)
	v.showPage("task", page{Title: "Task " + escapeForDisplay(id), Here: "/tasks", Live: true, Body: body})
}
