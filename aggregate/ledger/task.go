package ledger

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/base/timezone"
	"github.com/effectd/effectd/events/wire"
)

func (e *Endpoints) openTask(ctx context.Context, c aggregate.Caller, r wire.TaskOpenRequest) (any, *wire.Error) {
	at, refusal := parseRequestedExpiry(r.ExpiresAt)
	if refusal != nil {
		return nil, refusal
	}
	location, refusal := loadLocation(r.Timezone)
	if refusal != nil {
		return nil, refusal
	}
	return e.doAndReplyWithTask(ctx, c, aggregate.OpenTask{Caller: c, Request: r, ExpiresAt: at, Location: location})
}

func (e *Endpoints) amendTask(ctx context.Context, c aggregate.Caller, r wire.TaskAmendRequest) (any, *wire.Error) {
	at, refusal := parseRequestedExpiry(r.ExpiresAt)
	if refusal != nil {
		return nil, refusal
	}
	zone := r.Timezone
	if zone == "" {
		// Default to the task's current time zone, because extending the task's expiry requires
		// that zone's UTC offsets for the additional period.
		if t := e.currentState(ctx).Reading().Task(c.Tenant, r.TaskID); t != nil && t.Zone != nil {
			zone = t.Zone.Name
		}
	}
	location, refusal := loadLocation(zone)
	if refusal != nil {
		return nil, refusal
	}
	return e.doAndReplyWithTask(ctx, c, aggregate.AmendTask{Caller: c, Request: r, ExpiresAt: at, Location: location})
}

// loadLocation returns the time zone with the given IANA name, or nil if the name is empty.
func loadLocation(name string) (*time.Location, *wire.Error) {
	if name == "" {
		return nil, nil
	}
	location, err := timezone.Load(name)
	if err != nil {
		return nil, wire.FieldError(wire.InvalidRequest, "timezone", err.Error())
	}
	return location, nil
}

func (e *Endpoints) closeTask(ctx context.Context, c aggregate.Caller, r wire.TaskCloseRequest) (any, *wire.Error) {
	return e.doAndReplyWithTask(ctx, c, aggregate.CloseTask{Caller: c, TaskID: r.TaskID, Reason: r.Reason})
}

// doAndReplyWithTask submits a command and replies with the affected task.
func (e *Endpoints) doAndReplyWithTask(ctx context.Context, c aggregate.Caller, cmd aggregate.Command) (any, *wire.Error) {
	o, refusal := e.do(ctx, c, cmd)
	if refusal != nil {
		return nil, refusal
	}
	state := o.State.Reading()
	t := state.Task(c.Tenant, o.TaskID)
	if t == nil {
		return nil, newUnreadableOutcomeError()
	}
	v := state.TaskViewAt(t, o.At, state.ScopeOf(c))
	if state.Unread() != nil {
		return nil, newUnreadableOutcomeError()
	}
	v.Repeat = o.Repeat
	return v, nil
}
