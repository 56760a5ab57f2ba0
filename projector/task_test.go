package projector

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (w *simulatedLedger) newOpenChildTaskCommand(id, parent events.TaskID, holders ...events.Actor) aggregate.Command {
	return aggregate.OpenTask{Caller: operator, ExpiresAt: w.at.Add(time.Hour), Request: wire.TaskOpenRequest{TaskID: id, Parent: parent,
		Budgets: events.Amounts{"usd_cents": 10, "effects": 1}, Holders: holders}}
}

// Regardless of the page size, a task list contains exactly the tasks that the caller is allowed to
// read with `task.get` (invariant P7).
func TestTaskListShowsOnlyReadableTasks(t *testing.T) {
	w := newSimulatedLedger(t)
	w.mustExecute(w.newOpenChildTaskCommand("a", "root", otherProducer.Actor()), w.newOpenChildTaskCommand("a-deep", "a", otherProducer.Actor(), producer.Actor()),
		w.newOpenChildTaskCommand("z", "root", otherProducer.Actor()), w.newOpenChildTaskCommand("alone", "", otherProducer.Actor()))
	p, q := newPopulatedProjection(t, w)
	every := []events.TaskID{"a", "a-deep", "alone", "root", "z"}
	for who, want := range map[aggregate.Caller][]events.TaskID{
		operator: every, auditor: every, producer: {"a-deep", "root"}, otherProducer: {"a", "a-deep", "alone", "root", "z"},
		approver: nil, executor: nil, foreignProducer: {"root"},
	} {
		for _, limit := range []int{1, 2, 500} {
			var got []events.TaskID
			body := fmt.Sprintf(`{"limit":%d}`, limit)
			for {
				page := mustCall[*wire.List[*wire.Task]](t, q, who, wire.TaskList, body)
				for _, task := range page.Items {
					got = append(got, task.TaskID)
				}
				if page.Position != p.State().Head().Last || page.Cursor != "" && len(page.Items) != limit {
					t.Fatalf("%s: %d of %d at %s", who.Actor(), len(page.Items), limit, page.Position)
				}
				if page.Cursor == "" {
					break
				}
				body = fmt.Sprintf(`{"limit":%d,"cursor":%q}`, limit, page.Cursor)
			}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%s by %d: %s, want %s", who.Actor(), limit, got, want)
			}
		}
	}
	if refusal := mustRefuse(t, q, unknownCaller, wire.TaskList, `{}`); refusal.Code != wire.Forbidden {
		t.Error(refusal)
	}
	if _, refusal := call(q, operator, wire.TaskList, `{"limit":501}`); refusal == nil || refusal.Field != "limit" {
		t.Error(refusal)
	}
}

// When `under` is set, a task list contains the given task and its descendants. If the caller is
// not allowed to read that task, the request fails as if the task did not exist.
func TestTaskListCanBeLimitedToSubtree(t *testing.T) {
	w := newSimulatedLedger(t)
	w.mustExecute(w.newOpenChildTaskCommand("a", "root", otherProducer.Actor()), w.newOpenChildTaskCommand("a-deep", "a", otherProducer.Actor()), w.newOpenChildTaskCommand("b", "root", producer.Actor()))
	_, q := newPopulatedProjection(t, w)
	for _, c := range []struct {
		who   aggregate.Caller
		under events.TaskID
		want  string
	}{
		{operator, "root", "[a a-deep b root]"}, {operator, "a", "[a a-deep]"}, {otherProducer, "a-deep", "[a-deep]"}, {producer, "root", "[b root]"},
	} {
		var got []events.TaskID
		for _, task := range mustCall[*wire.List[*wire.Task]](t, q, c.who, wire.TaskList, fmt.Sprintf(`{"under":%q}`, c.under)).Items {
			got = append(got, task.TaskID)
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s below %s: %s, want %s", c.who.Actor(), c.under, got, c.want)
		}
	}
	none := mustRefuse(t, q, producer, wire.TaskList, `{"under":"none"}`)
	if got := mustRefuse(t, q, producer, wire.TaskList, `{"under":"a"}`); *got != *none || none.Code != wire.UnknownTask {
		t.Errorf("got %v, but a missing task gives %v", got, none)
	}
}
