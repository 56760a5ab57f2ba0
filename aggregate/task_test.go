package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestAmendBudget(t *testing.T) {
	s := newTaskFixture(t)
	s.pay("t", 6000)
	mustSucceed(t, s.submit(rehearsal.Producer, "t", "a", 3000))
	short := s.submit(rehearsal.Producer, "t", "a", 2000)
	wantRefusal(t, short, wire.BudgetExceeded)
	set := func(cents, revision int64) aggregate.Decision {
		return s.amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Budgets: usdCents(cents), Revision: revision})
	}
	wantRefusal(t, set(8999, 1), wire.BudgetExceeded)
	mustSucceed(t, set(9000, 1))
	if d := mustSucceed(t, set(9000, 1)); !d.Repeat || len(d.Events) > 0 {
		t.Errorf("a repeat changed the task: %+v", d)
	}
	wantRefusal(t, set(11_000, 1), wire.RevisionMismatch)
	mustSucceed(t, set(11_000, 2))
	mustSucceed(t, s.Do(s.Admit(rehearsal.Producer, short.EffectID)))
	if v := s.State.TaskView(s.State.Task("main", "t")); v.Revision != 3 || v.Budgets["wires"].Max != 20 {
		t.Errorf("task = %+v, want revision 3 and a budget of 20 wires", v)
	}
}

// If the budget is topped up after the permit has expired, retrying the same step pays exactly
// once.
func TestRetryAfterLateTopUpPaysOnce(t *testing.T) {
	s := newTaskFixture(t)
	step := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":12000}`, "run", "bill")
	wantRefusal(t, s.Do(step), wire.BudgetExceeded)
	s.Tick(time.Hour)
	mustSucceed(t, s.amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Budgets: usdCents(30_000)}))
	step.Retry = true
	id := s.claimAndReport(s.Do(step), events.OutcomeSucceeded, nil)
	if again := s.Do(step); !again.Repeat || again.EffectID != id {
		t.Errorf("%+v", again)
	}
}

func TestAmendRequiresAuthority(t *testing.T) {
	s := newTaskFixture(t)
	mustSucceed(t, s.Do(s.OpenTask(rehearsal.Producer, "child", "t", usdCents(100), rehearsal.Producer, rehearsal.Other)))
	set := func(who aggregate.Caller, task events.TaskID, cents int64) aggregate.Decision {
		return s.amend(who, wire.TaskAmendRequest{TaskID: task, Budgets: usdCents(cents)})
	}
	wantRefusal(t, set(rehearsal.Producer, "t", 20_000), wire.Forbidden)
	wantRefusal(t, set(rehearsal.Other, "child", 200), wire.Forbidden)
	wantRefusal(t, set(rehearsal.Auditor, "child", 200), wire.Forbidden)
	wantRefusal(t, set(rehearsal.Foreman, "child", 200), wire.UnknownTask)
	wantRefusal(t, set(rehearsal.Producer, "child", 10_001), wire.BudgetExceeded)
	mustSucceed(t, set(rehearsal.Producer, "child", 200))
	mustSucceed(t, set(rehearsal.Operator, "child", 50))
	wantRefusal(t, set(rehearsal.Producer, "child", 200), wire.Forbidden)
	mustSucceed(t, s.Do(aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t"}))
	wantRefusal(t, set(rehearsal.Operator, "child", 200), wire.TaskClosed)
}

// A repeated request to open a task is still recognized as a repeat after the task and its parent
// have been amended.
func TestRepeatedOpenIsRecognizedAfterAmendment(t *testing.T) {
	s := newTaskFixture(t)
	opens := []aggregate.OpenTask{s.OpenTask(rehearsal.Operator, "root", "", events.Amounts{"usd_cents": 100, "effects": 5}, rehearsal.Producer)}
	mustSucceed(t, s.Do(opens[0]))
	for i, id := range []events.TaskID{"first", "second"} {
		child := s.OpenTask(rehearsal.Producer, id, "root", usdCents(10))
		child.ExpiresAt = s.At.Add(1000 * time.Hour) // the parent task's expiry caps this value
		mustSucceed(t, s.Do(child))
		opens = append(opens, child)
		for _, task := range []events.TaskID{"root", id} {
			mustSucceed(t, s.amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: task, Budgets: events.Amounts{"effects": int64(6 + i)},
				ExpiresAt: s.At.Add(time.Duration(48+i) * time.Hour).String()}))
		}
	}
	for _, open := range opens {
		if d := s.Do(open); d.Refusal != nil || !d.Repeat {
			t.Errorf("%s: %+v", open.Request.TaskID, d)
		}
	}
	opens[0].Request.Budgets["effects"] = 7
	wantRefusal(t, s.Do(opens[0]), wire.TaskExists)
}

func TestAmendExpiry(t *testing.T) {
	s := newTaskFixture(t)
	s.pay("t", 1)
	expire := func(in time.Duration) aggregate.Decision {
		return s.amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", ExpiresAt: s.At.Add(in).String()})
	}
	s.Tick(24*time.Hour - time.Minute)
	bound := mustSucceed(t, s.submit(rehearsal.Producer, "t", "a", 1)).EffectID
	mustSucceed(t, expire(48*time.Hour))
	s.Tick(2 * time.Minute)
	if s.Do(s.Claim(bound)).Claimed {
		t.Error("the amendment extended an effect that was already bound")
	}

	// The open-task index contains the new expiry, so the task is loaded after a restart.
	stored := map[aggregate.Key]string{}
	storeRecords(s.State, recordKeys(s.State), stored)
	back, err := aggregate.Restore(newMemSnapshot(s.State, stored), 0)
	if err != nil {
		t.Fatal(err)
	}
	open := 0
	back.EachOpenTask(s.At, func(*aggregate.Task) bool { open++; return true })
	if open != 1 || back.NextCollectable() != s.State.NextCollectable() {
		t.Errorf("%d open tasks, or another horizon, after a restart", open)
	}

	s.Tick(time.Hour)
	s.pay("t", 1)
	if d := mustSucceed(t, s.Do(aggregate.Collect{Limit: 10})); len(d.Events) != 1 || s.State.EffectCount() != 1 {
		t.Errorf("%d effects remain", s.State.EffectCount())
	}
	wantRefusal(t, expire(0), wire.InvalidRequest)
	mustSucceed(t, expire(time.Second))
	s.Tick(time.Second)
	wantRefusal(t, expire(time.Hour), wire.Expired)
}

// A holder who is removed from a task can no longer use the task's children. Effects that were
// ended by the removal stay ended even if the holder is added again.
func TestRemovedHolderLosesAuthority(t *testing.T) {
	s := newTaskFixture(t)
	hold := func(who aggregate.Caller, task events.TaskID, holders ...events.Actor) aggregate.Decision {
		return s.amend(who, wire.TaskAmendRequest{TaskID: task, Holders: holders})
	}
	mustSucceed(t, s.Do(s.OpenTask(rehearsal.Producer, "child", "t", usdCents(100))))
	admitted := mustSucceed(t, s.submit(rehearsal.Producer, "child", "a", 1)).EffectID
	mustSucceed(t, hold(rehearsal.Operator, "t", "main/other"))
	wantRefusal(t, s.submit(rehearsal.Producer, "t", "a", 1), wire.UnknownTask)
	wantRefusal(t, s.submit(rehearsal.Producer, "child", "a", 1), wire.UnknownTask)
	wantRefusal(t, s.Do(s.OpenTask(rehearsal.Producer, "grandchild", "child", usdCents(1))), wire.UnknownTask)
	wantRefusal(t, hold(rehearsal.Producer, "child", "main/producer"), wire.Forbidden)
	wantRefusal(t, hold(rehearsal.Operator, "t", "side/producer"), wire.InvalidRequest)

	mustSucceed(t, hold(rehearsal.Operator, "t", "main/other", "main/producer"))
	mustSucceed(t, hold(rehearsal.Producer, "child", "main/producer"))
	if s.Do(s.Claim(admitted)).Claimed {
		t.Error("an effect of the removed holder was sent")
	}
	s.pay("child", 1)
}

// A producer may delegate a task to a user who does not exist yet, and the audit accepts the
// delegation.
func TestTaskCanBeDelegatedToFutureUser(t *testing.T) {
	s := newTaskFixture(t)
	future := aggregate.Caller{Tenant: "main", Principal: "future"}
	mustSucceed(t, s.Do(s.OpenTask(rehearsal.Operator, "root", "", usdCents(100), rehearsal.Producer, future)))
	mustSucceed(t, s.Do(s.OpenTask(rehearsal.Producer, "child", "root", usdCents(100), rehearsal.Producer, future)))
	mustSucceed(t, s.amend(rehearsal.Producer, wire.TaskAmendRequest{TaskID: "child", Holders: []events.Actor{future.Actor()}}))
}

// Once `run.cancel` has succeeded, none of the run's effects can be claimed, even if the run had
// already finished when it was canceled.
func TestCancelAfterFinishPreventsClaims(t *testing.T) {
	finish := aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunOutcomeCancelled}
	cancel := aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "run"}

	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(finish))
	mustSucceed(t, w.Do(cancel))
	if d := w.Do(w.Claim(id)); d.Claimed || w.State.Effect(id).Settled.Reason != events.ReasonRunCancelled {
		t.Errorf("claimed: %v, effect: %+v", d.Claimed, w.State.Effect(id))
	}

	w = rehearsal.Reenact(t, 2)
	id = mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(finish))
	w.Upgrade() // that format did not cancel the run
	wantRefusal(t, w.Do(cancel), wire.RunFinished)
	mustSucceed(t, w.Do(aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id}))
	mustSucceed(t, w.Do(cancel))
}
