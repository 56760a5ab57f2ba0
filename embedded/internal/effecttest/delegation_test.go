package effecttest

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// openTaskAs opens a task as the given user.
func openTaskAs(r *testnode.Fixture, who string, change func(*wire.TaskOpenRequest)) (wire.Task, error) {
	r.Helper()
	request := wire.TaskOpenRequest{TaskID: "part", Parent: "shop", Budgets: events.Amounts{"usd_cents": 60, "effects": 10},
		Holders: []events.Actor{"main/second"}, ExpiresAt: time.Now().Add(time.Hour).UTC().Format(time.RFC3339)}
	change(&request)
	return r.UserClient(who).TaskOpen(r.Context(), request)
}

func mustOpenTaskAs(r *testnode.Fixture, who string, change func(*wire.TaskOpenRequest)) wire.Task {
	r.Helper()
	task, err := openTaskAs(r, who, change)
	if err != nil {
		r.Fatal(err)
	}
	return task
}

// submitTaskCharge submits a charge against the given task as the user `who`, and waits for the
// outcome.
func submitTaskCharge(r *testnode.Fixture, who string, task events.TaskID, causal string, amount int) (wire.Effect, error) {
	r.Helper()
	request := testnode.NewChargeRequest(who, causal, amount)
	request.TaskID = task
	return r.UserClient(who).Submit(r.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
}

// newDelegationFixture returns a running node whose task "shop" has 100 cents and two holders.
func newDelegationFixture(t testing.TB, s *testnode.Service, change func(*wire.TaskOpenRequest)) *testnode.Fixture {
	t.Helper()
	r := testnode.New(t, s)
	r.AddUser("second", events.RoleProducer)
	r.AddUser("third", events.RoleProducer)
	r.Start()
	mustOpenTaskAs(r, "operator", func(q *wire.TaskOpenRequest) {
		q.TaskID, q.Parent, q.Budgets = "shop", "", events.Amounts{"usd_cents": 100, "effects": 50}
		q.Holders = []events.Actor{"main/producer", "main/second"}
		change(q)
	})
	return r
}

func noChange(*wire.TaskOpenRequest) {}

// A producer cannot delegate more than it has. A child task cannot have holders or units that its
// parent does not have, a larger budget or a later expiry (specification section 10).
func TestChildTaskCannotExceedParent(t *testing.T) {
	t.Parallel()
	r := newDelegationFixture(t, testnode.NewService(t), noChange)
	shop := r.GetTask("shop")
	before := r.LastSeq()
	for name, c := range map[string]struct {
		who    string
		change func(*wire.TaskOpenRequest)
		code   wire.Code
		field  string
	}{
		"more than the parent":        {"producer", func(q *wire.TaskOpenRequest) { q.Budgets["usd_cents"] = 101 }, wire.BudgetExceeded, "budgets.usd_cents"},
		"another unit":                {"producer", func(q *wire.TaskOpenRequest) { q.Budgets["calls"] = 1 }, wire.BudgetExceeded, "budgets.calls"},
		"more effects":                {"producer", func(q *wire.TaskOpenRequest) { q.Budgets["effects"] = 51 }, wire.BudgetExceeded, "budgets.effects"},
		"additional holder":           {"producer", func(q *wire.TaskOpenRequest) { q.Holders = append(q.Holders, "main/third") }, wire.InvalidRequest, "holders"},
		"holder of another tenant":    {"producer", func(q *wire.TaskOpenRequest) { q.Holders = []events.Actor{"other/second"} }, wire.InvalidRequest, "holders"},
		"root task":                   {"producer", func(q *wire.TaskOpenRequest) { q.Parent = "" }, wire.Forbidden, "parent"},
		"parent held by another user": {"third", noChange, wire.UnknownTask, "parent"},
		"missing parent":              {"producer", func(q *wire.TaskOpenRequest) { q.Parent = "none" }, wire.UnknownTask, "parent"},
		"own parent":                  {"producer", func(q *wire.TaskOpenRequest) { q.Parent = q.TaskID }, wire.UnknownTask, "parent"},
		"existing ID":                 {"producer", func(q *wire.TaskOpenRequest) { q.TaskID = "shop" }, wire.TaskExists, "task_id"},
		"already expired":             {"producer", func(q *wire.TaskOpenRequest) { q.ExpiresAt = "2020-01-01T00:00:00Z" }, wire.Expired, "expires_at"},
		"operator exceeds the parent": {"operator", func(q *wire.TaskOpenRequest) { q.Budgets["usd_cents"] = 101 }, wire.BudgetExceeded, "budgets.usd_cents"},
	} {
		_, err := openTaskAs(r, c.who, c.change)
		var refusal *wire.Error
		if !errors.As(err, &refusal) || refusal.Code != c.code || refusal.Field != c.field {
			t.Errorf("%s: %v, want %s at %s", name, err, c.code, c.field)
		}
	}
	if last := r.LastSeq(); last != before {
		t.Fatalf("%d entries of refused tasks", last-before)
	}

	longer := func(q *wire.TaskOpenRequest) { q.ExpiresAt = "2200-01-01T00:00:00Z" }
	for _, repeat := range []bool{false, true} {
		part := mustOpenTaskAs(r, "producer", longer)
		if part.ExpiresAt != shop.ExpiresAt || part.Parent != "shop" || part.Repeat != repeat || !slices.Equal(part.Holders, []events.Actor{"main/second"}) {
			t.Fatalf("%+v", part)
		}
	}
	_, err := openTaskAs(r, "producer", func(q *wire.TaskOpenRequest) { longer(q); q.Budgets["usd_cents"] = 59 })
	testnode.WantRefusal(t, err, wire.TaskExists)
	// The producer opened this task but is not one of its holders, so it cannot use the task.
	_, err = submitTaskCharge(r, "producer", "part", "c", 5)
	testnode.WantRefusal(t, err, wire.UnknownTask)
	deep := mustOpenTaskAs(r, "second", func(q *wire.TaskOpenRequest) { q.TaskID, q.Parent, q.Holders = "deep", "part", nil })
	if !slices.Equal(deep.Holders, []events.Actor{"main/second"}) || deep.ExpiresAt.Time().After(shop.ExpiresAt.Time()) {
		t.Fatalf("%+v", deep)
	}
	_, err = openTaskAs(r, "second", func(q *wire.TaskOpenRequest) {
		q.TaskID, q.Parent, q.Holders = "back", "part", []events.Actor{"main/producer"}
	})
	testnode.WantRefusal(t, err, wire.InvalidRequest)
}

// Child tasks share their parent's budget, regardless of their own budgets. At every level of the
// task tree, each admission is checked against the budget and each cost is charged to it.
func TestChildrenShareParentBudget(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newDelegationFixture(t, s, noChange)
	mustOpenTaskAs(r, "producer", noChange)
	mustOpenTaskAs(r, "producer", func(q *wire.TaskOpenRequest) { q.TaskID, q.Holders = "rest", []events.Actor{"main/producer"} })
	mustOpenTaskAs(r, "second", func(q *wire.TaskOpenRequest) {
		q.TaskID, q.Parent, q.Budgets = "deep", "part", events.Amounts{"usd_cents": 50}
	})
	e, err := submitTaskCharge(r, "second", "deep", "1", 50)
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	// only 10 of the child task's 60 cents remain
	_, err = submitTaskCharge(r, "second", "part", "2", 11)
	testnode.WantRefusal(t, err, wire.BudgetExceeded)
	// the child task has 60 cents left, but its parent has only 50
	_, err = submitTaskCharge(r, "producer", "rest", "3", 51)
	testnode.WantRefusal(t, err, wire.BudgetExceeded)
	if e, err = submitTaskCharge(r, "producer", "rest", "4", 50); err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	_, err = submitTaskCharge(r, "second", "part", "5", 1)
	testnode.WantRefusal(t, err, wire.BudgetExceeded)
	for id, want := range map[events.TaskID]wire.Budget{
		"shop": {Max: 100, Spent: 100}, "part": {Max: 60, Spent: 50}, "deep": {Max: 50, Spent: 50}, "rest": {Max: 60, Spent: 50},
	} {
		if got := r.GetTask(id).Budgets["usd_cents"]; got != want {
			t.Errorf("%s: %+v, want %+v", id, got, want)
		}
	}
	s.CheckSends(t, 2)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
}

// Closing a parent task also closes its children. Unknown effects keep their reservations at every
// level of the task tree, and can still be settled with evidence.
func TestClosingParentTaskClosesChildren(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newDelegationFixture(t, s, noChange)
	mustOpenTaskAs(r, "producer", noChange)
	s.SetHandler(testnode.DropConnection)
	lost, err := submitTaskCharge(r, "second", "part", "lost", 7)
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantUnknown(t, lost, events.ReasonResponseLost)
	request := testnode.NewChargeRequest("second", "held", 5)
	request.TaskID = "part"
	held, err := r.UserClient("second").Prepare(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	_, err = r.UserClient("producer").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "shop"})
	testnode.WantRefusal(t, err, wire.Forbidden) // only an operator can close a root task
	_, err = r.UserClient("third").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "part"})
	testnode.WantRefusal(t, err, wire.UnknownTask)
	for _, repeat := range []bool{false, true} {
		if task, err := r.UserClient("operator").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "shop", Reason: "over"}); err != nil || task.Closed == nil || task.Repeat != repeat {
			t.Fatalf("TaskClose = %+v, %v; want a closed task with repeat = %t", task, err, repeat)
		}
	}
	if e := r.GetEffect(held.EffectID); e.State != wire.StateRefused || e.Reason != events.ReasonTaskClosed {
		t.Fatalf("held effect = %s, want it refused as task_closed", testnode.FormatEffect(e))
	}
	_, err = submitTaskCharge(r, "second", "part", "late", 5)
	testnode.WantRefusal(t, err, wire.TaskClosed)
	_, err = openTaskAs(r, "second", func(q *wire.TaskOpenRequest) { q.TaskID, q.Parent = "late", "part" })
	testnode.WantRefusal(t, err, wire.TaskClosed)
	testnode.WantUnknown(t, r.GetEffect(lost.EffectID), events.ReasonResponseLost)
	for _, id := range []events.TaskID{"shop", "part"} {
		if b := r.GetTask(id).Budgets["usd_cents"]; b.Reserved != 7 || b.Unknown != 7 {
			t.Errorf("%s: budget = %+v, want 7 reserved and unknown", id, b)
		}
	}
	testnode.WantSettled(t, reconcile(r, lost.EffectID), events.OutcomeSucceeded)
	for _, id := range []events.TaskID{"shop", "part"} {
		if b := r.GetTask(id).Budgets["usd_cents"]; b.Reserved != 0 || b.Spent != 7 {
			t.Errorf("%s: budget = %+v, want 7 spent and none reserved", id, b)
		}
	}
	s.CheckSends(t, 1)
}

// A child task expires with its parent.
func TestChildExpiresWithParent(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newDelegationFixture(t, s, noChange)
	var held wire.Effect
	err := error(wire.NewError(wire.Expired, ""))
	// On a slow machine, the task may expire before the requests arrive.
	for lifetime := time.Second; testnode.RefusalCode(err) == wire.Expired; lifetime *= 2 {
		short, child := events.TaskID("short-"+lifetime.String()), events.TaskID("child-"+lifetime.String())
		if _, err = openTaskAs(r, "producer", func(q *wire.TaskOpenRequest) {
			q.TaskID, q.Holders, q.ExpiresAt = short, nil, time.Now().Add(lifetime).UTC().Format(time.RFC3339Nano)
		}); err != nil {
			continue
		}
		if _, err = openTaskAs(r, "producer", func(q *wire.TaskOpenRequest) { q.TaskID, q.Parent, q.Holders = child, short, nil }); err != nil {
			continue
		}
		request := testnode.NewChargeRequest("r", lifetime.String(), 5)
		request.TaskID = child
		held, err = r.UserClient("producer").Prepare(t.Context(), request)
	}
	if err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the child ends with its parent", func() bool { held = r.GetEffect(held.EffectID); return held.State == wire.StateRefused })
	if held.Reason != events.ReasonExpired {
		t.Fatal(testnode.FormatEffect(held))
	}
	_, err = submitTaskCharge(r, "producer", held.TaskID, "late", 5)
	testnode.WantRefusal(t, err, wire.Expired)
	_, err = openTaskAs(r, "producer", func(q *wire.TaskOpenRequest) { q.TaskID, q.Parent, q.Holders = "late", held.TaskID, nil })
	testnode.WantRefusal(t, err, wire.Expired)
	s.CheckSends(t, 0)
}

// When a service's responses are lost, unknown effects accumulate. Once their total cost reaches a
// task's exposure cap, new effects are refused in all of its child tasks. Settling the unknown
// effects with evidence reduces the exposure again.
func TestExposureCapRefusesNewEffects(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := newDelegationFixture(t, s, func(q *wire.TaskOpenRequest) { q.Exposure = events.Amounts{"usd_cents": 15} })
	mustOpenTaskAs(r, "producer", noChange)
	mustOpenTaskAs(r, "producer", func(q *wire.TaskOpenRequest) { q.TaskID, q.Holders = "rest", []events.Actor{"main/producer"} })
	s.SetHandler(testnode.DropConnection)
	var lost, stopped atomic.Int64
	var unknown atomic.Pointer[wire.Effect]
	runInParallel(r, 40, func(i int) error {
		who, task := "producer", events.TaskID("rest")
		if i%2 == 0 {
			who, task = "second", "part"
		}
		e, err := submitTaskCharge(r, who, task, fmt.Sprint(i), 5)
		switch {
		case err == nil && e.State == wire.StateUnknown:
			lost.Add(1)
			unknown.Store(&e)
		case testnode.RefusalCode(err) == wire.ExposureExceeded:
			stopped.Add(1)
		default:
			return fmt.Errorf("%s: %w", e.State, err)
		}
		return nil
	})
	if lost.Load() != 3 || stopped.Load() != 37 {
		t.Fatalf("%d lost, %d stopped", lost.Load(), stopped.Load())
	}
	s.CheckSends(t, 3)
	r.CheckBudget(15, 0, 15)

	s.SetHandler(nil)
	_, err := submitTaskCharge(r, "second", "part", "next", 5)
	// The service works again, but the earlier effects are still unknown.
	testnode.WantRefusal(t, err, wire.ExposureExceeded)
	if e, err := r.UserClient("second").Get(t.Context(), wire.GetRequest{RunID: "second", CausalID: "next"}); err != nil || e.State != wire.StatePermitted {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	testnode.WantSettled(t, reconcile(r, unknown.Load().EffectID), events.OutcomeSucceeded)
	e, err := submitTaskCharge(r, "second", "part", "next", 5)
	if err != nil {
		t.Fatal(err)
	}
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	r.CheckBudget(10, 10, 10)
	s.CheckSends(t, 4)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
}
