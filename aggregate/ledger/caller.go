package ledger

import (
	"cmp"
	"context"
	"slices"
	"strconv"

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
	// CanGrantAfter reports whether the writer may claim a call with its admission.
	CanGrantAfter(seq uint64) bool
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

// begin commits the admission, and then has the dispatcher grant the call. While an earlier function with
// the key is alive, it neither replaces nor claims an attempt.
func (e callerEndpoints) begin(ctx context.Context, c aggregate.Caller, r wire.BeginRequest) (any, *wire.Error) {
	isAlive := e.isHeard(callKey{c.Tenant, r.Operation, r.Key})
	if isAlive {
		r.Replaces = ""
	}
	run, step := wire.CallerRun(r.Operation), wire.StepOfKey(r.Key)
	request := wire.PrepareRequest{TaskID: cmp.Or(r.TaskID, wire.DefaultTask), Operation: r.Operation, Payload: r.Payload,
		SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}
	cmd, refusal := e.buildPrepareCommand(ctx, c, wire.SubmitRequest{PrepareRequest: request, Replaces: r.Replaces}, true)
	if refusal != nil {
		return nil, refusal
	}
	cmd.NonceSHA256 = aggregate.DigestNonce(r.Claim)
	canGrantAfter := func(seq uint64) bool { return !isAlive && ctx.Err() == nil && e.adapter.CanGrantAfter(seq) }
	claim := aggregate.ClaimEffect{Dispatcher: e.dispatcher, NonceSHA256: cmd.NonceSHA256, Process: endpoint.Process(ctx)}
	o, refusal := e.submitRounds(ctx, &cmd, func() aggregate.Command { return fusedCall{cmd, claim, canGrantAfter} })
	if refusal != nil {
		if refusal.Effect != nil {
			refusal.Effect.Alive = isAlive
		}
		return nil, refusal
	}
	if !o.Frozen && o.Collected == nil && !isAlive {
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
	v.Alive = isAlive
	switch call := o.State.Effect(v.EffectID); {
	case o.Claimed:
		v.Granted, v.AliveAfterMS = true, e.firstSignDelay(call).Milliseconds()
	case call != nil && call.State == wire.StateUnknown:
		v.Alive, v.Check = isAlive || o.At < firstHearingEnd(o.State, call), o.State.CallCheck(c, call, o.At)
	}
	return toHandlerResult(v, errorIfRefused(v))
}

func (e callerEndpoints) finish(ctx context.Context, c aggregate.Caller, r wire.FinishRequest) (any, *wire.Error) {
	if r.Outcome == wire.FinishRunning {
		return e.hearSign(c, r)
	}
	cmd := aggregate.FinishCall{Caller: c, EffectID: r.EffectID, Nonce: r.Claim, Ending: r.Ending,
		Result: aggregate.Result{Outcome: r.Outcome, Cost: r.Cost, ProviderRef: r.ProviderRef, Evidence: events.Evidence{Result: r.Result}}}
	if r.Outcome == wire.FinishUnknown {
		cmd.Result.Outcome = events.OutcomeUnknown
	}
	if r.NotFoundAt != "" {
		at, err := strconv.ParseInt(r.NotFoundAt, 10, 64)
		if err != nil || at <= 0 {
			return nil, wire.FieldError(wire.InvalidRequest, "not_found_at", `must be the "check.at" of a reply to effect.begin`)
		}
		cmd.SearchedAt = events.Instant(at)
	}
	o, err := e.adapter.Finish(context.WithoutCancel(ctx), cmd, r.Error)
	if err != nil {
		return nil, toWireError(err)
	}
	if call := o.State.Effect(o.EffectID); call != nil && o.Refusal == nil && r.Claim != "" {
		e.signs.forget(call)
	}
	v, refusal := o.callReply(c)
	if refusal == nil && o.hasSealedResult() {
		v.Result = r.Result // which saves decrypting it again
	}
	return toHandlerResult(v, refusal)
}

// hasSealedResult reports whether the decision has settled a call with the encrypted result of its own report.
func (o Outcome) hasSealedResult() bool {
	return slices.ContainsFunc(o.Events, func(ev events.Event) bool {
		d, isSettlement := ev.Data.(events.Settled)
		return isSettlement && d.Reason == events.ReasonReported && d.Evidence.ResultSealed != ""
	})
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
