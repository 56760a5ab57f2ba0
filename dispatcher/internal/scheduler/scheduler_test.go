package scheduler

import (
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

// newTestScheduler returns a scheduler that records the IDs of the effects it starts, without
// dispatching them.
func newTestScheduler() (w *Scheduler, started *[]events.EffectID) {
	started = new([]events.EffectID)
	unpaced := func(events.OperationName, int64) Pacing { return Pacing{} }
	return New(Config{Now: time.Now, PacingOf: unpaced, Start: func(t Ticket) { *started = append(*started, t.ID) }}), started
}

// Each operation has its own slots, and a free slot goes to the effect that has waited longest
// (invariant D6). An effect that is added twice is queued only once (invariant D2).
func TestSlotsArePerOperationAndFIFO(t *testing.T) {
	w, started := newTestScheduler()
	slow := func(id events.EffectID) Ticket { return Ticket{ID: id, Operation: "slow", Slots: 2} }
	quick := Ticket{ID: "quick", Operation: "quick", Slots: 1}
	for _, id := range []events.EffectID{"1", "2", "3", "4", "1", "3"} {
		w.Add(slow(id))
	}
	w.Add(quick)
	w.Add(quick)
	want := func(ids ...events.EffectID) {
		t.Helper()
		if !slices.Equal(*started, ids) {
			t.Fatalf("started %v, want %v", *started, ids)
		}
	}
	want("1", "2", "quick")
	w.Remove(slow("2"), false)
	want("1", "2", "quick", "3")
	w.Remove(slow("1"), false)
	w.Remove(quick, false)
	want("1", "2", "quick", "3", "4")
	w.Add(slow("2")) // a finished effect can be queued again
	w.Remove(slow("3"), false)
	want("1", "2", "quick", "3", "4", "2")
}

// After the scheduler is stopped, it does not start any effects, even when new effects are added or
// running effects finish (invariant D7).
func TestStoppedSchedulerStartsNothing(t *testing.T) {
	w, started := newTestScheduler()
	first := Ticket{ID: "1", Operation: "o", Slots: 1}
	w.Add(first)
	w.Add(Ticket{ID: "2", Operation: "o", Slots: 1})
	w.Stop()
	w.Remove(first, false)
	w.Add(Ticket{ID: "3", Operation: "other", Slots: 1})
	if len(*started) != 1 {
		t.Fatalf("started %v after the stop", *started)
	}
}

// Tenants are served in round-robin order, regardless of how many principals each tenant has
// (invariant D6).
func TestTenantsAreScheduledRoundRobin(t *testing.T) {
	w, started := newTestScheduler()
	add := func(id events.EffectID) {
		w.Add(Ticket{ID: id, Operation: "o", Slots: 1, Tenant: events.Tenant(id[:1]), Principal: events.Principal(id[1:2])})
	}
	for _, id := range []events.EffectID{"Ax0", "Ax1", "Ax2", "Ay1", "Az1", "Bx1", "Bx2"} {
		add(id)
	}
	for i := range 7 {
		w.Remove(Ticket{ID: (*started)[i]}, false)
	}
	if want := []events.EffectID{"Ax0", "Ax1", "Bx1", "Ay1", "Bx2", "Az1", "Ax2"}; !slices.Equal(*started, want) {
		t.Errorf("started %v, want %v", *started, want)
	}
	if len(w.known) > 0 || len(w.queues["o"].lanes) > 0 {
		t.Error("finished effects are still queued")
	}
}
