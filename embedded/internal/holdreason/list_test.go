package holdreason

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newCustomers returns an empty backlog whose resource is the recipient, with the child tasks "good" and "bad".
func newCustomers(t *testing.T) *backlog {
	b := newBacklog(t, 0, "hold_after: 5\nexposes: [to]")
	text := strings.NewReplacer("version: 2", "version: 3", "resource: notes", "resource: to/${payload.to}").Replace(b.State.Operation("note", 0).Contract.Text)
	b.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	for _, id := range []events.TaskID{"good", "bad"} {
		b.do(b.OpenTask(rehearsal.Operator, id, "t", nil, rehearsal.Producer))
	}
	return b
}

func (b *backlog) submit(task events.TaskID, to string) {
	c := rehearsal.Submit(rehearsal.Producer, "note", fmt.Sprintf(`{"to":%q}`, to), "r", events.CausalID(fmt.Sprint(b.State.Seq())))
	c.Request.TaskID = task
	b.waiting = append(b.waiting, b.do(c))
}

func (b *backlog) evict() {
	var err error
	if b.State, err = aggregate.Restore(rehearsal.NewSnapshot(b.State), 0); err != nil || b.State.EvictedBacklog() == 0 {
		b.Fatalf("error = %v, want an evicted backlog", err)
	}
}

func (b *backlog) wantHolds(c aggregate.Caller, want string) {
	b.Helper()
	page, err := b.annotator().List(b.Context(), HoldQuery{Caller: c})
	if err != nil {
		b.Fatal(err)
	}
	var got []string
	for _, h := range page.Holds {
		got = append(got, fmt.Sprintf("%s%s:%d", h.TaskID, h.Resource, h.Effects))
	}
	if strings.Join(got, " ") != want {
		b.Errorf("holds of %v = %q, want %q", c, got, want)
	}
}

func TestHeldTaskIsNoOutage(t *testing.T) {
	b := newCustomers(t)
	b.submit("good", "first")
	for i := range 100 {
		b.submit("bad", fmt.Sprint(i))
	}
	b.heldBy, b.holds = wire.HeldByFailing, []wire.Hold{{TaskID: "bad", HeldBy: wire.HeldByFailing, Since: b.At}}
	b.send(0, 200)
	b.send(0, 500)
	b.Tick(2 * time.Minute)
	b.submit("good", "second")
	for _, prepare := range []func(){func() {}, b.evict} {
		prepare()
		counts := map[string]int{}
		b.State.EachOpenConcern(b.At, b.annotator().Waits(b.Context(), b.State, b.At), func(c *aggregate.Concern) {
			counts[fmt.Sprint(c.Step.TaskID, " ", c.Cause)]++
		})
		if got, want := fmt.Sprint(counts), "map[bad failing:99]"; got != want {
			t.Errorf("concerns = %s, want %s", got, want)
		}
		v := monitor.View{State: b.State, Now: b.At, FailsAlone: b.annotator().FailsAlone}
		if got := fmt.Sprint(v.Findings(monitor.Owner())); strings.Contains(got, "EffectdNothingSent") || !b.hasFinding("EffectdNothingSent") {
			t.Errorf("findings = %s, want EffectdNothingSent only if the hold is not known", got)
		}
	}
}

func TestListHasOnlyTheHoldsOfVisibleEffects(t *testing.T) {
	b := newCustomers(t)
	for range 40 {
		b.submit("bad", "Secret")
		b.submit("bad", "other")
		b.submit("good", "Broken")
		b.submit("good", "fine")
	}
	b.holds = []wire.Hold{{Resource: "to/broken"}, {Resource: "to/secret"}, {Resource: "to/idle"}, {TaskID: "bad"}, {TaskID: "idle"}}
	b.do(aggregate.ChangePolicy{Text: rehearsal.Policy +
		`forbid(principal in Role::"auditor", action == Action::"observe", resource) when { context.payload has to && context.payload.to == "Secret" };`})
	for _, prepare := range []func(){func() {}, b.evict} {
		prepare()
		b.wantHolds(rehearsal.Operator, "bad:80 to/Broken:40 to/Secret:40")
		b.wantHolds(rehearsal.Auditor, "bad:40 to/Broken:40")
		b.wantHolds(rehearsal.Foreman, "")
	}
	b.do(aggregate.Pause{Caller: rehearsal.Operator, Scope: wire.PauseScope{TaskID: "bad"}, Reason: "set aside"})
	b.wantHolds(rehearsal.Operator, "to/Broken:40")
}

func TestPagesListEveryHoldOnce(t *testing.T) {
	const count = 900
	b := newCustomers(t)
	for i := range count {
		to := fmt.Sprintf("%0240d", i)
		b.submit("good", to)
		// The long names fill several pages with few effects.
		b.holds = append(b.holds, wire.Hold{Operation: events.OperationName(strings.Repeat("o", 1000)), Resource: "to/" + to})
	}
	seen, pages := map[string]int{}, 0
	for q := (HoldQuery{Caller: rehearsal.Operator}); pages == 0 || q.Cursor != ""; pages++ {
		page, err := b.annotator().List(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		if size := len(events.CanonicalOf(page)); size > 1<<20 || page.Resources != count {
			t.Errorf("a page has %d bytes and a total of %d, want at most 1 MiB and %d", size, page.Resources, count)
		}
		for _, h := range page.Holds {
			seen[h.Resource]++
			if seen[h.Resource] > 1 {
				t.Fatalf("%s is listed twice, want once", h.Resource)
			}
		}
		q.Cursor = page.Cursor
	}
	if len(seen) != count || pages < 2 {
		t.Errorf("got %d holds in %d pages, want %d in several", len(seen), pages, count)
	}
	if _, err := b.annotator().List(t.Context(), HoldQuery{Cursor: "?"}); !errors.Is(err, ErrCursor) {
		t.Errorf("error = %v, want %v", err, ErrCursor)
	}
}
