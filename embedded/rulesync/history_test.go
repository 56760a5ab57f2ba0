package rulesync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
)

// A rehearsedLedger serves the state and the log of a simulated ledger.
type rehearsedLedger struct {
	Ledger
	world *rehearsal.World
}

func (l rehearsedLedger) State() *aggregate.State { return l.world.State }

func (l rehearsedLedger) Read(_ context.Context, from uint64, limit int) ([]events.Stored, error) {
	return l.world.Entries[from-1:][:limit], nil
}

// The search for a file's revision skips the routine entries that the index covers.
func TestRevisionsAreFoundWithoutReadingTheLog(t *testing.T) {
	w, index := rehearsal.New(), replay.MemoryIndex{}
	for n := range 20 {
		w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1}`, "r", events.CausalID(fmt.Sprint(n))))
		w.Do(w.OpenTask(rehearsal.Operator, events.TaskID(fmt.Sprint("t", n)), "", events.Amounts{"usd_cents": 1}, rehearsal.Producer))
		if n%7 == 5 {
			w.Restart()
			w.Do(aggregate.ChangePolicy{Text: fmt.Sprintf("%s\n// %d", rehearsal.Policy, n)})
		}
	}
	indexed := w.State.Seq() - 1 // the index lacks the last policy
	var all, revisions []uint64
	for i, e := range w.Entries {
		if e.Seq <= indexed {
			index.Add(&w.Entries[i])
		}
		all = append(all, e.Seq)
		if slices.Contains([]events.Type{events.TypeLedgerOpened, events.TypeAccessChanged, events.TypePolicyChanged}, e.Events[0].Type) {
			revisions = append(revisions, e.Seq)
		}
	}
	incomplete := func(string, events.Position, events.Position) (*replay.Record, error) {
		return nil, errors.New("incomplete")
	}
	for name, c := range map[string]struct {
		lookup replay.Lookup
		want   []uint64
	}{"complete": {index.Lookup, revisions}, "incomplete": {incomplete, all}} {
		l := rehearsedLedger{world: w}
		s := New(Config{Ledger: l, Log: l, Index: func(context.Context) (replay.Lookup, uint64) { return c.lookup, indexed }})
		var got []uint64
		err := s.forEachRevisionEntry(t.Context(), func(e *events.Stored) { got = append(got, e.Seq) })
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s index: entries = %v, %v; want %v", name, got, err, c.want)
		}
	}
}
