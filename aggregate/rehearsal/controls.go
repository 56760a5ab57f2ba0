package rehearsal

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These are the approvers in [Committee]. Ann and Ben are in the group "finance", Cal is in
// "legal", and Dee is in both.
var (
	Ann = aggregate.Caller{Tenant: "main", Principal: "ann"}
	Ben = aggregate.Caller{Tenant: "main", Principal: "ben"}
	Cal = aggregate.Caller{Tenant: "main", Principal: "cal"}
	Dee = aggregate.Caller{Tenant: "main", Principal: "dee"}
)

// Committee returns the user list entries for Ann, Ben, Cal and Dee.
func Committee() []events.User {
	row := func(c aggregate.Caller, groups ...string) events.User {
		public, _ := Key(c).PublicKey()
		return events.User{Tenant: c.Tenant, Principal: c.Principal, Role: events.RoleApprover, PublicKey: public, Groups: groups}
	}
	return []events.User{row(Ann, "finance"), row(Ben, "finance"), row(Cal, "legal"), row(Dee, "finance", "legal")}
}

// Quorums returns policies under which every "wire" effect needs the given number of approvals from
// the group "finance". A wire to the account "b" also needs one approval from the group "legal".
func Quorums(finance int) string {
	return fmt.Sprintf(`
@id("finance") @approvals("%d") @approvers("finance")
forbid(principal, action == Action::"commit", resource == Operation::"wire");
@id("legal") @approvers("legal")
forbid(principal, action == Action::"commit", resource == Operation::"wire") when { context.payload.account == "b" };
`, finance)
}

// FragileCharge returns version 9 of the operation "charge", which is paused after two consecutive
// unknown outcomes.
func FragileCharge() *operation.Contract {
	return Contract(strings.Replace(fmt.Sprintf(chargeContract, 9), "timeout: 2s\n", "timeout: 2s\npause_after_unknown: 2\n", 1))
}

// AddControls sets up a new world for testing quorums and pauses. It adds the [Committee] as users,
// adds [Quorums] to the policy, and registers [FragileCharge].
func (w *World) AddControls() *World {
	w.mustDo(aggregate.ChangeAccess{Users: append(Users(), Committee()...)})
	w.mustDo(aggregate.ChangePolicy{Text: Policy + Quorums(2)})
	w.mustDo(aggregate.RegisterOperation{Contract: FragileCharge()})
	return w
}

// annsPhone is Ann's passkey device, which the walker occasionally registers and removes.
var annsPhone = NewDevice("ann's phone", "https://ledger.example.org")

// mixInControlCommands returns c, or sometimes replaces it with a random command that exercises
// pauses or multiple approvers. If c changes the users or the policy, mixInControlCommands adds a
// random variation of the committee or the quorums to it, so that they are not lost.
func (w *Walker) mixInControlCommands(c aggregate.Command) aggregate.Command {
	switch c := c.(type) {
	case aggregate.ChangeAccess:
		c.Users = append(c.Users, w.randomCommittee()...)
		return c
	case aggregate.ChangePolicy:
		c.Text += Quorums(1 + w.Pick(3))
		return c
	case aggregate.OpenLedger:
		// This command must not be replaced, because the simulated node has already switched to its
		// new incarnation.
		return c
	default:
	}
	switch w.Pick(32) {
	case 0:
		return aggregate.Pause{Caller: w.pickOperator(), Scope: w.randomPauseScope(), Reason: "outage"}
	case 1, 2:
		if all := w.State.AllPauses(); len(all) > 0 && w.Pick(8) > 0 {
			return aggregate.Resume{Caller: w.pickOperator(), Scope: all[w.Pick(len(all))].PauseScope}
		}
		return aggregate.Resume{Caller: w.pickOperator(), Scope: w.randomPauseScope()}
	case 3, 11, 12, 13:
		return w.nextFailingSendCommand()
	case 4:
		account := []string{"a", "b"}[w.Pick(2)]
		return Submit(Producer, "wire", fmt.Sprintf(`{"account":%q,"amount":1}`, account), w.pickRunID(), events.CausalID(fmt.Sprint("wire-", w.Pick(40))))
	case 5, 6, 7, 8, 9:
		return w.randomCommitteeDecision()
	case 10:
		return []aggregate.Command{w.AddPasskey(Ann, annsPhone), w.AddPasskey(Ann, annsPhone), aggregate.RemovePasskey{User: Ann.Actor(), ID: annsPhone.ID},
			aggregate.ChangeAccess{Users: append(Users(), w.randomCommittee()...)}, aggregate.ChangePolicy{Text: Policy + Quorums(1+w.Pick(3))}}[w.Pick(5)]
	}
	return c
}

// nextFailingSendCommand returns the next command that moves a "charge" effect toward an unknown
// outcome.
func (w *Walker) nextFailingSendCommand() aggregate.Command {
	if e := w.State.Effect(w.pickEffect(wire.StateDispatched, wire.StateAdmitted)); e != nil && e.State == wire.StateDispatched {
		return w.Report(e.ID, events.OutcomeUnknown, nil)
	} else if e != nil && e.State == wire.StateAdmitted {
		return w.Claim(e.ID)
	}
	return Submit(Producer, "charge", `{"account":"a","amount":1}`, w.pickRunID(), events.CausalID(fmt.Sprint("failing-", w.Pick(40))))
}

func (w *Walker) randomPauseScope() wire.PauseScope {
	return []wire.PauseScope{{}, {Operation: "charge"}, {Operation: "wire"}, {TaskID: "t"}, {TaskID: "child"}, {Principal: "producer"},
		{Principal: "other"}, {Operation: "none"}}[w.Pick(8)]
}

// renamedAnn is Ann under a different name. The walker occasionally uses it to simulate renaming a
// user.
var renamedAnn = aggregate.Caller{Tenant: "main", Principal: "anne"}

// randomCommittee returns a random variation of the [Committee], in which one member might have
// been deleted, renamed or removed from their groups.
func (w *Walker) randomCommittee() []events.User {
	users := Committee()
	switch w.Pick(6) {
	case 0:
		users[w.Pick(len(users))].Groups = nil
	case 1:
		return users[1:]
	case 2:
		users[0].Principal, users[0].ID = renamedAnn.Principal, users[0].PublicKey
		users[0].PublicKey, _ = Key(renamedAnn).PublicKey()
	}
	return users
}

func (w *Walker) randomCommitteeDecision() aggregate.Command {
	id, who := w.pickEffect(wire.StatePrepared), []aggregate.Caller{Ann, Ann, renamedAnn, Ben, Ben, Cal, Dee}[w.Pick(7)]
	switch {
	case w.Pick(16) == 0:
		return w.Deny(who, id)
	case who == Ann && w.Pick(3) == 0:
		return aggregate.Approve{Caller: who, EffectID: id, Signed: w.SignedTogether(annsPhone, who, "approve", id)[0]}
	}
	return w.Approve(who, id)
}
