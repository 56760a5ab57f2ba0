package dispatcher

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
)

// dispatch sends one admitted effect at most once: it verifies, renders, claims, anchors, sends and
// reports. docs/core-path.md describes what a crash leaves at each step.
func (d *Dispatcher) dispatch(ctx context.Context, ticket scheduler.Ticket, state *aggregate.State, e *aggregate.Effect, isHelping bool) nextAction {
	// Verify the admission.
	if err := verifyAdmission(state, e); err != nil {
		d.ledger.Distrust(err.Error())
		return actionDone
	}

	// Render the request, and acquire what the send needs. A failure here costs no claim.
	nonce, err := d.nonces.next(d.cfg.Entropy, e.ID)
	if err != nil {
		d.cfg.Logger.Error("cannot generate a claim nonce; will retry", "error", err)
		return actionRetry
	}
	ready, err := d.render(ctx, state, e, nonce, isHelping)
	if err != nil {
		return d.handleRenderError(ctx, ticket, e, ready, err)
	}
	defer ready.disconnect()
	if ok, otherwise := d.connect(ctx, ticket, e, ready); !ok {
		return otherwise
	}
	slot, err := d.spool.Reserve()
	if err != nil {
		d.cfg.Logger.Warn("cannot reserve spool space for the result; leaving the effect unclaimed and retrying later", "error", err)
		return actionRetry
	}
	defer slot.Release()

	// Claim the effect. The log grants one claim, so the code below runs at most once for an effect,
	// among all nodes and across restarts (invariant D2).
	claim, otherwise := d.winClaim(ctx, ticket, e, ready)
	if claim == nil {
		return otherwise
	}

	// Anchor the claim, so that this node refuses a log that has lost it (invariant D1).
	if err := d.anchorClaim(ctx, claim.state); err != nil {
		d.cfg.Logger.Error("cannot write the anchor; the effect was not sent", "effect_id", e.ID, "error", err)
		d.report(e, nonce, notSentResult(d.cfg.Now(), "the anchor could not be written, so nothing was sent"), slot)
		return actionDone
	}
	claim.span.End() // only a successful claim is traced

	// Send the request. No result leads back to this step.
	if !d.waitForSendRateLimit(ctx, ticket, claim.deadline) {
		d.report(e, nonce, notSentResult(d.cfg.Now(), "the rate allowed no request in the time that was left after the claim, so nothing was sent"), slot)
		return actionDone
	}
	x := d.send(ctx, e, ready, claim.deadline)
	d.applyBackoff(ticket, claim.state.Effect(e.ID), ready, x)
	d.judgeHelp(ticket, ready, x.Result)

	// Report the result to the log, or else to the spool (invariant D5).
	d.reportExchange(ticket, e, ready, x, slot)
	return actionDone
}

// send sends the request at most once. It starts a tracing span, which the adapter can propagate to
// the service. If the adapter panics, send reports the outcome as unknown.
func (d *Dispatcher) send(ctx context.Context, e *aggregate.Effect, ready renderedSend, deadline time.Time) (x Exchange) {
	ctx, span := ledger.StartSpan(ctx, d.cfg.Tracer, "send", e, d.cfg.Now(), trace.WithSpanKind(trace.SpanKindClient))
	defer func() {
		if p := recover(); p != nil {
			x = unknownExchange(events.ReasonAdapterError, events.Evidence{Source: "adapter", Detail: "the adapter panicked"})
			d.cfg.Logger.Error("adapter panicked", "operation", ready.contract.Name)
		}
		ledger.Concludes(span, x.Result.Outcome, x.Result.Reason)
		span.End()
	}()
	if shot, ok := ready.Shot.(exchangeShot); ok {
		return shot.exchange(ctx, deadline)
	}
	return Exchange{Result: ready.Fire(ctx, deadline)}
}
