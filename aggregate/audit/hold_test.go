package audit_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func heldContract(version, holdAfter int) aggregate.RegisterOperation {
	text := fmt.Sprintf("name: pay\nversion: %d\ninput: {type: object, properties: {to: {type: string}}}\n"+
		"resource: to/${payload.to}\nexposes: [to]\nexpires: 24h\nadapter: {kind: nats}\n", version)
	if holdAfter > 0 {
		text += fmt.Sprintf("hold_after: %d\n", holdAfter)
	}
	return aggregate.RegisterOperation{Contract: rehearsal.Contract(text)}
}

func newHeldWorld(holdAfter int) *rehearsal.World {
	return withHeldContract(rehearsal.New(), holdAfter)
}

func withHeldContract(w *rehearsal.World, holdAfter int) *rehearsal.World {
	w.Do(aggregate.ChangePolicy{Text: "permit(principal, action, resource);"})
	w.Do(heldContract(1, holdAfter))
	return w
}

var resumePay = aggregate.Resume{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "pay"}}

func submitPayment(w *rehearsal.World, step int) events.EffectID {
	return w.Do(rehearsal.Submit(rehearsal.Producer, "pay", fmt.Sprintf(`{"to":"%d"}`, step/50), "run", events.CausalID(fmt.Sprint(step)))).EffectID
}

// The audit accepts every claim and resume that the ledger grants, in any order of results. The recorded logs
// are in format 6, and end during a hold.
func TestAuditAgreesWithLedgerAboutHolds(t *testing.T) {
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	refused := 0
	for _, w := range rehearsal.ResumeAll(t) {
		w.Upgrade()
		refused += walkThroughHolds(w, random)
		if r := runAudit(w.Entries); r.First != nil {
			t.Fatalf("first finding = %+v, want none", r.First)
		}
	}
	if refused == 0 {
		t.Error("no claim was refused, want some")
	}
}

// walkThroughHolds makes random moves, and counts the refused claims.
func walkThroughHolds(w *rehearsal.World, random *rand.Rand) (refused int) {
	version := int(w.State.Operation("pay", 0).Contract.Version)
	waiting, sent := effectsIn(w, wire.StateAdmitted), effectsIn(w, wire.StateDispatched)
	take := func(from *[]events.EffectID) events.EffectID {
		i := random.IntN(len(*from))
		id := (*from)[i]
		*from = slices.Delete(*from, i, i+1)
		return id
	}
	for step := range 300 {
		switch n := random.IntN(100); {
		case n < 2:
			version++
			w.Do(heldContract(version, random.IntN(4)))
		case n < 4:
			w.Do(resumePay)
		case n < 6:
			w.Do(aggregate.Sweep{Limit: 10})
		case n < 20:
			w.Tick(time.Duration(random.IntN(6)) * time.Second)
		case n < 45 && len(sent) > 0:
			report := w.Report(take(&sent), []events.Outcome{events.OutcomeUnknown, events.OutcomeNoEffect, events.OutcomeSucceeded}[random.IntN(3)], nil)
			if report.Result.Outcome == events.OutcomeNoEffect {
				report.Result.Reason, report.Result.Evidence.Status = events.ReasonNotSent, 0
			}
			w.Do(report)
		case len(waiting) < 3:
			waiting = append(waiting, submitPayment(w, 400+step))
		default:
			id := take(&waiting)
			if d := w.Do(w.Claim(id)); d.Claimed {
				sent = append(sent, id)
			} else if d.Refusal != nil && d.Refusal.Code == wire.Paused {
				waiting, refused = append(waiting, id), refused+1
			}
		}
	}
	return refused
}

// Neither the upgrade, a newer version's success nor a resume releases the backlog of an older version.
func TestAuditDetectsReleasedOlderVersion(t *testing.T) {
	s := &sampleLog{World: withHeldContract(rehearsal.Reenact(t, 6), 1)}
	failed, probe, waiting := submitPayment(s.World, 1), submitPayment(s.World, 2), submitPayment(s.World, 3)
	s.Do(s.Claim(failed))
	s.Do(s.Report(failed, events.OutcomeUnknown, nil))
	s.Do(heldContract(2, 1))
	s.Upgrade()
	s.Do(resumePay)
	corrected := submitPayment(s.World, 4)
	s.Do(s.Claim(corrected))
	s.Do(s.Report(corrected, events.OutcomeSucceeded, nil))
	s.Do(s.Claim(probe))
	s.Do(s.Report(probe, events.OutcomeUnknown, nil))
	s.Do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "note"}, Reason: "outage"})
	s.Do(resumePay)
	s.Do(s.Claim(waiting))
	if r := runAudit(s.Entries); r.First != nil {
		t.Fatalf("first finding = %+v, want none", *r.First)
	}
	d := newTamperedLogFromStory(s)
	editNthEvent(d, "", 1, func(ev *event, _ *events.Resumed) { ev.Operation = "note" })
	want := firstEventPosition[events.Dispatched](d, waiting)
	wantFinding(t, runAudit(d.rebuildHashChain()).First, audit.PauseIgnored, want)
}

func TestAuditDetectsIgnoredHold(t *testing.T) {
	s := &sampleLog{World: newHeldWorld(1)}
	first, second := submitPayment(s.World, 1), submitPayment(s.World, 2)
	s.Do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "note"}, Reason: "outage"})
	s.Do(s.Claim(first))
	s.Do(s.Report(first, events.OutcomeUnknown, nil))
	s.Do(resumePay)
	s.Do(s.Claim(second))
	if r := runAudit(s.Entries); r.First != nil {
		t.Fatalf("first finding = %+v, want none", *r.First)
	}
	resumeInstead := func(d *tamperedLog, o events.OperationName) events.Position {
		return editEvent(d, "", func(ev *event, _ *events.Resumed) { ev.Operation = o })
	}
	for _, c := range []tamperCase{
		{"a claim before the probe is due", audit.PauseIgnored, func(d *tamperedLog) events.Position {
			resumeInstead(d, "note")
			return firstEventPosition[events.Dispatched](d, second)
		}},
		{"a resume without a pause or a hold", audit.IllegalTransition, func(d *tamperedLog) events.Position { return resumeInstead(d, "charge") }},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(s)
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}

func TestOtherResourceGetsOneEarlyProbe(t *testing.T) {
	w := newHeldWorld(1)
	for i, step := range []int{0, 1, 2, 50, 100} { // 50 steps share a resource
		id := submitPayment(w, step)
		if want := i != 2 && i != 4; w.Do(w.Claim(id)).Claimed != want {
			t.Fatalf("step %d: want claimed = %t", step, want)
		} else if want {
			w.Do(w.Report(id, events.OutcomeUnknown, nil))
			w.Tick(5 * time.Second)
		}
	}
	if r := runAudit(w.Entries); r.First != nil {
		t.Errorf("finding: %+v", r.First)
	}
}

func effectsIn(w *rehearsal.World, state wire.State) (ids []events.EffectID) {
	w.State.EachEffect(func(e *aggregate.Effect) bool {
		if e.State == state {
			ids = append(ids, e.ID)
		}
		return true
	})
	return ids
}
