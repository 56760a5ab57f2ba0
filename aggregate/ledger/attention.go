package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// retry continues a step for an operator.
func (e *Endpoints) retry(ctx context.Context, c aggregate.Caller, r wire.RetryRequest) (any, *wire.Error) {
	if why := e.ledger.Full(); why != "" {
		return nil, wire.NewError(wire.CapacityExhausted, why)
	}
	cmd := aggregate.RetryByOperator{Caller: c, EffectID: r.EffectID, Replace: r.Replace, TaskID: r.TaskID, TokenID: endpoint.TokenID(ctx)}
	cmd.UnchangedSince, _ = events.ParsePosition(r.UnchangedSince) // zero if it is absent
	state := e.ledger.State()
	if effect := state.Effect(r.EffectID); state.MaySee(c, effect) && effect.Prepared.PayloadRef != "" {
		defer e.holdPayload(effect.Prepared.PayloadRef)()
		cmd.Payload, cmd.IsPayloadGone = e.openPayload(ctx, effect)
	}
	for {
		o, refusal := e.do(ctx, c, cmd)
		switch {
		case refusal != nil:
			return nil, refusal
		case o.Decision.Credential == nil:
			return toHandlerResult(o.effectReply())
		}
		cmd.Credential = e.credentialFingerprint(o.Decision.Credential)
	}
}

// openPayload returns an effect's protected payload, or nil if it cannot be read.
func (e *Endpoints) openPayload(ctx context.Context, effect *aggregate.Effect) (_ *operation.Payload, isGone bool) {
	payload, err := e.payloads.Open(ctx, effect)
	if err != nil {
		return nil, e.payloads.IsGone(ctx, effect)
	}
	return &payload, false
}

func (e *Endpoints) dismiss(ctx context.Context, c aggregate.Caller, r wire.DismissRequest) (any, *wire.Error) {
	reviewed, _ := events.ParsePosition(r.UnchangedSince) // zero if it is absent
	return e.doAndReply(ctx, c, aggregate.Dismiss{Caller: c, EffectID: r.EffectID, Reason: r.Reason, UnchangedSince: reviewed})
}

func (e *Endpoints) dismissDenials(ctx context.Context, c aggregate.Caller, r wire.DenialDismissRequest) (any, *wire.Error) {
	o, refusal := e.do(ctx, c, aggregate.DismissDenials{Caller: c, Cause: r.Cause, Operation: r.Operation, Through: r.Through, Reason: r.Reason})
	if refusal != nil {
		return nil, refusal
	}
	return wire.DenialDismissReply{Position: o.State.Head().Last, Repeat: o.Repeat}, nil
}
