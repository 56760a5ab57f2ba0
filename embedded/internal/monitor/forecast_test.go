package monitor

import (
	"strconv"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The forecast for an evicted backlog differs from the exact one by less than a cohort, and a producer with few effects
// keeps its turns.
func TestForecastOfEvictedBacklog(t *testing.T) {
	w := rehearsal.New()
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(10).Text + "rate: 30/m\n")})
	submit := func(who aggregate.Caller, i int) {
		w.Do(rehearsal.Submit(who, "charge", `{"account":"a","amount":1}`, events.RunID(who.Principal), events.CausalID(strconv.Itoa(i))))
		w.Tick(10 * time.Millisecond)
	}
	for i := range 400 {
		submit(rehearsal.Producer, i)
	}
	snapshot := rehearsal.NewSnapshot(w.State)
	for i := range 20 {
		submit(rehearsal.Other, i)
	}
	countLate := func(s *aggregate.State) map[events.Principal]int {
		late, isLate := map[events.Principal]int{}, LateEffects(s, w.At)
		s.Longest(wire.StateAdmitted, func(e *aggregate.Effect, _ events.Instant) bool {
			if isLate(e) {
				late[e.Principal]++
			}
			return true
		})
		return late
	}
	evicted := w.State.Branch()
	evicted.Evict(snapshot, 0)
	got, want := countLate(evicted), countLate(w.State)
	difference := got[rehearsal.Producer.Principal] - want[rehearsal.Producer.Principal]
	if evicted.EvictedBacklog() != 400 || want[rehearsal.Producer.Principal] < 200 || max(difference, -difference) >= 32 || len(got) != 1 {
		t.Errorf("with %d evicted effects, %v are late, want about %v", evicted.EvictedBacklog(), got, want)
	}
}
