package dispatcher

import (
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

// newTestScheduler returns a scheduler that records the IDs of the effects it starts, without
// dispatching them.
func newTestScheduler() (w *scheduler, started *[]events.EffectID) {
	started = new([]events.EffectID)
	unpaced := func(events.OperationName, int64) pacing { return pacing{} }
	return newScheduler(time.Now, unpaced, func(t dispatchTask) { *started = append(*started, t.id) }), started
}

// Each operation has its own slots, and a free slot goes to the effect that has waited longest
// (invariant D6). An effect that is added twice is queued only once (invariant D2).
func TestSlotsArePerOperationAndFIFO(t *testing.T) {
	w, started := newTestScheduler()
	slow := func(id events.EffectID) dispatchTask { return dispatchTask{id: id, operation: "slow", slots: 2} }
	quick := dispatchTask{id: "quick", operation: "quick", slots: 1}
	for _, id := range []events.EffectID{"1", "2", "3", "4", "1", "3"} {
		w.add(slow(id))
	}
	w.add(quick)
	w.add(quick)
	want := func(ids ...events.EffectID) {
		t.Helper()
		if !slices.Equal(*started, ids) {
			t.Fatalf("started %v, want %v", *started, ids)
		}
	}
	want("1", "2", "quick")
	w.remove(slow("2"), false)
	want("1", "2", "quick", "3")
	w.remove(slow("1"), false)
	w.remove(quick, false)
	want("1", "2", "quick", "3", "4")
	w.add(slow("2")) // a finished effect can be queued again
	w.remove(slow("3"), false)
	want("1", "2", "quick", "3", "4", "2")
}

// After the scheduler is stopped, it does not start any effects, even when new effects are added or
// running effects finish (invariant D7).
func TestStoppedSchedulerStartsNothing(t *testing.T) {
	w, started := newTestScheduler()
	first := dispatchTask{id: "1", operation: "o", slots: 1}
	w.add(first)
	w.add(dispatchTask{id: "2", operation: "o", slots: 1})
	w.stop()
	w.remove(first, false)
	w.add(dispatchTask{id: "3", operation: "other", slots: 1})
	if len(*started) != 1 {
		t.Fatalf("started %v after the stop", *started)
	}
}

// Tenants are served in round-robin order, regardless of how many principals each tenant has
// (invariant D6).
func TestTenantsAreScheduledRoundRobin(t *testing.T) {
	w, started := newTestScheduler()
	add := func(id events.EffectID) {
		w.add(dispatchTask{id: id, operation: "o", slots: 1, tenant: events.Tenant(id[:1]), principal: events.Principal(id[1:2])})
	}
	for _, id := range []events.EffectID{"Ax0", "Ax1", "Ax2", "Ay1", "Az1", "Bx1", "Bx2"} {
		add(id)
	}
	for i := range 7 {
		w.remove(dispatchTask{id: (*started)[i]}, false)
	}
	if want := []events.EffectID{"Ax0", "Ax1", "Bx1", "Ay1", "Bx2", "Az1", "Ax2"}; !slices.Equal(*started, want) {
		t.Errorf("started %v, want %v", *started, want)
	}
	if len(w.known) > 0 || len(w.queues["o"].lanes) > 0 {
		t.Error("finished effects are still queued")
	}
}
