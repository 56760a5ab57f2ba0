package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
)

func (e *Endpoints) pause(ctx context.Context, c aggregate.Caller, r wire.PauseRequest) (any, *wire.Error) {
	return e.changePauses(ctx, c, aggregate.Pause{Caller: c, Scope: r.PauseScope, Reason: r.Reason})
}

func (e *Endpoints) resume(ctx context.Context, c aggregate.Caller, r wire.PauseRequest) (any, *wire.Error) {
	return e.changePauses(ctx, c, aggregate.Resume{Caller: c, Scope: r.PauseScope, Reason: r.Reason})
}

// changePauses submits a pause or resume command, and replies with the resulting list of active
// pauses.
func (e *Endpoints) changePauses(ctx context.Context, c aggregate.Caller, cmd aggregate.Command) (any, *wire.Error) {
	o, refusal := e.do(ctx, c, cmd)
	if refusal != nil {
		return nil, refusal
	}
	return &wire.PauseReply{Pauses: o.State.Pauses(c.Tenant), Position: o.State.Head().Last, Repeat: o.Repeat}, nil
}
