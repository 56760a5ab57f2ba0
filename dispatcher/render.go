package dispatcher

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
)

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
	ready.payload, err = d.cfg.Payload(ctx, e)
	if err == nil {
		ready.payload = ready.payload.WithReferences(b.References)
		err = verifyPayload(e.Prepared, o.Contract, ready.payload)
	}
	if err != nil {
		return ready, err
	}
	if o.Contract.Payload == operation.PayloadProtected && o.Contract.HasResult() && d.cfg.ResultSealer != nil {
		ready.seal, err = d.cfg.ResultSealer(ctx, e)
		if err != nil {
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
	if !isBound && !d.isLeader() {
		return ready, errors.New("on this node, one of the operation's secrets differs from the value that it had when the " +
			"permit was issued")
	}
	// The claim includes a fingerprint of the secrets. If it differs from the fingerprint in the
	// permit, the ledger terminates the effect.
	if !isBound || ready.credential == "" {
		ready.credential = o.Contract.Fingerprint(d.cfg.CredentialKey, ready.secrets.Value)
	}
	send := newSend(e, ready.payload, o.Contract, ready.secrets.Value)
	send.Claim, ready.nonce = nonce, nonce
	send.isClosed = func() bool { return d.ledger.State().DistrustsUnsafeRules(e) }
	send.isFromStandby, ready.isHelping = isHelping, isHelping
	ready.Shot, err = renderExactly(adapter, send)
	return ready, err
}

// renderExactly builds a request, unless its contract would give it a wrong amount. An earlier release may have admitted one.
func renderExactly(a Adapter, s Send) (Shot, error) {
	if s.Contract.Miscalculates(s.Payload, s.Binding.Precondition) {
		return nil, errors.New("its version " + aggregate.Miscalculated)
	}
	return a.Render(s)
}

// handleRenderError decides whether an effect that could not be rendered waits or ends.
func (d *Dispatcher) handleRenderError(ctx context.Context, ticket scheduler.Ticket, e *aggregate.Effect, ready renderedSend, err error) nextAction {
	if errors.Is(err, sealed.ErrAway) {
		d.cfg.Logger.Warn("cannot read the payload; leaving the effect unclaimed and retrying later", "effect_id", e.ID, "error", err)
		return actionRetry
	}
	var missing missingSecretError
	if errors.As(err, &missing) && ticket.WaitsForService {
		return d.awaitSecret(ticket, missing)
	}
	if errors.As(err, new(certificateError)) && ticket.WaitsForService {
		d.markUnreachable(ticket, ready, err.Error())
		return actionRequeue
	}
	return d.abandon(ctx, e, err)
}

// abandon settles an effect that this node cannot send. On a standby, it leaves the effect to the
// leader instead.
func (d *Dispatcher) abandon(ctx context.Context, e *aggregate.Effect, cause error) nextAction {
	if !d.isLeader() {
		d.cfg.Logger.Warn("cannot send effect from this node; leaving it to the leader", "effect_id", e.ID, "error", cause)
		return actionDone
	}
	_, err := d.ledger.Do(ctx, events.SystemActor, aggregate.Abandon{EffectID: e.ID, IntentSHA256: e.IntentSHA256(), Detail: cause.Error()})
	if err != nil {
		return actionRetry
	}
	return actionDone
}
