package rehearsal

import (
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Walker issues random commands against a [World]. It draws names from a small set, so that the
// commands interact with each other.
type Walker struct {
	*World
	Pick func(n int) int // returns a uniformly random integer in [0, n)
	// Calm suppresses disruptive commands that would end most effects early, such as installing a
	// policy that denies everything, removing a user or closing a root task. As a result, more
	// effects reach the later states.
	Calm bool
	// Controls enables commands that exercise pauses and multiple approvers. Call
	// [World.AddControls] before setting it.
	Controls bool

	requests []aggregate.Prepare // earlier requests, which the walker sometimes repeats
	token    string              // ID of the producer's latest bearer token
}

// Random returns a random command, which may be invalid.
func (w *Walker) Random() aggregate.Command {
	makers := []func() aggregate.Command{
		w.randomPrepare, w.randomPrepare, w.randomPrepare, w.randomPrepare, w.randomPrepare, w.randomPrepare, w.randomPrepare, w.randomAdmit, w.randomApproveOrDeny, w.randomApproveOrDeny, w.randomClaim, w.randomClaim, w.randomClaim, w.randomClaim,
		w.randomReport, w.randomReport, w.randomReport, w.randomSweep, w.randomStartAttempt, w.randomStartAttempt, w.randomEndAttempt, w.randomEndAttempt, w.randomOperatorCommand, w.randomWithdrawOrRevoke, w.randomRunCommand, w.randomTaskCommand, w.randomLedgerCommand,
		w.Retrying, w.Retrying, w.Retrying, w.Retrying,
		w.Billing, w.Billing, w.Billing,
		w.Amending, w.randomCorrection,
		w.steering, w.steering, w.steering,
	}
	if w.Controls {
		return w.mixInControlCommands(makers[w.Pick(len(makers))]())
	}
	return makers[w.Pick(len(makers))]()
}

// Step advances the clock and then executes one to three random commands, whose events are appended
// as a single entry.
func (w *Walker) Step() (commands []aggregate.Command, decisions []aggregate.Decision) {
	w.advanceClock()
	commands = append(commands, w.Random())
	for w.Pick(4) == 0 && len(commands) < 3 {
		commands = append(commands, w.Random())
	}
	return commands, w.Batch(commands...)
}

// advanceClock randomly advances ledger time. It usually adds a small amount, but sometimes jumps
// to the exact time at which the next timer is due.
func (w *Walker) advanceClock() {
	switch w.Pick(40) {
	case 0, 1, 2:
		w.Tick(time.Duration(w.Pick(10)) * time.Second)
	case 3:
		w.Tick(time.Duration(w.Pick(10)) * time.Minute)
	case 4:
		if due := w.State.NextDue(); due > w.At && due < w.At.Add(time.Hour) {
			// Stop one millisecond short, so that the next command is decided exactly at the due
			// time.
			w.At = due - events.Instant(time.Millisecond)
		}
	case 5:
		if !w.Calm && w.Pick(20) == 0 {
			w.Tick(24 * time.Hour)
		}
	}
}

// pickEffect returns the ID of a random live effect, preferably one that is in any of the given
// states. Occasionally it returns an ID that does not exist.
func (w *Walker) pickEffect(prefer ...wire.State) events.EffectID {
	var all, preferred []events.EffectID
	w.State.EachEffect(func(e *aggregate.Effect) bool {
		all = append(all, e.ID)
		for _, s := range prefer {
			if e.State == s {
				preferred = append(preferred, e.ID)
			}
		}
		return true
	})
	switch {
	case len(all) == 0 || w.Pick(60) == 0:
		return "01K000000000000000000NEVER"
	case len(preferred) > 0 && w.Pick(5) > 0:
		return preferred[w.Pick(len(preferred))]
	}
	return all[w.Pick(len(all))]
}

func (w *Walker) pickProducer() aggregate.Caller {
	return []aggregate.Caller{Producer, Producer, Producer, Producer, Producer, Producer, Other, Stranger}[w.Pick(8)]
}

// pickOperator usually returns the operator, and occasionally an unauthorized caller.
func (w *Walker) pickOperator() aggregate.Caller {
	if w.Pick(8) > 0 {
		return Operator
	}
	return []aggregate.Caller{Foreman, Auditor, Producer}[w.Pick(3)]
}

// pickOwner usually returns the effect's producer, and occasionally another producer.
func (w *Walker) pickOwner(id events.EffectID) aggregate.Caller {
	if e := w.State.Effect(id); e != nil && w.Pick(10) > 0 {
		return aggregate.Caller{Tenant: e.Tenant, Principal: e.Principal}
	}
	return w.pickProducer()
}

func (w *Walker) pickTaskID() events.TaskID {
	return []events.TaskID{"t", "t", "t", "t", "t", "t", "t", "t", "child", "child", "grandchild", "side"}[w.Pick(12)]
}

// shortLivedTaskID returns the ID of a short-lived task. The task expires soon enough that its
// effects can be garbage-collected before the simulation ends.
func (w *Walker) shortLivedTaskID() events.TaskID {
	return events.TaskID(fmt.Sprintf("brief-%d", len(w.Entries)/32))
}

// pickRunID picks one of four run IDs at random. The set of IDs changes as the log grows, because a
// run does not accept new effects once it has finished.
func (w *Walker) pickRunID() events.RunID {
	return events.RunID(fmt.Sprintf("run-%d", w.Pick(4)+len(w.Entries)/16))
}

func (w *Walker) pickAmount() int64 {
	return []int64{0, 1, 5, 5, 5, 5, 100, 100, 700, 5000, -1, events.MaxAmount}[w.Pick(12)]
}

// randomPrepare returns a random prepare or submit command. The command sometimes repeats an
// earlier request or contains unusual values.
func (w *Walker) randomPrepare() aggregate.Command {
	if len(w.requests) > 0 && w.Pick(4) == 0 {
		again := w.requests[w.Pick(len(w.requests))]
		again.Admit = w.Pick(2) == 0 || again.Queued != 0 // the queue takes only submissions
		return again
	}
	o := []events.OperationName{"charge", "charge", "charge", "wire", "wire", "note", "none"}[min(w.Pick(14)/2, w.Pick(14))]
	payload := fmt.Sprintf(`{"account":%q,"amount":%d}`, []string{"a", "b", "a", "b", "a", "forbidden"}[w.Pick(6)], w.pickAmount())
	if w.Pick(20) == 0 {
		payload = `{"nothing":1}`
	}
	causal := events.CausalID(fmt.Sprintf("step-%d", w.Pick(40)))
	task := w.pickTaskID()
	if w.State.Task("main", w.shortLivedTaskID()) != nil && w.Pick(2) == 0 {
		task = w.shortLivedTaskID()
	}
	r := wire.PrepareRequest{TaskID: task, Operation: o, Payload: events.Raw(payload), SealedContext: Sealed(w.pickRunID(), causal)}
	if w.Pick(10) == 0 {
		text := "service-1"
		r.Service = &text
	}
	if w.Pick(20) == 0 {
		r.MaxCost = events.Amounts{"usd_cents": w.pickAmount() & events.MaxAmount}
	}
	if w.Pick(20) == 0 {
		r.ExpiresAt = w.At.Add(time.Duration(w.Pick(60)) * time.Second).String()
	}
	if w.Pick(30) == 0 {
		r.Version = int64(w.Pick(3))
	}
	if w.Pick(30) == 0 {
		r.Precondition = events.Raw(`{"etag":"e"}`)
	}
	cmd := PrepareAs(w.pickProducer(), r)
	cmd.Admit = w.Pick(3) > 0
	if _, exists := w.State.Token(w.token); exists && cmd.Caller == Producer {
		cmd.TokenID = w.token
	}
	w.requests = append(w.requests, cmd)
	return cmd
}

func (w *Walker) randomAdmit() aggregate.Command {
	id := w.pickEffect(wire.StatePermitted, wire.StatePrepared)
	cmd := w.Admit(w.pickOwner(id), id)
	switch w.Pick(12) {
	case 0:
		cmd.Request.BindingDigest = events.ZeroDigest
	case 1:
		text := "elsewhere"
		cmd.Request.Process = &text
	}
	return cmd
}

// approverPhone is the approver's passkey device, which the walker occasionally registers.
var approverPhone = NewDevice("phone", "https://ledger.example.org")

func (w *Walker) randomApproveOrDeny() aggregate.Command {
	id, who := w.pickEffect(wire.StatePrepared), Approver
	if w.Pick(10) == 0 {
		who = w.pickOperator()
	}
	deny, byPhone := w.Pick(4) == 0, w.Pick(3) == 0
	switch {
	case deny && byPhone:
		return aggregate.Deny{Caller: who, EffectID: id, Signed: w.SignedBy(approverPhone, who, id, "deny")}
	case deny:
		return w.Deny(who, id)
	case byPhone:
		return aggregate.Approve{Caller: who, EffectID: id, Signed: w.SignedTogether(approverPhone, who, "approve", id)[0]}
	}
	cmd := w.Approve(who, id)
	if w.Pick(10) == 0 {
		cmd.Signed = w.Signed(who, id, "approve", func(s map[string]any) { s["max_cost"] = events.Amounts{} })
	}
	return cmd
}

func (w *Walker) randomClaim() aggregate.Command {
	id := w.pickEffect(wire.StateAdmitted)
	if w.Pick(12) == 0 {
		return w.Abandon(id)
	}
	return w.Claim(id)
}

func (w *Walker) pickOutcome() events.Outcome {
	return []events.Outcome{events.OutcomeUnknown, events.OutcomeSucceeded, events.OutcomeSucceeded, events.OutcomeFailed,
		events.OutcomePartial, events.OutcomeNoEffect}[w.Pick(6)]
}

// randomMeasuredCost returns a random cost for a send to report. The cost can be nil, below or
// above the effect's maximum, or in a different unit.
func (w *Walker) randomMeasuredCost() events.Amounts {
	unit := []events.Unit{"usd_cents", "usd_cents", "bytes", "effects"}[w.Pick(4)]
	if w.Pick(3) == 0 {
		return nil
	}
	return events.Amounts{unit: w.pickAmount()}
}

func (w *Walker) randomReport() aggregate.Command {
	id := w.pickEffect(wire.StateDispatched, wire.StateDispatched, wire.StateUnknown)
	cmd := w.Report(id, w.pickOutcome(), w.randomMeasuredCost())
	cmd.AuditIncomplete = w.Pick(10) == 0
	if w.Pick(15) == 0 {
		cmd.Nonce = "guessed"
	}
	return cmd
}

func (w *Walker) randomSweep() aggregate.Command {
	return aggregate.Sweep{Limit: 1 + w.Pick(20), Recheck: w.Pick(2) == 0}
}

func (w *Walker) randomStartAttempt() aggregate.Command {
	if w.Pick(4) == 0 {
		id, due := w.State.NextAuto()
		if id == "" || due > w.At.Add(time.Minute) {
			id = w.pickEffect(wire.StateUnknown)
		} else if w.Pick(4) > 0 {
			// Set the clock so that the next command is decided exactly at the due time.
			w.At = max(w.At, due-events.Instant(time.Millisecond))
		}
		return aggregate.AutoAttempt{EffectID: id, Dispatcher: w.Dispatcher()}
	}
	method := []events.Method{"", events.MethodQuery, events.MethodResubmitSameKey}[w.Pick(3)]
	return w.Start(w.pickOperator(), w.pickEffect(wire.StateUnknown), method)
}

func (w *Walker) randomEndAttempt() aggregate.Command {
	cmd := w.End(w.pickEffect(wire.StateUnknown), w.pickOutcome(), false)
	cmd.NotFound = cmd.Result.Outcome == "" && w.Pick(2) == 0
	cmd.Result.Cost = w.randomMeasuredCost()
	return cmd
}

func (w *Walker) randomOperatorCommand() aggregate.Command {
	id, who := w.pickEffect(wire.StateUnknown), w.pickOperator()
	if w.Pick(2) == 0 {
		return aggregate.Acknowledge{Caller: who, EffectID: id, Reason: "accepted"}
	}
	return w.Settle(who, id, w.pickOutcome())
}

func (w *Walker) randomWithdrawOrRevoke() aggregate.Command {
	id := w.pickEffect(wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted)
	if w.Pick(2) == 0 {
		return aggregate.Withdraw{Caller: w.pickOwner(id), EffectID: id, Reason: "changed my mind"}
	}
	return aggregate.Revoke{Caller: w.pickOperator(), EffectID: id, Reason: "no longer"}
}

func (w *Walker) randomRunCommand() aggregate.Command {
	who, id := w.pickProducer(), w.pickRunID()
	if w.Pick(4) == 0 {
		return aggregate.CancelRun{Caller: who, RunID: id, Reason: "stop"}
	}
	outcomes := []events.RunOutcome{events.RunSucceeded, events.RunSucceeded, events.RunSucceeded, events.RunRejected, events.RunOutcomeCancelled}
	return aggregate.FinishRun{Caller: who, RunID: id, Outcome: outcomes[w.Pick(len(outcomes))]}
}

func (w *Walker) randomTaskCommand() aggregate.Command {
	units := events.Amounts{"usd_cents": []int64{500, 5000, 10_000, 20_000}[w.Pick(4)], "wires": int64(w.Pick(5))}
	if w.Pick(3) == 0 {
		units["effects"] = int64(1 + w.Pick(5))
	}
	switch w.Pick(8) {
	case 6, 7:
		cmd := w.OpenTask(Operator, w.shortLivedTaskID(), "t", units, Producer)
		cmd.ExpiresAt = w.At.Add(3 * time.Minute)
		return cmd
	case 0, 1:
		cmd := w.OpenTask([]aggregate.Caller{Producer, Operator}[w.Pick(2)], "child", "t", units, Producer)
		cmd.Request.Exposure = events.Amounts{"usd_cents": w.pickAmount() & events.MaxAmount}
		return cmd
	case 2, 3:
		return w.OpenTask(Producer, "grandchild", "child", units)
	case 4:
		return w.OpenTask(Foreman, "side", "", units, Stranger)
	}
	closing := []events.TaskID{"child", "grandchild", "side", "t"}
	if w.Calm {
		closing = closing[:2]
	}
	return aggregate.CloseTask{Caller: w.pickOperator(), TaskID: closing[w.Pick(len(closing))], Reason: "enough"}
}

// randomCollect returns a random Collect command. The caller is either the ledger itself, the
// operator or, rarely, an unauthorized user.
func (w *Walker) randomCollect() aggregate.Command {
	cmd := aggregate.Collect{Limit: 1 + w.Pick(5)}
	if w.Pick(2) == 0 {
		cmd.Caller = w.pickOperator()
	}
	return cmd
}

// randomLedgerCommand returns a random internal or administrative command.
func (w *Walker) randomLedgerCommand() aggregate.Command {
	switch w.Pick(12) {
	case 10:
		return w.AddPasskey(Approver, approverPhone)
	case 11:
		if !w.Calm || w.Pick(4) == 0 {
			return aggregate.RemovePasskey{User: Approver.Actor(), ID: approverPhone.ID}
		}
		return w.AddPasskey(Approver, approverPhone)
	case 9:
		limits := w.State.Head().Limits
		limits.PermitTTLMS = int64(300_000 + w.Pick(2))
		return aggregate.ChangeLimits{Limits: limits, Replaces: int64(w.Pick(3))}
	case 0:
		if w.Pick(3) == 0 {
			return w.startIncarnation(w.State.Head().Limits)
		}
	case 1, 2:
		if orphans := w.State.Orphans(); len(orphans) > 0 {
			return aggregate.Orphaned{EffectID: orphans[w.Pick(len(orphans))]}
		}
	case 3, 8:
		return w.randomCollect()
	case 4:
		texts := []string{Policy, Policy, Policy, Policy + "\n", ApproveAll, DenyAll}
		if w.Calm {
			texts = texts[:3]
		}
		return aggregate.ChangePolicy{Text: texts[w.Pick(len(texts))]}
	case 5:
		return aggregate.ChangeAccess{Users: w.randomUsers()}
	case 6:
		return aggregate.RegisterOperation{Contract: Charge(int64(1 + w.Pick(2)))}
	case 7:
		if !w.Calm {
			return aggregate.RetireOperation{Name: "charge", Version: int64(1 + w.Pick(2))}
		}
	}
	return w.randomSweep()
}

// randomUsers returns the user list. Occasionally the producer is removed, given a new key or
// replaced by a different user with the same name.
func (w *Walker) randomUsers() []events.User {
	users := Users()
	if w.Calm {
		return users
	}
	u := &users[4] // the producer
	switch w.Pick(8) {
	case 0, 1:
		return users[:4]
	case 2:
		u.ID = u.PublicKey
		fallthrough
	case 3:
		u.PublicKey, _ = Key(aggregate.Caller{Tenant: "main", Principal: events.Principal(fmt.Sprint("key-", w.Pick(2)))}).PublicKey()
	}
	return users
}
