package ledger

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// retry continues a step for an operator.
func (e *Endpoints) retry(ctx context.Context, c aggregate.Caller, r wire.RetryRequest) (any, *wire.Error) {
	if why := e.ledger.Full(); why != "" {
		return nil, wire.NewError(wire.CapacityExhausted, why)
	}
	cmd := aggregate.RetryByOperator{Caller: c, EffectID: r.EffectID, IsPayloadGone: e.isPayloadGone(ctx, c, r.EffectID)}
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

func (e *Endpoints) isPayloadGone(ctx context.Context, c aggregate.Caller, id events.EffectID) bool {
	store, ok := e.payloads.(interface {
		IsGone(context.Context, *aggregate.Effect) bool
	})
	s := e.ledger.State()
	effect := s.Effect(id)
	return ok && s.MaySee(c, effect) && store.IsGone(ctx, effect)
}

func (e *Endpoints) dismiss(ctx context.Context, c aggregate.Caller, r wire.DismissRequest) (any, *wire.Error) {
	reviewed, _ := events.ParsePosition(r.UnchangedSince) // zero if it is absent
	return e.doAndReply(ctx, c, aggregate.Dismiss{Caller: c, EffectID: r.EffectID, Reason: r.Reason, UnchangedSince: reviewed})
}

func (e *Endpoints) dismissDenials(ctx context.Context, c aggregate.Caller, r wire.DenialDismissRequest) (any, *wire.Error) {
	o, refusal := e.do(ctx, c, aggregate.DismissDenials{Caller: c, Operation: r.Operation, Through: r.Through, Reason: r.Reason})
	if refusal != nil {
		return nil, refusal
	}
	return wire.DenialDismissReply{Position: o.State.Head().Last, Repeat: o.Repeat}, nil
}
