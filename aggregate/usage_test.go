package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
	s.World = rehearsal.NewInFormat(3)
	open := s.OpenTask(rehearsal.Operator, "limited", "", usdCents(1000), rehearsal.Producer)
	open.Request.Limits = []events.TaskLimit{{Unit: "usd_cents", Max: 500, Window: "day"}}
	mustSucceed(t, s.Do(open))
	id := s.claimAndReport(s.submit(rehearsal.Producer, "limited", "a", 500), events.OutcomeSucceeded, nil)
	wantRefusal(t, s.Do(s.Correct(rehearsal.Operator, id, usdCents(100), false)), wire.Unsupported)
	retryFixture{s.World, t}.upgrade()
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
	s.World = rehearsal.NewInFormat(3)
	mustSucceed(t, s.Do(s.OpenTask(rehearsal.Operator, "limited", "", usdCents(1000), rehearsal.Producer)))
	hard := events.TaskLimit{Unit: "usd_cents", Max: 500, Window: "day"}
	soft := hard
	soft.Over = events.OverApproval
	s.setLimits("limited", soft)
	s.pay("limited", 300)
	s.setLimits("limited", hard, soft)
	retryFixture{s.World, t}.upgrade()
	s.setLimits("limited", hard)
	s.checkLimitUsage("limited", 300, 0)
}
