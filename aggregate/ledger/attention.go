package ledger

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// retry continues a step for an operator.
func (e *Endpoints) retry(ctx context.Context, c aggregate.Caller, r wire.RetryRequest) (any, *wire.Error) {
	if why := e.ledger.Full(); why != "" {
		return nil, wire.NewError(wire.CapacityExhausted, why)
	}
	if e.lacksPayloadForRetry(ctx, c, r.EffectID) {
		return nil, wire.NewError(wire.IllegalTransition, "the effect cannot be retried, because its protected payload has been deleted; "+
			"have its producer retry it, or dismiss it")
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

// A payloadReader is a [payloadStore] that can also read payloads.
type payloadReader interface {
	Open(ctx context.Context, e *aggregate.Effect) (operation.Payload, error)
}

// lacksPayloadForRetry reports whether the caller's retry could only end as unsendable. The log does not
// record the deletion of a payload.
func (e *Endpoints) lacksPayloadForRetry(ctx context.Context, c aggregate.Caller, id events.EffectID) bool {
	state := e.ledger.State().Reading()
	x := state.Effect(id)
	store, canRead := e.payloads.(payloadReader)
	if !canRead || x == nil || x.Prepared.PayloadRef == "" || !state.MaySee(c, x) {
		return false
	}
	if at, _ := e.ledger.Now(); !state.View(x, at).Retryable {
		return false
	}
	_, err := store.Open(ctx, x)
	return errors.Is(err, sealed.ErrGone)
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
