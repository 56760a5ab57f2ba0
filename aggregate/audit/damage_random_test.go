package audit_test

import (
	"math/rand/v2"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// The audit finds the same violations whether or not it evicts records from memory (invariant U5),
// even in a corrupted log that has gaps in its history.
func TestEvictionDoesNotChangeFindings(t *testing.T) {
	seed := tiertest.Seed(t)
	for run := range tiertest.Pick[uint64](20, 140, 1000) {
		pick := rand.New(rand.NewPCG(run, 5*seed)).IntN
		d := newTamperedLogFromStory(&sampleLog{World: newRandomLedgerWithGaps(pick)})
		some := func() (entry int, ev *events.Event) {
			entry = pick(len(d.log))
			return entry, &d.log[entry].Events[pick(len(d.log[entry].Events))]
		}
		for range 1 + pick(8) {
			i, x := some()
			_, y := some()
			switch pick(5) {
			case 0:
				*x, *y = *y, *x
			case 1:
				*x = *y
			case 2:
				x.EffectID = y.EffectID
			case 3:
				x.RunID = y.RunID
			case 4:
				d.appendEvent(i, *y)
			}
		}
		whole, evicting := audit.New(), audit.New()
		evicting.Keep(memStore{}, pick(4))
		for _, e := range d.rebuildHashChain() {
			whole.Entry(e)
			evicting.Entry(e)
		}
		if err := evicting.Unread(); err != nil {
			t.Fatal(err)
		}
		want, got := whole.Report(), evicting.Report()
		for i, r := range want.Rules {
			if r.Checked != got.Rules[i].Checked || r.Violations != got.Rules[i].Violations || want.Open != got.Open {
				t.Errorf("run %d: %+v in memory, but %+v with eviction", run, r, got.Rules[i])
			}
		}
	}
}

// newRandomLedgerWithGaps returns a randomly generated test ledger with occasional gaps in its
// history.
func newRandomLedgerWithGaps(pick func(int) int) *rehearsal.World {
	w := rehearsal.Walker{World: rehearsal.New(), Calm: true}
	w.Pick = pick
	for range 120 {
		if pick(30) > 0 {
			w.Step()
			continue
		}
		w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"note", "wire"}},
			HistoryMissing: true, Since: w.State.Head().Time})
		for len(w.State.Astray(1)) > 0 {
			w.Do(aggregate.LoseTrack{Limit: 3})
		}
	}
	return w.World
}
