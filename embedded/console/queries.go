package console

import (
	"cmp"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A page shows either the current ledger state or a past one. To show the current state, the page
// queries the ledger as the signed-in user. Only users who can read the whole log are allowed to
// view a past state, so a page of a past state can show all of the tenant's data.

// state returns the ledger state that the page shows.
func (v *userRequest) state() *aggregate.State {
	if v.past != nil {
		return v.past.then.State
	}
	return v.node.State()
}

// now returns the ledger time of the state that the page shows, which may be a past state.
func (v *userRequest) now() events.Instant {
	if v.past != nil {
		return v.past.then.Time
	}
	return v.node.Now()
}

// clock converts between the times in the state and in replies, and those that the user reads and enters.
func (v *userRequest) clock() aggregate.Clock { return v.node.State().Head().Clock }

// wallNow returns the current time on the wall clock.
func (v *userRequest) wallNow() events.Instant { return v.clock().WallTime(v.node.Now()) }

// canSee reports whether the user may see an effect.
func (v *userRequest) canSee(e *aggregate.Effect) bool {
	if v.past != nil {
		return e.Tenant == v.who.Tenant
	}
	return v.node.State().MaySee(v.caller(), e)
}

// canSeeTask reports whether the user may see a task.
func (v *userRequest) canSeeTask(t *aggregate.Task) bool {
	if v.past != nil {
		return t.Tenant == v.who.Tenant
	}
	return v.node.State().MaySeeTask(v.caller(), t)
}

// listEffects returns a page of effects, newest first.
func (v *userRequest) listEffects(r wire.ListRequest) (*wire.List[*wire.Effect], *wire.Error) {
	if v.past == nil {
		return call[*wire.List[*wire.Effect]](v, wire.EffectList, r)
	}
	list := v.past.then.List(v.pastPart(r), events.EffectID(r.Cursor), int(cmp.Or(r.Limit, effectsPerPage)))
	if err := v.past.then.State.Unread(); err != nil { // an export does not pass through [Console.render]
		return nil, wire.NewError(wire.LedgerUnavailable, "cannot read a record of the past state: "+err.Error())
	}
	return list, nil
}

// pastPart converts a valid list request to the filter of a past state.
func (v *userRequest) pastPart(r wire.ListRequest) replay.Part {
	since, _ := events.ParseTime(r.Since) // zero if the request has no such bound
	until, _ := events.ParseTime(r.Until)
	part := replay.Part{Tenant: v.who.Tenant, Task: r.TaskID, State: wire.State(r.State), Operation: r.Operation, EffectFilter: r.EffectFilter,
		Search: aggregate.SearchFor(r.Search), Since: v.clock().LedgerTime(since), Until: v.clock().LedgerTime(until), Fields: r.Fields}
	if r.SearchFields {
		part.SearchValue = r.Search
	}
	return part
}

// surveyEffects calls visit for every effect that matches r, and reports whether it could examine
// them all. A caller that gets false falls back to [userRequest.listEffects], which reports any
// error.
func (v *userRequest) surveyEffects(r wire.ListRequest, visit func(*wire.Effect)) (complete bool) {
	if v.past != nil {
		for _, x := range v.past.then.List(v.pastPart(r), "", 0).Items {
			visit(x)
		}
		return true
	}
	if v.canUseVerb(wire.EffectList) {
		complete, _ = v.node.Survey(v.r.Context(), v.caller(), r, visit)
	}
	return complete
}

// latestEffects returns up to n of the newest effects that match r, without skipping any. If the
// ledger returns a short page, latestEffects continues with the next one.
//
// It stops early if a page reaches the scan limit without finding a match, so that a filter that
// rarely matches cannot cause a scan of the whole ledger. The result may therefore be incomplete,
// and callers must tell the user how many effects were returned.
func (v *userRequest) latestEffects(r wire.ListRequest, n int) (all []*wire.Effect, _ *wire.Error) {
	for len(all) < n {
		r.Limit = int64(min(n-len(all), maxListPage))
		list, refusal := v.listEffects(r)
		if refusal != nil {
			return nil, refusal
		}
		all, r.Cursor = append(all, list.Items...), list.Cursor
		if r.Cursor == "" || len(list.Items) == 0 {
			break
		}
	}
	return all, nil
}

// forEachEffect calls f for every effect that matches r, newest first, and holds only one page in
// memory. It stops at the first error, which is a [*wire.Error] if the ledger refused a request.
func (v *userRequest) forEachEffect(r wire.ListRequest, f func(*wire.Effect) error) error {
	for r.Limit = maxListPage; v.r.Context().Err() == nil; {
		list, refusal := v.listEffects(r)
		if refusal != nil {
			return refusal
		}
		for _, x := range list.Items {
			if err := f(x); err != nil {
				return err
			}
		}
		r.Cursor = list.Cursor
		if r.Cursor == "" {
			return nil
		}
	}
	return wire.NewError(wire.LedgerUnavailable, "the request was canceled")
}

// listAll returns every effect that matches r.
func (v *userRequest) listAll(r wire.ListRequest) (all []*wire.Effect, refusal *wire.Error) {
	if errors.As(v.forEachEffect(r, func(x *wire.Effect) error { all = append(all, x); return nil }), &refusal) {
		return nil, refusal
	}
	return all, nil
}

// maxListPage is the largest page size that a list request can specify.
const maxListPage = 500

// getEffect returns the effect with the given ID.
func (v *userRequest) getEffect(id events.EffectID) (*wire.Effect, *wire.Error) {
	if v.past == nil {
		return call[*wire.Effect](v, wire.EffectGet, wire.GetRequest{EffectID: id})
	}
	x, refusal := v.past.then.Effect(id)
	if refusal == nil && x.Tenant != v.who.Tenant {
		return nil, wire.NoSuchEffect()
	}
	return x, refusal
}

// getTask returns the task with the given ID.
func (v *userRequest) getTask(id events.TaskID) (*wire.Task, *wire.Error) {
	if v.past == nil {
		return call[*wire.Task](v, wire.TaskGet, wire.TaskGetRequest{TaskID: id})
	}
	t := v.state().Task(v.who.Tenant, id)
	if t == nil {
		return nil, wire.NoSuchTask("id")
	}
	return v.state().TaskViewAt(t, v.now(), aggregate.LimitScope{}), nil
}

// listTasks returns a page of tasks, ordered by ID.
func (v *userRequest) listTasks(r wire.TaskListRequest) (*wire.List[*wire.Task], *wire.Error) {
	if v.past == nil {
		return call[*wire.List[*wire.Task]](v, wire.TaskList, r)
	}
	return v.past.then.Tasks(v.who.Tenant, r.Under)
}
