package monitor_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// request submits a charge under a new step, and lets the monitor observe the decision.
func (l *monitoredLedger) request(who aggregate.Caller, task events.TaskID, amount int) aggregate.Decision {
	return l.observe(rehearsal.PrepareAs(who, wire.PrepareRequest{TaskID: task, Operation: "charge", Payload: events.Raw(fmt.Sprintf(`{"account":"a","amount":%d}`, amount)),
		SealedContext: rehearsal.Sealed(events.RunID(who.Principal), events.CausalID(fmt.Sprint(l.At)))}))
}

func (l *monitoredLedger) observe(c aggregate.Command) aggregate.Decision {
	if p, isRequest := c.(aggregate.Prepare); isRequest {
		p.Admit = true
		c = p
	}
	d := l.Do(c)
	l.Tasks.Decided(l.State, c, &d, l.At)
	return d
}

func (l *monitoredLedger) openTask(who aggregate.Caller, id, parent events.TaskID, term time.Duration) {
	l.Helper()
	open := l.OpenTask(who, id, parent, events.Amounts{"usd_cents": 1000}, rehearsal.Producer, rehearsal.Other)
	open.ExpiresAt = l.At.Add(term)
	l.apply(open)
}

// wantFinding checks that the operator has one finding for an alert, with the given text, or none
// if the text is empty.
func (l *monitoredLedger) wantFinding(when, alert, want string) {
	l.Helper()
	l.wantFindingFor(rehearsal.Operator, when, alert, want)
}

func (l *monitoredLedger) wantFindingFor(who aggregate.Caller, when, alert, want string) {
	l.Helper()
	all := slices.DeleteFunc(l.view().Findings(monitor.ReaderOf(l.State, who)), func(f monitor.Finding) bool { return f.Alert != alert })
	if got := joinLines(all); len(all) != min(1, len(want)) || !strings.Contains(got, want) {
		l.Errorf("%s: findings of %s = %q, want %q", when, who.Actor(), got, want)
	}
}

func TestTaskInUseWarnsBeforeItExpires(t *testing.T) {
	const alert = "EffectdTaskExpires"
	for term, notice := range map[time.Duration]time.Duration{
		time.Hour: 30 * time.Minute, 24 * time.Hour: 144 * time.Minute, 365 * 24 * time.Hour: 7 * 24 * time.Hour,
	} {
		w := newMonitoredLedger(t)
		w.openTask(rehearsal.Operator, "shop", "", term)
		w.openTask(rehearsal.Operator, "unused", "", term)
		w.openTask(rehearsal.Producer, "job", "shop", term)
		w.request(rehearsal.Producer, "job", 1)
		w.Tick(term - notice - time.Second)
		w.wantFinding("before the notice", alert, "")
		w.Tick(2 * time.Second)
		w.wantFinding("during the notice", alert, "effectd task amend shop --expires")
		w.wantFindingFor(rehearsal.Foreman, "in another tenant", alert, "")

		w.apply(aggregate.AmendTask{Caller: rehearsal.Operator, Request: wire.TaskAmendRequest{TaskID: "shop"}, ExpiresAt: w.At.Add(24 * time.Hour)})
		w.wantFinding("after a renewal for a day", alert, "")
		w.Tick(24 * time.Hour)
		w.wantFinding("after the expiry", alert, "")
	}
}

func TestTaskWithOnlyPendingEffectsIsInUse(t *testing.T) {
	w := newMonitoredLedger(t)
	w.Tick(24*time.Hour - 5*time.Minute)
	w.apply(rehearsal.Submit(rehearsal.Producer, "wire", payload, "run", "waits"))
	w.wantFinding("with a pending effect", "EffectdTaskExpires", "task t expires in")
}

const refuses = "EffectdTaskRefuses"

func TestExhaustedBudgetWarnsUntilItIsRaised(t *testing.T) {
	w := newMonitoredLedger(t)
	w.openTask(rehearsal.Operator, "the shop", "", 24*time.Hour)
	w.openTask(rehearsal.Producer, "job", "the shop", time.Hour)
	w.request(rehearsal.Other, "the shop", 700)
	w.request(rehearsal.Producer, "job", 500)
	const want = "has USD 3.00 left; before you retry the latest, run effectd task amend 'the shop' --budget USD=12.00"
	w.wantFinding("after a refusal", refuses, want)
	w.wantFindingFor(rehearsal.Producer, "after a refusal", refuses, want)
	for _, who := range []aggregate.Caller{rehearsal.Other, rehearsal.Foreman, rehearsal.Stranger} {
		w.wantFindingFor(who, "after another user's refusal", refuses, "")
	}
	w.request(rehearsal.Producer, "job", 0)
	w.wantFinding("after a smaller request", refuses, want)
	for _, c := range []struct {
		total int64
		want  string
	}{{1199, "has USD 4.99 left"}, {1200, ""}} {
		w.apply(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "the shop", Budgets: events.Amounts{"usd_cents": c.total}}))
		w.wantFinding(fmt.Sprint("with a budget of ", c.total), refuses, c.want)
	}
}

func TestAdmissionRefusedAfterApprovalWarns(t *testing.T) {
	w := newMonitoredLedger(t)
	id := w.apply(rehearsal.Submit(rehearsal.Producer, "wire", payload, "run", "waits"))
	w.apply(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Budgets: events.Amounts{"effects": 0}}))
	w.observe(w.Approve(rehearsal.Approver, id))
	w.wantFinding("after the approval", refuses, "has 0 effects left")
}

func TestExpiredTaskWarnsWhileItRefuses(t *testing.T) {
	const want = "requests for task old are being refused"
	for name, c := range map[string]struct {
		parent events.TaskID
		then   func(*monitoredLedger)
		want   string
	}{
		"nothing happens for a while": {"", func(w *monitoredLedger) { w.Tick(59 * time.Minute) }, want},
		"the requests stop":           {"", func(w *monitoredLedger) { w.Tick(time.Hour) }, ""},
		"a job's requests stop":       {"t", func(w *monitoredLedger) { w.Tick(5 * time.Minute) }, ""},
		"the task is closed":          {"", func(w *monitoredLedger) { w.apply(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "old"}) }, ""},
		"the producer moves on":       {"", func(w *monitoredLedger) { w.request(rehearsal.Producer, "t", 1) }, ""},
		"another producer works":      {"", func(w *monitoredLedger) { w.request(rehearsal.Other, "t", 1) }, want},
		"the producer uses both tasks": {"", func(w *monitoredLedger) {
			for _, task := range []events.TaskID{"t", "old", "t"} {
				w.request(rehearsal.Producer, task, 1)
			}
		}, want},
	} {
		w := newMonitoredLedger(t)
		w.openTask(rehearsal.Operator, "old", c.parent, time.Minute)
		w.Tick(time.Minute)
		w.wantFinding("before any request", refuses, "")
		if d := w.request(rehearsal.Producer, "old", 1); len(d.Events) > 0 {
			t.Fatalf("the refusal has %d events, want none", len(d.Events))
		}
		w.wantFinding("after a refusal", refuses, want)
		c.then(w)
		w.wantFinding(name, refuses, c.want)
	}
}

// Neither a producer's own jobs nor another producer's can displace the refusal of a root task.
func TestTaskRefusalsAreBounded(t *testing.T) {
	w := newMonitoredLedger(t)
	w.openTask(rehearsal.Operator, "shop", "", time.Hour)
	w.request(rehearsal.Producer, "shop", 5000)
	for n := range 30 {
		job := events.TaskID(fmt.Sprint("job", n))
		w.openTask(rehearsal.Producer, job, "t", time.Hour)
		w.request(rehearsal.Producer, job, 5000)
		w.request(rehearsal.Other, job, 5000)
	}
	if got := w.Tasks.Recent(w.At); len(got) != 16 || got[0].Task != "shop" {
		t.Errorf("refusals = %+v, want 8 for each producer, beginning with the root task", got)
	}
}

func TestBacklogWarnsOnceItCannotClear(t *testing.T) {
	const alert = "EffectdWarning"
	w := newMonitoredLedger(t)
	setRate := func(version int64, rate string) {
		w.apply(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(version).Text + "rate: " + rate + "\n")})
	}
	setRate(10, "1/m")
	for range 5 { // a permit lasts five minutes
		w.request(rehearsal.Producer, "t", 1)
	}
	w.Tick(time.Second)
	w.wantFinding("with five effects", alert, "")
	for range 3 {
		w.request(rehearsal.Producer, "t", 1)
	}
	w.Tick(time.Second)
	const want = "operation charge cannot clear its backlog at its rate of 1/m, so about 3 of 8 waiting effects will expire"
	w.wantFinding("with eight effects", alert, want)
	w.wantFindingFor(rehearsal.Producer, "with eight effects", alert, want)
	w.wantFindingFor(rehearsal.Other, "as another producer", alert, "")
	w.wantFindingFor(rehearsal.Foreman, "in another tenant", alert, "")
	setRate(11, "2/m")
	w.wantFinding("after the remedy", alert, "")
}

func TestBacklogThatIsSentAtItsRateIsNoFault(t *testing.T) {
	const alert = "EffectdNothingSent"
	w := newMonitoredLedger(t)
	w.apply(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(10).Text + "rate: 30/h\n")})
	for range 2 {
		w.request(rehearsal.Producer, "t", 1)
	}
	w.State.Longest(wire.StateAdmitted, func(e *aggregate.Effect, _ events.Instant) bool {
		w.apply(w.Claim(e.ID))
		return false
	})
	w.Tick(170 * time.Second)
	w.wantFinding("50 s after the next send was due", alert, "")
	w.Tick(20 * time.Second)
	w.wantFinding("70 s after the next send was due", alert, "has not been sent")
}
