package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const consoleOrigin = "https://ledger.example.org"

var phone = rehearsal.NewDevice("phone", consoleOrigin)

// newLedgerWithPasskey returns a test ledger in which the approver has registered a passkey that is
// stored on `phone`.
func newLedgerWithPasskey(t *testing.T) *rehearsal.World {
	t.Helper()
	w := rehearsal.New()
	mustSucceed(t, w.Do(w.AddPasskey(rehearsal.Approver, phone)))
	t.Cleanup(func() {
		a := audit.New()
		for i := range w.Entries {
			a.Entry(w.Entries[i])
		}
		if f := a.Report().First; f != nil {
			t.Errorf("verify: %+v", *f)
		}
	})
	return w
}

func submitWireTransfer(t *testing.T, w *rehearsal.World, step string) events.EffectID {
	t.Helper()
	d := w.Do(rehearsal.Submit(rehearsal.Producer, "wire", `{"account":"a","amount":100}`, "run", events.CausalID(step)))
	mustSucceed(t, d)
	return d.EffectID
}

// A passkey signature approves only the effect that it was created for. Invalid signatures are
// refused.
func TestApproveWithPasskey(t *testing.T) {
	w := newLedgerWithPasskey(t)
	id, other := submitWireTransfer(t, w, "1"), submitWireTransfer(t, w, "2")
	good := w.SignedBy(phone, rehearsal.Approver, id, "approve")
	approve := func(of events.EffectID, s policy.Signed) aggregate.Decision {
		return w.Do(aggregate.Approve{Caller: rehearsal.Approver, EffectID: of, Signed: s})
	}
	stranger := rehearsal.NewDevice("somebody's", consoleOrigin)
	for name, s := range map[string]policy.Signed{
		"another device":     w.SignedBy(stranger, rehearsal.Approver, id, "approve"),
		"without a nonce":    w.SignedBy(phone, rehearsal.Approver, id, "approve", func(s map[string]any) { delete(s, "nonce") }),
		"with a short nonce": w.SignedBy(phone, rehearsal.Approver, id, "approve", func(s map[string]any) { s["nonce"] = "1" }),
		"as a denial":        w.SignedBy(phone, rehearsal.Approver, id, "deny"),
		"as another user":    w.SignedBy(phone, rehearsal.Operator, id, "approve"),
		"for another ledger": w.SignedBy(phone, rehearsal.Approver, id, "approve", func(s map[string]any) { s["ledger_id"] = "01K" }),
	} {
		if d := approve(id, s); d.Refusal == nil || d.Refusal.Code != wire.ApprovalInvalid || len(d.Events) > 0 {
			t.Errorf("%s: %v", name, d.Refusal)
		}
	}
	// A signature cannot be reused for another effect.
	wantRefusal(t, approve(other, good), wire.ApprovalInvalid)
	altered := good
	altered.Statement += " "
	wantRefusal(t, approve(id, altered), wire.ApprovalInvalid)
	mustSucceed(t, approve(id, good))
	if e := w.State.Effect(id); e.State != wire.StateAdmitted || e.Permit.WebAuthn == nil || e.Permit.PublicKey != phone.Passkey().PublicKey {
		t.Errorf("%s %+v", e.State, e.Permit)
	}
	if d := approve(id, good); !d.Repeat || len(d.Events) > 0 {
		t.Errorf("the repeated approval emitted %v", d.Events)
	}
	mustSucceed(t, w.Do(aggregate.Deny{Caller: rehearsal.Approver, EffectID: other, Signed: w.SignedBy(phone, rehearsal.Approver, other, "deny")}))
}

// A batch signature covers exactly the effects in its batch.
func TestBatchSignatureCoversOnlyItsBatch(t *testing.T) {
	w := newLedgerWithPasskey(t)
	a, b, c := submitWireTransfer(t, w, "a"), submitWireTransfer(t, w, "b"), submitWireTransfer(t, w, "c")
	signed := w.SignedTogether(phone, rehearsal.Approver, "approve", a, b)
	for i, id := range []events.EffectID{a, b} {
		mustSucceed(t, w.Do(aggregate.Approve{Caller: rehearsal.Approver, EffectID: id, Signed: signed[i]}))
	}
	left := w.SignedTogether(phone, rehearsal.Approver, "approve", c)[0]
	left.Batch, left.WebAuthn = signed[0].Batch, signed[0].WebAuthn
	wantRefusal(t, w.Do(aggregate.Approve{Caller: rehearsal.Approver, EffectID: c, Signed: left}), wire.ApprovalInvalid)
	wantRefusal(t, w.Do(aggregate.Approve{Caller: rehearsal.Approver, EffectID: c, Signed: w.SignedTogether(phone, rehearsal.Approver, "deny", c)[0]}), wire.ApprovalInvalid)
	mustSucceed(t, w.Do(aggregate.Deny{Caller: rehearsal.Approver, EffectID: c, Signed: w.SignedTogether(phone, rehearsal.Approver, "deny", c)[0]}))
}

// When the user list changes, only the passkeys of the remaining users are kept.
func TestPasskeyLifecycle(t *testing.T) {
	w := newLedgerWithPasskey(t)
	has := func() int {
		u, _ := w.State.User(rehearsal.Approver.Actor())
		return len(w.State.Passkeys(u))
	}
	if d := w.Do(w.AddPasskey(rehearsal.Approver, phone)); !d.Repeat || has() != 1 {
		t.Errorf("registered again: %d, %v", has(), d.Refusal)
	}
	// The operator cannot register a passkey that is already registered to the approver.
	wantRefusal(t, w.Do(w.AddPasskey(rehearsal.Operator, phone)), wire.InvalidRequest)
	// A producer cannot register a passkey, because producers do not sign statements.
	wantRefusal(t, w.Do(w.AddPasskey(rehearsal.Producer, rehearsal.NewDevice("x", consoleOrigin))), wire.InvalidRequest)
	// The passkey is refused if the invitation was issued for a different user ID.
	wantRefusal(t, w.Do(aggregate.AddPasskey{User: "main/approver", UserID: "U", Passkey: phone.Passkey()}), wire.InvalidRequest)
	users := rehearsal.Users()
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: users[:len(users)-1]}))
	if has() != 1 {
		t.Error("a new user list removed the passkey")
	}
	id := submitWireTransfer(t, w, "1")
	signed := w.SignedBy(phone, rehearsal.Approver, id, "approve")
	mustSucceed(t, w.Do(aggregate.RemovePasskey{User: "main/approver", ID: phone.ID}))
	wantRefusal(t, w.Do(aggregate.Approve{Caller: rehearsal.Approver, EffectID: id, Signed: signed}), wire.ApprovalInvalid)
	mustSucceed(t, w.Do(w.AddPasskey(rehearsal.Approver, phone)))
	mustSucceed(t, w.Do(aggregate.Approve{Caller: rehearsal.Approver, EffectID: id, Signed: signed}))
	// Remove the passkey, as if the phone had been stolen.
	mustSucceed(t, w.Do(aggregate.RemovePasskey{User: "main/approver", ID: phone.ID}))
	if w.Do(w.Claim(id)); w.State.Effect(id).State != wire.StateSettled {
		t.Error("an effect approved by a removed passkey was claimed: ", w.State.Effect(id).State)
	}
	mustSucceed(t, w.Do(w.AddPasskey(rehearsal.Approver, phone)))
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: users[1:]}))
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: users}))
	if has() != 0 {
		t.Error("a user who was removed has passkeys")
	}
	first := rehearsal.NewInFormat1()
	wantRefusal(t, first.Do(first.AddPasskey(rehearsal.Approver, phone)), wire.Unsupported)
}
