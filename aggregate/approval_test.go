package aggregate_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (w *controlsFixture) wantApprovals(id events.EffectID, state wire.State, needed int, signed ...aggregate.Caller) {
	w.Helper()
	v := w.view(id)
	if v.State != state || v.Permit.Needed != needed ||
		!slices.EqualFunc(*v.Permit.Approvals, signed, func(a events.Actor, c aggregate.Caller) bool { return a == c.Actor() }) {
		w.Fatalf("%s with %s, want %s with %v of %d", v.State, events.CanonicalOf(v.Permit), state, signed, needed)
	}
}

// updateApprovers replaces the user list, after letting the `change` callback modify the entries
// for the test approvers Ann, Ben, Cal and Dee.
func (w *controlsFixture) updateApprovers(change func(users []events.User)) {
	w.Helper()
	users := rehearsal.Committee()
	change(users)
	w.runAndExpect("", aggregate.ChangeAccess{Users: append(rehearsal.Users(), users...)})
}

// A permit requires approvals from enough distinct members of every required group (invariant A15).
// Approvers can sign with a key, a passkey or a batch statement.
func TestQuorumNeedsDistinctGroupMembers(t *testing.T) {
	ann, ben, cal, dee := rehearsal.Ann, rehearsal.Ben, rehearsal.Cal, rehearsal.Dee
	w, phone := newControlsFixture(t), rehearsal.NewDevice("phone", "https://ledger.example.org")
	w.runAndExpect("", w.AddPasskey(ann, phone))
	id, other := w.submit("wire", "b"), w.submit("wire", "b")
	w.wantApprovals(id, wire.StatePrepared, 3)
	w.runAndExpect(wire.Forbidden, w.Approve(rehearsal.Approver, id))
	w.runAndExpect(wire.Forbidden, w.Deny(rehearsal.Approver, id))
	if w.State.Pending(rehearsal.Approver, w.State.Effect(id), w.At) != nil {
		t.Error("the effect is offered to an approver without a group")
	}
	for i, signed := range w.SignedTogether(phone, ann, "approve", id, other) {
		w.runAndExpect("", aggregate.Approve{Caller: ann, EffectID: []events.EffectID{id, other}[i], Signed: signed})
	}
	if !w.runAndExpect("", w.Approve(ann, id)).Repeat || !w.State.Pending(ann, w.State.Effect(id), w.At).Signed {
		t.Error("a user's key and passkey count separately")
	}
	w.runAndExpect("", w.Approve(ben, id))
	w.wantApprovals(id, wire.StatePrepared, 3, ann, ben)
	if who := *w.view(id).Permit.Approvers; !slices.Equal(who, []events.Actor{cal.Actor(), dee.Actor()}) {
		t.Error(who)
	}
	w.runAndExpect("", w.Approve(cal, id))
	w.wantApprovals(id, wire.StateAdmitted, 3, ann, ben, cal)

	w.runAndExpect("", w.Approve(dee, other)) // Dee is a member of both groups.
	w.wantApprovals(other, wire.StateAdmitted, 2, ann, dee)

	denied := w.submit("wire", "a")
	w.runAndExpect("", w.Approve(ann, denied))
	w.runAndExpect("", w.Deny(ben, denied))
	w.runAndExpect(wire.PolicyDenied, w.Approve(dee, denied))
}

func TestRenamedApproverCountsOnce(t *testing.T) {
	w, anne := newControlsFixture(t), aggregate.Caller{Tenant: "main", Principal: "anne"}
	id := w.submit("wire", "a")
	w.runAndExpect("", w.Approve(rehearsal.Ann, id))
	w.updateApprovers(func(u []events.User) {
		u[0].Principal, u[0].ID = anne.Principal, u[0].PublicKey
		u[0].PublicKey, _ = rehearsal.Key(anne).PublicKey()
	})
	w.runAndExpect("", w.Approve(anne, id))
	w.wantApprovals(id, wire.StatePrepared, 2, anne)
}

// Group membership and approval counts are checked again at admission and at claim time.
func TestQuorumIsRecheckedAtAdmissionAndClaim(t *testing.T) {
	for name, change := range map[string]func(*controlsFixture){
		"the first approver leaves the group": func(w *controlsFixture) { w.updateApprovers(func(u []events.User) { u[0].Groups = nil }) },
		"the last approver leaves the group":  func(w *controlsFixture) { w.updateApprovers(func(u []events.User) { u[1].Groups = nil }) },
		"the first approver expires":          func(w *controlsFixture) { w.updateApprovers(func(u []events.User) { u[0].ExpiresAt = w.At }) },
		"the first approver is replaced": func(w *controlsFixture) {
			w.updateApprovers(func(u []events.User) {
				u[0].PublicKey, _ = rehearsal.Key(aggregate.Caller{Principal: "new"}).PublicKey()
			})
		},
		"the policy requires three": func(w *controlsFixture) {
			w.runAndExpect("", aggregate.ChangePolicy{Text: rehearsal.Policy + rehearsal.Quorums(3)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newControlsFixture(t)
			admitted := w.submit("wire", "a")
			permitted := w.runAndExpect("", rehearsal.Prepare(rehearsal.Producer, "wire", `{"account":"a","amount":1}`, "run", "held")).EffectID
			for _, id := range []events.EffectID{admitted, permitted} {
				w.runAndExpect("", w.Approve(rehearsal.Ann, id))
				w.runAndExpect("", w.Approve(rehearsal.Ben, id))
			}
			change(w)
			w.runAndExpect(wire.PolicyDenied, w.Admit(rehearsal.Producer, permitted))
			if w.runAndExpect("", w.Claim(admitted)).Claimed || w.view(admitted).Reason != events.ReasonPolicyDenied {
				t.Errorf("effect = %+v, want it unclaimed and ended as policy_denied", w.view(admitted))
			}
		})
	}
}

// If a policy change lowers the required number of approvals, an approver who has already signed
// can sign again to complete the approval.
func TestLoweredQuorumCanBeCompleted(t *testing.T) {
	w := newControlsFixture(t)
	id := w.submit("wire", "a")
	w.runAndExpect("", w.Approve(rehearsal.Ann, id))
	w.runAndExpect("", aggregate.ChangePolicy{Text: rehearsal.Policy + rehearsal.Quorums(1)})
	if w.State.Pending(rehearsal.Ann, w.State.Effect(id), w.At).Signed {
		t.Error("the effect is not offered again")
	}
	w.runAndExpect("", w.Approve(rehearsal.Ann, id))
	w.wantApprovals(id, wire.StateAdmitted, 1, rehearsal.Ann)
}

func TestInvalidQuorumsAreRefused(t *testing.T) {
	const forbid = ` forbid(principal, action == Action::"commit", resource);`
	w := newControlsFixture(t)
	for _, text := range []string{`@approvals("0")` + forbid, `@approvals("17")` + forbid, `@approvals("two")` + forbid, `@approvals("+2")` + forbid,
		`@approvals("")` + forbid, `@approvers("")` + forbid, `@approvers("finance, legal")` + forbid,
		`@approvals("2") permit(principal, action == Action::"request_approval", resource);`,
		`@approvals("2") forbid(principal, action in [Action::"settle"], resource);`} {
		if d := w.runAndExpect(wire.InvalidRequest, aggregate.ChangePolicy{Text: "\n" + text}); !strings.HasPrefix(d.Refusal.Message, "line 2: @approv") {
			t.Errorf("%s: %v", text, d.Refusal)
		}
	}
}

// If a soft limit is reached between two approvals, both approvers must sign the override.
func TestEveryApproverMustSignLimitOverride(t *testing.T) {
	w := newControlsFixture(t)
	task := w.OpenTask(rehearsal.Operator, "limited", "", events.Amounts{"usd_cents": 100, "wires": 5}, rehearsal.Producer)
	task.Request.Limits = []events.TaskLimit{{Unit: "usd_cents", Max: 1, Window: "24h", Over: events.OverApproval}}
	w.runAndExpect("", task)
	approve := func(c aggregate.Caller, id events.EffectID) {
		t.Helper()
		offered, err := policy.ParseStatement(w.State.Pending(c, w.State.Effect(id), w.At).Statement)
		if err != nil {
			t.Fatal(err)
		}
		w.runAndExpect("", aggregate.Approve{Caller: c, EffectID: id, Signed: w.Signed(c, id, "approve", func(s map[string]any) {
			if offered.Lifts != nil {
				s["lifts"] = offered.Lifts
			}
		})})
	}
	id := w.runAndExpect("", w.newSubmitCommand(rehearsal.Producer, "wire", "limited", "a")).EffectID
	approve(rehearsal.Ann, id)
	w.runAndExpect("", w.newSubmitCommand(rehearsal.Producer, "charge", "limited", "a"))
	approve(rehearsal.Ben, id)
	w.wantApprovals(id, wire.StatePrepared, 2, rehearsal.Ben)
	approve(rehearsal.Ann, id)
	w.wantApprovals(id, wire.StateAdmitted, 2, rehearsal.Ben, rehearsal.Ann)
	a := audit.New()
	for _, e := range w.Entries {
		a.Entry(e)
	}
	if f := a.Report().First; f != nil {
		t.Error(*f)
	}
}

func TestApproversCannotShareAPasskey(t *testing.T) {
	w, phone := newControlsFixture(t), rehearsal.NewDevice("phone", "https://ledger.example.org")
	w.runAndExpect("", w.AddPasskey(rehearsal.Ann, phone))
	phone.ID = rehearsal.NewDevice("tablet", phone.Origin).ID
	w.runAndExpect(wire.InvalidRequest, w.AddPasskey(rehearsal.Ben, phone))
}
