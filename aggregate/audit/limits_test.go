package audit_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newDailyLimitLog builds a log for a task that has a daily limit of 200 cents. The task makes a
// payment of 100 cents at 00:10 UTC, and two more at 00:30 UTC, by which time a new day has begun
// in the task's time zone. The log ends with two amendments to a child task.
func newDailyLimitLog(t *testing.T) (d *tamperedLog, paid []events.EffectID) {
	w := rehearsal.New()
	limits := []events.TaskLimit{{Unit: "usd_cents", Max: 200, Window: events.WindowDay, Per: events.PerResource}}
	w.Do(w.OpenTask(rehearsal.Producer, "child", "t", events.Amounts{"usd_cents": 500}))
	w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &limits, Timezone: "Odd"}))
	for i, step := range []events.CausalID{"1", "2", "3"} {
		w.Tick([]time.Duration{10 * time.Minute, 20 * time.Minute, 0}[i])
		id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":100}`, "run", step)).EffectID
		w.Do(w.Claim(id))
		w.Do(w.Report(id, events.OutcomeSucceeded, nil))
		paid = append(paid, id)
	}
	w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "child", Budgets: events.Amounts{"usd_cents": 400}}))
	w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "child", Budgets: events.Amounts{"usd_cents": 600}}))
	if r := runAudit(w.Entries); r.First != nil || w.State.Task("main", "t").Accounts["usd_cents"].Spent != 300 {
		t.Fatalf("the story is not as intended: %+v", r.First)
	}
	return newTamperedLogFromStory(&sampleLog{World: w}), paid
}

func TestAuditDetectsExceededLimit(t *testing.T) {
	for name, c := range map[string]struct {
		edit   func(*events.TaskAmended)
		effect int
	}{
		"a lower maximum":  {func(a *events.TaskAmended) { (*a.Limits)[0].Max = 199 }, 2},
		"another boundary": {func(a *events.TaskAmended) { a.Zone = nil }, 2},
		"a rolling window": {func(a *events.TaskAmended) { (*a.Limits)[0].Window = "21m" }, 2},
		"a soft limit":     {func(a *events.TaskAmended) { (*a.Limits)[0].Max, (*a.Limits)[0].Over = 99, events.OverApproval }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			d, paid := newDailyLimitLog(t)
			editEvent(d, "", func(_ *event, a *events.TaskAmended) { c.edit(a) })
			wantFinding(t, runAudit(d.rebuildHashChain()).First, audit.LimitOverdrawn, position(findEvent[events.Admitted](d, paid[c.effect], 0)))
		})
	}
}

func TestAuditDetectsForgedAmendment(t *testing.T) {
	cents := func(n int64) events.Amounts { return events.Amounts{"usd_cents": n} }
	for name, c := range map[string]struct {
		n    int
		code audit.Code
		edit func(*event, *events.TaskAmended)
	}{
		"by a holder of a root":  {0, audit.Unauthorized, func(ev *event, _ *events.TaskAmended) { ev.Actor = "main/producer" }},
		"by another producer":    {1, audit.Unauthorized, func(ev *event, _ *events.TaskAmended) { ev.Actor = "main/other" }},
		"after an operator":      {2, audit.Unauthorized, func(ev *event, _ *events.TaskAmended) { ev.Actor = "main/producer" }},
		"by another tenant":      {2, audit.Unauthorized, func(ev *event, _ *events.TaskAmended) { ev.Actor = "side/operator" }},
		"a foreign holder":       {2, audit.Unauthorized, func(_ *event, a *events.TaskAmended) { a.Holders = []events.Actor{"side/producer"} }},
		"a skipped revision":     {2, audit.RevisionGap, func(_ *event, a *events.TaskAmended) { a.Revision++ }},
		"an unknown task":        {2, audit.IllegalTransition, func(ev *event, _ *events.TaskAmended) { ev.TaskID = "none" }},
		"an expiry in the past":  {2, audit.IllegalTransition, func(ev *event, a *events.TaskAmended) { a.ExpiresAt = ev.Time }},
		"more than the parent":   {2, audit.BudgetOverdrawn, func(_ *event, a *events.TaskAmended) { a.Budgets = cents(10_001) }},
		"longer than the parent": {2, audit.BudgetOverdrawn, func(ev *event, a *events.TaskAmended) { a.ExpiresAt = ev.Time.Add(48 * time.Hour) }},
		"less than is spent":     {2, audit.BudgetOverdrawn, func(ev *event, a *events.TaskAmended) { ev.TaskID, a.Budgets = "t", cents(299) }},
		"a malformed limit":      {0, audit.LimitOverdrawn, func(_ *event, a *events.TaskAmended) { (*a.Limits)[0].Window = "fortnight" }},
		"a zone without offsets": {0, audit.LimitOverdrawn, func(_ *event, a *events.TaskAmended) { a.Zone = &events.Zone{Name: "Odd"} }},
	} {
		t.Run(name, func(t *testing.T) {
			d, _ := newDailyLimitLog(t)
			want := editNthEvent(d, "", c.n, c.edit)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
	t.Run("in format 2", func(t *testing.T) {
		d := newTamperedLogFromStory(&sampleLog{World: rehearsal.Recorded("format2/start")})
		want := d.appendEvent(len(d.log)-1, event{Tenant: "main", Actor: "main/operator", TaskID: "t", Data: events.TaskAmended{Revision: 2, Budgets: cents(1)}})
		wantFinding(t, runAudit(d.rebuildHashChain()).First, audit.UnknownVersion, want)
	})
}

// An approval overrides only the soft limits that it lists.
func TestApprovalOverridesOnlyListedSoftLimits(t *testing.T) {
	for name, change := range map[string]func(*events.TaskLimit){
		"it is hard":            func(l *events.TaskLimit) { l.Over = "" },
		"it has another window": func(l *events.TaskLimit) { l.Window = events.WindowWeek },
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t",
				Limits: &[]events.TaskLimit{{Unit: "usd_cents", Max: 1, Window: events.WindowDay, Over: events.OverApproval}}}))
			id := w.Do(rehearsal.Submit(rehearsal.Producer, "wire", `{"account":"a","amount":100}`, "run", "1")).EffectID
			w.Do(w.Approve(rehearsal.Approver, id))
			if first := runAudit(w.Entries).First; first != nil {
				t.Fatal(first)
			}
			d := newTamperedLogFromStory(&sampleLog{World: w})
			editEvent(d, "", func(_ *event, a *events.TaskAmended) { change(&(*a.Limits)[0]) })
			wantFinding(t, runAudit(d.rebuildHashChain()).First, audit.LimitOverdrawn, position(findEvent[events.Admitted](d, id, 0)))
		})
	}
}

// A release frees exactly its amount of a limit.
func TestReleaseFreesLimit(t *testing.T) {
	p := newPayouts(t, events.NewestLogFormat, "")
	p.setLimits(events.TaskLimit{Unit: "usd_cents", Max: 140, Window: events.WindowDay})
	p.webhook(p.send(p.submit("a"), 202, ""), `{"state":"failed"}`)
	p.correct(p.send(p.submit("b"), 201, paidBody), 1, cents(40), false)
	id := p.submit("c")
	d := p.tamper()
	editEvent(d, "", func(_ *event, a *events.TaskAmended) { (*a.Limits)[0].Max-- })
	wantFinding(t, runAudit(d.rebuildHashChain()).First, audit.LimitOverdrawn, position(findEvent[events.Admitted](d, id, 0)))
}
