package embedded

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// The week counts from when a node was last seen, also across a restart and on a new node.
func TestNodeIsGoneAfterAWeek(t *testing.T) {
	const day = 24 * time.Hour
	started := events.InstantOf(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))
	life, stopped, dir := aggregate.Life{Since: started}, started.Add(30*day), t.TempDir()
	witness := loadSightings(dir)
	witness.add("b", stopped, stopped)
	if err := witness.save(); err != nil {
		t.Fatal(err)
	}
	newcomer := &peerHealth{self: "new", reports: map[events.Incarnation]nodeReport{}, sightings: loadSightings(t.TempDir()),
		now: func() events.Instant { return stopped.Add(day) }}
	newcomer.record(events.CanonicalOf(nodeReport{Node: "a", Incarnation: "a1", Seen: witness.all()}))
	for name, s := range map[string]*sightings{"witness": witness, "restarted": loadSightings(dir), "newcomer": newcomer.sightings} {
		for absence, want := range map[time.Duration]bool{7 * day: false, 8 * day: true} {
			if got := s.isGone("b", life, stopped.Add(absence)); got != want {
				t.Errorf("%s: gone after %s = %t, want %t", name, absence, got, want)
			}
		}
	}
}
