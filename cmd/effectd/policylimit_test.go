package main

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

const payContract = `name: pay
version: 1
input: {type: object, required: [to, amount], additionalProperties: false, properties: {to: {type: string}, amount: {type: number}, memo: {type: string}}}
resource: account/${payload.to}
exposes: [to, amount, memo]
cost: {usd_cents: "int(payload.amount * 100.0)"}
adapter: {kind: nats}
`

const plainNoteContract = `{name: note, version: 1, input: {type: object, additionalProperties: false, properties: {text: {type: string}}}, resource: note, exposes: [text], adapter: {kind: nats}}`

const payPolicy = `permit (principal in Role::"producer", action in [Action::"commit", Action::"request_approval"], resource);
permit (principal in Role::"operator", action == Action::"observe", resource);
@id("large")
forbid (principal, action == Action::"commit", resource) when { context.payload.amount > 10000 };
@id("memo")
forbid (principal, action in [Action::"commit", Action::"request_approval"], resource) when { context.payload.memo == "gift" };
@id("miller")
forbid (principal, action == Action::"commit", resource) when { context.payload.to == "Müller" };
`

// A `forbid` rule that tests a payload field cannot be bypassed by sending a fractional amount,
// omitting the field, or using a different Unicode normalization form. The test also checks that
// the rule does not apply to operations that lack the field, and that no characters are hidden from
// approvers (specification section 11).
func TestPolicyLimitCannotBeBypassed(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	writeFileInDir(t, dir, "operations/pay.yaml", payContract)
	writeFileInDir(t, dir, "operations/note.yaml", plainNoteContract)
	writeFileInDir(t, dir, "policy.cedar", payPolicy)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	if r := do("policy", "check").want(t, 0); !strings.Contains(r.out, "memo cannot be evaluated for pay when the field memo is absent") {
		t.Error(r.out)
	}
	serve(t, dir)
	do("task", "open", "shop", "-b", "usd_cents=100000000", "--holder", "main/producer").want(t, 0)
	submit := func(operation, payload string) wire.Effect {
		t.Helper()
		return decodeJSON[wire.Effect](t, do("prepare", "-t", "shop", "-o", operation, "--json", payload).want(t, 0))
	}
	for payload, state := range map[string]wire.State{
		`{"to":"a","memo":"m","amount":5}`: wire.StatePermitted, `{"to":"a","memo":"m","amount":10000}`: wire.StatePermitted, `{"to":"a","memo":"m","amount":9999.99}`: wire.StatePermitted,
		`{"to":"a","memo":"m","amount":10000.00001}`: wire.StatePrepared, `{"to":"a","memo":"m","amount":20000}`: wire.StatePrepared, `{"to":"a","memo":"m","amount":20000.5}`: wire.StatePrepared,
		`{"to":"Müller","memo":"m","amount":1}`: wire.StatePrepared, "{\"to\":\"Mu\u0308ller\",\"memo\":\"m\",\"amount\":2}": wire.StatePrepared,
		`{"to":"a","amount":5}`: wire.StateRefused,
	} {
		e := submit("pay", payload)
		if e.State != state {
			t.Errorf("%s: %s %s, want %s", payload, e.State, e.Reason, state)
		}
		if state == wire.StateRefused {
			if r := do("history", string(e.EffectID)).want(t, 0); !strings.Contains(r.out, "memo cannot be evaluated: context.payload.memo is absent") {
				t.Error(r.out)
			}
		}
	}
	if e := submit("note", `{"text":"x"}`); e.State != wire.StatePermitted {
		t.Errorf("a note is %s", e.State)
	}
	if r := do("pending").want(t, 0); !strings.Contains(r.out, `account/Mu\u{308}ller`) {
		t.Error(r.out)
	}
	do("verify").want(t, 0)
}
