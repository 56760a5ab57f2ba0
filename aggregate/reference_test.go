package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const refundContract = `
name: refund
version: 1
input:
  type: object
  required: [charge]
  additionalProperties: false
  properties: {charge: {type: string, format: effect-ref}}
resource: refund/${payload.charge}
exposes: [charge]
cost: {}
adapter: {kind: http, method: POST, url: "http://127.0.0.1:9/refunds"}
outcomes: [{when: response.status == 201, outcome: succeeded}]
`

// A payload can refer to another effect only if the caller is allowed to see that effect. Approvers
// are shown the referenced effect.
func TestPayloadCanReferOnlyToVisibleEffects(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(refundContract)}))
	charged := mustSucceed(t, w.Do(submitCharge("paid"))).EffectID
	mustSucceed(t, w.Do(w.Claim(charged)))
	mustSucceed(t, w.Do(w.Report(charged, events.OutcomeSucceeded, nil)))
	prepareRefund := func(by aggregate.Caller, causal events.CausalID, id string) aggregate.Decision {
		return w.Do(rehearsal.Prepare(by, "refund", `{"charge":"`+id+`"}`, events.RunID("refunds of "+string(by.Principal)), causal))
	}
	wantRefusal(t, prepareRefund(rehearsal.Producer, "no id", "the last one"), wire.InputSchemaViolation)
	wantRefusal(t, prepareRefund(rehearsal.Producer, "unknown", "01JZ8M6B7C8D9E0F1G2H3J4K5M"), wire.UnknownEffect)
	wantRefusal(t, prepareRefund(rehearsal.Other, "of another", string(charged)), wire.UnknownEffect)

	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action in [Action::"request_approval", Action::"observe"], resource);`}))
	id := mustSucceed(t, prepareRefund(rehearsal.Producer, "mine", string(charged))).EffectID
	p := w.State.Pending(rehearsal.Approver, w.State.Effect(id), w.At)
	if p == nil || len(p.References) != 1 || p.References[0].Field != "charge" || p.References[0].Operation != "charge" || p.References[0].Outcome != events.OutcomeSucceeded {
		t.Errorf("pending approval = %+v, want one reference to the succeeded charge", p)
	}
	var refusal *wire.Error
	if refusal = prepareRefund(rehearsal.Producer, "none", "01JZ8M6B7C8D9E0F1G2H3J4K5M").Refusal; refusal == nil || refusal.Field != "payload/charge" {
		t.Errorf("refusal = %+v, want the field payload/charge", refusal)
	}
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("first finding = %+v, want none and the digest of the state", r.First)
	}
}
