package ledger

import (
	"cmp"
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A callerAdapter is the part of the dispatcher that hands effects to their producers.
type callerAdapter interface {
	// Grant claims an admitted call for a secret. Claimed is set in the outcome if the secret has the claim,
	// and the claim is in the anchor.
	Grant(ctx context.Context, admitted Outcome, secret string) (Outcome, error)
	// Finish seals the result and submits it, and keeps the text of the producer's error.
	Finish(ctx context.Context, c aggregate.FinishCall, errorText string) (Outcome, error)
}

type callerEndpoints struct {
	*Endpoints
	adapter callerAdapter
}

// ServeCalls returns the handlers for the effects that their producers perform.
func (e *Endpoints) ServeCalls(a callerAdapter) map[wire.Verb]endpoint.Serve {
	calls := callerEndpoints{e, a}
	return map[wire.Verb]endpoint.Serve{wire.EffectBegin: endpoint.Decoded(calls.begin), wire.EffectFinish: endpoint.Decoded(calls.finish)}
}

// begin commits the admission, and then has the dispatcher claim the effect.
func (e callerEndpoints) begin(ctx context.Context, c aggregate.Caller, r wire.BeginRequest) (any, *wire.Error) {
	run, step := wire.CallerRun(r.Operation), wire.StepOfKey(r.Key)
	request := wire.PrepareRequest{TaskID: cmp.Or(r.TaskID, wire.DefaultTask), Operation: r.Operation, Payload: r.Payload,
		SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}
	cmd, refusal := e.buildPrepareCommand(ctx, c, wire.SubmitRequest{PrepareRequest: request, Replaces: r.Replaces}, true)
	if refusal != nil {
		return nil, refusal
	}
	cmd.NonceSHA256 = aggregate.DigestNonce(r.Claim)
	o, refusal := e.submitPrepare(ctx, &cmd)
	if refusal != nil {
		return nil, refusal
	}
	if !o.Frozen && o.Collected == nil {
		claimed, err := e.adapter.Grant(ctx, o, r.Claim)
		if err != nil {
			return nil, toWireError(err)
		}
		o = claimed
	}
	v, refusal := o.callReply(c)
	if refusal != nil {
		return nil, refusal
	}
	v.Granted = o.Claimed
	return toHandlerResult(v, errorIfRefused(v))
}

func (e callerEndpoints) finish(ctx context.Context, c aggregate.Caller, r wire.FinishRequest) (any, *wire.Error) {
	result := aggregate.Result{Outcome: r.Outcome, Cost: r.Cost, ProviderRef: r.ProviderRef, Evidence: events.Evidence{Result: r.Result}}
	if r.Outcome == wire.FinishUnknown {
		result.Outcome = events.OutcomeUnknown
	}
	o, err := e.adapter.Finish(context.WithoutCancel(ctx), aggregate.FinishCall{Caller: c, EffectID: r.EffectID, Nonce: r.Claim, Result: result}, r.Error)
	if err != nil {
		return nil, toWireError(err)
	}
	return toHandlerResult(o.callReply(c))
}

// callReply returns the effect or the refusal as the given producer may see it.
func (o Outcome) callReply(c aggregate.Caller) (*wire.Effect, *wire.Error) {
	v := o.State.SharedView(c, o.effectView())
	switch {
	case o.Refusal != nil:
		refusal := *o.Refusal
		refusal.Effect = v
		return nil, &refusal
	case v == nil:
		return nil, newUnreadableOutcomeError()
	}
	return v, nil
}
