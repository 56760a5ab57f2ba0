package site

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
)

func TestSleepIsNotAJumpOfTheClock(t *testing.T) {
	t.Parallel()
	start := events.InstantOf(time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC))
	machine, uptime := ledger.Reading{Wall: start}, time.Duration(0)
	c := &machineClock{origin: start, read: func() ledger.Reading { return machine }, uptime: func() time.Duration { return uptime }}
	for _, step := range []struct {
		what                  string
		wall, awake, up, want time.Duration
	}{
		{"a minute awake", time.Minute, time.Minute, time.Minute, time.Minute},
		{"a night asleep", 8 * time.Hour, 0, 8 * time.Hour, 8 * time.Hour},
		{"a clock that is set forward", time.Hour, 0, 0, 0},
		{"a clock that is set back", -time.Hour, 0, 0, 0},
	} {
		before := c.now().Mono
		machine, uptime = ledger.Reading{Wall: machine.Wall.Add(step.wall), Mono: machine.Mono + step.awake}, uptime+step.up
		if got := c.now().Mono - before; got != step.want {
			t.Errorf("%s advances the monotonic clock by %v, want %v", step.what, got, step.want)
		}
	}
	if readBootClock() <= 0 {
		t.Error("the boot clock cannot be read")
	}
}
