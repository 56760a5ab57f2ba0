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
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// next says what this process has to do with an effect after a turn.
type next int

const (
	over     next = iota // nothing more
	again                // retry after [Config.Retry]
	deferred             // requeue until its operation's pacing allows it
)

// dispatch takes one admitted effect through verification, claim, send and
// report.
func (d *Dispatcher) dispatch(ctx context.Context, t task) next {
	state := d.ledger.State()
	e := state.Effect(t.id)
	if e == nil || e.Admission == nil || e.State.Terminal() {
		return over
	}
	if e.Claim != nil {
		return d.ownOpenClaim(e)
	}
	if e.State != wire.StateAdmitted || d.intake.Err() != nil {
		return over // D7: the next life finds it admitted
	}
	if t.paced && !d.cfg.Last() {
		return over // D8
	}
	if d.cfg.Held() != "" {
		return again
	}
	if err := verify(state, e); err != nil {
		d.ledger.Distrust(err.Error())
		return over
	}
	nonce, err := d.nonces.next(d.cfg.Entropy, e.ID)
	if err != nil {
		d.cfg.Logger.Error("no nonce: nothing is claimed", "error", err)
		return again
	}
	ready, err := d.render(ctx, state, e, nonce)
	if errors.Is(err, sealed.ErrAway) {
		d.cfg.Logger.Warn("a payload cannot be read: its effect is not claimed yet", "effect_id", e.ID, "error", err)
		return again
	}
	if err != nil {
		if !d.cfg.Last() {
			d.cfg.Logger.Warn("cannot send effect from this node; leaving it to the leader", "effect_id", e.ID, "error", err)
			return over
		}
		return d.abandon(ctx, e, err)
	}
	if shot, ok := ready.Shot.(exchangeShot); ok && shot.close != nil {
		defer shot.close()
	}
	if !d.prepare(t, ready) {
		return deferred
	}
	room, err := d.spool.Reserve()
	if err != nil {
		d.cfg.Logger.Warn("no room for results: nothing is claimed", "error", err)
		return again
	}
	defer room.Release()
	return d.claimAndFire(ctx, t, e, ready, room)
}

// loaded is a send that is ready to be claimed.
type loaded struct {
	Shot
	contract   *operation.Contract
	payload    operation.Payload
	credential events.Digest           // of the secrets that are sent
	nonce      string                  // of the claim
	secrets    operation.Held          // as they are sent
	seal       func(events.Raw) string // seals a protected result; may be nil
}

// render finds out before the claim whether the effect can be sent at all (D4).
func (d *Dispatcher) render(ctx context.Context, s *aggregate.State, e *aggregate.Effect, nonce string) (ready loaded, err error) {
	b := &e.Prepared.Binding
	o := s.Operation(b.Operation, b.OperationVersion)
	if o == nil || o.Contract.Digest != b.OperationDigest {
		return ready, errors.New("the contract of the binding is not in the log")
	}
	if b.Adapter != o.Contract.Adapter() {
		return ready, fmt.Errorf("the binding wants adapter %s, this program has %s", b.Adapter.Build, o.Contract.Adapter().Build)
	}
	adapter, ok := d.cfg.Adapters[o.Contract.Kind]
	if !ok {
		return ready, fmt.Errorf("no adapter of kind %s in this program", o.Contract.Kind)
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
	for _, name := range o.Contract.Secrets {
		if _, ok := ready.secrets[name]; !ok {
			return ready, fmt.Errorf("secret %s is not available", name)
		}
	}
	if !isBound && !d.cfg.Last() {
		return ready, errors.New("this node has another secret than the permit was issued for")
	}
	if !isBound || ready.credential == "" { // with another fingerprint, the claim ends the effect
		ready.credential = d.credential(s, o.Contract, ready.secrets)
	}
	send := sendOf(e, ready.payload, o.Contract, ready.secrets.Value)
	send.Claim, ready.nonce = nonce, nonce
	ready.Shot, err = adapter.Render(send)
	return ready, err
}

// credential is what the claim says of the secrets. A log of the first format, whose
// readers know no other, has it without a key.
func (d *Dispatcher) credential(s *aggregate.State, c *operation.Contract, held operation.Held) events.Digest {
	if s.Format() < 2 {
		return c.Credential(held.Value)
	}
	return c.Fingerprint(d.cfg.CredentialKey, held.Value)
}

// abandon settles what can never be sent.
func (d *Dispatcher) abandon(ctx context.Context, e *aggregate.Effect, why error) next {
	_, err := d.ledger.Do(ctx, events.SystemActor, aggregate.Abandon{EffectID: e.ID, IntentSHA256: e.IntentSHA256(), Detail: why.Error()})
	if err != nil {
		return again
	}
	return over
}

// claimAndFire asks for the one right to send, and sends if it is won.
func (d *Dispatcher) claimAndFire(ctx context.Context, t task, e *aggregate.Effect, ready loaded, room place) next {
	c, nonce := ready.contract, ready.nonce
	began := d.cfg.Now()
	deadline := began.Add(c.Timeout) // D3: from before the claim
	_, span := ledger.StartSpan(ctx, d.cfg.Tracer, "claim", e, began)
	won, err := d.claim(ctx, e, nonce, ready)
	if err != nil {
		// The claim may or may not be in the log, or come there later. It is never fired:
		// what becomes of it is found out on the next turn, with the nonce that proves it ours.
		return again
	}
	if !won.Claimed {
		return d.ownOpenClaim(won.State.Effect(e.ID))
	}
	head := won.State.Head()
	// Not cancelled by a stop: that would look like an anchor that cannot be written.
	if err := d.anchor.Mark(context.WithoutCancel(ctx), head.Seq, head.SHA256); err != nil {
		d.cfg.Logger.Error("the anchor cannot be written: nothing is sent", "effect_id", e.ID, "error", err)
		d.report(e, nonce, notSent(d.cfg.Now(), "the anchor could not be written, so nothing was sent"), room)
		return over
	}
	span.End() // one that was not won is no part of the trace
	d.awaitSendTurn(ctx, t, deadline)
	x := d.fire(ctx, e, ready, deadline)
	d.slowDown(t, ready, x)
	d.keepResponse(e, ready, x)
	d.report(e, nonce, ready.recorded(x.Result), room)
	return over
}

// claim asks the ledger; the outcome says whether this process won.
func (d *Dispatcher) claim(ctx context.Context, e *aggregate.Effect, nonce string, ready loaded) (ledger.Outcome, error) {
	o, err := d.ledger.Do(ctx, events.SystemActor, aggregate.ClaimEffect{EffectID: e.ID, IntentSHA256: e.IntentSHA256(),
		Dispatcher: d.cfg.Self, NonceSHA256: aggregate.DigestNonce(nonce), DeadlineMS: ready.contract.Timeout.Milliseconds(),
		CredentialSHA256: ready.credential})
	if err == nil && o.Refusal != nil {
		d.cfg.Logger.Error("claim refused", "effect_id", e.ID, "code", o.Refusal.Code)
	}
	return o, err
}

// fire sends once, within a span that the adapter can pass on. If the adapter panics, the exchange
// proves nothing.
func (d *Dispatcher) fire(ctx context.Context, e *aggregate.Effect, ready loaded, deadline time.Time) (x Exchange) {
	ctx, span := ledger.StartSpan(ctx, d.cfg.Tracer, "send", e, d.cfg.Now(), trace.WithSpanKind(trace.SpanKindClient))
	defer func() {
		if p := recover(); p != nil {
			x = inDoubt(events.ReasonAdapterError, events.Evidence{Source: "adapter", Detail: "the adapter panicked"})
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

// scrubbed returns the values that a response or an error must not reveal.
func (l loaded) scrubbed() operation.Input {
	return operation.Input{Payload: l.payload, Secret: l.secrets.Value}
}

// recorded returns the result as the spool and the log may store it: scrubbed and, for a protected
// payload, sealed (D9).
func (l loaded) recorded(r aggregate.Result) aggregate.Result {
	return r.Kept(l.contract, l.payload, append(l.secrets.Values(), l.nonce)).Sealed(l.contract, l.seal)
}

func (d *Dispatcher) keepResponse(e *aggregate.Effect, ready loaded, x Exchange) {
	response, truncated := cmp.Or(x.Answer, x.Partial), x.Answer == nil
	if response == nil || d.cfg.KeepResponse == nil || ready.contract.ResponseLimit(x.Result.Outcome) == 0 {
		return
	}
	response.Tokens = append(response.Tokens, ready.nonce) // an executor receives it
	d.cfg.KeepResponse(e, ready.contract, x.Result.Outcome, len(response.Body), func() operation.Response {
		kept, _ := aggregate.KeptResponse(ready.contract, *response, truncated, x.Result.Outcome, ready.scrubbed())
		return kept
	}, truncated)
}

// ownOpenClaim resolves a claim whose append was not answered. If it is in the
// log under our nonce, it was never fired: that is proven.
func (d *Dispatcher) ownOpenClaim(e *aggregate.Effect) next {
	if e == nil || e.Claim == nil {
		return over
	}
	nonce := d.nonces.found(e.ID, e.Claim.NonceSHA256)
	if nonce == "" {
		return over
	}
	d.report(e, nonce, notSent(d.cfg.Now(), "the claim was not answered in time, so nothing was sent"), d.spool)
	return over
}

func notSent(at time.Time, detail string) aggregate.Result {
	return aggregate.Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonNotSent,
		Evidence: events.Evidence{Source: "adapter", At: events.InstantOf(at), Detail: detail}}
}
