package ledger

import (
	"context"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// settle records the outcome that an operator provides for an effect, together with the complete
// evidence document.
func (e *Endpoints) settle(ctx context.Context, c aggregate.Caller, r wire.SettleRequest) (any, *wire.Error) {
	evidence, refusal := parseOperatorEvidence(r.Evidence)
	if refusal != nil {
		return nil, refusal
	}
	cmd := aggregate.SettleByOperator{Caller: c, EffectID: r.EffectID, Outcome: r.Outcome, Evidence: evidence}
	if r.Statement != "" || r.Signature != "" || r.PublicKey != "" || r.WebAuthn != nil {
		cmd.Signed = &policy.Signed{Statement: r.Statement, Signature: r.Signature, PublicKey: r.PublicKey, WebAuthn: r.WebAuthn}
	}
	return e.doAndReply(ctx, c, cmd)
}

// parseOperatorEvidence parses and validates the evidence document that an operator submits. The
// document must state where the operator learned the effect's outcome.
func parseOperatorEvidence(document events.Raw) (events.Evidence, *wire.Error) {
	var fields struct {
		Who       string `json:"who"`
		Source    string `json:"source"`
		Reference string `json:"reference"`
	}
	if err := json.Unmarshal(document, &fields); err != nil {
		return events.Evidence{}, wire.FieldError(wire.InvalidRequest, "evidence", "must be an object whose \"who\", \"source\" "+
			"and \"reference\" fields are strings")
	}
	if fields.Source == "" && fields.Reference == "" {
		return events.Evidence{}, wire.FieldError(wire.InvalidRequest, "evidence", "must include a \"source\" or \"reference\" "+
			"field that shows how the outcome was determined")
	}
	return events.Evidence{Named: document, Reference: fields.Reference}, nil
}

// acknowledge records that an operator accepts the risk of an unknown effect.
func (e *Endpoints) acknowledge(ctx context.Context, c aggregate.Caller, r wire.EffectReasonRequest) (any, *wire.Error) {
	if r.Reason == "" {
		return nil, wire.FieldError(wire.InvalidRequest, "reason", "a reason is required; explain why you accept the risk")
	}
	return e.doAndReply(ctx, c, aggregate.Acknowledge{Caller: c, EffectID: r.EffectID, Reason: r.Reason})
}
