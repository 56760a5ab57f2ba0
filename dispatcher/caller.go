package dispatcher

import (
	"context"
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	api "github.com/effectd/effectd/events/wire/endpoint"
)

// This file is the adapter of the kind "caller". Its send is the reply that grants the claim to the
// producer, so it claims an effect only while the producer asks. The producer keeps the nonce and the
// result, so the adapter needs no spool, and the claim outlives this process.

// deliveryTimeout is how long a call waits for the consumer to deliver its admission.
const deliveryTimeout = wire.DefaultWait / 2

// CanGrantAfter reports whether the writer may claim a call with its admission, in the entry after the given
// one. If so, the dispatcher waits for that entry even if it is stopped.
func (d *Dispatcher) CanGrantAfter(seq uint64) bool {
	return d.Active() && d.intake.Err() == nil && d.cfg.Held() == "" && d.delivered.expectNext(seq)
}

// Grant claims the call of a committed decision for the producer's secret, if the call is admitted. It
// returns the decision with a later state. Claimed is set if the secret has the claim, now or from an
// earlier request, and [Dispatcher.confirmGrant] has succeeded.
func (d *Dispatcher) Grant(ctx context.Context, o ledger.Outcome, secret string) (ledger.Outcome, error) {
	d.traceFusedClaim(ctx, o)
	if e := o.State.Effect(o.EffectID); e != nil && e.IsCall() && e.State == wire.StateAdmitted && o.State.NotBefore(e) <= o.At {
		claimed, err := d.claimCall(ctx, o.State, e, secret)
		if err != nil {
			return o, err
		}
		o.State, o.At, o.Refusal, o.Repeat = claimed.State, claimed.At, claimed.Refusal, o.Repeat && claimed.Repeat
	}
	e := o.State.Effect(o.EffectID)
	if !o.State.IsGranted(e, secret, o.At) {
		return o, nil
	}
	if obstacle := d.confirmGrant(ctx, o.State, e); obstacle != "" {
		return o, wire.NewError(wire.CommitUnknown, "the claim is in the log, but "+obstacle+"; do not perform the action, and retry the same request")
	}
	o.Claimed = o.State.IsGranted(e, secret, d.ledgerTime(d.cfg.Now()))
	return o, nil
}

// confirmGrant verifies the admission of a claimed call, anchors the claim, and waits until the consumer has
// delivered the admission (invariant D1). It returns the obstacle to the grant, or "". It ignores cancellation, as
// by a stop, which would leave the call claimed and not granted.
func (d *Dispatcher) confirmGrant(ctx context.Context, s *aggregate.State, e *aggregate.Effect) (obstacle string) {
	if err := verifyAdmission(s, e); err != nil {
		d.ledger.Distrust(err.Error())
		return "its admission is damaged: " + err.Error()
	}
	if err := d.anchorClaim(ctx, s); err != nil {
		d.cfg.Logger.Error("cannot write the anchor; the claim was not granted", "effect_id", e.ID, "error", err)
		return "the node cannot write it to the anchor"
	}
	if !d.delivered.await(context.WithoutCancel(ctx), e.Admission.Position.Seq, deliveryTimeout) {
		return "the node's dispatcher has not received its admission"
	}
	return ""
}

// traceFusedClaim records the span of a claim that the writer has added to the admission.
func (d *Dispatcher) traceFusedClaim(ctx context.Context, o ledger.Outcome) {
	isClaim := func(ev events.Event) bool { return ev.Type == events.TypeDispatched }
	if e := o.State.Effect(o.EffectID); e != nil && slices.ContainsFunc(o.Events, isClaim) {
		_, span := ledger.StartSpan(ctx, d.cfg.Tracer, "claim", e, d.cfg.Now())
		span.End()
	}
}

// awaitFusedClaims receives the entry that [Dispatcher.CanGrantAfter] has allowed last. Without that, a stop would
// leave its calls claimed and not granted.
func (d *Dispatcher) awaitFusedClaims(ctx context.Context, deliveries eventlog.Deliveries) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(deliveryTimeout, d.cfg.ShutdownBudget))
	defer cancel()
	for d.delivered.stopExpecting() {
		entry, err := deliveries.Next(ctx)
		if err != nil {
			return
		}
		d.delivered.raise(entry.Seq)
	}
}

// claimCall claims a call once the consumer has delivered its admission. Cancellation does not abandon a claim that
// it has requested.
func (d *Dispatcher) claimCall(ctx context.Context, s *aggregate.State, e *aggregate.Effect, secret string) (ledger.Outcome, error) {
	if !d.delivered.await(ctx, e.Admission.Position.Seq, deliveryTimeout) || !d.Active() || ctx.Err() != nil {
		return ledger.Outcome{}, wire.NewError(wire.LedgerUnavailable, "the effect is admitted, but the node is not claiming effects; retry the same request")
	}
	if why := d.cfg.Held(); why != "" {
		return ledger.Outcome{}, wire.NewError(wire.CapacityExhausted, why)
	}
	if err := verifyAdmission(s, e); err != nil {
		d.ledger.Distrust(err.Error())
		return ledger.Outcome{}, wire.NewError(wire.LedgerUntrusted, err.Error())
	}
	_, span := ledger.StartSpan(ctx, d.cfg.Tracer, "claim", e, d.cfg.Now())
	o, err := d.claim(context.WithoutCancel(ctx), e, secret, renderedSend{contract: contractOfCall(s, e), process: api.Process(ctx)})
	if err != nil {
		return o, wire.NewError(wire.CommitUnknown, "the effect is admitted, but its claim has not been acknowledged; retry the same request")
	}
	if o.Claimed {
		span.End()
	}
	return o, nil
}

func contractOfCall(s *aggregate.State, e *aggregate.Effect) *operation.Contract {
	return s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion).Contract
}

// Finish records the result that a producer reports, and stores the text of its error as a kept response.
func (d *Dispatcher) Finish(ctx context.Context, c aggregate.FinishCall, errorText string) (ledger.Outcome, error) {
	s := d.ledger.State().Reading()
	e := s.Effect(c.EffectID)
	if e == nil || e.Tenant != c.Tenant || !e.IsCall() {
		c.Result = aggregate.Result{Outcome: c.Result.Outcome, Cost: c.Result.Cost}
		return d.ledger.Do(ctx, c.Actor(), c)
	}
	c.Result = c.Result.Embeddable()
	if len(c.Result.Evidence.Result) > events.MaxResult {
		c.Result.Evidence.Result = nil
	}
	call, err := d.openCall(ctx, s, e, c, errorText)
	if errors.Is(err, sealed.ErrAway) {
		return ledger.Outcome{}, wire.NewError(wire.LedgerUnavailable, "the result cannot be encrypted right now; retry the same request")
	}
	if err != nil { // the payload has been shredded, and only the outcome may remain
		c.Result.ProviderRef, errorText = "", ""
	}
	c.Result = call.sanitizeResult(c.Result)
	o, err := d.ledger.Do(ctx, c.Actor(), c)
	if err == nil && o.Refusal == nil && errorText != "" && c.Nonce != "" {
		d.storeResponse(e, call, Exchange{Result: c.Result, Answer: &operation.Response{Body: []byte(errorText)}})
	}
	return o, err
}

// openCall loads as much of a protected call as is needed to keep its payload and its result out of the log.
func (d *Dispatcher) openCall(ctx context.Context, s *aggregate.State, e *aggregate.Effect, c aggregate.FinishCall, errorText string) (call renderedSend, err error) {
	call = renderedSend{contract: contractOfCall(s, e), nonce: c.Nonce}
	if call.contract.Payload != operation.PayloadProtected {
		return call, nil
	}
	if c.Result.ProviderRef != "" || errorText != "" {
		call.payload, err = d.cfg.Payload(ctx, e)
	}
	if err == nil && len(c.Result.Evidence.Result) > 0 && d.cfg.ResultSealer != nil {
		call.seal, err = d.cfg.ResultSealer(ctx, e)
	}
	return call, err
}
