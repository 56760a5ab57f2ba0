package aggregate_test

import (
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// changeUser returns a command that edits one user of the current list.
func changeUser(w *rehearsal.World, who aggregate.Caller, edit func(*events.User)) aggregate.ChangeAccess {
	users := slices.Clone(w.State.Users())
	edit(&users[slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == who.Tenant && u.Principal == who.Principal })])
	return aggregate.ChangeAccess{Users: users}
}

func setEmail(w *rehearsal.World, who aggregate.Caller, address string) aggregate.Decision {
	return w.Do(changeUser(w, who, func(u *events.User) { u.Email = address }))
}

// An address and an account belong to each other from the first sign-in until the address changes.
func TestFirstAccountStaysPinned(t *testing.T) {
	w := newLedgerWithPasskey(t)
	ana, successor := events.Account{Issuer: "https://id.example.org", Subject: "1"}, events.Account{Issuer: "https://id.example.org", Subject: "2"}
	pin := func(address string, a events.Account) aggregate.Decision {
		return w.Do(aggregate.PinAccount{Email: address, Account: a})
	}
	wantRefusal(t, pin("", ana), wire.Forbidden)
	wantRefusal(t, pin("ana@example.org", ana), wire.Forbidden)
	mustSucceed(t, setEmail(w, rehearsal.Approver, "ana@example.org"))
	wantRefusal(t, pin("ana@example.org", events.Account{Issuer: ana.Issuer}), wire.InvalidRequest)
	mustSucceed(t, pin("ana@example.org", ana))
	mustSucceed(t, setEmail(w, rehearsal.Operator, "olga@example.org"))
	if d := pin("ana@example.org", ana); !d.Repeat || len(d.Events) > 0 {
		t.Errorf("a second sign-in emitted %v and %v, want a repeat", d.Events, d.Refusal)
	}
	wantRefusal(t, pin("ana@example.org", successor), wire.Forbidden)
	wantRefusal(t, pin("ana@example.org", events.Account{Issuer: "https://other.example.org", Subject: "1"}), wire.Forbidden)
	wantRefusal(t, pin("olga@example.org", ana), wire.Forbidden)

	mustSucceed(t, setEmail(w, rehearsal.Approver, ""))
	mustSucceed(t, setEmail(w, rehearsal.Approver, "ana@example.org"))
	mustSucceed(t, pin("ana@example.org", successor))
	mustSucceed(t, pin("olga@example.org", ana))
}

func TestEmailIdentifiesOneUser(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, setEmail(w, rehearsal.Approver, "ana@example.org"))
	for _, address := range []string{"ana@example.org", "Olga@example.org", "olga", "@example.org", "a@b@c", "Olga <olga@example.org>", "olga\u200b@example.org"} {
		wantRefusal(t, setEmail(w, rehearsal.Operator, address), wire.InvalidRequest)
	}
	if got, want := events.NormalizeEmail("\u212aim@Example.ORG"), "\u212aim@example.org"; got != want {
		t.Errorf("normalized address = %+q, want %+q", got, want)
	}
	wantRefusal(t, setEmail(rehearsal.NewInFormat1(), rehearsal.Approver, "ana@example.org"), wire.Unsupported)
}

// An auditor's passkey cannot sign, even after its user has become an approver.
func TestSignInPasskeyNeverApproves(t *testing.T) {
	w := newLedgerWithPasskey(t)
	laptop, id := rehearsal.NewDevice("laptop", consoleOrigin), submitWireTransfer(t, w, "1")
	approve := func(d *rehearsal.Device) aggregate.Decision {
		return w.Do(aggregate.Approve{Caller: rehearsal.Auditor, EffectID: id, Signed: w.SignedBy(d, rehearsal.Auditor, id, "approve")})
	}
	mustSucceed(t, w.Do(w.AddPasskey(rehearsal.Auditor, laptop)))
	mustSucceed(t, w.Do(changeUser(w, rehearsal.Auditor, func(u *events.User) { u.Role = events.RoleApprover })))
	wantRefusal(t, approve(laptop), wire.ApprovalInvalid)
	mustSucceed(t, w.Do(w.AddPasskey(rehearsal.Auditor, laptop)))
	wantRefusal(t, approve(laptop), wire.ApprovalInvalid)
	tablet := rehearsal.NewDevice("tablet", consoleOrigin)
	mustSucceed(t, w.Do(w.AddPasskey(rehearsal.Auditor, tablet)))
	mustSucceed(t, approve(tablet))
}
