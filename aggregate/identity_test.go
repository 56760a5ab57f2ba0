package aggregate_test

import (
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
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
		if cmd.Queued = at; refusalCode(w.Do(cmd)) != code {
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
		w := rehearsal.NewInFormat1()
		wantRefusal(t, w.Do(changeUserKey(rehearsal.Producer, secondKey, publicKey(rehearsal.Producer))), wire.Unsupported)
		var held []events.EffectID
		for _, id := range []events.CausalID{"1", "2", "3"} {
			held = append(held, mustSucceed(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", id))).EffectID)
		}
		mustSucceed(t, w.Do(changeUserKey(rehearsal.Producer, secondKey, "")))
		mustSucceed(t, w.Do(w.Admit(rehearsal.Producer, held[0])))
		upgrade := w.Takeover().(aggregate.OpenLedger)
		upgrade.Upgrade = true
		mustSucceed(t, w.Do(upgrade))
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
