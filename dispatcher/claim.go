package dispatcher

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A wonClaim is the right to send an effect once. The log has acknowledged it.
type wonClaim struct {
	state    *aggregate.State // a state that contains the claim
	deadline time.Time        // of the send
	span     trace.Span
}

// winClaim asks the writer for the exclusive right to send the effect. It returns nil unless this very
// request has won it (invariant D2). `otherwise` is then what to do with the effect.
func (d *Dispatcher) winClaim(ctx context.Context, ticket scheduler.Ticket, e *aggregate.Effect, ready renderedSend) (claim *wonClaim, otherwise nextAction) {
	c, nonce := ready.contract, ready.nonce
	ready.isResourceTest, ready.afterResultOf = ticket.IsTest, ticket.Handover.Unreported()
	began := d.cfg.Now()
	// The timeout starts before the claim is requested (invariant D3).
	deadline := began.Add(c.Timeout)
	_, span := ledger.StartSpan(ctx, d.cfg.Tracer, "claim", e, began)
	won, err := d.claim(ctx, e, nonce, ready)
	if err != nil {
		// The claim may already be in the log, or may still be appended, so do not send the effect.
		// The next dispatch attempt recognizes the claim by its nonce and resolves it.
		return nil, actionRetry
	}
	if ready.afterResultOf != "" && won.Refusal != nil && won.Refusal.Code == wire.WaitTimeout {
		if !d.awaitHandover(ticket, c.Timeout/4) {
			return nil, actionRequeue
		}
		return d.winClaim(ctx, ticket, e, ready)
	}
	if won.Refusal != nil && won.Refusal.Code == wire.Paused {
		isOvertaken := won.State.HoldOfVersion(ticket.Operation, ticket.Route.Version).Untried.Probe != ""
		hasNoProbe := !ticket.IsProbe || isOvertaken
		if ticket.IsPaced && won.State.IsHeld(e) && hasNoProbe { // the hold or a probe has just begun, and may end as quickly
			return nil, actionRequeue
		}
		return nil, d.chooseActionAfterPausedClaim(e)
	}
	if !won.Claimed {
		defer d.yieldAfterLostClaim(ready)
		return nil, d.resolveOwnClaim(won.State.Effect(e.ID))
	}
	return &wonClaim{state: won.State, deadline: deadline, span: span}, actionDone
}

// claim submits the claim to the ledger. The outcome reports whether this process won it.
func (d *Dispatcher) claim(ctx context.Context, e *aggregate.Effect, nonce string, ready renderedSend) (ledger.Outcome, error) {
	o, err := d.ledger.Do(ctx, events.SystemActor, aggregate.ClaimEffect{EffectID: e.ID, IntentSHA256: e.IntentSHA256(),
		Dispatcher: d.cfg.Self, NonceSHA256: aggregate.DigestNonce(nonce), DeadlineMS: ready.contract.Timeout.Milliseconds(),
		CredentialSHA256: ready.credential, Process: ready.process, ResourceTest: ready.isResourceTest, AfterResultOf: ready.afterResultOf})
	if err == nil && o.Refusal != nil && o.Refusal.Code != wire.Paused && o.Refusal.Code != wire.WaitTimeout {
		d.cfg.Logger.Error("claim refused", "effect_id", e.ID, "code", o.Refusal.Code)
	}
	return o, err
}

// anchorClaim writes the position of a state that contains a claim to the anchor. It ignores cancellation,
// because the resulting error would look like a failed write.
func (d *Dispatcher) anchorClaim(ctx context.Context, s *aggregate.State) error {
	head := s.Head()
	return d.anchor.Mark(context.WithoutCancel(ctx), head.Seq, head.SHA256)
}

// resolveOwnClaim handles the case where this process tried to claim an effect but did not receive
// an acknowledgment from the log. The process sends an effect only after its claim has been
// acknowledged. So if the claim in the log carries one of this process's nonces, the effect is
// known not to have been sent, and resolveOwnClaim reports that result.
//
// On the leader, this follows every claim that the writer logs but does not acknowledge. A standby that
// loses the leader's reply takes the claim in its own copy of the log as the acknowledgment, and sends.
// It gets here if it has not seen the claim by the deadline.
func (d *Dispatcher) resolveOwnClaim(e *aggregate.Effect) nextAction {
	if e == nil || e.Claim == nil {
		return actionDone
	}
	nonce := d.nonces.find(e.ID, e.Claim.NonceSHA256)
	if nonce == "" {
		return actionDone
	}
	d.report(e, nonce, notSentResult(d.cfg.Now(), "the claim was not acknowledged in time, so nothing was sent"), d.spool)
	return actionDone
}

// awaitHandover waits for the result that a claim has overtaken, and reports whether the effect can be claimed now. The
// wait is limited, because the effect may have an idle connection.
func (d *Dispatcher) awaitHandover(ticket scheduler.Ticket, limit time.Duration) bool {
	select {
	case <-ticket.Handover.Reported():
		return d.mayStillClaim(ticket)
	case <-time.After(limit):
	case <-d.intake.Done():
	}
	return false
}
