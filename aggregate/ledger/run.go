package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
)

// cancelRun cancels a run, so that no more of its effects can be admitted.
func (e *Endpoints) cancelRun(ctx context.Context, c aggregate.Caller, r wire.RunRequest) (any, *wire.Error) {
	if r.Outcome != "" {
		return nil, wire.FieldError(wire.InvalidRequest, "outcome", "an outcome is allowed only in a \"run.finish\" request")
	}
	return e.doAndReplyWithRun(ctx, c, aggregate.CancelRun{Caller: c, RunID: r.RunID, Reason: r.Reason})
}

// finishRun records the final outcome of a run.
func (e *Endpoints) finishRun(ctx context.Context, c aggregate.Caller, r wire.RunRequest) (any, *wire.Error) {
	if r.Reason != "" {
		return nil, wire.FieldError(wire.InvalidRequest, "reason", "a reason is allowed only in a \"run.cancel\" request")
	}
	return e.doAndReplyWithRun(ctx, c, aggregate.FinishRun{Caller: c, RunID: r.RunID, Outcome: r.Outcome})
}

func (e *Endpoints) doAndReplyWithRun(ctx context.Context, c aggregate.Caller, cmd aggregate.Command) (any, *wire.Error) {
	o, refusal := e.do(ctx, c, cmd)
	if refusal != nil {
		return nil, refusal
	}
	state := o.State.Reading()
	r := state.Run(c.Tenant, o.RunID)
	if r == nil {
		return nil, newUnreadableOutcomeError()
	}
	v := state.RunView(r, o.At)
	if state.Unread() != nil {
		return nil, newUnreadableOutcomeError()
	}
	v.Repeat = o.Repeat
	return v, nil
}
