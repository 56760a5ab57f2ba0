package embedded_test

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// open opens a task as the given user.
func (r *rig) open(who string, change func(*wire.TaskOpenRequest)) (wire.Task, error) {
	r.Helper()
	request := wire.TaskOpenRequest{TaskID: "part", Parent: "shop", Budgets: events.Amounts{"usd_cents": 60, "effects": 10},
		Holders: []events.Actor{"main/second"}, ExpiresAt: time.Now().Add(time.Hour).UTC().Format(time.RFC3339)}
	change(&request)
	return r.as(who).TaskOpen(r.Context(), request)
}

func (r *rig) mustOpen(who string, change func(*wire.TaskOpenRequest)) wire.Task {
	r.Helper()
	task, err := r.open(who, change)
	if err != nil {
		r.Fatal(err)
	}
	return task
}

// chargeIn submits a charge against the given task as the user `who`, and waits for the outcome.
func (r *rig) chargeIn(who string, task events.TaskID, causal string, amount int) (wire.Effect, error) {
	r.Helper()
	request := charge(who, causal, amount)
	request.TaskID = task
	return r.as(who).Submit(r.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
}

// newDelegationRig returns a running node whose task "shop" has 100 cents and two holders.
func newDelegationRig(t testing.TB, s *service, change func(*wire.TaskOpenRequest)) *rig {
	t.Helper()
	r := newRig(t, s)
	r.addUser("second", events.RoleProducer)
	r.addUser("third", events.RoleProducer)
	r.start()
	r.mustOpen("operator", func(q *wire.TaskOpenRequest) {
		q.TaskID, q.Parent, q.Budgets = "shop", "", events.Amounts{"usd_cents": 100, "effects": 50}
		q.Holders = []events.Actor{"main/producer", "main/second"}
		change(q)
	})
	return r
}

func noChange(*wire.TaskOpenRequest) {}

// A producer cannot delegate more than it has. A child task cannot have holders or units that its
// parent does not have, a larger budget or a later expiry (SPEC 10).
func TestChildTaskCannotExceedParent(t *testing.T) {
	t.Parallel()
	r := newDelegationRig(t, newService(t), noChange)
	shop := r.task("shop")
	before := r.lastSeq()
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
		_, err := r.open(c.who, c.change)
		var refusal *wire.Error
		if !errors.As(err, &refusal) || refusal.Code != c.code || refusal.Field != c.field {
			t.Errorf("%s: %v, want %s at %s", name, err, c.code, c.field)
		}
	}
	if last := r.lastSeq(); last != before {
		t.Fatalf("%d entries of refused tasks", last-before)
	}

	longer := func(q *wire.TaskOpenRequest) { q.ExpiresAt = "2200-01-01T00:00:00Z" }
	for _, repeat := range []bool{false, true} {
		part := r.mustOpen("producer", longer)
		if part.ExpiresAt != shop.ExpiresAt || part.Parent != "shop" || part.Repeat != repeat || !slices.Equal(part.Holders, []events.Actor{"main/second"}) {
			t.Fatalf("%+v", part)
		}
	}
	_, err := r.open("producer", func(q *wire.TaskOpenRequest) { longer(q); q.Budgets["usd_cents"] = 59 })
	wantRefusal(t, err, wire.TaskExists)
	// The producer opened this task but is not one of its holders, so it cannot use the task.
	_, err = r.chargeIn("producer", "part", "c", 5)
	wantRefusal(t, err, wire.UnknownTask)
	deep := r.mustOpen("second", func(q *wire.TaskOpenRequest) { q.TaskID, q.Parent, q.Holders = "deep", "part", nil })
	if !slices.Equal(deep.Holders, []events.Actor{"main/second"}) || deep.ExpiresAt.Time().After(shop.ExpiresAt.Time()) {
		t.Fatalf("%+v", deep)
	}
	_, err = r.open("second", func(q *wire.TaskOpenRequest) {
		q.TaskID, q.Parent, q.Holders = "back", "part", []events.Actor{"main/producer"}
	})
	wantRefusal(t, err, wire.InvalidRequest)
}

// Child tasks share their parent's budget, regardless of their own budgets. At every level of the
// task tree, each admission is checked against the budget and each cost is charged to it.
func TestChildrenShareParentBudget(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newDelegationRig(t, s, noChange)
	r.mustOpen("producer", noChange)
	r.mustOpen("producer", func(q *wire.TaskOpenRequest) { q.TaskID, q.Holders = "rest", []events.Actor{"main/producer"} })
	r.mustOpen("second", func(q *wire.TaskOpenRequest) {
		q.TaskID, q.Parent, q.Budgets = "deep", "part", events.Amounts{"usd_cents": 50}
	})
	e, err := r.chargeIn("second", "deep", "1", 50)
	if err != nil {
		t.Fatal(err)
	}
	wantSettled(t, e, events.OutcomeSucceeded)
	_, err = r.chargeIn("second", "part", "2", 11) // only 10 of the child task's 60 cents remain
	wantRefusal(t, err, wire.BudgetExceeded)
	// the child task has 60 cents left, but its parent has only 50
	_, err = r.chargeIn("producer", "rest", "3", 51)
	wantRefusal(t, err, wire.BudgetExceeded)
	if e, err = r.chargeIn("producer", "rest", "4", 50); err != nil {
		t.Fatal(err)
	}
	wantSettled(t, e, events.OutcomeSucceeded)
	_, err = r.chargeIn("second", "part", "5", 1)
	wantRefusal(t, err, wire.BudgetExceeded)
	for id, want := range map[events.TaskID]wire.Budget{
		"shop": {Max: 100, Spent: 100}, "part": {Max: 60, Spent: 50}, "deep": {Max: 50, Spent: 50}, "rest": {Max: 60, Spent: 50},
	} {
		if got := r.task(id).Budgets["usd_cents"]; got != want {
			t.Errorf("%s: %+v, want %+v", id, got, want)
		}
	}
	s.checkSends(t, 2)
	foldAndCheck(t, readAll(t, r.log()))
}

// Closing a parent task also closes its children. Unknown effects keep their reservations at every
// level of the task tree, and can still be settled with evidence.
func TestChildEndsWithParent(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newDelegationRig(t, s, noChange)
	r.mustOpen("producer", noChange)
	s.setHandler(dropConnection)
	lost, err := r.chargeIn("second", "part", "lost", 7)
	if err != nil {
		t.Fatal(err)
	}
	wantUnknown(t, lost, events.ReasonResponseLost)
	request := charge("second", "held", 5)
	request.TaskID = "part"
	held, err := r.as("second").Prepare(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	_, err = r.as("producer").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "shop"})
	wantRefusal(t, err, wire.Forbidden) // only an operator can close a root task
	_, err = r.as("third").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "part"})
	wantRefusal(t, err, wire.UnknownTask)
	for _, repeat := range []bool{false, true} {
		if task, err := r.as("operator").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "shop", Reason: "over"}); err != nil || task.Closed == nil || task.Repeat != repeat {
			t.Fatal(task, err)
		}
	}
	if e := r.get(held.EffectID); e.State != wire.StateRefused || e.Reason != events.ReasonTaskClosed {
		t.Fatal(show(e))
	}
	_, err = r.chargeIn("second", "part", "late", 5)
	wantRefusal(t, err, wire.TaskClosed)
	_, err = r.open("second", func(q *wire.TaskOpenRequest) { q.TaskID, q.Parent = "late", "part" })
	wantRefusal(t, err, wire.TaskClosed)
	wantUnknown(t, r.get(lost.EffectID), events.ReasonResponseLost)
	for _, id := range []events.TaskID{"shop", "part"} {
		if b := r.task(id).Budgets["usd_cents"]; b.Reserved != 7 || b.Unknown != 7 {
			t.Errorf("%s: %+v", id, b)
		}
	}
	wantSettled(t, r.reconcile(lost.EffectID), events.OutcomeSucceeded)
	for _, id := range []events.TaskID{"shop", "part"} {
		if b := r.task(id).Budgets["usd_cents"]; b.Reserved != 0 || b.Spent != 7 {
			t.Errorf("%s: %+v", id, b)
		}
	}
	s.checkSends(t, 1)
}

// A child task expires with its parent.
func TestChildExpiresWithParent(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newDelegationRig(t, s, noChange)
	var held wire.Effect
	err := error(wire.NewError(wire.Expired, ""))
	// On a slow machine, the task may expire before the requests arrive.
	for lifetime := time.Second; codeOf(err) == wire.Expired; lifetime *= 2 {
		short, child := events.TaskID("short-"+lifetime.String()), events.TaskID("child-"+lifetime.String())
		if _, err = r.open("producer", func(q *wire.TaskOpenRequest) {
			q.TaskID, q.Holders, q.ExpiresAt = short, nil, time.Now().Add(lifetime).UTC().Format(time.RFC3339Nano)
		}); err != nil {
			continue
		}
		if _, err = r.open("producer", func(q *wire.TaskOpenRequest) { q.TaskID, q.Parent, q.Holders = child, short, nil }); err != nil {
			continue
		}
		request := charge("r", lifetime.String(), 5)
		request.TaskID = child
		held, err = r.as("producer").Prepare(t.Context(), request)
	}
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the child ends with its parent", func() bool { held = r.get(held.EffectID); return held.State == wire.StateRefused })
	if held.Reason != events.ReasonExpired {
		t.Fatal(show(held))
	}
	_, err = r.chargeIn("producer", held.TaskID, "late", 5)
	wantRefusal(t, err, wire.Expired)
	_, err = r.open("producer", func(q *wire.TaskOpenRequest) { q.TaskID, q.Parent, q.Holders = "late", held.TaskID, nil })
	wantRefusal(t, err, wire.Expired)
	s.checkSends(t, 0)
}

// When a service's responses are lost, unknown effects accumulate. Once their total cost reaches a
// task's exposure cap, new effects are refused in all of its child tasks. Settling the unknown
// effects with evidence reduces the exposure again.
func TestExposureCapRefusesNewEffects(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newDelegationRig(t, s, func(q *wire.TaskOpenRequest) { q.Exposure = events.Amounts{"usd_cents": 15} })
	r.mustOpen("producer", noChange)
	r.mustOpen("producer", func(q *wire.TaskOpenRequest) { q.TaskID, q.Holders = "rest", []events.Actor{"main/producer"} })
	s.setHandler(dropConnection)
	var lost, stopped atomic.Int64
	var unknown atomic.Pointer[wire.Effect]
	r.inParallel(40, func(i int) error {
		who, task := "producer", events.TaskID("rest")
		if i%2 == 0 {
			who, task = "second", "part"
		}
		e, err := r.chargeIn(who, task, fmt.Sprint(i), 5)
		switch {
		case err == nil && e.State == wire.StateUnknown:
			lost.Add(1)
			unknown.Store(&e)
		case codeOf(err) == wire.ExposureExceeded:
			stopped.Add(1)
		default:
			return fmt.Errorf("%s: %w", e.State, err)
		}
		return nil
	})
	if lost.Load() != 3 || stopped.Load() != 37 {
		t.Fatalf("%d lost, %d stopped", lost.Load(), stopped.Load())
	}
	s.checkSends(t, 3)
	r.checkBudget(15, 0, 15)

	s.setHandler(nil)
	_, err := r.chargeIn("second", "part", "next", 5)
	// The service works again, but the earlier effects are still unknown.
	wantRefusal(t, err, wire.ExposureExceeded)
	if e, err := r.as("second").Get(t.Context(), wire.GetRequest{RunID: "second", CausalID: "next"}); err != nil || e.State != wire.StatePermitted {
		t.Fatal(err, show(e))
	}
	wantSettled(t, r.reconcile(unknown.Load().EffectID), events.OutcomeSucceeded)
	e, err := r.chargeIn("second", "part", "next", 5)
	if err != nil {
		t.Fatal(err)
	}
	wantSettled(t, e, events.OutcomeSucceeded)
	r.checkBudget(10, 10, 10)
	s.checkSends(t, 4)
	foldAndCheck(t, readAll(t, r.log()))
}
