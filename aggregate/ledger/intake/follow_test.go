package intake

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// lastRequest numbers the denied requests, because the stream deduplicates denials by that number.
var lastRequest atomic.Uint64

func denyFor(t *testing.T, i *Intake, c aggregate.Caller, steps string) {
	t.Helper()
	for step := range strings.FieldsSeq(steps) {
		d := newDenial(1, c, wire.EffectSubmit, wire.NewError(wire.UnknownTask, "why"))
		d.RunID, d.CausalID, d.QueuedAt = "r", events.CausalID(step), 5
		d.RequestSeq = lastRequest.Add(1)
		if err := i.denials.put(t.Context(), d); err != nil {
			t.Fatal(err)
		}
	}
}

// wantDenials reads one page, and returns its cursor.
func wantDenials(t *testing.T, i *Intake, after DenialCursor, limit int, steps string, isIncomplete bool) DenialCursor {
	t.Helper()
	if err := i.RefreshDenials(t.Context()); err != nil {
		t.Fatal(err)
	}
	page, err := i.DenialsAfter(t.Context(), asker, after, limit)
	var got []string
	for _, d := range page.Denials {
		got = append(got, string(d.CausalID))
	}
	if err != nil || !slices.Equal(got, strings.Fields(steps)) || page.IsIncomplete != isIncomplete {
		t.Fatalf("denials = %q with incomplete %v, %v; want %q with incomplete %v", got, page.IsIncomplete, err, steps, isIncomplete)
	}
	return page.End
}

// Pages from different nodes have each of the producer's denials once, and read no others (invariant I18).
func TestFollowerReadsOnlyOwnDenials(t *testing.T) {
	js := startServer(t, Config{})
	a, b := newIdleIntake(t, js, Config{}), newIdleIntake(t, js, Config{})
	denyFor(t, a, asker, "1 2")
	denyFor(t, a, aggregate.Caller{Tenant: "main", Principal: "other"}, "a b c d e f g h")
	denyFor(t, a, aggregate.Caller{Tenant: "other", Principal: asker.Principal}, "i j k l m n o p")
	denyFor(t, a, asker, "3")
	cursor := wantDenials(t, a, DenialCursor{}, 1, "1", false)
	wantDenials(t, b, cursor, 1, "2", false)

	before := js.Conn().Stats().OutMsgs
	cursor = wantDenials(t, b, cursor, 10, "2 3", false)
	cursor = wantDenials(t, b, cursor, 10, "", false)
	if got := js.Conn().Stats().OutMsgs - before; got != 5 {
		t.Errorf("two pages took %d calls, want 5: one for each page, the cursor's message and each denial", got)
	}
	denyFor(t, a, asker, "4")
	wantDenials(t, a, cursor, 10, "4", false)
}

func TestFollowerLearnsOfDroppedDenials(t *testing.T) {
	c := Config{DenialBytes: 4 << 10}
	js := startServer(t, c)
	running := newIdleIntake(t, js, c)
	behind := wantDenials(t, running, DenialCursor{}, 10, "", false)
	denyFor(t, running, asker, "dropped")
	current := wantDenials(t, running, behind, 10, "dropped", false)
	for n := range 30 {
		denyFor(t, running, aggregate.Caller{Tenant: "main", Principal: "other"}, fmt.Sprint(n))
		current = wantDenials(t, running, current, 10, "", false)
	}
	denyFor(t, running, asker, "kept")
	check := func(i *Intake) {
		t.Helper()
		wantDenials(t, i, current, 10, "kept", false)
		wantDenials(t, i, wantDenials(t, i, DenialCursor{}, 10, "kept", true), 10, "", false)
		wantDenials(t, i, wantDenials(t, i, behind, 10, "kept", true), 10, "", false)
	}
	check(running)
	x := running.indexes.denials
	x.pruneAt = 0
	if err := x.prune(t.Context()); err != nil || len(x.follow.producers[asker].all) != 1 {
		t.Fatalf("after pruning, %d denials are listed, %v; want 1", len(x.follow.producers[asker].all), err)
	}
	check(running)
	check(newIdleIntake(t, js, c))
}

func TestFollowerLearnsOfReplacedStream(t *testing.T) {
	js := startServer(t, Config{})
	running := newIdleIntake(t, js, Config{})
	empty := wantDenials(t, running, DenialCursor{}, 10, "", false)
	denyFor(t, running, asker, "1 2")
	old := wantDenials(t, running, empty, 10, "1 2", false)

	// These cursors come from a later state of a stream that was rolled back.
	wantDenials(t, running, DenialCursor{Seq: 3, Stream: old.Stream}, 10, "1 2", true)
	wantDenials(t, running, DenialCursor{Seq: 2, Stream: old.Stream, Sum: old.Sum + 1}, 10, "1 2", true)

	if err := js.DeleteStream(t.Context(), wire.DenialStream); err != nil {
		t.Fatal(err)
	}
	idle := newIdleIntake(t, js, Config{})
	missing := wantDenials(t, idle, wantDenials(t, idle, old, 10, "", true), 10, "", false)
	if _, err := js.CreateStream(t.Context(), Config{}.DenialStream()); err != nil {
		t.Fatal(err)
	}
	denyFor(t, running, asker, "3 4 5")
	for _, i := range []*Intake{running, idle, newIdleIntake(t, js, Config{})} {
		for _, cursor := range []DenialCursor{empty, old, missing} {
			wantDenials(t, i, wantDenials(t, i, cursor, 10, "3 4 5", true), 10, "", false)
		}
	}
}
