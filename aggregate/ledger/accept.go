package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// State returns the state of the ledger, as [Ledger.State] does.
func (e *Endpoints) State() *aggregate.State { return e.ledger.State() }

func (e *Endpoints) buildQueuedCommand(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, since events.Instant) (aggregate.Prepare, *wire.Error) {
	// Without `retry_of`, each redelivery of a retry could create another attempt.
	if r.Retry && r.RetryOf == "" {
		return aggregate.Prepare{}, wire.FieldError(wire.InvalidRequest, "retry", "the queue can deliver a request twice; instead of \"retry\", set "+
			"\"retry_of\" to the effect ID of the attempt to retry")
	}
	cmd, refusal := e.buildPrepareCommand(ctx, c, r, true)
	cmd.Queued = since
	return cmd, refusal
}

// denialOf returns the error that the producer of a queued request must be told, or nil.
func denialOf(o Outcome, refusal *wire.Error) *wire.Error {
	if refusal != nil || !o.Frozen {
		return refusal
	}
	// The caller cannot read this effect, so without a denial its request would leave no trace.
	if x := o.State.Effect(o.EffectID); x != nil && !o.State.Owned(x) {
		return wire.FieldError(wire.BindingMismatch, "causal_id", "this step has already been used by an earlier user with the same name")
	}
	if why := o.AdmitError; why != nil {
		refusal = wire.NewError(why.Code, why.Message)
		refusal.Effect = o.effectView()
		return refusal
	}
	return nil
}
