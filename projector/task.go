package projector

import (
	"cmp"
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// getTask handles a `task.get` request.
func (q *Queries) getTask(ctx context.Context, c aggregate.Caller, r wire.TaskGetRequest) (any, *wire.Error) {
	if refusal := q.awaitMinPosition(ctx, r.MinPosition, 0); refusal != nil {
		return nil, refusal
	}
	state := q.projection.State()
	t := state.Task(c.Tenant, r.TaskID)
	if !state.MaySeeTask(c, t) {
		return nil, wire.NoSuchTask("task_id")
	}
	scope := state.ScopeOf(c)
	scope.Resource, scope.Principal = r.Resource, cmp.Or(scope.Principal, r.Principal)
	return state.TaskViewAt(t, q.projection.now(state), scope), nil
}

// listTasks handles a `task.list` request. It returns the tasks that the caller is allowed to read,
// ordered by ID.
func (q *Queries) listTasks(ctx context.Context, c aggregate.Caller, r wire.TaskListRequest) (any, *wire.Error) {
	limit, refusal := resolvePageLimit(r.Limit, defaultPageSize)
	if refusal != nil {
		return nil, refusal
	}
	if refusal := q.awaitMinPosition(ctx, r.MinPosition, 0); refusal != nil {
		return nil, refusal
	}
	state := q.projection.State()
	if _, known := state.User(c.Actor()); !known {
		return nil, wire.NotInTable()
	}
	if r.Under != "" && !state.MaySeeTask(c, state.Task(c.Tenant, r.Under)) {
		return nil, wire.NoSuchTask("under")
	}
	list, bytes := &wire.List[*wire.Task]{Position: state.Head().Last}, 0
	state.TasksAfter(c.Tenant, r.Cursor, func(t *aggregate.Task) bool {
		if !state.MaySeeTask(c, t) || r.Under != "" && !state.Under(t, r.Under) {
			return true
		}
		v := state.TaskViewAt(t, q.projection.now(state), state.ScopeOf(c))
		bytes += len(events.CanonicalOf(v))
		if n := len(list.Items); n == limit || n > 0 && bytes > maxPageBytes {
			// Use a visible task as the cursor, to avoid leaking the ID of a hidden task.
			list.Cursor = string(list.Items[n-1].TaskID)
			return false
		}
		list.Items = append(list.Items, v)
		return true
	})
	return list, nil
}
