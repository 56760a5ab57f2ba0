package attention

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A shop is a ledger whose operation "bill" is held after three failed sends. The task "t" has the
// children "a", "b" and "c".
type shop struct {
	*ledger
	holds     []wire.Hold // those of the dispatcher
	heldSince events.Instant
}

func newShop(t *testing.T) *shop {
	w := &shop{ledger: newLedger(t), heldSince: rehearsal.Start}
	w.register(8, "hold_after: 3\n")
	for _, id := range []events.TaskID{"a", "b", "c"} {
		w.do(w.OpenTask(rehearsal.Operator, id, "t", events.Amounts{"usd_cents": 1000}, rehearsal.Producer))
	}
	return w
}

// queue admits n effects, each with a new resource.
func (w *shop) queue(task events.TaskID, run events.RunID, n int) (ids []events.EffectID) {
	for range n {
		w.steps++
		r := rehearsal.Submit(rehearsal.Producer, "bill", fmt.Sprintf(`{"account":"a%d","amount":1}`, w.steps), run, events.CausalID(fmt.Sprint(w.steps)))
		r.Request.TaskID = task
		ids = append(ids, w.do(r))
	}
	return ids
}

// send sends the effects together. The status 500 makes them unknown.
func (w *shop) send(status int, ids ...events.EffectID) {
	for _, id := range ids {
		w.do(w.Claim(id))
	}
	for _, id := range ids {
		switch status {
		case 200:
			w.do(w.Report(id, events.OutcomeSucceeded, nil))
		case 429:
			w.do(w.RateLimited(id))
		default:
			w.do(w.Report(id, events.OutcomeUnknown, nil))
		}
	}
}

// find returns the item with a cause. Every admitted effect waits for a hold.
func (w *shop) find(cause wire.AttentionCause, reader *aggregate.Caller) Item {
	w.t.Helper()
	x := Sources{Waits: func(*aggregate.State, events.Instant) func(*aggregate.Effect) aggregate.Wait {
		return func(*aggregate.Effect) aggregate.Wait {
			return aggregate.Wait{HeldBy: wire.HeldByFailing, Since: w.heldSince}
		}
	}}
	if reader != nil {
		x.Holds = func(context.Context, events.OperationName) (*HoldPage, error) {
			page := &HoldPage{Holds: slices.Clone(w.holds)}
			if w.State.HoldOf("bill").InForce() {
				page.Holds = append(page.Holds, wire.Hold{Operation: "bill", Version: 8})
			}
			for _, h := range page.Holds {
				page.Count(h)
			}
			return page, nil
		}
	}
	items := w.report(x, reader).Items
	i := slices.IndexFunc(items, func(item Item) bool { return item.Cause == cause })
	if i < 0 {
		w.t.Fatalf("items = %+v, want one with the cause %s", items, cause)
	}
	return items[i]
}

// wantItem checks an item's first command, and its message. A phrase that starts with ! must be absent.
func wantItem(t *testing.T, item Item, firstCommand string, phrases ...string) {
	t.Helper()
	if got := item.Choices[0].Command; got != firstCommand {
		t.Errorf("first command = %q, want %q", got, firstCommand)
	}
	for _, phrase := range phrases {
		if text, isUnwanted := strings.CutPrefix(phrase, "!"); strings.Contains(item.Message, text) == isUnwanted {
			t.Errorf("message = %q, want %q", item.Message, phrase)
		}
	}
	for _, c := range item.Choices {
		if isResume(c) && !strings.Contains(c.Text, words.ResumeRisk) {
			t.Errorf("choice = %q, want the risk of a resume", c.Text)
		}
	}
}

const (
	moveCampaign = "effectd retry --replace --to-task TASK --run-id campaign --cause failing --operation bill"
	pauseTaskA   = "effectd pause --task a --reason TEXT"
	listHeld     = "effectd attention --held"
)

func TestFailingWorkIsNamedAndSetAside(t *testing.T) {
	holdTasks := func(w *shop, ids ...events.TaskID) {
		for _, id := range ids {
			w.holds = append(w.holds, wire.Hold{TaskID: id})
		}
	}
	for name, c := range map[string]struct {
		stage   func(*shop)
		first   string
		phrases []string
	}{
		"run in a shared task": {func(w *shop) {
			w.send(200, w.queue("a", "orders", 2)...)
			w.send(500, w.queue("a", "campaign", 9)[:3]...)
			w.queue("a", "orders", 5)
		}, moveCampaign, []string{`all in run "campaign" of task "a"`, "may also be down", "!unpaused", "!pause --task", "!the resources"}},
		"task beside others": {func(w *shop) {
			w.send(500, w.queue("a", "campaign", 9)[:3]...)
			w.queue("b", "orders", 5)
		}, pauseTaskA, []string{`of task "a"`, "stops its producer's queue", "!--run-id"}},
		"task with healthy subtasks": {func(w *shop) {
			w.send(500, w.queue("t", "campaign", 9)[:3]...)
			w.queue("b", "orders", 5)
		}, moveCampaign, []string{"!pause --task"}},
		"two runs of a task": {func(w *shop) {
			w.send(500, append(w.queue("a", "campaign", 9)[:2], w.queue("a", "other", 1)...)...)
			w.queue("b", "orders", 5)
		}, pauseTaskA, []string{`all in task "a"`, "!campaign"}},
		"nothing else waits": {func(w *shop) { w.send(500, w.queue("a", "campaign", 9)[:3]...) }, listHeld, []string{`run "campaign"`, "!pause"}},
		"already set aside": {func(w *shop) {
			w.send(500, w.queue("a", "campaign", 9)[:3]...)
			w.queue("b", "orders", 5)
			w.do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{TaskID: "a"}, Reason: "broken"})
		}, listHeld, []string{"no unpaused effect left", "!effectd pause"}},
		"outage": {func(w *shop) {
			w.send(500, append(w.queue("a", "campaign", 9)[:2], w.queue("b", "orders", 5)[0])...)
		}, listHeld, []string{"!all in", "!pause", "resume --operation bill"}},
		"hidden failure in another run": {func(w *shop) {
			w.send(500, append(w.queue("a", "campaign", 9)[:2], w.queue("a", "secret", 1)...)...)
			w.queue("a", "orders", 5)
			w.do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy +
				`forbid(principal, action == Action::"observe", resource) when { context.payload has account && context.payload.account == "a10" };`})
		}, listHeld, []string{"!all in", "!secret"}},
		"held task": {func(w *shop) {
			w.send(500, w.queue("a", "campaign", 9)[:2]...)
			w.send(200, w.queue("b", "orders", 1)...)
			holdTasks(w, "a")
		}, pauseTaskA, []string{`task "a" is held`, `in run "campaign"`, "!be down", listHeld, "resume --task a", "!resume --operation"}},
		"held task with other runs": {func(w *shop) {
			w.send(500, w.queue("a", "campaign", 9)[:2]...)
			w.queue("a", "orders", 1)
			holdTasks(w, "a")
		}, moveCampaign, []string{pauseTaskA}},
		"many held tasks": {func(w *shop) {
			w.queue("a", "campaign", 1)
			holdTasks(w, "a", "b", "c", "d", "e", "f", "g")
		}, "effectd pause --task TASK --reason TEXT", []string{`7 tasks are held, including "a"`, `!"f"`, listHeld, "resume --task TASK"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newShop(t)
			c.stage(w)
			w.Tick(2 * time.Minute)
			wantItem(t, w.find(causeFailing, &rehearsal.Operator), c.first, c.phrases...)
			wantItem(t, w.find(causeFailing, nil), "effectd attention", "!campaign", `!"a"`)
		})
	}
}

// Each test of a hold can cost an unknown effect, so the offer does not wait for the item of the hold.
func TestUnknownEffectsNameTheirRunAtOnce(t *testing.T) {
	w := newShop(t)
	w.send(500, w.queue("a", "campaign", 9)[:3]...)
	w.queue("a", "orders", 5)
	w.Tick(2 * time.Minute)
	w.heldSince = w.At
	wantItem(t, w.find(wire.AttentionUnknown, &rehearsal.Operator), moveCampaign, `the task is "a", and the run is "campaign"`)
}

func TestACrashDoesNotHideTheFailingRun(t *testing.T) {
	for name, c := range map[string]struct {
		reason events.Reason
		phrase string
	}{
		"a send of another run is cut off": {events.ReasonShutdown, `the run is "campaign", except for 1 effect whose result effectd itself lost`},
		"a send of another run fails":      {events.ReasonTimeout, "!the run is"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newShop(t)
			order := w.queue("a", "orders", 1)[0]
			w.do(w.Claim(order))
			report := w.Report(order, events.OutcomeUnknown, nil)
			report.Result.Reason = c.reason
			w.do(report)
			w.send(500, w.queue("a", "campaign", 2)...)
			w.Tick(2 * time.Minute)
			item := w.find(wire.AttentionUnknown, &rehearsal.Operator)
			wantItem(t, item, "effectd reconcile --all --operation bill", c.phrase)
		})
	}
}

func TestThrottlingOfMostResourcesSuggestsRate(t *testing.T) {
	for name, c := range map[string]struct {
		stage    func(*shop)
		isGlobal bool
	}{
		"one task": {func(w *shop) { w.send(429, w.queue("a", "r", 9)[:4]...) }, true},
		"after many answers": {func(w *shop) {
			ids := w.queue("a", "r", 20)
			w.send(200, ids[:10]...)
			w.send(429, ids[10:14]...)
		}, true},
		"most tasks": {func(w *shop) {
			ids := slices.Concat(w.queue("a", "r", 3)[:2], w.queue("b", "r", 3)[:2], w.queue("c", "r", 1))
			w.send(429, ids[:4]...)
			w.Tick(5 * time.Second)
			w.send(200, ids[4])
		}, true},
		"one task of two": {func(w *shop) {
			ids := w.queue("a", "r", 9)
			w.send(200, w.queue("b", "r", 1)...)
			w.send(429, ids[:8]...)
		}, false},
		"some resources": {func(w *shop) {
			ids := w.queue("a", "r", 12)
			w.send(429, ids[:4]...)
			w.Tick(5 * time.Second)
			for _, id := range ids[4:10] {
				w.send(200, id)
			}
		}, false},
		"errors": {func(w *shop) { w.send(500, w.queue("a", "r", 9)[:4]...) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newShop(t)
			c.stage(w)
			w.Tick(2 * time.Minute)
			for _, reader := range []*aggregate.Caller{&rehearsal.Operator, nil} {
				item := w.find(causeFailing, reader)
				if c.isGlobal {
					wantItem(t, item, "effectd policy apply", "throttling most resources", `"version: 9" and a "rate"`, "!resume", "!failed", "!the resources are")
				} else if item.IsThrottled || strings.Contains(item.Message, `"rate"`) {
					t.Errorf("message = %q, want no advice on the rate", item.Message)
				}
			}
		})
	}
}
