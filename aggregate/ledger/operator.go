package ledger

import (
	"context"
	"encoding/json/v2"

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
	if r.Outcome != events.OutcomeSucceeded {
		if refusal := e.awaitSilence(ctx, c, r.EffectID); refusal != nil {
			return nil, refusal
		}
	}
	reviewed, _ := events.ParsePosition(r.UnchangedSince) // zero if it is absent
	return e.doAndReply(ctx, c, aggregate.SettleByOperator{Caller: c, EffectID: r.EffectID, Outcome: r.Outcome, Evidence: evidence,
		Cost: r.Cost, ProviderRef: r.ProviderRef, UnchangedSince: reviewed, Signed: optionalSignature(r.Statement, r.Signature, r.PublicKey, r.WebAuthn)})
}

// correct records an operator's correction of the cost of a settled effect.
func (e *Endpoints) correct(ctx context.Context, c aggregate.Caller, r wire.CorrectRequest) (any, *wire.Error) {
	evidence, refusal := parseOperatorEvidence(r.Evidence)
	if refusal != nil {
		return nil, refusal
	}
	if r.ReleaseKey {
		if refusal := e.awaitSilence(ctx, c, r.EffectID); refusal != nil {
			return nil, refusal
		}
	}
	reviewed, _ := events.ParsePosition(r.UnchangedSince) // zero if it is absent
	return e.doAndReply(ctx, c, aggregate.Correct{Caller: c, EffectID: r.EffectID, Cost: r.Cost, ReleaseKey: r.ReleaseKey, Evidence: evidence,
		JobFinished: r.JobFinished, UnchangedSince: reviewed, Signed: optionalSignature(r.Statement, r.Signature, r.PublicKey, r.WebAuthn)})
}

// optionalSignature returns the signed statement of a request, or nil if the request has none.
func optionalSignature(statement, signature, publicKey string, passkey *events.WebAuthn) *policy.Signed {
	signed := policy.Signed{Statement: statement, Signature: signature, PublicKey: publicKey, WebAuthn: passkey}
	if signed == (policy.Signed{}) {
		return nil
	}
	return &signed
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

// acknowledge records that an operator accepts the risk of an unknown effect, or closes its alarms.
func (e *Endpoints) acknowledge(ctx context.Context, c aggregate.Caller, r wire.EffectReasonRequest) (any, *wire.Error) {
	if r.Reason == "" {
		return nil, wire.FieldError(wire.InvalidRequest, "reason", "a reason is required; explain why you accept the risk")
	}
	return e.doAndReply(ctx, c, aggregate.Acknowledge{Caller: c, EffectID: r.EffectID, Reason: r.Reason})
}
