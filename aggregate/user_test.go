package aggregate_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// changeUserKey returns a command that changes the user list so that the user `who` has the given
// user ID and the public key of the test caller `key`.
func changeUserKey(who, key aggregate.Caller, id string) aggregate.ChangeAccess {
	users := rehearsal.Users()
	for i := range users {
		if events.ActorOf(users[i].Tenant, users[i].Principal) == who.Actor() {
			users[i].PublicKey, users[i].ID = publicKey(key), id
		}
	}
	return aggregate.ChangeAccess{Users: users}
}

func publicKey(c aggregate.Caller) string {
	public, _ := rehearsal.Key(c).PublicKey()
	return public
}

var (
	secondKey = aggregate.Caller{Tenant: "main", Principal: "second-key"}
	thirdKey  = aggregate.Caller{Tenant: "main", Principal: "third-key"}
	fourthKey = aggregate.Caller{Tenant: "main", Principal: "fourth-key"}
)

// userListSequences contains test cases that each apply a sequence of user lists. The `same` field
// is true if, after the last list, the producer's name still belongs to the original user.
var userListSequences = map[string]struct {
	tables []aggregate.ChangeAccess
	same   bool
}{
	"same user with a new key": {[]aggregate.ChangeAccess{changeUserKey(rehearsal.Producer, secondKey, publicKey(rehearsal.Producer)),
		changeUserKey(rehearsal.Producer, thirdKey, publicKey(rehearsal.Producer))}, true},
	"new user":                 {[]aggregate.ChangeAccess{changeUserKey(rehearsal.Producer, secondKey, "")}, false},
	"removed, then a new user": {[]aggregate.ChangeAccess{removeUsers(rehearsal.Producer), changeUserKey(rehearsal.Producer, secondKey, "")}, false},
	"removed":                  {[]aggregate.ChangeAccess{removeUsers(rehearsal.Producer)}, false},
	"removed, then restored":   {[]aggregate.ChangeAccess{removeUsers(rehearsal.Producer), {Users: rehearsal.Users()}}, true},
	"restored after other users": {[]aggregate.ChangeAccess{changeUserKey(rehearsal.Producer, secondKey, ""), removeUsers(rehearsal.Producer),
		changeUserKey(rehearsal.Producer, thirdKey, ""), {Users: rehearsal.Users()}}, true},
	"restored, then replaced again": {[]aggregate.ChangeAccess{changeUserKey(rehearsal.Producer, secondKey, ""), {Users: rehearsal.Users()},
		changeUserKey(rehearsal.Producer, secondKey, "")}, false},
}

// When a name is reassigned, the new user inherits none of the previous user's tasks, runs or
// effects. The audit enforces the same rule.
func TestReassignedNameInheritsNothing(t *testing.T) {
	for name, c := range userListSequences {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			held := mustSucceed(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "held"))).EffectID
			admitted := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "admitted"))).EffectID
			mustSucceed(t, w.Do(w.OpenTask(rehearsal.Producer, "mine", "t", events.Amounts{"usd_cents": 5}, rehearsal.Producer)))
			for _, table := range c.tables {
				mustSucceed(t, w.Do(table))
			}
			code := map[bool]wire.Code{true: "", false: wire.UnknownTask}
			if len(w.State.Users()) < len(rehearsal.Users()) {
				code[false] = wire.Forbidden
			}
			for what, cmd := range map[string]aggregate.Command{
				"uses a task":   rehearsal.Prepare(rehearsal.Producer, "note", `{}`, "fresh", "1"),
				"opens a child": w.OpenTask(rehearsal.Producer, "new", "t", nil, rehearsal.Producer),
				"closes a task": aggregate.CloseTask{Caller: rehearsal.Producer, TaskID: "mine"},
			} {
				if d := w.Do(cmd); refusalCode(d) != code[c.same] {
					t.Errorf("%s: refusal = %v, want the code %q", what, d.Refusal, code[c.same])
				}
			}
			for _, x := range []struct {
				what string
				cmd  aggregate.Command
			}{
				{"admits an effect", w.Admit(rehearsal.Producer, held)},
				{"adds to a run", rehearsal.Prepare(rehearsal.Producer, "note", `{}`, "run", "another")},
				{"ends a run", aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunExecutionFailed}},
			} {
				if d := w.Do(x.cmd); (d.Refusal == nil) != c.same {
					t.Errorf("%s: refusal = %v, want accepted = %t", x.what, d.Refusal, c.same)
				}
			}
			if d := mustSucceed(t, w.Do(w.Claim(admitted))); d.Claimed != c.same {
				t.Errorf("claimed: %t", d.Claimed)
			}
			checkAudit(t, w)
		})
	}
}

// An approval is valid only while the signer is still an approver, so removing a user whose key was
// stolen stops the effects approved with that key.
func TestRemovingApproverRevokesApprovals(t *testing.T) {
	other := rehearsal.Users()
	for i := range other {
		if other[i].Principal == rehearsal.Approver.Principal {
			other[i].Role = events.RoleAuditor
		}
	}
	for name, c := range map[string]struct {
		table  aggregate.ChangeAccess
		stands bool
	}{
		"same user with a new key": {changeUserKey(rehearsal.Approver, secondKey, publicKey(rehearsal.Approver)), true},
		"another user":             {changeUserKey(rehearsal.Approver, secondKey, ""), false},
		"removed":                  {removeUsers(rehearsal.Approver), false},
		"another role":             {aggregate.ChangeAccess{Users: other}, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "wire", plainPayload, "run", "approved"))).EffectID
			hold := rehearsal.Submit(rehearsal.Producer, "wire", plainPayload, "run", "held")
			hold.Admit = false
			held := mustSucceed(t, w.Do(hold)).EffectID
			mustSucceed(t, w.Do(w.Approve(rehearsal.Approver, id)))
			mustSucceed(t, w.Do(w.Approve(rehearsal.Approver, held)))
			mustSucceed(t, w.Do(c.table))
			if d := mustSucceed(t, w.Do(w.Claim(id))); d.Claimed != c.stands {
				t.Errorf("claimed: %t", d.Claimed)
			}
			if d := w.Do(w.Admit(rehearsal.Producer, held)); (refusalCode(d) == "") != c.stands {
				t.Errorf("admitted: %v", d.Refusal)
			}
			checkAudit(t, w)
		})
	}
}

func refusalCode(d aggregate.Decision) wire.Code {
	if d.Refusal == nil {
		return ""
	}
	return d.Refusal.Code
}

func checkAudit(t *testing.T, w *rehearsal.World) {
	t.Helper()
	a := audit.New()
	for i := range w.Entries {
		a.Entry(w.Entries[i])
	}
	if first := a.Report().First; first != nil {
		t.Errorf("audit finding: %+v", *first)
	}
}

// A request that was queued before the sender's name was reassigned is not attributed to the new
// user.
func TestRequestQueuedByFormerUserIsRefused(t *testing.T) {
	w := rehearsal.New()
	asked := w.At
	w.Tick(1)
	mustSucceed(t, w.Do(changeUserKey(rehearsal.Producer, secondKey, "")))
	mustSucceed(t, w.Do(w.OpenTask(rehearsal.Operator, "fresh", "", nil, rehearsal.Producer)))
	w.Tick(1)
	cmd := rehearsal.Submit(rehearsal.Producer, "note", `{}`, "run", "1")
	cmd.Request.TaskID = "fresh"
	for at, code := range map[events.Instant]wire.Code{asked: wire.Forbidden, w.At: ""} {
		cmd.Queued = at
		if refusalCode(w.Do(cmd)) != code {
			t.Errorf("queued at %s: want %q", at, code)
		}
	}
}

// A reconciliation attempt is revoked when the operator who started it is removed, even if the
// operator's name is then given to another user.
func TestReplacingOperatorRevokesAttempt(t *testing.T) {
	w := rehearsal.New()
	id := createUnknownCharge(t, w, "1")
	mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, events.MethodQuery)))
	mustSucceed(t, w.Do(changeUserKey(rehearsal.Operator, secondKey, publicKey(rehearsal.Operator))))
	if why := w.State.Revoked(w.State.Effect(id), w.At); why != "" {
		t.Fatalf("revoked after a key rotation: %s", why)
	}
	mustSucceed(t, w.Do(changeUserKey(rehearsal.Operator, thirdKey, "")))
	if w.State.Revoked(w.State.Effect(id), w.At) == "" {
		t.Fatal("the attempt was not revoked")
	}
}

// If a holder's name has been reassigned to a new user, repeating the request that opened the task
// fails, and the new user does not become a holder of the task.
func TestReopeningTaskDoesNotTransferIt(t *testing.T) {
	w := rehearsal.New()
	open := w.OpenTask(rehearsal.Operator, "shop", "", nil, rehearsal.Producer)
	mustSucceed(t, w.Do(open))
	mustSucceed(t, w.Do(changeUserKey(rehearsal.Producer, secondKey, "")))
	wantRefusal(t, w.Do(open), wire.TaskExists)
	if v := w.State.TaskView(w.State.Task("main", "shop")); len(v.Holders) != 0 {
		t.Errorf("held by %v", v.Holders)
	}
	open.Request.TaskID = "shop-2"
	mustSucceed(t, w.Do(open))
	if v := w.State.TaskView(w.State.Task("main", "shop-2")); len(v.Holders) != 1 {
		t.Errorf("held by %v", v.Holders)
	}
}

// Two names cannot share one identity, and a retired key cannot be given to another user.
func TestNamesCannotShareIdentity(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(changeUserKey(rehearsal.Producer, secondKey, publicKey(rehearsal.Producer))))
	table := changeUserKey(rehearsal.Producer, secondKey, publicKey(rehearsal.Producer))
	for i := range table.Users {
		if table.Users[i].Principal == rehearsal.Other.Principal {
			table.Users[i].PublicKey = publicKey(rehearsal.Producer)
		}
	}
	wantRefusal(t, w.Do(table), wire.InvalidRequest)
}

// A current or retired key cannot be moved to another user, because that user could then approve
// requests that were made with the same key. The audit enforces this rule too.
func TestKeyCannotMoveBetweenUsers(t *testing.T) {
	first, approver := publicKey(rehearsal.Producer), publicKey(rehearsal.Approver)
	for name, c := range map[string]struct {
		change func(producer, approver *events.User)
		taken  bool
	}{
		"current key": {func(p, a *events.User) { p.PublicKey, a.PublicKey = publicKey(thirdKey), publicKey(secondKey) }, false},
		"current key, with user_id": {func(p, a *events.User) {
			p.PublicKey, a.PublicKey, a.ID = publicKey(thirdKey), publicKey(secondKey), approver
		}, false},
		"first key, with user_id": {func(_, a *events.User) { a.PublicKey, a.ID = first, approver }, false},
		"current key as user_id": {func(p, a *events.User) {
			p.PublicKey, a.PublicKey, a.ID = publicKey(thirdKey), publicKey(fourthKey), publicKey(secondKey)
		}, false},
		"a new key": {func(p, a *events.User) {
			p.PublicKey, a.PublicKey, a.ID = publicKey(thirdKey), publicKey(fourthKey), approver
		}, true},
		"its own key again": {func(p, _ *events.User) { p.PublicKey, p.ID = first, "" }, true},
	} {
		// If `between` is true, the key is retired by an intermediate user list.
		for _, between := range []bool{false, true} {
			w := rehearsal.New()
			table := changeUserKey(rehearsal.Producer, secondKey, first)
			mustSucceed(t, w.Do(table))
			if between {
				mustSucceed(t, w.Do(changeUserKey(rehearsal.Producer, thirdKey, first)))
				mustSucceed(t, w.Do(removeUsers(rehearsal.Producer)))
			}
			next := aggregate.ChangeAccess{Users: slices.Clone(table.Users)}
			c.change(findUser(next.Users, rehearsal.Producer), findUser(next.Users, rehearsal.Approver))
			if d := w.Do(next); (d.Refusal == nil) != c.taken {
				t.Errorf("%s, retired earlier: %t: %v", name, between, d.Refusal)
			}
			checkAudit(t, w)
		}
	}
}

func findUser(users []events.User, who aggregate.Caller) *events.User {
	return &users[slices.IndexFunc(users, func(u events.User) bool { return events.ActorOf(u.Tenant, u.Principal) == who.Actor() })]
}

// Log format 1 identifies users only by name. After an upgrade, the user who has a name at that
// time keeps the effects and tasks recorded under it, but a user who is given the name later does
// not inherit them.
func TestOnlyCurrentUserKeepsFormat1Records(t *testing.T) {
	for name, c := range map[string]struct {
		next aggregate.ChangeAccess
		same bool
	}{
		"the same user":    {changeUserKey(rehearsal.Producer, thirdKey, publicKey(secondKey)), true},
		"a different user": {changeUserKey(rehearsal.Producer, thirdKey, ""), false},
	} {
		w := rehearsal.Reenact(t, 1)
		var held []events.EffectID
		for _, id := range []events.CausalID{"1", "2", "3"} {
			held = append(held, mustSucceed(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", id))).EffectID)
		}
		mustSucceed(t, w.Do(changeUserKey(rehearsal.Producer, secondKey, "")))
		mustSucceed(t, w.Do(w.Admit(rehearsal.Producer, held[0])))
		w.Upgrade()
		mustSucceed(t, w.Do(w.Admit(rehearsal.Producer, held[1])))
		mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{}`, "run", "4")))
		mustSucceed(t, w.Do(c.next))
		if d := w.Do(w.Admit(rehearsal.Producer, held[2])); (d.Refusal == nil) != c.same {
			t.Errorf("%s admits: %v", name, d.Refusal)
		}
		if d := w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{}`, "run", "5")); (d.Refusal == nil) != c.same {
			t.Errorf("%s uses the task: %v", name, d.Refusal)
		}
		checkAudit(t, w)
	}
}

// A renamed user cannot approve or acknowledge an effect that the same user requested under the
// previous name.
func TestRenamedUserCannotApproveOwnEffect(t *testing.T) {
	for role, act := range map[events.Role]func(*rehearsal.World, aggregate.Caller, events.EffectID) aggregate.Command{
		events.RoleApprover: func(w *rehearsal.World, c aggregate.Caller, id events.EffectID) aggregate.Command {
			return w.Approve(c, id)
		},
		events.RoleOperator: func(_ *rehearsal.World, c aggregate.Caller, id events.EffectID) aggregate.Command {
			return aggregate.Acknowledge{Caller: c, EffectID: id, Reason: "fine"}
		},
	} {
		w := rehearsal.New()
		renamed := aggregate.Caller{Tenant: "main", Principal: "renamed"}
		id := mustSucceed(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "wire", plainPayload, "run", "1"))).EffectID
		table := removeUsers(rehearsal.Producer)
		table.Users = append(table.Users, events.User{Tenant: "main", Principal: renamed.Principal, Role: role, PublicKey: publicKey(rehearsal.Producer)})
		mustSucceed(t, w.Do(table))
		want := map[events.Role]wire.Code{events.RoleApprover: wire.SelfApproval, events.RoleOperator: wire.Forbidden}[role]
		wantRefusal(t, w.Do(act(w, renamed, id)), want)
		if w.State.Pending(renamed, w.State.Effect(id), w.At) != nil {
			t.Errorf("%s: the effect is listed as pending", role)
		}
	}
}

// The user who opened a child task can close it even if that user is not one of the task's holders,
// and the audit accepts this.
func TestOpenerMayCloseTask(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(w.OpenTask(rehearsal.Producer, "child", "t", nil, rehearsal.Other)))
	mustSucceed(t, w.Do(aggregate.CloseTask{Caller: rehearsal.Producer, TaskID: "child"}))
	checkAudit(t, w)
}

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
}

func newAddTokenCommand(w *rehearsal.World, c aggregate.Caller, secret string, expiresAt events.Instant) aggregate.AddToken {
	u, _ := w.State.User(c.Actor())
	sha := events.DigestBytes([]byte(secret))
	return aggregate.AddToken{UserID: u.Identity(), Token: events.Token{ExpiresAt: expiresAt, ID: events.TokenID(sha), SHA256: sha, User: c.Actor()}}
}

// A token authenticates its user until it is revoked or expires. It also stops working if the user
// is removed or the user's name is reassigned.
func TestTokenIsValidUntilRevokedOrExpired(t *testing.T) {
	w, p := rehearsal.New(), rehearsal.Producer
	do := func(c aggregate.Command) aggregate.Decision {
		t.Helper()
		d := w.Do(c)
		if d.Refusal != nil {
			t.Fatalf("refusal = %v, want none", d.Refusal)
		}
		return d
	}
	want := func(secret string, valid bool) {
		t.Helper()
		loaded := aggregate.New()
		w.State.EachRecord(func(k aggregate.Key, value []byte) {
			if err := loaded.Load(k, value); err != nil {
				t.Fatal(err)
			}
		})
		for _, s := range []*aggregate.State{w.State, loaded} {
			if u, refusal := s.Bearer(events.DigestBytes([]byte(secret)), w.At); (refusal == nil) != valid || valid && u.Principal != p.Principal {
				t.Errorf("token %s: %v, %v", secret, u, refusal)
			}
		}
	}
	changeUser := func(change func(*events.User)) {
		users := append([]events.User{}, w.State.Users()...)
		for i := range users {
			if users[i].Tenant == p.Tenant && users[i].Principal == p.Principal {
				change(&users[i])
			}
		}
		do(aggregate.ChangeAccess{Users: users})
	}
	revoked := newAddTokenCommand(w, p, "revoked", 0)
	do(revoked)
	do(newAddTokenCommand(w, p, "brief", w.At.Add(time.Hour)))
	do(newAddTokenCommand(w, p, "lasting", 0))
	if !do(revoked).Repeat || !do(aggregate.RemoveToken{User: rehearsal.Operator.Actor(), ID: revoked.Token.ID}).Repeat {
		t.Error("a repeat, or a revocation for another user, changed the ledger")
	}
	want("revoked", true)
	want("unknown", false)
	if _, refusal := w.State.Bearer(events.Digest(revoked.Token.ID)+events.DigestBytes(nil)[16:], w.At); refusal == nil {
		t.Error("the id alone authenticates")
	}
	do(aggregate.RemoveToken{User: p.Actor(), ID: revoked.Token.ID})
	want("revoked", false)
	want("brief", true)
	w.Tick(time.Hour)
	want("brief", false)

	original, _ := w.State.User(p.Actor())
	changeUser(func(u *events.User) { u.ID, u.PublicKey = u.Identity(), "UROTATED" })
	want("lasting", true)
	changeUser(func(u *events.User) { u.ExpiresAt = w.At })
	want("lasting", false)
	changeUser(func(u *events.User) { u.ID, u.PublicKey, u.ExpiresAt = "", "USUCCESSOR", 0 })
	want("lasting", false)
	if w.Do(revoked).Refusal == nil {
		t.Error("the new user received a token that was issued for the former user")
	}
	changeUser(func(u *events.User) { *u = original })
	want("lasting", false)

	for i := range aggregate.MaxTokens {
		do(newAddTokenCommand(w, p, strconv.Itoa(i), w.At.Add(time.Hour)))
	}
	if w.Do(newAddTokenCommand(w, p, "too many", 0)).Refusal == nil {
		t.Error("the number of tokens is unlimited")
	}
	w.Tick(time.Hour)
	do(newAddTokenCommand(w, p, "after the others expired", 0))
	if tokens := w.State.Tokens(); len(tokens) != 1 {
		t.Errorf("%d tokens are kept", len(tokens))
	}
	a := audit.New()
	for _, e := range w.Entries {
		a.Entry(e)
	}
	if f := a.Report().First; f != nil {
		t.Errorf("first finding = %+v, want none", *f)
	}
}
