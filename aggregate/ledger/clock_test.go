package ledger

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

// Ledger time follows the wall clock, but is never less than the last entry's time plus the elapsed
// time. A small backward step therefore delays no expiry (W5).
func TestLedgerTimeIsMonotonic(t *testing.T) {
	r := Reading{Wall: start, Mono: time.Hour}
	c := newClock(func() Reading { return r }, start.Add(-time.Minute))
	want := func(at events.Instant) {
		t.Helper()
		if got, trusted := c.now(); got != at || !trusted {
			t.Fatalf("%s, trusted %v, want %s", got, trusted, at)
		}
	}
	want(start)
	c.recordWrite(start)
	r.Wall -= events.Instant(4 * time.Second)
	want(start)
	r.Wall, r.Mono = r.Wall.Add(3*time.Second), r.Mono+3*time.Second
	want(start.Add(3 * time.Second))
	r.Wall, r.Mono = r.Wall.Add(8*time.Second), r.Mono+4*time.Second
	want(start.Add(7 * time.Second))
	c.recordWrite(start.Add(time.Second)) // an earlier entry
	want(start.Add(7 * time.Second))
	c.recordWrite(start.Add(9 * time.Second)) // another writer's entry
	want(start.Add(9 * time.Second))
}

// While the wall clock is untrusted, ledger time advances from the last trusted reading. Nothing
// expires a day early and then becomes valid again.
func TestLedgerTimeWithoutWallClock(t *testing.T) {
	for _, step := range []time.Duration{24 * time.Hour, -24 * time.Hour} {
		r := Reading{Wall: start, Mono: time.Hour}
		c := newClock(func() Reading { return r }, start.Add(-10*time.Hour))
		want := func(at events.Instant, trusts bool) {
			t.Helper()
			if got, trusted := c.now(); got != at || trusted != trusts {
				t.Fatalf("%s, trusted %v, want %s, %v", got, trusted, at, trusts)
			}
		}
		want(start, true)
		r.Wall = r.Wall.Add(step)
		want(start, false)
		r.Wall, r.Mono = r.Wall.Add(time.Minute), r.Mono+time.Minute
		want(start.Add(time.Minute), false)
		r.Wall = r.Wall.Add(-step)
		want(start.Add(time.Minute), true)
		r.Wall = r.Wall.Add(step)
		want(start.Add(time.Minute), false)
		c.confirm()
		want(start.Add(time.Minute+max(step, 0)), true)
	}
}
