package dispatcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A nextAction specifies what the dispatcher should do with an effect after a dispatch attempt.
type nextAction int

const (
	actionDone  nextAction = iota // no more work
	actionRetry                   // retry after [Config.Retry]
	// requeue the effect until the operation's pacing allows it to be sent
	actionRequeue
	// remove the effect from the scheduler until the pause is lifted, or queue it again with its delay
	actionPause
)

// dispatch processes one admitted effect. It verifies the effect, claims it, sends it and reports
// the result.
func (d *Dispatcher) dispatch(ctx context.Context, t scheduler.Ticket) nextAction {
	d.cfg.AwaitReady(d.intake)
	state := d.ledger.State().Reading()
	e := state.Effect(t.ID)
	if err := state.Unread(); err != nil {
		d.reportUnread(err)
		return actionRetry
	}
	if e == nil || e.Admission == nil || e.State.Terminal() {
		return actionDone
	}
	if e.Claim != nil {
		return d.resolveOwnClaim(e)
	}
	if e.State != wire.StateAdmitted || d.intake.Err() != nil {
		// An admitted effect is left for the node's next incarnation to send (invariant D7).
		return actionDone
	}
	isHelping := !d.cfg.Last()
	if isHelping {
		if !canHelpWith(state, e) {
			return actionDone // The leader sends it (invariants D8 and D17).
		}
		if ok, otherwise := d.help.enter(t.Operation, d.cfg.Now()); !ok {
			return otherwise
		}
		defer d.help.leave(t.Operation)
	}
	if state.PauseOf(e) != nil {
		// A paused effect stays admitted until the pause is lifted (invariant D10).
		return actionPause
	}
	if d.remainingDelay(state, e) > 0 { // the ledger's clock has fallen behind the scheduler's
		return actionPause
	}
	if d.cfg.Held() != "" {
		return actionRetry
	}
	if err := verifyAdmission(state, e); err != nil {
		d.ledger.Distrust(err.Error())
		return actionDone
	}
	nonce, err := d.nonces.next(d.cfg.Entropy, e.ID)
	if err != nil {
		d.cfg.Logger.Error("cannot generate a claim nonce; will retry", "error", err)
		return actionRetry
	}
	ready, err := d.render(ctx, state, e, nonce, isHelping)
	if errors.Is(err, sealed.ErrAway) {
		d.cfg.Logger.Warn("cannot read the payload; leaving the effect unclaimed and retrying later", "effect_id", e.ID, "error", err)
		return actionRetry
	}
	var missing missingSecretError
	if errors.As(err, &missing) && t.WaitsForService {
		return d.awaitSecret(t, missing)
	}
	if errors.As(err, new(certificateError)) && t.WaitsForService {
		d.markUnreachable(t, ready, err.Error())
		return actionRequeue
	}
	if err != nil {
		return d.abandon(ctx, e, err)
	}
	if shot, ok := ready.Shot.(exchangeShot); ok && shot.close != nil {
		defer shot.close()
	}
	if isHelping && !d.reachesService(t, ready) {
		return actionDone
	}
	if !isHelping && !d.prepare(t, ready) {
		return actionRequeue
	}
	if shot, ok := ready.Shot.(exchangeShot); ok && shot.unsendable != nil && shot.unsendable() != nil {
		return d.abandon(ctx, e, shot.unsendable())
	}
	slot, err := d.spool.Reserve()
	if err != nil {
		d.cfg.Logger.Warn("cannot reserve spool space for the result; leaving the effect unclaimed and retrying later", "error", err)
		return actionRetry
	}
	defer slot.Release()
	return d.claimAndSend(ctx, t, e, ready, slot)
}

// A renderedSend holds a rendered request, together with the data needed to claim the effect and
// process its result.
type renderedSend struct {
	Shot
	contract       *operation.Contract
	payload        operation.Payload
	credential     events.Digest           // fingerprint of the secrets to send
	nonce          string                  // the claim's nonce
	secrets        operation.Held          // the secret values to send
	seal           func(events.Raw) string // encrypts the result of a protected effect; may be nil
	process        *events.Process         // stated by the producer of a call; may be nil
	isHelping      bool                    // the attempt began on a standby
	isResourceTest bool
	afterResultOf  events.EffectID // see [scheduler.Handover]
}

// render builds the request for an effect. It runs before the effect is claimed, so that an effect
// that cannot be sent is never claimed (invariant D4).
func (d *Dispatcher) render(ctx context.Context, s *aggregate.State, e *aggregate.Effect, nonce string, isHelping bool) (ready renderedSend, err error) {
	b := &e.Prepared.Binding
	o := s.Operation(b.Operation, b.OperationVersion)
	if o == nil || o.Contract.Digest != b.OperationDigest {
		return ready, errors.New("the log does not contain the operation contract that this effect is bound to")
	}
	if b.Adapter != o.Contract.Adapter() {
		return ready, fmt.Errorf("the effect is bound to adapter %s, but this version of effectd provides %s", b.Adapter.Build, o.Contract.Adapter().Build)
	}
	adapter, ok := d.cfg.Adapters[o.Contract.Kind]
	if !ok {
		return ready, fmt.Errorf("this node does not have an adapter of kind %s", o.Contract.Kind)
	}
	ready.contract = o.Contract
	if ready.payload, err = d.cfg.Payload(ctx, e); err == nil {
		ready.payload = ready.payload.WithReferences(b.References)
		err = verifyPayload(e.Prepared, o.Contract, ready.payload)
	}
	if err != nil {
		return ready, err
	}
	if o.Contract.Payload == operation.PayloadProtected && o.Contract.HasResult() && d.cfg.ResultSealer != nil {
		if ready.seal, err = d.cfg.ResultSealer(ctx, e); err != nil {
			return ready, err
		}
	}
	ready.credential = e.Permit.CredentialSHA256
	var isBound bool
	ready.secrets, isBound = o.Contract.HoldBound(d.cfg.CredentialKey, ready.credential, d.cfg.Secret, s.DeclaresSecret)
	for _, name := range o.Contract.OutgoingSecrets() {
		if _, ok := ready.secrets[name]; !ok {
			return ready, missingSecretError(name)
		}
	}
	if !isBound && !d.cfg.Last() {
		return ready, errors.New("on this node, one of the operation's secrets differs from the value that it had when the " +
			"permit was issued")
	}
	// The claim includes a fingerprint of the secrets. If it differs from the fingerprint in the
	// permit, the ledger terminates the effect.
	if !isBound || ready.credential == "" {
		ready.credential = d.credentialFingerprint(s, o.Contract, ready.secrets)
	}
	send := newSend(e, ready.payload, o.Contract, ready.secrets.Value)
	send.Claim, ready.nonce = nonce, nonce
	send.isFromStandby, ready.isHelping = isHelping, isHelping
	ready.Shot, err = adapter.Render(send)
	return ready, err
}

// credentialFingerprint returns the fingerprint of the secrets, which is recorded in the claim. If
// the log uses format 1, the fingerprint is an unkeyed digest, because readers of that format do
// not support any other kind.
func (d *Dispatcher) credentialFingerprint(s *aggregate.State, c *operation.Contract, held operation.Held) events.Digest {
	if s.Format() < 2 {
		return c.Credential(held.Value)
	}
	return c.Fingerprint(d.cfg.CredentialKey, held.Value)
}

// abandon settles an effect that this node cannot send. On a standby, it leaves the effect to the
// leader instead.
func (d *Dispatcher) abandon(ctx context.Context, e *aggregate.Effect, cause error) nextAction {
	if !d.cfg.Last() {
		d.cfg.Logger.Warn("cannot send effect from this node; leaving it to the leader", "effect_id", e.ID, "error", cause)
		return actionDone
	}
	_, err := d.ledger.Do(ctx, events.SystemActor, aggregate.Abandon{EffectID: e.ID, IntentSHA256: e.IntentSHA256(), Detail: cause.Error()})
	if err != nil {
		return actionRetry
	}
	return actionDone
}

// claimAndSend claims the exclusive right to send the effect, and sends it if the claim succeeds.
func (d *Dispatcher) claimAndSend(ctx context.Context, t scheduler.Ticket, e *aggregate.Effect, ready renderedSend, slot recordWriter) nextAction {
	c, nonce := ready.contract, ready.nonce
	ready.isResourceTest, ready.afterResultOf = t.IsTest, t.Handover.Unreported()
	began := d.cfg.Now()
	// The timeout starts before the claim is requested (invariant D3).
	deadline := began.Add(c.Timeout)
	_, span := ledger.StartSpan(ctx, d.cfg.Tracer, "claim", e, began)
	won, err := d.claim(ctx, e, nonce, ready)
	if err != nil {
		// The claim may already be in the log, or may still be appended, so do not send the effect.
		// The next dispatch attempt recognizes the claim by its nonce and resolves it.
		return actionRetry
	}
	if ready.afterResultOf != "" && won.Refusal != nil && won.Refusal.Code == wire.WaitTimeout {
		if !d.awaitHandover(t, c.Timeout/4) {
			return actionRequeue
		}
		return d.claimAndSend(ctx, t, e, ready, slot)
	}
	if won.Refusal != nil && won.Refusal.Code == wire.Paused {
		isOvertaken := won.State.HoldOfVersion(t.Operation, t.Route.Version).Untried.Probe != ""
		if t.IsPaced && won.State.IsHeld(e) && (!t.IsProbe || isOvertaken) { // the hold or a probe has just begun, and may end as quickly
			return actionRequeue
		}
		return d.chooseActionAfterPausedClaim(e)
	}
	if !won.Claimed {
		defer d.yieldAfterLostClaim(ready)
		return d.resolveOwnClaim(won.State.Effect(e.ID))
	}
	if err := d.anchorClaim(ctx, won.State); err != nil {
		d.cfg.Logger.Error("cannot write the anchor; the effect was not sent", "effect_id", e.ID, "error", err)
		d.report(e, nonce, notSentResult(d.cfg.Now(), "the anchor could not be written, so nothing was sent"), slot)
		return actionDone
	}
	span.End() // only a successful claim is traced
	d.waitForSendRateLimit(ctx, t, deadline)
	x := d.send(ctx, e, ready, deadline)
	d.applyBackoff(t, won.State.Effect(e.ID), ready, x)
	if ready.isHelping {
		d.judgeHelp(t, ready, x.Result)
	}
	d.storeResponse(e, ready, x)
	result := ready.sanitizeResult(x.Result)
	if result.Outcome == events.OutcomeSucceeded && d.cfg.Last() {
		d.scheduler.OfferSlot(t)
	}
	d.report(e, nonce, result, slot)
	d.awaitLateReply(e, ready, x.late)
	return actionDone
}

// anchorClaim writes the position of a state that contains a claim to the anchor. It ignores cancellation,
// because the resulting error would look like a failed write.
func (d *Dispatcher) anchorClaim(ctx context.Context, s *aggregate.State) error {
	head := s.Head()
	return d.anchor.Mark(context.WithoutCancel(ctx), head.Seq, head.SHA256)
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

// valuesToScrub returns the payload and secrets that must be scrubbed from responses and error
// messages.
func (rs renderedSend) valuesToScrub() operation.Input {
	return operation.Input{Payload: rs.payload, Secret: rs.secrets.Value}
}

// sanitizeResult makes a result safe to store in the spool and the log. It removes secrets from the
// result (invariant D9). If the effect's payload is protected, it also seals the result.
func (rs renderedSend) sanitizeResult(r aggregate.Result) aggregate.Result {
	return r.Kept(rs.contract, rs.payload, append(rs.secrets.Values(), rs.nonce)).Sealed(rs.contract, rs.seal)
}

func (d *Dispatcher) storeResponse(e *aggregate.Effect, ready renderedSend, x Exchange) {
	response, truncated := cmp.Or(x.Answer, x.Partial), x.Answer == nil && !x.isWhole
	if response == nil || d.cfg.KeepResponse == nil || ready.contract.ResponseLimit(x.Result.Outcome) == 0 {
		return
	}
	response.Tokens = append(response.Tokens, ready.nonce) // an executor could echo the nonce
	d.cfg.KeepResponse(e, ready.contract, x.Result.Outcome, len(response.Body), func() operation.Response {
		kept, _ := aggregate.KeptResponse(ready.contract, *response, truncated, x.Result.Outcome, ready.valuesToScrub())
		return kept
	}, truncated)
}

// resolveOwnClaim handles the case where this process tried to claim an effect but did not receive
// an acknowledgment from the log. The process sends an effect only after its claim has been
// acknowledged. So if the claim in the log carries one of this process's nonces, the effect is
// known not to have been sent, and resolveOwnClaim reports that result.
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

func notSentResult(at time.Time, detail string) aggregate.Result {
	return aggregate.Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonNotSent,
		Evidence: events.Evidence{Source: "adapter", At: events.InstantOf(at), Detail: detail}}
}

// awaitHandover waits for the result that a claim has overtaken, and reports whether the effect can be claimed now. The
// wait is limited, because the effect may have an idle connection.
func (d *Dispatcher) awaitHandover(t scheduler.Ticket, limit time.Duration) bool {
	select {
	case <-t.Handover.Reported():
		return d.mayStillClaim(t)
	case <-time.After(limit):
	case <-d.intake.Done():
	}
	return false
}
