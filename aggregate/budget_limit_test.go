package aggregate_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// taskFixture is a test fixture for task limits and amendments. It verifies the ledger's log when
// the test finishes.
type taskFixture struct {
	*rehearsal.World
	t     *testing.T
	steps int
}

func newTaskFixture(t *testing.T) *taskFixture {
	s := &taskFixture{World: rehearsal.New(), t: t}
	t.Cleanup(func() {
		a := audit.New()
		for _, e := range s.Entries {
			a.Entry(e)
		}
		if first := a.Report().First; first != nil {
			t.Errorf("verify: %+v", first)
		}
	})
	return s
}

func usdCents(n int64) events.Amounts { return events.Amounts{"usd_cents": n} }

func (w *taskFixture) amend(who aggregate.Caller, r wire.TaskAmendRequest) aggregate.Decision {
	return w.Do(rehearsal.Amend(who, r))
}

func (w *taskFixture) setLimits(task events.TaskID, limits ...events.TaskLimit) {
	w.t.Helper()
	mustSucceed(w.t, w.amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: task, Limits: &limits}))
}

// submit submits a charge, using a new causal ID each time.
func (w *taskFixture) submit(who aggregate.Caller, task events.TaskID, account string, cents int64) aggregate.Decision {
	w.steps++
	cmd := rehearsal.PrepareAs(who, wire.PrepareRequest{TaskID: task, Operation: "charge", Payload: events.Raw(fmt.Sprintf(`{"account":%q,"amount":%d}`, account, cents)),
		SealedContext: rehearsal.Sealed(events.RunID(who.Principal), events.CausalID(strconv.Itoa(w.steps)))})
	cmd.Admit = true
	return w.Do(cmd)
}

// claimAndReport claims an admitted effect and reports its outcome.
func (w *taskFixture) claimAndReport(d aggregate.Decision, o events.Outcome, cost events.Amounts) events.EffectID {
	w.t.Helper()
	id := mustSucceed(w.t, d).EffectID
	mustSucceed(w.t, w.Do(w.Claim(id)))
	mustSucceed(w.t, w.Do(w.Report(id, o, cost)))
	return id
}

func (w *taskFixture) pay(task events.TaskID, cents int64) {
	w.t.Helper()
	w.claimAndReport(w.submit(rehearsal.Producer, task, "a", cents), events.OutcomeSucceeded, nil)
}

func (w *taskFixture) checkLimitUsage(task events.TaskID, used, held int64) {
	w.t.Helper()
	l := w.State.TaskViewAt(w.State.Task("main", task), w.At, aggregate.LimitScope{Resource: "account/a"}).Limits[0]
	if l.Used != used || l.Held != held {
		w.t.Errorf("%s: %+v, want %d used and %d held", l.TaskLimit, *l.LimitUse, used, held)
	}
}

func TestLimitCountsCostsAndReservations(t *testing.T) {
	s := newTaskFixture(t)
	s.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: 1000, Window: "60s"})
	s.claimAndReport(s.submit(rehearsal.Producer, "t", "a", 900), events.OutcomeNoEffect, nil)
	s.claimAndReport(s.submit(rehearsal.Producer, "t", "a", 900), events.OutcomeSucceeded, usdCents(300))
	lost := s.claimAndReport(s.submit(rehearsal.Producer, "t", "a", 400), events.OutcomeUnknown, nil)
	s.checkLimitUsage("t", 700, 400)

	d := s.submit(rehearsal.Producer, "t", "a", 301)
	wantRefusal(t, d, wire.LimitExceeded)
	wait := time.Duration(d.Refusal.RetryAfterMS) * time.Millisecond
	if wait < time.Minute-time.Second || wait > time.Minute+time.Second || d.Refusal.Limit.Available != 300 {
		t.Errorf("%+v", d.Refusal)
	}
	if never := s.submit(rehearsal.Producer, "t", "a", 601).Refusal; never.RetryAfterMS != 0 {
		t.Errorf("waiting does not release an unknown effect: %+v", never)
	}
	s.Tick(wait - 3*time.Millisecond) // each command advances the clock by 1ms
	wantRefusal(t, s.Do(s.Admit(rehearsal.Producer, d.EffectID)), wire.LimitExceeded)
	s.claimAndReport(s.Do(s.Admit(rehearsal.Producer, d.EffectID)), events.OutcomeSucceeded, nil)

	s.Tick(time.Hour)
	s.checkLimitUsage("t", 400, 400)
	mustSucceed(t, s.Do(s.Settle(rehearsal.Operator, lost, events.OutcomeSucceeded)))
	s.checkLimitUsage("t", 0, 0) // The cost counts in the window in which the effect was admitted.
}

func TestLimitsApplyPerScopeAndToDescendants(t *testing.T) {
	s := newTaskFixture(t)
	mustSucceed(t, s.Do(s.OpenTask(rehearsal.Producer, "child", "t", usdCents(5000))))
	s.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: 500, Window: "day", Per: events.PerResource},
		events.TaskLimit{Unit: "effects", Max: 2, Window: "day", Per: events.PerPrincipal})
	s.pay("child", 500)
	wantRefusal(t, s.submit(rehearsal.Other, "t", "a", 1), wire.LimitExceeded)
	mustSucceed(t, s.submit(rehearsal.Producer, "child", "b", 500))
	if d := s.submit(rehearsal.Producer, "child", "c", 1); d.Refusal == nil || d.Refusal.Limit.Unit != "effects" || d.Refusal.Limit.TaskID != "t" {
		t.Errorf("%+v", d.Refusal)
	}
	mustSucceed(t, s.submit(rehearsal.Other, "t", "c", 1))
}

func TestAmendedLimitKeepsUsageButNewLimitStartsFresh(t *testing.T) {
	s := newTaskFixture(t)
	s.pay("t", 700)
	open := s.submit(rehearsal.Producer, "t", "a", 200)
	daily := events.TaskLimit{Unit: "usd_cents", Max: 500, Window: "24h", Per: events.PerResource}
	s.setLimits("t", daily)
	s.checkLimitUsage("t", 200, 200)
	s.claimAndReport(open, events.OutcomeSucceeded, usdCents(150))
	daily.Max, daily.Window = 100, "1d"
	s.setLimits("t", daily)
	s.checkLimitUsage("t", 150, 0)
	// a zero-cost charge is not subject to the limit
	mustSucceed(t, s.submit(rehearsal.Producer, "t", "a", 0))
	s.setLimits("t")
	s.pay("t", 30)
	s.setLimits("t", daily)
	s.checkLimitUsage("t", 180, 0)
	daily.Window = "2h"
	s.setLimits("t", daily)
	s.checkLimitUsage("t", 0, 0)
}

// A limit is still enforced after its counter has been evicted from memory. If the counter cannot
// be read, it is never assumed to be zero.
func TestLimitIsEnforcedAfterCounterEviction(t *testing.T) {
	s := newTaskFixture(t)
	s.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: 100, Window: "day", Per: events.PerResource})
	s.pay("t", 100)
	mustSucceed(t, s.submit(rehearsal.Producer, "t", "b", 1))
	stored := map[aggregate.Key]string{}
	storeRecords(s.State, recordKeys(s.State), stored)
	snapshot := newMemSnapshot(s.State, stored)
	s.State = s.State.Branch()
	s.State.Evict(snapshot, 0)

	snapshot.err = errors.New("the disk is gone")
	reading := s.State.Reading()
	if reading.LimitStatuses(reading.Task("main", "t"), s.At, aggregate.LimitScope{Resource: "account/a"}); reading.Unread() == nil {
		t.Error("the counter is still in memory, or its read error was dropped")
	}
	snapshot.err = nil
	wantRefusal(t, s.submit(rehearsal.Producer, "t", "a", 1), wire.LimitExceeded)

	snapshot.keys = slices.DeleteFunc(snapshot.keys, func(k aggregate.Key) bool { return k.Kind == aggregate.KindCounter })
	if len(s.State.Check()) != 1 {
		t.Errorf("a lost counter of an unsettled effect gives %v", s.State.Check())
	}
}

// A calendar window ends exactly at the boundary in the task's local time zone, and the writer and
// the audit agree on that time.
func TestCalendarWindowEndsAtLocalBoundary(t *testing.T) {
	for _, c := range []struct{ zone, window, at, end string }{
		{"UTC", "month", "2028-02-01T00:00:00Z", "2028-03-01T00:00:00Z"},
		{"UTC", "week", "2026-01-04T23:59:00Z", "2026-01-05T00:00:00Z"},
		// Daylight saving time begins, so the day has 23 hours.
		{"Europe/Berlin", "day", "2026-03-29T00:00:00+01:00", "2026-03-30T00:00:00+02:00"},
		// Daylight saving time ends, so the day has 25 hours.
		{"Europe/Berlin", "day", "2026-10-25T00:00:00+02:00", "2026-10-26T00:00:00+01:00"},
		{"Europe/Berlin", "hour", "2026-10-25T02:30:00+02:00", "2026-10-25T02:00:00+01:00"},
		{"Europe/Berlin", "hour", "2026-03-29T01:30:00+01:00", "2026-03-29T03:00:00+02:00"},
		{"Europe/Berlin", "week", "2026-03-23T00:00:00+01:00", "2026-03-30T00:00:00+02:00"},
		{"Europe/Berlin", "month", "2026-03-01T00:00:00+01:00", "2026-04-01T00:00:00+02:00"},
		{"Europe/Berlin", "month", "2044-12-31T12:00:00+01:00", "2045-01-01T00:00:00+01:00"},
		{"Europe/Berlin", "month", "2045-07-31T12:00:00+02:00", "2045-08-01T00:00:00+02:00"},
		// The clocks jump forward at midnight, so the next day starts at 01:00.
		{"America/Havana", "day", "2026-03-07T12:00:00-05:00", "2026-03-08T01:00:00-04:00"},
		// The clocks are set back to midnight, so midnight occurs twice.
		{"America/Havana", "day", "2026-11-01T00:30:00-04:00", "2026-11-02T00:00:00-05:00"},
		// At midnight, the clocks are set back to 23:00.
		{"America/Santiago", "day", "2026-04-04T23:30:00-03:00", "2026-04-05T00:00:00-04:00"},
		{"Asia/Kathmandu", "hour", "2026-05-31T23:10:00+05:45", "2026-06-01T00:00:00+05:45"},
		{"Pacific/Kiritimati", "month", "2026-01-31T00:00:00+14:00", "2026-02-01T00:00:00+14:00"},
	} {
		t.Run(c.zone+" "+c.window+" "+c.at, func(t *testing.T) {
			at, _ := events.ParseInstant(c.at)
			end, _ := events.ParseInstant(c.end)
			s := newTaskFixture(t)
			open := s.OpenTask(rehearsal.Operator, "z", "", usdCents(1000), rehearsal.Producer)
			open.Request.Limits = []events.TaskLimit{{Unit: "usd_cents", Max: 100, Window: events.Window(c.window)}}
			var err error
			if open.Location, err = time.LoadLocation(c.zone); err != nil {
				t.Fatal(err)
			}
			mustSucceed(t, s.Do(open))
			extend := rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "z", ExpiresAt: "2200-12-31T00:00:00Z"})
			extend.Location = open.Location
			mustSucceed(t, s.Do(extend))
			s.At = at.Add(-time.Millisecond)
			s.pay("z", 100)
			s.At = end.Add(-2 * time.Millisecond)
			d := s.submit(rehearsal.Producer, "z", "a", 100)
			wantRefusal(t, d, wire.LimitExceeded)
			if d.Refusal.RetryAfterMS != 1 || d.Refusal.Limit.ResetsAt != end {
				t.Errorf("refusal = %+v with %+v, want a retry after 1 ms and a reset at %v", d.Refusal, d.Refusal.Limit.LimitUse, end)
			}
			mustSucceed(t, s.Do(s.Admit(rehearsal.Producer, d.EffectID)))
		})
	}
}

// requestApprovalPolicy extends the default test policy to let producers request approval for a
// charge.
const requestApprovalPolicy = rehearsal.Policy + `permit(principal in Role::"producer", action == Action::"request_approval", resource == Operation::"charge");`

func TestSoftLimitRequiresApproval(t *testing.T) {
	s := newTaskFixture(t)
	soft := events.TaskLimit{Unit: "usd_cents", Max: 200, Window: "day", Over: events.OverApproval}
	hard := events.TaskLimit{Unit: "usd_cents", Max: 1000, Window: "day"}
	s.setLimits("t", soft, hard)
	// The policy does not allow requesting approval.
	wantRefusal(t, s.submit(rehearsal.Producer, "t", "a", 201), wire.LimitExceeded)
	mustSucceed(t, s.Do(aggregate.ChangePolicy{Text: requestApprovalPolicy}))
	early := mustSucceed(t, s.Do(rehearsal.Prepare(rehearsal.Producer, "charge", `{"account":"a","amount":100}`, "run", "early"))).EffectID
	s.pay("t", 150)
	// This effect was within the limit when it was prepared, so it is not refused until admission.
	wantRefusal(t, s.Do(s.Admit(rehearsal.Producer, early)), wire.LimitExceeded)

	wantState := func(id events.EffectID, want wire.State) {
		t.Helper()
		if got := s.State.Effect(id).State; got != want {
			t.Fatalf("the effect is %s, want %s", got, want)
		}
	}
	id := mustSucceed(t, s.submit(rehearsal.Producer, "t", "a", 100)).EffectID
	wantState(id, wire.StatePrepared)
	if p := s.State.Pending(rehearsal.Approver, s.State.Effect(id), s.At); !strings.Contains(p.Reason, "usd_cents=200/day of task t (150 already used)") {
		t.Errorf("pending approval = %+v, want a reason with the limit and its usage", p)
	}
	lifting := func(limits ...events.TaskLimit) aggregate.Decision {
		return s.Do(aggregate.Approve{Caller: rehearsal.Approver, EffectID: id, Signed: s.Signed(rehearsal.Approver, id, "approve", func(text map[string]any) {
			var lifts events.Lifts
			for _, l := range limits {
				lifts.Limits = append(lifts.Limits, events.LiftedLimit{TaskLimit: l, TaskID: "t"})
			}
			if delete(text, "lifts"); len(limits) > 0 {
				text["lifts"] = lifts
			}
		})})
	}
	wantRefusal(t, lifting(), wire.ApprovalInvalid)
	wantRefusal(t, lifting(soft, hard), wire.ApprovalInvalid)
	count := events.TaskLimit{Unit: "effects", Max: 0, Window: "1h", Over: events.OverApproval}
	s.setLimits("t", soft, hard, count)
	wantRefusal(t, lifting(soft), wire.ApprovalInvalid) // the approver has not seen the new limit
	mustSucceed(t, lifting(soft, count))
	wantState(id, wire.StateAdmitted)
	s.checkLimitUsage("t", 250, 100)

	id = mustSucceed(t, s.submit(rehearsal.Producer, "t", "a", 751)).EffectID
	mustSucceed(t, s.Do(s.Approve(rehearsal.Approver, id)))
	wantState(id, wire.StatePermitted)
	if d := s.Do(s.Admit(rehearsal.Producer, id)); d.Refusal == nil || d.Refusal.Limit.TaskLimit != hard {
		t.Errorf("an approval lifted a hard limit: %+v", d.Refusal)
	}
	later := events.TaskLimit{Unit: "usd_cents", Max: 100, Window: "1h", Over: events.OverApproval}
	s.setLimits("t", soft, count, later)
	if d := s.Do(s.Admit(rehearsal.Producer, id)); d.Refusal == nil || d.Refusal.Limit.TaskLimit != later {
		t.Errorf("refusal = %+v, want one for the soft limit that was added after the approval", d.Refusal)
	}
}

// An effect needs room in the budget of its task and of every ancestor, whichever of them is lowest.
func TestEveryAncestorsBudgetApplies(t *testing.T) {
	chain := []events.TaskID{"t", "a", "b", "c", "leaf"}
	for _, lowest := range chain[1:] {
		s := newTaskFixture(t)
		for i, id := range chain[1:] {
			budgets := events.Amounts{"usd_cents": 100, "effects": 10}
			mustSucceed(t, s.Do(s.OpenTask(rehearsal.Producer, id, chain[i], budgets)))
		}
		mustSucceed(t, s.submit(rehearsal.Producer, lowest, "a", 60))
		if d := s.submit(rehearsal.Producer, "leaf", "a", 41); d.Refusal == nil || d.Refusal.Code != wire.BudgetExceeded {
			t.Errorf("with 40 left in task %s: refusal of 41 = %v, want budget_exceeded", lowest, d.Refusal)
		}
		mustSucceed(t, s.submit(rehearsal.Producer, "leaf", "a", 40))
	}
}

func TestSoftLimitOverrideRequiresPolicyPermission(t *testing.T) {
	s := newTaskFixture(t)
	s.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: 200, Window: "day", Over: events.OverApproval})
	mustSucceed(t, s.Do(aggregate.ChangePolicy{Text: requestApprovalPolicy}))
	id := mustSucceed(t, s.submit(rehearsal.Producer, "t", "a", 201)).EffectID
	stale := s.Approve(rehearsal.Approver, id)
	mustSucceed(t, s.Do(aggregate.ChangePolicy{Text: rehearsal.Policy}))
	wantRefusal(t, s.Do(stale), wire.ApprovalInvalid)
	mustSucceed(t, s.Do(s.Approve(rehearsal.Approver, id)))
	wantRefusal(t, s.Do(s.Admit(rehearsal.Producer, id)), wire.LimitExceeded)
}

func TestEquivalentResourceNamesShareOneLimit(t *testing.T) {
	s := newTaskFixture(t)
	s.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: 100, Window: "day", Per: events.PerResource})
	mustSucceed(t, s.submit(rehearsal.Producer, "t", "A", 40))
	// U+FF41 is the fullwidth form of "a"
	mustSucceed(t, s.submit(rehearsal.Producer, "t", "\uff41", 60))
	wantRefusal(t, s.submit(rehearsal.Producer, "t", "a", 1), wire.LimitExceeded)
	s.checkLimitUsage("t", 100, 100)
}

func TestSoftAndHardLimitsShareTheirUsage(t *testing.T) {
	s := newTaskFixture(t)
	hard := events.TaskLimit{Unit: "usd_cents", Max: 500, Window: "day"}
	soft := hard
	soft.Over = events.OverApproval
	s.setLimits("t", soft)
	s.pay("t", 300)
	s.setLimits("t", hard, soft)
	s.pay("t", 200)
	for _, l := range []events.TaskLimit{hard, soft} {
		s.setLimits("t", l)
		s.checkLimitUsage("t", 500, 0)
	}
}

func TestCostCountsInTheWindowOfItsLastSend(t *testing.T) {
	s := newTaskFixture(t)
	s.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: 300, Window: "5s"})
	backlog := s.submit(rehearsal.Producer, "t", "a", 300)
	s.Tick(time.Minute)
	s.claimAndReport(backlog, events.OutcomeSucceeded, nil)
	wantRefusal(t, s.submit(rehearsal.Producer, "t", "a", 1), wire.LimitExceeded)

	s.Tick(time.Minute)
	lost := s.claimAndReport(s.submit(rehearsal.Producer, "t", "a", 300), events.OutcomeUnknown, nil)
	s.Tick(time.Minute)
	mustSucceed(t, s.Do(s.Start(rehearsal.Operator, lost, events.MethodResubmitSameKey)))
	mustSucceed(t, s.Do(s.End(lost, events.OutcomeSucceeded, false)))
	wantRefusal(t, s.submit(rehearsal.Producer, "t", "a", 1), wire.LimitExceeded)
}

func TestCorrectionReturnsOnlyTheEffectsOwnUsage(t *testing.T) {
	s := newTaskFixture(t)
	pay := func(cents int64) events.EffectID {
		return s.claimAndReport(s.submit(rehearsal.Producer, "t", "a", cents), events.OutcomeSucceeded, nil)
	}
	correct := func(id events.EffectID, cents, want int64) {
		t.Helper()
		mustSucceed(t, s.Do(s.Correct(rehearsal.Operator, id, usdCents(cents), false)))
		s.checkLimitUsage("t", want, 0)
	}
	uncounted := pay(400)
	s.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: 1000, Window: "hour"})
	counted := pay(300)
	correct(uncounted, 0, 300)
	correct(counted, 350, 350)
	correct(counted, 100, 100)
	s.Tick(time.Hour)
	pay(200)
	correct(counted, 0, 200)
	correct(counted, 900, 200)
}

func TestCorrectionReturnsUsageFromBeforeTheUpgrade(t *testing.T) {
	s := newTaskFixture(t)
	s.World = rehearsal.Reenact(t, 3)
	open := s.OpenTask(rehearsal.Operator, "limited", "", usdCents(1000), rehearsal.Producer)
	open.Request.Limits = []events.TaskLimit{{Unit: "usd_cents", Max: 500, Window: "day"}}
	mustSucceed(t, s.Do(open))
	id := s.claimAndReport(s.submit(rehearsal.Producer, "limited", "a", 500), events.OutcomeSucceeded, nil)
	s.Upgrade()
	mustSucceed(t, s.Do(s.Correct(rehearsal.Operator, id, usdCents(100), false)))
	s.checkLimitUsage("limited", 100, 0)
	s.pay("limited", 400)
}

func TestSoftLimitNamesWhoMayLiftIt(t *testing.T) {
	s := newTaskFixture(t)
	retryFixture{s.World, t}.addCommittee()
	mustSucceed(t, s.Do(aggregate.ChangePolicy{Text: requestApprovalPolicy}))
	soft := events.TaskLimit{Unit: "usd_cents", Max: 100, Window: "day", Over: events.OverApproval, Approvers: "finance", Approvals: 2}
	s.setLimits("t", soft)
	id := mustSucceed(t, s.submit(rehearsal.Producer, "t", "a", 101)).EffectID

	// A statement that leaves out the limit's approvers does not avoid them.
	lifted := events.LiftedLimit{TaskID: "t", TaskLimit: events.TaskLimit{Unit: "usd_cents", Max: 100, Window: "day", Over: events.OverApproval}}
	signed := s.Signed(rehearsal.Cal, id, "approve", func(s map[string]any) { s["lifts"] = events.Lifts{Limits: []events.LiftedLimit{lifted}} })
	wantRefusal(t, s.Do(aggregate.Approve{Caller: rehearsal.Cal, EffectID: id, Signed: signed}), wire.Forbidden)
	for _, approver := range []aggregate.Caller{rehearsal.Ann, rehearsal.Ben} {
		if got := s.State.Effect(id).State; got != wire.StatePrepared {
			t.Fatalf("state before the approval of %s = %q, want prepared", approver.Principal, got)
		}
		mustSucceed(t, s.Do(s.Approve(approver, id)))
	}
	soft.Approvals = 3
	if s.setLimits("t", soft); s.Do(s.Claim(id)).Claimed {
		t.Error("the effect was claimed with two approvals, although the limit now needs three")
	}
}

func TestAmendmentKeepsOmittedApprovers(t *testing.T) {
	s := newTaskFixture(t)
	for i, c := range []struct {
		window    events.Window
		approvers string
		approvals int
		want      events.TaskLimit
	}{
		{"day", "finance", 2, events.TaskLimit{Approvers: "finance", Approvals: 2}},
		{"day", "", 0, events.TaskLimit{Approvers: "finance", Approvals: 2}},
		{"week", "", 3, events.TaskLimit{Approvers: "finance", Approvals: 3}},
		{"week", wire.AnyApprover, 0, events.TaskLimit{Approvals: 3}},
	} {
		s.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: int64(i), Window: c.window, Over: events.OverApproval, Approvers: c.approvers, Approvals: c.approvals})
		if got := s.State.Task("main", "t").Limits[0]; got.Approvers != c.want.Approvers || got.Approvals != c.want.Approvals {
			t.Errorf("amendment %d: %d of %q, want %d of %q", i, got.Approvals, got.Approvers, c.want.Approvals, c.want.Approvers)
		}
	}
}

func TestSoftLimitKeepsApproversWhileItIsHard(t *testing.T) {
	s := newTaskFixture(t)
	hard := events.TaskLimit{Unit: "usd_cents", Max: 100, Window: "day"}
	soft := hard
	soft.Over = events.OverApproval
	for _, want := range []struct{ requested, kept string }{{"finance", "finance"}, {wire.AnyApprover, ""}} {
		named := soft
		named.Approvers, named.Approvals = want.requested, 2
		s.setLimits("t", named)
		s.setLimits("t", hard)
		s.setLimits("t", soft)
		if got := s.State.Task("main", "t").Limits[0]; got.Approvers != want.kept || got.Approvals != 2 {
			t.Errorf("the limit needs %d of %q, want 2 of %q", got.Approvals, got.Approvers, want.kept)
		}
	}
}

func TestOlderCounterFromBeforeTheUpgradeIsKept(t *testing.T) {
	s := newTaskFixture(t)
	s.World = rehearsal.Reenact(t, 3)
	mustSucceed(t, s.Do(s.OpenTask(rehearsal.Operator, "limited", "", usdCents(1000), rehearsal.Producer)))
	hard := events.TaskLimit{Unit: "usd_cents", Max: 500, Window: "day"}
	soft := hard
	soft.Over = events.OverApproval
	s.setLimits("limited", soft)
	s.pay("limited", 300)
	s.setLimits("limited", hard, soft)
	s.Upgrade()
	s.setLimits("limited", hard)
	s.checkLimitUsage("limited", 300, 0)
}
