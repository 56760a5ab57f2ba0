package audit_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// randomPayouts issues random commands about money, many of which the ledger refuses.
type randomPayouts struct {
	*payouts
	*rand.Rand
	effects []*aggregate.Effect // as they were when they were prepared
	version int
}

func oneOf[T any](r *randomPayouts, all ...T) T { return all[r.IntN(len(all))] }

// pick returns a recent effect, preferably one in the given state.
func (r *randomPayouts) pick(prefer wire.State) *aggregate.Effect {
	var e *aggregate.Effect
	for range 6 {
		e = oneOf(r, r.effects[max(0, len(r.effects)-10):]...)
		if now := r.State.Effect(e.ID); now != nil && now.State == prefer {
			break
		}
	}
	return e
}

func (r *randomPayouts) body() string {
	return fmt.Sprintf(`{"error":"declined","state":%q,"id":%q,"amount":%s}`, oneOf(r, "paid", "paid", "failed", "lost"), oneOf(r, "po_1", "po_1", "po_2"),
		oneOf(r, "100", "100", "0", "60", "130", `"x"`, "9007199254740991"))
}

func (r *randomPayouts) payload() string {
	return `{"amount":100,"invoice":"` + oneOf(r, "a", "b", "c", "i/a") + `"}`
}

func (r *randomPayouts) limits() *[]events.TaskLimit {
	all := []events.TaskLimit{}
	for range r.IntN(3) {
		l := events.TaskLimit{Unit: "usd_cents", Max: oneOf[int64](r, 100, 250, 500), Window: oneOf(r, events.WindowHour, "10m")}
		if r.IntN(2) == 0 {
			l.Over, l.Approvers, l.Approvals = events.OverApproval, oneOf(r, "", "", "finance"), oneOf(r, 0, 0, 2)
		}
		if !slices.ContainsFunc(all, l.SameCounter) {
			all = append(all, l)
		}
	}
	return &all
}

// command returns a random command, or nil.
func (r *randomPayouts) command() aggregate.Command {
	operator, n := rehearsal.Operator, r.IntN(54)
	if n < 6 || len(r.effects) == 0 {
		submit := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "t", Operation: "payout", Version: int64(r.IntN(r.version + 1)),
			Payload: events.Raw(r.payload()), SealedContext: rehearsal.Sealed("run", events.CausalID(fmt.Sprint(r.Int())))})
		submit.Admit = n != 0
		return submit
	}
	switch settled := r.pick(wire.StateSettled); n {
	case 6, 7, 8, 9:
		return r.Claim(r.pick(wire.StateAdmitted).ID)
	case 10, 11, 12, 13, 14:
		id := r.pick(oneOf(r, wire.StateDispatched, wire.StateDispatched, wire.StateUnknown)).ID
		return r.report(id, oneOf[int64](r, 0, 0, 200, 201, 202, 202, 400, 402, 429, 429), r.body())
	case 15, 16, 17:
		return r.delivery(settled.ID, r.body())
	case 18, 19, 20:
		return r.Approve(oneOf(r, rehearsal.Ann, rehearsal.Ben, rehearsal.Cal), r.pick(wire.StatePrepared).ID)
	case 21:
		return r.Admit(rehearsal.Producer, r.pick(wire.StatePermitted).ID)
	case 22, 23:
		return rehearsal.Retry(settled, "t")
	case 24, 25:
		return r.Start(operator, r.pick(wire.StateUnknown).ID, oneOf(r, events.MethodQuery, events.MethodResubmitSameKey))
	case 26:
		end := r.End(r.pick(wire.StateUnknown).ID, oneOf(r, "", events.OutcomeNoEffect, events.OutcomeSucceeded), false)
		end.Unanswered = r.IntN(2) == 0
		if body := r.body(); r.IntN(2) == 0 {
			end.Result = r.queryResult(body)
		}
		return end
	case 27:
		return r.Settle(operator, r.pick(wire.StateUnknown).ID, oneOf(r, events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomeNoEffect))
	case 28, 29, 30:
		if e := r.State.Effect(settled.ID); e != nil {
			return r.signedCorrection(e.ID, len(e.Corrections)+1, cents(oneOf[int64](r, 0, 0, 50, 200)), r.IntN(2) == 0)
		}
	case 31:
		return aggregate.Acknowledge{Caller: operator, EffectID: settled.ID, Reason: "seen"}
	case 32:
		return oneOf[aggregate.Command](r, aggregate.Revoke{Caller: operator, EffectID: settled.ID}, aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: settled.ID},
			r.Deny(oneOf(r, rehearsal.Ann, rehearsal.Cal), r.pick(wire.StatePrepared).ID))
	case 33, 34:
		return rehearsal.Amend(operator, wire.TaskAmendRequest{TaskID: "t", Limits: r.limits(), Timezone: oneOf(r, "", "", "Odd"), ExpiresAt: r.At.Add(72 * time.Hour).String()})
	case 35:
		key := oneOf(r, "", uniqueInvoice, uniqueInvoice, uniqueAmount,
			"unique: {key: 'i/${payload.invoice}', within: 5m}\n", strings.Replace(uniqueInvoice, "approval}", "approval, approvers: finance}", 1))
		if r.IntN(3) == 0 && r.version > 1 {
			return aggregate.RetireOperation{Name: "payout", Version: int64(r.version)}
		}
		r.version++
		return aggregate.RegisterOperation{Contract: r.compile(r.version, key)}
	case 36:
		r.Tick(oneOf(r, time.Second, time.Minute, 4*time.Minute, 4*time.Minute, 20*time.Minute, 23*time.Hour))
		return aggregate.Collect{Limit: 10}
	case 37:
		return aggregate.Sweep{Limit: 10, Recheck: true}
	case 38:
		c := oneOf(r, r.effects...).Prepared.Context
		return oneOf[aggregate.Command](r, aggregate.ChangeAccess{Users: append(rehearsal.Users(), rehearsal.Committee()[r.IntN(2):]...)},
			aggregate.ReportUnapplied{Tenant: "main", RunID: c.RunID, CausalID: c.CausalID, Operation: "payout", Fingerprint: events.ZeroDigest})
	case 39:
		return r.Takeover()
	case 40, 41, 42, 43:
		return aggregate.RetryByOperator{Caller: operator, EffectID: r.pick(oneOf(r, wire.StateSettled, wire.StateSettled, wire.StateAdmitted)).ID, Replace: true}
	case 44:
		return aggregate.Dismiss{Caller: operator, EffectID: r.pick(oneOf(r, wire.StateSettled, wire.StateUnknown)).ID, Reason: "obsolete"}
	case 45:
		c := replacement(r.pick(wire.StateAdmitted), r.payload())
		c.Queued = r.At
		return oneOf[aggregate.Command](r, c, aggregate.Supersede{Prepare: c})
	default:
		e := r.pick(oneOf(r, wire.StateSettled, wire.StateSettled, wire.StatePrepared, wire.StateAdmitted, wire.StateDispatched))
		return replacement(e, r.payload())
	}
	return nil
}

// The writer and the audit agree on the rules about money (invariants U1 and U7), also in a log that
// is upgraded midway.
func TestRandomPayoutsVerify(t *testing.T) {
	seed := tiertest.Seed(t)
	recorded := rehearsal.ResumeAll(t) // in formats 3 to 7
	for run := range tiertest.Pick[uint64](8, 100, 1000) {
		r := &randomPayouts{Rand: rand.New(rand.NewPCG(run, 4*seed)), version: 1}
		if run%4 == 3 {
			r.payouts = newPayouts(t, events.NewestLogFormat, oneOf(r, "", uniqueInvoice))
			r.addCommittee()
		} else {
			r.resume(t, rehearsal.Resume(oneOf(r, recorded...).Entries))
		}
		r.play(run, r.command)
	}
}

// The same holds for a service that reports returns.
func TestRandomReturnsVerify(t *testing.T) {
	seed := tiertest.Seed(t)
	for run := range tiertest.Pick[uint64](3, 100, 1000) {
		r := &randomPayouts{Rand: rand.New(rand.NewPCG(run, 4*seed)), version: 2}
		unique := oneOf(r, "", uniqueInvoice)
		r.payouts = newPayouts(t, events.NewestLogFormat, unique)
		r.text = returningContract
		r.register(2, unique)
		r.addCommittee()
		r.play(run, r.commandWithReturns)
	}
}

// commandWithReturns is like command, but a third of the commands concern a return.
func (r *randomPayouts) commandWithReturns() aggregate.Command {
	if len(r.effects) == 0 || r.IntN(3) > 0 {
		return r.command()
	}
	e, operator := r.pick(oneOf(r, wire.StateSettled, wire.StateUnknown, wire.StateDispatched)), rehearsal.Operator
	body := returnBody(oneOf(r, "po_1", "po_1", "po_2"), oneOf(r, "0", "3", "3", "5", "100", "130", `"x"`))
	live := r.State.Effect(e.ID)
	switch n := r.IntN(16); {
	case live == nil || live.Prepared.Binding.OperationVersion == 1:
	case n < 7:
		return r.delivery(e.ID, body)
	case n < 9:
		r.Do(r.Start(operator, e.ID, events.MethodQuery))
		end := r.End(e.ID, "", false)
		end.Result = r.queryResult(body)
		return end
	case n < 11:
		return r.delivery(e.ID, r.body())
	case n < 13:
		return r.Correct(operator, e.ID, cents(oneOf[int64](r, 0, 3, 100)), r.IntN(4) > 0)
	case n < 15:
		return r.Settle(operator, e.ID, oneOf(r, events.OutcomeSucceeded, events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomeNoEffect))
	}
	c := e.Prepared.Context
	return aggregate.ReportUnapplied{Tenant: "main", RunID: c.RunID, CausalID: c.CausalID, Operation: "payout", Fingerprint: events.ZeroDigest, IsReturn: true}
}

// play decides random commands, and then verifies the log whole, resumed, and in passports.
func (r *randomPayouts) play(run uint64, command func() aggregate.Command) {
	t := r.t
	for range 250 {
		if c := command(); c != nil {
			if d := r.Do(c); slices.ContainsFunc(d.Events, func(ev events.Event) bool { return ev.Type == events.TypePrepared }) {
				r.effects = append(r.effects, r.State.Effect(d.EffectID))
			}
		}
	}
	if f := runAudit(r.Entries).First; f != nil {
		t.Errorf("run %d: finding %+v, want none", run, *f)
		return
	}
	cut := 1 + r.IntN(len(r.Entries)-1)
	if f := saveAndResume(t, r.Entries[:cut], r.Entries[cut-1:]).First; f != nil {
		t.Fatalf("run %d, resumed after entry %d: finding %+v, want none", run, cut, *f)
	}
	x := newPassportIssuer(t, r.Entries)
	for range 3 {
		id := oneOf(r, r.effects...).ID
		if f := audit.Passport(x.buildPassport(id, false), x.key.Verifier).First; f != nil {
			t.Fatalf("run %d, passport of %s: finding %+v, want none", run, id, *f)
		}
	}
}

// resume upgrades a recorded log of random payouts, and continues it.
func (r *randomPayouts) resume(t *testing.T, w *rehearsal.World) {
	r.payouts = &payouts{World: w, t: t, contract: w.State.Operation("payout", 1).Contract}
	for w.State.Operation("payout", int64(r.version+1)) != nil {
		r.version++
	}
	w.State.EachEffect(func(e *aggregate.Effect) bool {
		r.effects = append(r.effects, e)
		return true
	})
	w.Upgrade()
}
