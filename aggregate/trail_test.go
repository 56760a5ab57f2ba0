package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestTrailIsLoggedOnlySinceFormat7(t *testing.T) {
	for format, want := range map[int]int{6: 0, 7: 3} {
		w := rehearsal.NewInFormat(format)
		id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "pay")).EffectID
		w.Do(w.Abandon(id))
		got := len(w.Do(aggregate.RecordShred{Caller: rehearsal.Operator, Effects: []events.EffectID{id}}).Events)
		for _, incarnation := range []events.Incarnation{"former", w.State.Head().Writer().Incarnation} {
			got += len(w.Do(aggregate.RecordStop{Dispatcher: events.Dispatcher{Node: rehearsal.Node, Incarnation: incarnation}}).Events)
		}
		retired := w.Do(aggregate.RetireOperation{Name: "charge", Version: 1, Attribution: events.Attribution{By: "ana"}})
		if events.AttributionOf(retired.Events[0].Data).By != "" {
			got++
		}
		if got != want {
			t.Errorf("format %d records %d of the erasure, the stop and the author, want %d", format, got, want)
		}
	}
}
