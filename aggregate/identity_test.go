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

// as is the table of users with another key for one of them, and whom the row says it is.
func as(who, key aggregate.Caller, id string) aggregate.ChangeAccess {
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
	second = aggregate.Caller{Tenant: "main", Principal: "second-key"}
	third  = aggregate.Caller{Tenant: "main", Principal: "third-key"}
	fourth = aggregate.Caller{Tenant: "main", Principal: "fourth-key"}
)

// successions are what can become of a name, and whether its first user has it then.
var successions = map[string]struct {
	tables []aggregate.ChangeAccess
	same   bool
}{
	"another key, the same user": {[]aggregate.ChangeAccess{as(rehearsal.Producer, second, publicKey(rehearsal.Producer)),
		as(rehearsal.Producer, third, publicKey(rehearsal.Producer))}, true},
	"another key":          {[]aggregate.ChangeAccess{as(rehearsal.Producer, second, "")}, false},
	"removed, and another": {[]aggregate.ChangeAccess{without(rehearsal.Producer), as(rehearsal.Producer, second, "")}, false},
	"removed":              {[]aggregate.ChangeAccess{without(rehearsal.Producer)}, false},
	"removed, and back":    {[]aggregate.ChangeAccess{without(rehearsal.Producer), {Users: rehearsal.Users()}}, true},
	"back after another one": {[]aggregate.ChangeAccess{as(rehearsal.Producer, second, ""), without(rehearsal.Producer),
		as(rehearsal.Producer, third, ""), {Users: rehearsal.Users()}}, true},
	"the second of others": {[]aggregate.ChangeAccess{as(rehearsal.Producer, second, ""), {Users: rehearsal.Users()},
		as(rehearsal.Producer, second, "")}, false},
}

// What somebody had under a name is not the next one's who gets it: tasks, runs, and
// effects before and after their admission. An audit finds the same.
func TestNameGivenToAnother(t *testing.T) {
	for name, c := range successions {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			held := done(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "held"))).EffectID
			admitted := done(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "admitted"))).EffectID
			done(t, w.Do(w.OpenTask(rehearsal.Producer, "mine", "t", events.Amounts{"usd_cents": 5}, rehearsal.Producer)))
			for _, table := range c.tables {
				done(t, w.Do(table))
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
				if d := w.Do(cmd); refusedWith(d) != code[c.same] {
					t.Errorf("%s: %v", what, d.Refusal)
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
					t.Errorf("%s: %v", x.what, d.Refusal)
				}
			}
			if d := done(t, w.Do(w.Claim(admitted))); d.Claimed != c.same {
				t.Errorf("claimed: %t", d.Claimed)
			}
			good(t, w)
		})
	}
}

// What an approver has signed counts while it is the approver still: who is removed since its
// key was stolen has nothing more sent.
func TestApprovedByFormerUser(t *testing.T) {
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
		"another key, the same user": {as(rehearsal.Approver, second, publicKey(rehearsal.Approver)), true},
		"another user":               {as(rehearsal.Approver, second, ""), false},
		"removed":                    {without(rehearsal.Approver), false},
		"another role":               {aggregate.ChangeAccess{Users: other}, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			id := done(t, w.Do(rehearsal.Submit(rehearsal.Producer, "wire", plain, "run", "approved"))).EffectID
			hold := rehearsal.Submit(rehearsal.Producer, "wire", plain, "run", "held")
			hold.Admit = false
			held := done(t, w.Do(hold)).EffectID
			done(t, w.Do(w.Approve(rehearsal.Approver, id)))
			done(t, w.Do(w.Approve(rehearsal.Approver, held)))
			done(t, w.Do(c.table))
			if d := done(t, w.Do(w.Claim(id))); d.Claimed != c.stands {
				t.Errorf("claimed: %t", d.Claimed)
			}
			if d := w.Do(w.Admit(rehearsal.Producer, held)); (refusedWith(d) == "") != c.stands {
				t.Errorf("admitted: %v", d.Refusal)
			}
			good(t, w)
		})
	}
}

func refusedWith(d aggregate.Decision) wire.Code {
	if d.Refusal == nil {
		return ""
	}
	return d.Refusal.Code
}

func good(t *testing.T, w *rehearsal.World) {
	t.Helper()
	a := audit.New()
	for i := range w.Entries {
		a.Entry(w.Entries[i])
	}
	if first := a.Report().First; first != nil {
		t.Errorf("the audit finds %+v", *first)
	}
}

// A request that waited while its name was given to another user is not the new one's.
func TestQueuedByFormerUser(t *testing.T) {
	w := rehearsal.New()
	asked := w.At
	w.Tick(1)
	done(t, w.Do(as(rehearsal.Producer, second, "")))
	done(t, w.Do(w.OpenTask(rehearsal.Operator, "fresh", "", nil, rehearsal.Producer)))
	w.Tick(1)
	cmd := rehearsal.Submit(rehearsal.Producer, "note", `{}`, "run", "1")
	cmd.Request.TaskID = "fresh"
	for at, code := range map[events.Instant]wire.Code{asked: wire.Forbidden, w.At: ""} {
		if cmd.Queued = at; refusedWith(w.Do(cmd)) != code {
			t.Errorf("asked for at %s: want %q", at, code)
		}
	}
}

// An attempt ends with the operator who authorized it, also if another one has its name.
func TestAttemptOfFormerOperator(t *testing.T) {
	w := rehearsal.New()
	id := lost(t, w, "1")
	done(t, w.Do(w.Start(rehearsal.Operator, id, events.MethodQuery)))
	done(t, w.Do(as(rehearsal.Operator, second, publicKey(rehearsal.Operator))))
	if why := w.State.Revoked(w.State.Effect(id), w.At); why != "" {
		t.Fatalf("with another key: %s", why)
	}
	done(t, w.Do(as(rehearsal.Operator, third, "")))
	if w.State.Revoked(w.State.Effect(id), w.At) == "" {
		t.Fatal("it goes on")
	}
}

// To open a task again is no way to give it to the next user of a name: who asks is told.
func TestTaskOfFormerHolder(t *testing.T) {
	w := rehearsal.New()
	open := w.OpenTask(rehearsal.Operator, "shop", "", nil, rehearsal.Producer)
	done(t, w.Do(open))
	done(t, w.Do(as(rehearsal.Producer, second, "")))
	refused(t, w.Do(open), wire.TaskExists)
	if v := w.State.TaskView(w.State.Task("main", "shop")); len(v.Holders) != 0 {
		t.Errorf("held by %v", v.Holders)
	}
	open.Request.TaskID = "shop-2"
	done(t, w.Do(open))
	if v := w.State.TaskView(w.State.Task("main", "shop-2")); len(v.Holders) != 1 {
		t.Errorf("held by %v", v.Holders)
	}
}

// Two names are never one user, and a key that was given up does not become another's.
func TestNobodyIsTwoUsers(t *testing.T) {
	w := rehearsal.New()
	done(t, w.Do(as(rehearsal.Producer, second, publicKey(rehearsal.Producer))))
	table := as(rehearsal.Producer, second, publicKey(rehearsal.Producer))
	for i := range table.Users {
		if table.Users[i].Principal == rehearsal.Other.Principal {
			table.Users[i].PublicKey = publicKey(rehearsal.Producer)
		}
	}
	refused(t, w.Do(table), wire.InvalidRequest)
}

// No key that a user ever had becomes another one's, who could approve what was asked for
// with it. An audit says so of a log that has it.
func TestKeyStaysItsUsers(t *testing.T) {
	first, approver := publicKey(rehearsal.Producer), publicKey(rehearsal.Approver)
	for name, c := range map[string]struct {
		change func(producer, approver *events.User)
		taken  bool
	}{
		"the present key": {func(p, a *events.User) { p.PublicKey, a.PublicKey = publicKey(third), publicKey(second) }, false},
		"the present key, user named": {func(p, a *events.User) {
			p.PublicKey, a.PublicKey, a.ID = publicKey(third), publicKey(second), approver
		}, false},
		"the first key, user named": {func(_, a *events.User) { a.PublicKey, a.ID = first, approver }, false},
		"the present key as identity": {func(p, a *events.User) {
			p.PublicKey, a.PublicKey, a.ID = publicKey(third), publicKey(fourth), publicKey(second)
		}, false},
		"a new key": {func(p, a *events.User) {
			p.PublicKey, a.PublicKey, a.ID = publicKey(third), publicKey(fourth), approver
		}, true},
		"its own key again": {func(p, _ *events.User) { p.PublicKey, p.ID = first, "" }, true},
	} {
		for _, between := range []bool{false, true} { // the key is given up in an earlier table
			w := rehearsal.New()
			table := as(rehearsal.Producer, second, first)
			done(t, w.Do(table))
			if between {
				done(t, w.Do(as(rehearsal.Producer, third, first)))
				done(t, w.Do(without(rehearsal.Producer)))
			}
			next := aggregate.ChangeAccess{Users: slices.Clone(table.Users)}
			c.change(row(next.Users, rehearsal.Producer), row(next.Users, rehearsal.Approver))
			if d := w.Do(next); (d.Refusal == nil) != c.taken {
				t.Errorf("%s, given up before: %t: %v", name, between, d.Refusal)
			}
			good(t, w)
		}
	}
}

func row(users []events.User, who aggregate.Caller) *events.User {
	return &users[slices.IndexFunc(users, func(u events.User) bool { return events.ActorOf(u.Tenant, u.Principal) == who.Actor() })]
}

// A log of format 1 has names alone. Once it is upgraded, who has a name keeps what is under
// it, and the next one does not.
func TestUsersOfFirstFormat(t *testing.T) {
	for name, c := range map[string]struct {
		next aggregate.ChangeAccess
		same bool
	}{
		"the same user": {as(rehearsal.Producer, third, publicKey(second)), true},
		"another one":   {as(rehearsal.Producer, third, ""), false},
	} {
		w := rehearsal.NewInFormat1()
		refused(t, w.Do(as(rehearsal.Producer, second, publicKey(rehearsal.Producer))), wire.Unsupported)
		var held []events.EffectID
		for _, id := range []events.CausalID{"1", "2", "3"} {
			held = append(held, done(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", id))).EffectID)
		}
		done(t, w.Do(as(rehearsal.Producer, second, "")))
		done(t, w.Do(w.Admit(rehearsal.Producer, held[0])))
		upgrade := w.Takeover().(aggregate.OpenLedger)
		upgrade.Upgrade = true
		done(t, w.Do(upgrade))
		done(t, w.Do(w.Admit(rehearsal.Producer, held[1])))
		done(t, w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{}`, "run", "4")))
		done(t, w.Do(c.next))
		if d := w.Do(w.Admit(rehearsal.Producer, held[2])); (d.Refusal == nil) != c.same {
			t.Errorf("%s admits: %v", name, d.Refusal)
		}
		if d := w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{}`, "run", "5")); (d.Refusal == nil) != c.same {
			t.Errorf("%s uses the task: %v", name, d.Refusal)
		}
		good(t, w)
	}
}

// Nobody decides about what they asked for under another name, as long as the key tells.
func TestOwnUnderAnotherName(t *testing.T) {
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
		id := done(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "wire", plain, "run", "1"))).EffectID
		table := without(rehearsal.Producer)
		table.Users = append(table.Users, events.User{Tenant: "main", Principal: renamed.Principal, Role: role, PublicKey: publicKey(rehearsal.Producer)})
		done(t, w.Do(table))
		want := map[events.Role]wire.Code{events.RoleApprover: wire.SelfApproval, events.RoleOperator: wire.Forbidden}[role]
		refused(t, w.Do(act(w, renamed, id)), want)
		if w.State.Pending(renamed, w.State.Effect(id), w.At) != nil {
			t.Errorf("%s: it is shown to be approved", role)
		}
	}
}

// Who opened a child task may close it, though others hold it. An audit finds no fault in that.
func TestOpenerCloses(t *testing.T) {
	w := rehearsal.New()
	done(t, w.Do(w.OpenTask(rehearsal.Producer, "child", "t", nil, rehearsal.Other)))
	done(t, w.Do(aggregate.CloseTask{Caller: rehearsal.Producer, TaskID: "child"}))
	good(t, w)
}
