package ledger

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

// Ledger time follows the wall clock, but is never earlier than the last entry's timestamp plus the
// time that has elapsed since then. As a result, setting the wall clock back slightly does not
// delay expirations (invariant W5).
func TestLedgerTimeIsMonotonic(t *testing.T) {
	r := Reading{Wall: startTime, Mono: time.Hour}
	c := newClock(func() Reading { return r }, startTime.Add(-time.Minute), 0)
	want := func(at events.Instant) {
		t.Helper()
		if got, trusted := c.now(); got != at || !trusted {
			t.Fatalf("%s, trusted %v, want %s", got, trusted, at)
		}
	}
	want(startTime)
	c.recordWrite(startTime)
	r.Wall -= events.Instant(4 * time.Second)
	want(startTime)
	r.Wall, r.Mono = r.Wall.Add(3*time.Second), r.Mono+3*time.Second
	want(startTime.Add(3 * time.Second))
	r.Wall, r.Mono = r.Wall.Add(8*time.Second), r.Mono+4*time.Second
	want(startTime.Add(7 * time.Second))
	c.recordWrite(startTime.Add(time.Second)) // an older timestamp is ignored
	want(startTime.Add(7 * time.Second))
	// a newer entry from another writer advances the clock
	c.recordWrite(startTime.Add(9 * time.Second))
	want(startTime.Add(9 * time.Second))
}

// While the wall clock is untrusted, ledger time advances from the last trusted reading, so a clock
// jump cannot make an effect expire early and then become valid again.
func TestLedgerTimeIgnoresUntrustedWallClock(t *testing.T) {
	for _, step := range []time.Duration{24 * time.Hour, -24 * time.Hour} {
		r := Reading{Wall: startTime, Mono: time.Hour}
		c := newClock(func() Reading { return r }, startTime.Add(-10*time.Hour), 0)
		want := func(at events.Instant, trusts bool) {
			t.Helper()
			if got, trusted := c.now(); got != at || trusted != trusts {
				t.Fatalf("%s, trusted %v, want %s, %v", got, trusted, at, trusts)
			}
		}
		want(startTime, true)
		r.Wall = r.Wall.Add(step)
		want(startTime, false)
		r.Wall, r.Mono = r.Wall.Add(time.Minute), r.Mono+time.Minute
		want(startTime.Add(time.Minute), false)
		r.Wall = r.Wall.Add(-step)
		want(startTime.Add(time.Minute), true)
		r.Wall = r.Wall.Add(step)
		want(startTime.Add(time.Minute), false)
		c.confirm()
		want(startTime.Add(time.Minute+max(step, 0)), true)
	}
}

// Waiting until the wall clock has passed the last entry does not make the log's times right.
func TestClockThatCatchesUpIsConfirmed(t *testing.T) {
	r := Reading{Wall: startTime}
	c := newClock(func() Reading { return r }, startTime.Add(time.Hour), 0)
	r = Reading{Wall: startTime.Add(time.Hour), Mono: time.Hour}
	now, trusted := c.now()
	if at, offset := c.confirmation(); !trusted || at != now || offset != time.Hour {
		t.Errorf("trusted = %v, confirmed at %s with the offset %v; want true, %s and 1h", trusted, at, offset, now)
	}
}

func TestOffsetChangesOnlyAfterAJump(t *testing.T) {
	r := Reading{Wall: startTime}
	c := newClock(func() Reading { return r }, startTime.Add(8*time.Hour), 8*time.Hour)
	for _, step := range []struct{ jump, want time.Duration }{{0, 8}, {-1, 9}, {4, 5}, {7, 0}} {
		r.Wall = r.Wall.Add(step.jump * time.Hour)
		c.confirm()
		now, _ := c.now()
		if at, offset := c.confirmation(); offset != step.want*time.Hour || now != r.Wall.Add(offset) || at.IsZero() != (step.jump == 0) {
			t.Errorf("after a jump of %d hours: offset %v at %s, confirmed at %s; want %d hours", step.jump, offset, now, at, step.want)
		}
	}
}
