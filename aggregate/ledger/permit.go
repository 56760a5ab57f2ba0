package ledger

import (
	"context"
	"strconv"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// approve handles a request to approve one or more effects. It issues permits based on the
// approver's signed statements.
func (e *Endpoints) approve(ctx context.Context, c aggregate.Caller, r wire.ApprovalRequest) (any, *wire.Error) {
	if r.Reason != "" {
		return nil, wire.FieldError(wire.InvalidRequest, "reason", "a reason can be given only when denying an effect")
	}
	return decideEach(r, func(one wire.Stated, signed policy.Signed) (*wire.Effect, *wire.Error) {
		cmd := aggregate.Approve{Caller: c, EffectID: one.EffectID, Signed: signed}
		o, refusal := e.do(ctx, c, cmd)
		if refusal == nil && o.Decision.Credential != nil {
			cmd.Credential = e.credentialFingerprint(o.Decision.Credential)
			o, refusal = e.do(ctx, c, cmd)
		}
		if refusal != nil {
			return nil, refusal
		}
		return o.effectReply()
	})
}

// deny handles an approver's request to deny one or more effects that are waiting for approval.
func (e *Endpoints) deny(ctx context.Context, c aggregate.Caller, r wire.ApprovalRequest) (any, *wire.Error) {
	return decideEach(r, func(one wire.Stated, signed policy.Signed) (*wire.Effect, *wire.Error) {
		o, refusal := e.do(ctx, c, aggregate.Deny{Caller: c, EffectID: one.EffectID, Signed: signed, Reason: r.Reason})
		if refusal != nil {
			return nil, refusal
		}
		return o.effectReply()
	})
}

// decideEach calls decide once for each effect in the request, which can specify either a single
// effect or a batch of effects.
func decideEach(r wire.ApprovalRequest, decide func(wire.Stated, policy.Signed) (*wire.Effect, *wire.Error)) (any, *wire.Error) {
	if r.Effects == nil {
		return toHandlerResult(decide(wire.Stated{EffectID: r.EffectID}, policy.Signed{Statement: r.Statement, Signature: r.Signature, PublicKey: r.PublicKey, WebAuthn: r.WebAuthn}))
	}
	if r.WebAuthn == nil {
		return nil, wire.FieldError(wire.ApprovalInvalid, "webauthn", "approving or denying several effects at once requires "+
			"a passkey signature")
	}
	out := &wire.Decisions{Items: make([]wire.Decided, len(*r.Effects))}
	for i, one := range *r.Effects {
		x, refusal := decide(one, policy.Signed{Statement: one.Statement, WebAuthn: r.WebAuthn, Batch: r.Statement})
		if refusal != nil {
			itemErr := *refusal
			x, itemErr.Effect = itemErr.Effect, nil
			if x == nil {
				itemErr.Field = "effects." + strconv.Itoa(i) + ".effect_id"
			}
			refusal = &itemErr
		}
		out.Items[i] = wire.Decided{Effect: x, Error: refusal}
	}
	return out, nil
}

func (e *Endpoints) revoke(ctx context.Context, c aggregate.Caller, r wire.RevokeRequest) (any, *wire.Error) {
	cmd := aggregate.Revoke{Caller: c, EffectID: r.EffectID, Reason: r.Reason, ReleaseKey: r.ReleaseKey}
	if index, hasIndex := e.watcher.(collectedIndex); hasIndex {
		if collected := index.Collected(r.EffectID); collected != nil {
			cmd.RunID, cmd.CausalID = collected.RunID, collected.CausalID
		}
	}
	return e.doAndReply(ctx, c, cmd)
}

// A collectedIndex is a [watcher] that finds a collected effect by its ID, for which the state would need a scan.
type collectedIndex interface {
	Collected(events.EffectID) *aggregate.Causal
}
